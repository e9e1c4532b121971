//! The schema registry's contexts, and imports into them.

use super::registry::{WRITES, append, call, run, script, start};
use crate::harness::Server;

#[test]
fn a_copied_topic_keeps_its_schemas_when_a_producer_registers_its_plain_subject() {
    let (_dir, server) = start(WRITES);
    script(
        &server,
        r#"POST /subjects/other/versions $A => {"id":1}
        PUT /config {"compatibility":"NONE"} => {"compatibility":"NONE"}
        PUT /mode/:.old: {"mode":"IMPORT"} => {}
        POST /subjects/:.old:s/versions {"schema":$B,"id":1} => {"id":1}
        POST /subjects/:.old:s/versions {"schema":$INT,"id":2} => {"id":2}
        POST /subjects/s/versions $A => {"id":3}
        GET /schemas/ids/1?subject=s => {"schema":$B}
        GET /schemas/ids/2?subject=s => {"schema":$INT}
        GET /schemas/ids/3?subject=s => {"schema":$A}
        GET /schemas/ids/1?subject=other => {"schema":$A}"#,
    );
}

#[test]
fn a_context_changes_no_lookup_of_a_plain_subject_and_keeps_its_references() {
    let (_dir, server) = start(WRITES);
    script(
        &server,
        r#"POST /subjects/shared/versions $A => {"id":1}
        POST /subjects/s/versions $INT => {"id":2}
        POST /subjects/:.staging:s/versions $B => {"id":3}
        GET /schemas/ids/1?subject=s => {"schema":$A}
        POST /subjects/:.old:shared/versions $A => {"id":1}
        PUT /mode/:.old:t {"mode":"IMPORT"} => {}
        POST /subjects/:.old:t/versions {"id":2,"schema":$USER,"references":[{"name":"R","subject":"shared","version":1}]} => {"id":2}
        GET /schemas/ids/2?subject=t => {"references":[{"subject":":.old:shared"}]}
        GET /contexts/.old/schemas/ids/2 => {"references":[{"subject":"shared"}]}"#,
    );
}

#[test]
fn a_context_in_a_path_is_the_one_of_that_name_in_a_subject() {
    let (_dir, server) = start(WRITES);
    script(
        &server,
        r#"POST /subjects/:.x:s/versions $A => {"id":1}
        POST /subjects/:..x:s/versions $B => {"id":2}
        GET /contexts/x/subjects/s/versions/1 => {"id":1}
        GET /contexts/.x/subjects/s/versions/1 => {"id":1}
        GET /contexts/..x/subjects/s/versions/1 => {"id":2}"#,
    );
}

#[test]
fn only_an_import_takes_an_id_that_another_schema_has_in_any_context() {
    let (_dir, server) = start(WRITES);
    script(
        &server,
        r#"POST /subjects/com.A/versions $A => {"id":1}
        POST /subjects/:.a:t-value/versions $B => {"id":2}
        POST /subjects/:.b:t-value/versions $INT => {"id":3}
        POST /subjects/com.AB/versions $AB => {"id":4}
        POST /schemas/ids/1/decode?subject=t-value [] => {"subject":"com.A"}
        POST /schemas/ids/2/decode?subject=t-value [] => {"subject":":.a:t-value"}
        POST /schemas/ids/4/decode?subject=t-value [] => {"subject":"com.AB"}
        PUT /mode/:.c: {"mode":"IMPORT"} => {}
        POST /subjects/:.c:u-value/versions {"schema":$B,"id":1} => {"id":1}
        POST /schemas/ids/1/decode?subject=u-value [] => !40403 com.A
        POST /schemas/ids/1/decode?subject=t-value [] => !40403 :.c:u-value"#,
    );
}

#[test]
fn an_import_gives_no_id_of_a_topic_to_a_second_schema() {
    let (_dir, server) = start(WRITES);
    script(
        &server,
        r#"POST /subjects/s/versions $A => {"id":1}
        PUT /mode?force=true {"mode":"IMPORT"} => {}
        POST /subjects/:.old:s/versions {"schema":$B,"id":1} => !42205 to another schema
        POST /subjects/:.old:t/versions {"schema":$B,"id":1} => {"id":1}
        POST /subjects/t/versions {"schema":$A,"id":1} => !42205 to another schema
        POST /subjects/:.same:s/versions {"schema":$A,"id":1} => {"id":1}
        POST /subjects/:.other:t/versions {"schema":$INT,"id":1} => {"id":1}
        GET /schemas/ids/1?subject=t => !40403 to another schema
        GET /contexts/.other/schemas/ids/1?subject=t => {"schema":$INT}"#,
    );
}

