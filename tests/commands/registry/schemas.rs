//! `schemas`, `produce --schema`, `consume --decode`, and the page's request that decodes.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::harness::Server;
use crate::setup::transcript;

const FILES: [(&str, &str); 6] = [
    (
        "order.avsc",
        r#"{"type":"record","name":"Order","fields":[{"name":"n","type":"long"}]}"#,
    ),
    (
        "wider.avsc",
        r#"{"type":"record","name":"Order","fields":[{"name":"extra","type":"int"}]}"#,
    ),
    ("list.avsc", r#"{"type":"array","items":"Order"}"#),
    ("key.json", r#"{"type":"object","properties":{}}"#),
    (
        "money.proto",
        r#"syntax = "proto3"; message Money { int32 cents = 1; }"#,
    ),
    (
        "bill.proto",
        r#"syntax = "proto3"; import "a/money.proto"; message First {} message Bill { Money sum = 1; }"#,
    ),
];

fn start(flags: &[&str]) -> (tempfile::TempDir, Server) {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in FILES {
        std::fs::write(dir.path().join(name), text).unwrap();
    }
    let server = Server::start(&dir.path().join("data"), flags);
    (dir, server)
}

#[test]
fn schemas_are_registered_checked_listed_and_shown() {
    let (_dir, server) = start(&["--schema-writes"]);
    transcript(
        &server,
        r#"mb schemas list =>
        mb schemas check t-value order.avsc --allow-new =>
        mb schemas register t-value order.avsc => 1
        mb schemas check t-value order.avsc =>
        mb schemas check t-valu order.avsc => ...subject 't-valu' not found...--allow-new...exit 1
        mb schemas register t-value order.avsc => 1
        mb schemas check t-value wider.avsc => ...incompatible: version 1: ...extra...exit 1
        mb schemas register t-value wider.avsc => ...incompatible...extra...exit 1
        mb schemas check t-value key.json --type avro => ...object...exit 1
        mb schemas register 't-value ?/%' key.json => ...guessed that key.json is JSON Schema; --type ... 2
        mb schemas list => t-value 1 1 AVRO t-value ?/% 1 2 JSON
        mb schemas list t-value --json => {"subject":"t-value","version":1,"id":1,"type":"AVRO"}
        mb schemas list t => ...subject 't' not found...exit 1
        mb schemas show t-value => {"type":"record","name":"Order",...}
        mb schemas show --id 2 => {"type":"object","properties":{}}
        mb schemas show t-value 2 => ...version 2 not found; `mini-broker schemas list SUBJECT` prints the versions exit 1
        mb schemas check t-value missing => ...cannot read missing...exit 1
        mb schemas check t-value /dev/zero => ...exceeds the limit...exit 1"#,
    );
    let (_dir, server) = start(&[]);
    transcript(
        &server,
        "mb schemas register s order.avsc => ...--schema-writes...exit 1",
    );
    let (_dir, server) = start(&["--page", "off"]);
    transcript(
        &server,
        r"printf '\0\0\0\0\1\2' | mb produce t; mb consume t --decode => ...--page off exit 1",
    );
}

#[test]
fn a_deleted_schema_decodes_until_it_is_deleted_permanently() {
    let (_dir, server) = start(&["--schema-writes"]);
    transcript(
        &server,
        r#"mb schemas register t-value order.avsc; mb schemas register all list.avsc --reference Order=t-value => 1 2
        echo '{"n":1}' | mb produce t --schema t-value =>
        mb schemas delete t => ...did you mean 't-value'? exit 1
        mb schemas delete t-value --permanent => ...referenc...exit 1
        mb schemas delete all 2 => ...version 2...exit 1
        mb schemas delete all 1 --permanent => 1
        mb schemas delete t-value; mb schemas list; mb consume t --decode => 1 {"n":1}
        mb schemas delete t-value --permanent; mb consume t --decode => 1 ...is not decoded..."#,
    );
}

#[test]
fn ordinary_input_is_accepted_and_a_near_miss_gets_advice() {
    let (_dir, server) = start(&["--schema-writes"]);
    transcript(
        &server,
        r#"mb schemas register t-value order.avsc => 1
        echo '{"n":1}' | mb produce t --schema t => ...did you mean 't-value'? exit 1
        echo '{"n":1}' | mb produce t --schema order.avsc => ...that is a file...exit 1
        echo '{"n":1.5}' | mb produce t --schema t-value => ...line 1: ...field n: 1.5 is not a whole number; records produced: 0 exit 1
        printf '\357\273\277{\r\n"n": 7.0}' >saved; mb produce t --schema t-value <saved => ...--file reads a whole file...exit 1
        mb produce t --schema t-value --file saved =>
        echo '{"key":5,"value":{"n":8}}' | mb produce t --json --schema t-value =>
        mb consume t --decode --format '%k=%s;' => ={"n":7};5={"n":8};
        mb consume t >/dev/null => mini-broker: these values are encoded with a schema; --decode prints them as JSON
        printf '\0\0\0\0\11x' | mb produce binary; mb consume binary >/dev/null =>"#,
    );
}

#[test]
fn the_registrys_own_reads_do_not_count_as_consumed() {
    let (_dir, server) = start(&["--schema-writes"]);
    transcript(
        &server,
        "mb schemas register t-value order.avsc => 1
        mb schemas list => t-value 1 1 AVRO
        mb status | grep consumed => consumed  0 records, 0 B",
    );
}

#[test]
fn brokers_for_tests_accept_schemas_without_a_flag() {
    let (_dir, server) = start(&[]);
    let embedded = mini_broker::testing::Broker::start();
    let lines = format!(
        r#"mb schemas register s order.avsc -b {} => 1
        mb run -- "$0" schemas register s order.avsc 2>/dev/null => 1"#,
        embedded.addr()
    );
    transcript(&server, &lines);
}

#[test]
fn a_json_schema_is_checked_unless_that_is_turned_off() {
    let (_dir, server) = start(&["--schema-writes"]);
    transcript(
        &server,
        r#"echo '{"properties":{"n":{"minimum":1}}}' >n.json; mb schemas register t-value n.json --type json => 1
        printf '{"n":1}\n{"n":0}\n' | mb produce t --schema t-value => ...line 2: ...field n: ...--no-validate...exit 1
        echo '{"n":-1}' | mb produce t --schema t-value --no-validate; mb consume t --decode => {"n":1} {"n":-1}"#,
    );
}

#[test]
fn a_protobuf_double_keeps_its_last_digit() {
    let (_dir, server) = start(&["--schema-writes"]);
    transcript(
        &server,
        r#"echo 'syntax = "proto3"; message M { double d = 1; }' >m.proto; mb schemas register t-value m.proto => 1
        echo '{"d":0.12088995980580641}' | mb produce t --schema t-value; mb consume t --decode => {"d":0.12088995980580641}"#,
    );
}

#[test]
fn json_lines_are_encoded_and_decoded_in_each_language() {
    let (_dir, server) = start(&["--schema-writes"]);
    transcript(
        &server,
        r#"mb schemas register t-value order.avsc; mb schemas register t-key key.json --type json => 1 2
        printf '{"k": 1}|{"n": 9007199254740993}\n\n' | mb produce t -K '|' --schema t-value --key-schema t-key =>
        echo '{"key":"plain","value":null}' | mb produce t --json --schema t-value => ...add --key-schema t-key
        mb consume t --decode --format '%k=%s;' => {"k":1}={"n":9007199254740993};plain=;
        mb consume t --decode --json => {...,"key":{"k":1},"key_schema_id":2,...,"value":{"n":9007199254740993},"value_schema_id":1,...} {...,"key":"plain","value":null}
        mb consume t --decode --json | mb produce copy --json --schema t-value => ...line 1: its key is decoded; ...--key-schema...exit 1
        mb consume t --json >original; mb produce copy --json <original; mb consume copy --json | cmp - original =>
        mb consume t --json --count 1 => {...,"value_base64":"AAAAAAGCgICAgICAIA=="}
        printf '{"n":1}\n\n{"n":"x"}\n{"n":3}\n' | mb produce u --schema t-value => ...line 3: the value does not fit schema 1...exit 1
        mb consume u --decode --group g; mb consume u --decode --queue q --from earliest => {"n":1} {"n":1}
        mb consume t --decode --queue a --exec 'echo "[$(cat)]"' => [{"n":9007199254740993}] []
        mb consume t --decode --json --queue b --exec cat --count 1 => {...,"key":{"k":1},"key_schema_id":2,...,"value":{"n":9007199254740993},"value_schema_id":1,...}
        echo 1 | mb produce u --schema missing => ...subject 'missing' not found; `mini-broker schemas list`...exit 1
        mb schemas register :.c:money money.proto => 3
        mb schemas register :.c:p-value bill.proto --reference a/money.proto=money => 4
        echo '{"sum":{"cents":5}}' | mb produce p --schema :.c:p-value --message Bill =>
        echo '{}' | mb produce other --schema :.c:p-value => ...by its id 4...register it as other-value exit 1
        mb consume p --decode => {"sum":{"cents":5}}"#,
    );
}

#[test]
fn a_key_that_encoding_would_change_is_corrected_with_raw_keys() {
    let (_dir, server) = start(&["--schema-writes"]);
    transcript(
        &server,
        r#"echo '{}' >any.json; mb schemas register t-key any.json --type json; mb schemas register t-value any.json --type json => 1 1
        printf '\0\0\0\0\1{"k": "%s"}\t\0\0\0\0\1{}\n' a '\/' | mb produce t -K '\t' 2>/dev/null; mb consume t --json | cut -d, -f4 >keys =>
        mb consume t --decode --json >lines; cat lines => {...,"key_layout":"{_: _}","value":...} {...,"key_encodes_differently":true,...}
        mb produce t --json --schema t-value --key-schema t-key <lines => ...line 2: ...--raw-keys...exit 1
        sed s/key_encodes_differently/value_has_undecoded_fields/ lines >lossy; mb produce t --json --schema t-value --key-schema t-key <lossy => ...line 2: ...not decoded...exit 1
        { head -1 lines; head -1 lines | sed 's/}$/,"value_error":"x"}/'; } >failed; mb produce t --json --schema t-value --key-schema t-key <failed => ...line 2: its value was not decoded...exit 1
        mb consume t --decode --raw-keys --json | mb produce t --json --schema t-value =>
        mb consume t --json --from 2 | cut -d, -f4 | cmp - keys =>
        head -1 lines | mb produce t --json --schema t-value --key-schema t-key =>
        mb consume t --json --from 4 | cut -d, -f4 >last; head -1 keys | cmp - last =>"#,
    );
}

#[test]
fn a_key_without_indexes_that_fits_several_messages_is_written_again() {
    let (_dir, server) = start(&["--schema-writes"]);
    transcript(
        &server,
        r#"echo 'syntax = "proto3"; message Key { int32 id = 1; } message Order { int32 id = 1; }' >k.proto; mb schemas register t-key k.proto => 1
        printf '\0\0\0\0\1\10\7\tv\n' | mb produce t -K '\t' 2>/dev/null; mb consume t --decode --json 2>/dev/null >line; grep -c key_type line => 0 exit 1
        mb produce t --json --key-schema t-key --key-message Key <line =>
        mb consume t --json | cut -d, -f4 | uniq | wc -l | tr -d ' ' => 1"#,
    );
}

#[test]
fn a_record_that_does_not_decode_is_printed_with_the_reason() {
    let (_dir, server) = start(&["--schema-writes"]);
    transcript(
        &server,
        r#"mb schemas register t-value order.avsc => 1
        printf 'text\n\0\0\0\0\11x\n\0\0\0\0\1\377\n' | mb produce t => ...add --schema t-value
        printf %s '{"value":"\u0004","headers":[["__value_schema_id",null,"AAAAAAE="]]}' | mb produce t --json =>
        mb consume t --decode --count 1 => mini-broker: t/0 offset 0: the value is not decoded: it has no schema id text
        mb consume t --decode --json --from 1 --count 1 => {...,"value":"\u0000\u0000\u0000\u0000\tx","value_error":"Schema 9 not found"}
        mb consume t --decode --json --from 2 --count 1 => {...,"value_base64":"AAAAAAH/","value_error":"schema 1: ...ends too early"}
        mb consume t --decode --json | mb produce copy --json => ...line 4: its value is decoded; ...copy records without --decode...exit 1
        mb consume t --decode --from 3 => {"n":2}"#,
    );
}

#[test]
fn the_commands_log_in_over_tls_and_obey_the_acls() {
    let (_dir, server) = start(&["--schema-writes", "--plaintext", "none"]);
    transcript(
        &server,
        r#"mb secure --data-dir data --port $PORT => ...
        mb users add shop --write t --read t --out shop --data-dir data => ...
        mb schemas list => ...TLS_REQUIRED...tls://...exit 1
        MINI_BROKER_CA=shop/ca.pem "$0" schemas list -b tls://127.0.0.1:$PORT => ...MINI_BROKER_USER...exit 1
        mb schemas register secret key.json --type json -b file:admin/java.properties => 1
        mb schemas register t-value order.avsc -b file:shop/client.conf => 2
        mb schemas register secret key.json -b file:shop/client.conf => ...write on topic secret...exit 1
        mb schemas list -b file:shop/client.conf 2>warning => t-value 1 2 AVRO
        cat warning => ...only the topics that this user may describe
        echo '{"n":1}' | mb produce t --schema t-value -b file:shop/client.conf =>
        echo '{}' | mb produce t --schema secret -b file:admin/client.conf =>
        mb consume t --decode --json -b file:shop/client.conf => {...,"value":{"n":1},...,"value_error":"Schema 1 not found in the subjects that this user may describe"}"#,
    );
}

fn decode(server: &Server, id: u8, items: &[&[u8]]) -> Value {
    let item =
        |bytes: &&[u8]| json!({"bytes": STANDARD.encode([&[0, 0, 0, 0, id][..], *bytes].concat())});
    let body = items.iter().map(item).collect::<Value>().to_string();
    let mut client = server.client();
    client.send(format!(
        "POST /schemas/ids/{id}/decode HTTP/1.0\r\nAuthorization: Basic {}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        STANDARD.encode("shop:password"),
        body.len()
    ));
    serde_json::from_str(client.rest().split_once("\r\n\r\n").unwrap().1).unwrap()
}

#[test]
fn the_broker_decodes_within_limits_and_only_with_visible_schemas() {
    let (_dir, server) = start(&["--schema-writes"]);
    transcript(
        &server,
        r#"mb schemas register secret order.avsc => 1
        mb schemas register t-key list.avsc --reference Order=secret@1 => 2
        echo '{"type":"array","items":"null"}' >nulls; mb schemas register t-value nulls => ...guessed that nulls is Avro; --type ... 3
        for user in 'root --admin' 'shop --read t'; do echo password | mb users add $user --password-stdin --data-dir data; done => ..."#,
    );
    assert_eq!(decode(&server, 1, &[&[2]])["error_code"], 40403);
    assert_eq!(decode(&server, 2, &[&[0]])["error_code"], 40301);

    // One null, a truncated record, and a billion nulls.
    let response = decode(
        &server,
        3,
        &[&[2, 0], &[2], &[0x80, 0x80, 0x80, 0x80, 8, 0]],
    );
    assert_eq!(response["subject"], "t-value");
    let results = &response["results"];
    assert_eq!(results[0], json!({"json": "[null]"}));
    assert!(results[1]["error"].as_str().unwrap().contains("too early"));
    assert!(results[2]["error"].as_str().unwrap().contains("more than"));

    let count = |items: &[&[u8]]| {
        decode(&server, 3, items)["results"]
            .as_array()
            .unwrap()
            .len()
    };
    assert_eq!(count(&[&[0][..]; 257]), 256);
    // Each has 49,152 nulls, or 240 KiB.
    assert_eq!(count(&[&[0x80, 0x80, 6, 0][..]; 9]), 5);
}

#[test]
fn the_steps_in_the_manual_repair_a_schemas_topic_with_several_partitions() {
    let (dir, server) = start(&["--schema-writes"]);
    transcript(
        &server,
        r#"mb topics create _schemas --partitions 3 =>
        printf %s '{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}|{"id":7,"schema":"\"int\""}' | mb produce _schemas/2 -K '|' =>
        mb schemas list =>"#,
    );
    let warning = server
        .client()
        .list("WARNINGS")
        .1
        .into_iter()
        .find(|line| line.starts_with("schema_topic"))
        .unwrap();
    assert!(warning.contains("docs/reference/schema-registry.md"));
    let manual = include_str!("../../../docs/reference/schema-registry.md");
    let (_, section) = manual.split_once("To rebuild a topic").unwrap();
    let steps: Vec<_> = section
        .split("run `")
        .skip(1)
        .map(|text| format!("mb {} =>\n", text.split_once('`').unwrap().0))
        .collect();
    transcript(&server, &steps[0]);
    server.stop();
    let server = Server::start(&dir.path().join("data"), &[]);
    transcript(&server, &steps[1]);
    server.stop();
    let server = Server::start(&dir.path().join("data"), &["--schema-writes"]);
    transcript(&server, &steps[2]);
    transcript(
        &server,
        "mb schemas list => s 1 7 AVRO
        mb schemas register t-value order.avsc => 8
        mb shell WARNINGS | grep schema_topic => exit 1",
    );
}

#[test]
fn an_array_or_a_table_is_refused_with_the_flag_that_reads_it() {
    let (_dir, server) = start(&["--schema-writes"]);
    transcript(
        &server,
        r#"mb schemas register t-value order.avsc => 1
        printf '[\n{"n":1}\n]' | mb produce t --schema t-value => ...--input json...exit 1
        echo '[{"n":1}]' | mb produce t --schema t-value => ...--input json...exit 1
        printf '{"n":\n1}' | mb produce t --schema t-value => ...--input json...exit 1
        printf 'n,m\n1,2' | mb produce t --schema t-value => ...CSV...--input csv...exit 1"#,
    );
}

#[test]
fn deleting_latest_removes_only_the_version_that_show_prints() {
    let (_dir, server) = start(&["--schema-writes"]);
    transcript(
        &server,
        r#"for type in int long double; do echo "\"$type\"" >s.avsc; mb schemas register s s.avsc; done => 1 2 3
        mb schemas delete s latest => 3
        mb schemas delete s latest --permanent => 2
        mb schemas show --id 3 => "double"
        mb schemas list s => s 1 1 AVRO
        mb schemas delete s last => ...'last'...number of a version, or latest...exit 2"#,
    );
}