#[test]
fn a_record_is_not_decoded_if_two_schemas_claim_its_id() {
    let (dir, server) = start(WRITES);
    let user = r#"{"id":3,"schema":$USER,"references":[{"name":"R","subject":"r","version":1}]}"#;
    let records = [
        ("t-value", r#"{"id":1,"schema":$A}"#),
        (":.old:t-value", r#"{"id":1,"schema":$B}"#),
        ("r", r#"{"id":2,"schema":$A}"#),
        ("twin", r#"{"id":2,"schema":$B}"#),
        (":.old:r", r#"{"id":2,"schema":$B}"#),
        ("u", user),
        (":.old:u", user),
    ]
    .map(|(subject, value)| {
        format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":1,"magic":1}} {value}"#)
    });
    append(dir.path(), &server, &records.join("\n"));
    let produce = r#"{"value_base64":"AAAAAAEC"}"#;
    run(dir.path(), &server, "produce t --json", produce);
    let line = run(dir.path(), &server, "consume t --decode --json", "");
    assert!(line.contains(r#""value_error":"id 1 also"#), "{line}");
    let (_, shown) = call(&server, "", "GET /schemas/ids/3", "");
    let guid = shown["guid"].as_str().unwrap();
    script(
        &server,
        &format!(
            r#"POST /schemas/ids/1/decode?subject=t-value [] => !40403 to another schema
        POST /schemas/ids/1/decode?subject=other [] => !40403 to another schema
        GET /schemas/ids/1?subject=t-value => {{"schema":$A}}
        POST /schemas/ids/2/decode?subject=other [] => !40403 to another schema
        POST /schemas/ids/2/decode?subject=twin [] => !40403 to another schema
        POST /schemas/ids/3/decode?subject=u [] => !40403 to another schema
        POST /schemas/guids/{guid}/decode?subject=:.old:t-value [] => {{"subject":":.old:u"}}
        POST /schemas/guids/{guid}/decode [] => !40403 to another schema"#
        ),
    );
}

#[test]
fn a_deleted_id_of_a_context_does_not_fall_back_to_the_default_context() {
    let (dir, server) = start(WRITES);
    script(
        &server,
        r#"POST /subjects/other/versions $A => {"id":1}
        PUT /mode/:.old: {"mode":"IMPORT"} => {}
        POST /subjects/:.old:s/versions {"schema":$B,"id":1} => {"id":1}
        POST /subjects/:.old:t/versions {"schema":$B,"id":1} => {"id":1}
        DELETE /subjects/:.old:s => [1]
        DELETE /subjects/:.old:s?permanent=true => [1]
        DELETE /subjects/:.old:t => [1]
        DELETE /subjects/:.old:t?permanent=true => [1]"#,
    );
    server.kill();
    script(
        &Server::start(&dir.path().join("data"), WRITES),
        r#"GET /schemas/ids/1?subject=s => !40403 to another schema
        POST /schemas/ids/1/decode?subject=t [] => !40403 to another schema
        GET /schemas/ids/1?subject=u => {"schema":$A}
        POST /subjects/s/versions $A => {"id":2}"#,
    );
}

#[test]
fn contexts_count_their_own_ids_and_an_import_keeps_ids() {
    let (_dir, server) = start(WRITES);
    script(
        &server,
        r#"POST /subjects/s/versions $A => {"id":1}
        PUT /mode/:.c:t {"mode":"IMPORT"} => {}
        POST /subjects/:.c:t/versions {"schema":$B,"id":1} => {"id":1}
        POST /contexts/.c/subjects/s/versions $INT => {"id":2,"subject":":.c:s"}
        GET /schemas/ids/1 => {"schema":$A}
        GET /schemas/ids/2 => !40403
        GET /schemas/ids/1?subject=t => {"schema":$B}
        GET /contexts/.c/schemas/ids/1 => {"schema":$B}
        GET /contexts => [".",".c"]
        GET /subjects => [":.c:s",":.c:t","s"]
        GET /contexts/.c/subjects => [":.c:s",":.c:t"]
        POST /subjects/s/versions {"schema":$AB,"id":7} => !42205 IMPORT
        GET /mode/s => !40409
        PUT /mode/s {"mode":"OFF"} => !42204
        PUT /mode/s {"mode":"IMPORT"} => !42205 force
        PUT /mode/s?force=true {"mode":"IMPORT"} => {"mode":"IMPORT"}
        POST /subjects/s/versions $INT => !42205 give an id
        POST /subjects/s/versions {"schema":$INT,"id":1} => !42205 another schema
        POST /subjects/s/versions {"schema":$INT,"id":7,"version":1} => !42205 another id
        POST /subjects/s/versions {"schema":$INT,"id":7,"version":5} => {"id":7,"version":5}
        DELETE /subjects/s/versions/5 => 5
        DELETE /subjects/s/versions/5?permanent=true => 5
        POST /subjects/s/versions {"schema":$B,"id":7} => !42205 belonged to another schema
        POST /subjects/s/versions {"schema":$INT,"id":7} => {"id":7}
        PUT /mode {"mode":"READONLY"} => {"mode":"READONLY"}
        POST /subjects/new/versions $B => !42205 READONLY
        DELETE /mode => {"mode":"READONLY"}
        POST /subjects/new/versions {"schema":$B,"metadata":{"properties":{"v":"1"}}} => {"id":8}
        POST /subjects/new/versions {"schema":$B,"metadata":{"properties":{"v":"2"}}} => {"id":9}
        POST /subjects/new/versions {"schema":$B,"metadata":{"tags":1}} => !42201 metadata
        GET /subjects/new/metadata?key=v&value=1 => {"id":8,"metadata":{"properties":{"v":"1"}}}"#,
    );
}

#[test]
fn an_import_changes_the_meaning_of_stored_records_only_by_force() {
    let (dir, server) = start(WRITES);
    script(&server, r#"POST /subjects/com.A/versions $A => {"id":1}"#);
    run(
        dir.path(),
        &server,
        "produce t --schema com.A",
        r#"{"a":1}"#,
    );
    script(
        &server,
        r#"PUT /mode/:.c: {"mode":"IMPORT"} => {}
        POST /subjects/:.c:t-value/versions {"schema":$B,"id":1} => !42205 force=true
        POST /schemas/ids/1/decode?subject=t-value [] => {"subject":"com.A"}
        POST /subjects/:.c:t-value/versions {"schema":$INT,"id":2} => {"id":2}
        PUT /mode/:.d: {"mode":"IMPORT"} => {}
        POST /subjects/:.d:t-value/versions {"schema":$B,"id":2} => !42205 force=true
        POST /subjects/:.c:t-value/versions?force=true {"schema":$B,"id":1} => {"id":1}"#,
    );
}

#[test]
fn the_guid_and_id_of_a_deleted_schema_do_not_lead_to_its_text_with_another_reference() {
    let user = r#""schema":$USER,"references":[{"name":"R","subject":"r","version":1}]"#;
    for (referenced, expected) in [("$B", "!40403 to another schema"), ("$A", "{}")] {
        let (_dir, server) = start(WRITES);
        script(
            &server,
            &format!(
                r#"POST /subjects/r/versions $A => {{"id":1}}
                POST /subjects/t/versions {{{user}}} => {{"id":2}}
                DELETE /subjects/t => [1]
                DELETE /subjects/t?permanent=true => [1]
                POST /subjects/:.c:r/versions {referenced} => {{}}
                POST /subjects/:.c:t/versions {{{user}}} => {{}}"#
            ),
        );
        let (_, shown) = call(&server, "", "GET /subjects/:.c:t/versions/1", "");
        assert_eq!(shown["id"] == 2, referenced == "$A");
        let guid = shown["guid"].as_str().unwrap();
        let decode = format!("POST /schemas/guids/{guid}/decode [] => {expected}");
        script(&server, &decode);
    }
}

#[test]
fn a_dead_letter_is_decoded_with_the_schemas_of_its_original_topic() {
    let (dir, server) = start(WRITES);
    script(
        &server,
        r#"POST /subjects/u-value/versions $A => {"id":1}
        PUT /mode/:.c: {"mode":"IMPORT"} => {}
        POST /subjects/:.c:t-value/versions {"schema":$B,"id":1} => {"id":1}"#,
    );
    let letter = |topic| {
        format!(r#"{{"value_base64":"AAAAAAEC","headers":[["__dlq.errors.topic","{topic}"]]}}"#)
    };
    let letters = ["t", "u"].map(letter).join("\n");
    run(dir.path(), &server, "produce dead --json", &letters);
    let decoded = run(dir.path(), &server, "consume dead --decode", "");
    assert_eq!(decoded, "{\"b\":1}\n{\"a\":1}\n");
}

/// The field is 1 under both `$A` and `$B`.
const RECORD: &str = r#"{"value_base64":"AAAAAAEC"}"#;
const DEAD_LETTER: &str = r#"{"value_base64":"AAAAAAEC","headers":[["__dlq.errors.topic","t"]]}"#;

#[test]
fn a_subject_that_names_no_topic_competes_with_an_import_until_a_context_is_chosen() {
    let (dir, server) = start(WRITES);
    let run = |command: &str, input| run(dir.path(), &server, command, input);
    script(&server, r#"POST /subjects/com.A/versions $A => {"id":1}"#);
    run("produce dead --json", DEAD_LETTER);
    script(
        &server,
        r#"PUT /mode/:.c: {"mode":"IMPORT"} => {}
        POST /subjects/:.c:t-value/versions {"schema":$B,"id":1} => {"id":1}
        GET /schemas/ids/1?subject=t-value => {"schema":$B}"#,
    );
    run("produce t --json", RECORD);
    for topic in ["dead", "t"] {
        let line = run(&format!("consume {topic} --decode --json"), "");
        for part in ["value_error", ":.c:t-value", "com.A", "--context"] {
            assert!(line.contains(part), "{line}");
        }
        let within = |context| run(&format!("consume {topic} --decode --context {context}"), "");
        assert_eq!([".", ".c"].map(within), ["{\"a\":1}\n", "{\"b\":1}\n"]);
        assert_eq!(within(":.c:"), within(".c"));
        assert!(!within("..c").contains("{\"b\":1}"));
        assert!(within(":.c:t-value").contains("give a context such as"));
    }
}

#[test]
fn a_dead_letter_that_was_copied_with_a_prefix_gets_no_unrelated_schema() {
    for (existing, imported) in [
        ("u", "old.dead"),
        ("u", "old.t"),
        ("u", "elsewhere"),
        ("t", "old.t"),
    ] {
        let (dir, server) = start(WRITES);
        script(
            &server,
            &format!(
                r#"POST /subjects/{existing}-value/versions $A => {{"id":1}}
                PUT /mode/:.c: {{"mode":"IMPORT"}} => {{}}
                POST /subjects/:.c:{imported}-value/versions {{"schema":$B,"id":1}} => {{"id":1}}"#
            ),
        );
        run(dir.path(), &server, "produce old.dead --json", DEAD_LETTER);
        let line = run(dir.path(), &server, "consume old.dead --decode --json", "");
        assert!(
            line.contains("value_error"),
            "{existing}, {imported}: {line}"
        );
        let chosen = "consume old.dead --decode --context .c";
        assert_eq!(run(dir.path(), &server, chosen, ""), "{\"b\":1}\n");
    }
}

#[test]
fn produce_refuses_an_id_that_has_other_references_for_the_topic() {
    let (dir, server) = start(WRITES);
    let user = r#""schema":$USER,"references":[{"name":"R","subject":"r","version":1}]"#;
    script(
        &server,
        &format!(
            r#"POST /subjects/r/versions $A => {{"id":1}}
            POST /subjects/t-value/versions {{{user}}} => {{"id":2}}
            PUT /mode/:.c: {{"mode":"IMPORT"}} => {{}}
            POST /subjects/:.c:r/versions {{"schema":$B,"id":9}} => {{}}
            POST /subjects/:.c:u-value/versions {{{user},"id":2}} => {{}}"#
        ),
    );
    let produce = |topic| {
        let command = format!("produce {topic} --schema :.c:u-value");
        run(dir.path(), &server, &command, r#"[{"b":1}]"#)
    };
    assert!(produce("t").contains("would not find this schema"));
    assert_eq!(produce("u"), "");
}

#[test]
fn a_soft_delete_does_not_make_a_copy_of_a_schema_its_rival() {
    let (_dir, server) = start(WRITES);
    let user = r#""schema":$USER,"references":[{"name":"R","subject":"r","version":1}]"#;
    script(
        &server,
        &format!(
            r#"POST /subjects/r/versions $A => {{"id":1}}
            POST /subjects/com.U/versions {{{user}}} => {{"id":2}}
            PUT /mode/:.c: {{"mode":"IMPORT"}} => {{}}
            POST /subjects/:.c:r/versions {{"schema":$A,"id":1}} => {{}}
            POST /subjects/:.c:com.U/versions {{{user},"id":2}} => {{}}
            DELETE /subjects/:.c:com.U/versions/1 => 1
            POST /schemas/ids/2/decode?subject=t-value [] => {{"subject":"com.U"}}"#
        ),
    );
}
