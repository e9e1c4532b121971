use prost_reflect::prost::Message as _;
use prost_reflect::prost::encoding::bytes as bytes_field;
use prost_reflect::prost_types::FileDescriptorProto;

use super::*;
use Language::Protobuf;

fn proto3(body: &str) -> String {
    format!("syntax = \"proto3\"; {body}")
}

fn descriptor(name: &str) -> String {
    json_data("records.json")["descriptors"][name]
        .as_str()
        .unwrap()
        .to_owned()
}

fn decoded(base64: &str) -> FileDescriptorProto {
    FileDescriptorProto::decode(&STANDARD.decode(base64).unwrap()[..]).unwrap()
}

#[test]
fn printings_and_verdicts_match_confluent() {
    assert_matches_confluent(Protobuf);
}

#[test]
fn text_and_the_descriptor_of_protoc_are_the_same_schema() {
    for name in ["order.proto", "legacy.proto"] {
        let (text, binary) = (
            parse(Protobuf, &data(name)),
            parse(Protobuf, &descriptor(name)),
        );
        assert_eq!(text.normalized(), binary.normalized());
        assert_eq!(
            parse(Protobuf, &text.serialized().unwrap()).stored(),
            binary.stored()
        );
    }
    let stored = parse(Protobuf, &descriptor("order.proto"))
        .stored()
        .to_owned();
    for part in [
        "map<string, .shop.Order.Line> lines_by_sku = 2;",
        "optional string note = 3 [(shop.rule) = {\n",
        "value: -1",
        "json_name = \"number\"",
    ] {
        assert_says(&stored, part);
    }
}

#[test]
fn an_option_is_found_if_a_type_has_the_name_of_its_package() {
    let schema = parse(
        Protobuf,
        &data("order.proto").replace("package shop", "package State"),
    );
    assert_says(&schema.normalized(), "(.State.rule)");
    for text in [schema.normalized(), &schema.serialized().unwrap()] {
        assert_eq!(parse(Protobuf, text).normalized(), schema.normalized());
    }
}

#[test]
fn records_match_protobuf_for_python_in_both_directions() {
    for case in json_data("records.json")["messages"].as_array().unwrap() {
        let (file, payload) = (case["file"].as_str().unwrap(), bytes(&case["payload"]));
        for schema in [data(file), descriptor(file)].map(|text| parse(Protobuf, &text)) {
            let json = decode(&schema, &payload).unwrap();
            assert_eq!(serde_json::from_str::<Value>(&json).unwrap(), case["json"]);
            assert_eq!(
                schema.encode(1, &json, case["message"].as_str()).unwrap()[5..],
                payload
            );
        }
    }
}

#[test]
fn the_message_path_can_be_in_the_header_and_maps_are_sorted() {
    let schema = parse(
        Protobuf,
        &proto3("package p; message A {} message B { map<string, int32> m = 1; }"),
    );
    let json = r#"{"m":{"a":1,"b":2,"c":3,"d":4,"e":5,"f":6}}"#;
    let record = schema.encode(1, json, Some("B")).unwrap();
    let (header, payload) = record.split_at(7);
    assert_eq!(
        schema
            .decode(&Framed::of(payload, Some(header)).unwrap(), 99)
            .unwrap(),
        json
    );
    assert!(matches!(
        schema.decode(&Framed::of(&record, None).unwrap(), 40),
        Err(Error::TooLarge(_))
    ));
    assert_says(&decode(&schema, &[2, 4]).unwrap_err(), "message path");
    assert_says(
        &schema.encode(1, "{}", Some("C")).unwrap_err(),
        "no message \"C\"",
    );
    assert_says(&schema.encode(1, json, None).unwrap_err(), "'m'");
}

#[test]
fn the_known_google_types_have_the_fields_of_the_originals() {
    let data = json_data("records.json");
    let originals = data["descriptors"].as_object().unwrap().iter();
    for (name, original) in originals.filter(|(name, _)| name.starts_with("google/")) {
        let ours = include_str!("../protobuf/known.txt")
            .split("// ")
            .find_map(|part| part.strip_prefix(name.as_str()));
        let original = parse(Protobuf, original.as_str().unwrap());
        assert_eq!(
            parse(Protobuf, &proto3(ours.unwrap())).normalized(),
            original.normalized()
        );
    }
}

#[test]
fn confluent_types_and_explicit_map_entries_are_accepted() {
    let text = proto3(
        r#"import "confluent/types/decimal.proto";
        message M {
          confluent.type.Decimal d = 1 [(confluent.field_meta) = { params: [{ value: "8", key: "precision" }] }];
          repeated TagsEntry tags = 2;
          message TagsEntry { option map_entry = true; string key = 1; int32 value = 2; }
        }"#,
    );
    let schema = parse(Protobuf, &text);
    assert_says(&schema.stored(), "  map<string, int32> tags = 2;\n}");
    assert_says(&schema.normalized(), "key: \"precision\"");
}

#[test]
fn a_copy_of_a_standard_file_can_be_registered_and_referenced() {
    for name in [
        "google/protobuf/descriptor.proto",
        "google/protobuf/timestamp.proto",
    ] {
        let file = prost_reflect::DescriptorPool::global()
            .get_file_by_name(name)
            .unwrap();
        let copy = parse(Protobuf, &STANDARD.encode(file.encode_to_vec()));
        assert_eq!(parse(Protobuf, copy.stored()).stored(), copy.stored());
        let imports = [Import {
            name,
            text: copy.stored(),
        }];
        assert!(Schema::parse(Protobuf, &data("order.proto"), &imports).is_ok());
    }
}

#[test]
fn imports_are_resolved_and_compared() {
    let text = proto3("import \"a/n.proto\"; message M { N n = 1; }");
    assert_refused(Protobuf, &text, "the import \"a/n.proto\" is unknown");
    let [new, old] = ["string", "int32"].map(|of| {
        let import = proto3(&format!("message N {{ {of} x = 1; }}"));
        Schema::parse(
            Protobuf,
            &text,
            &[Import {
                name: "a/n.proto",
                text: &import,
            }],
        )
        .unwrap()
    });
    assert_eq!(
        decoded(&new.serialized().unwrap()).dependency,
        ["a/n.proto"]
    );
    assert_eq!(
        new.incompatibilities(&old, Direction::Backward, false),
        [
            "N.x: field 1 is string in the new schema and int32 in the old schema; use int32, int64, uint32, uint64, bool or an enum, or a new field number"
        ]
    );
}

#[test]
fn invalid_and_excessive_schemas_are_refused() {
    let nested = |open: &str, depth| open.repeat(depth) + &"}".repeat(depth);
    let numbers = (1..2000)
        .map(|n| n.to_string())
        .collect::<Vec<_>>()
        .join(",");
    for (body, message) in [
        (
            "\nmessage M { int32 a 1; }".to_owned(),
            "line 2: expected '='",
        ),
        ("message M { N a = 1; }".to_owned(), "'N' is not defined"),
        ("import public \"default\";".to_owned(), "is unknown"),
        (
            "package google.protobuf; message FileOptions {}".to_owned(),
            "belongs to Protobuf",
        ),
        (nested("message M {", 10_000), "recursion limit"),
        (
            format!("option (a) = {};", nested("{a ", 10_000)),
            "16 levels in an option",
        ),
        (format!("option {}b = 1;", "a.".repeat(10_000)), "16 parts"),
        (
            format!("package {}b;", "a.".repeat(10_000)),
            "512 bytes in a name",
        ),
        (
            format!("message M {{ reserved {numbers}; }}"),
            "1000 ranges",
        ),
        (
            "message M { reserved 1 to 5, 3; }".to_owned(),
            "lists 3 twice",
        ),
        (
            format!("message M {{ extensions {numbers} [a = 1]; }}"),
            "options on extension ranges",
        ),
        (
            format!(
                "message M {{ {} }}",
                "map<int32, int32> a = 1;".repeat(2100)
            ),
            "50000 tokens",
        ),
        (
            format!(
                "package {}; {}",
                "a".repeat(500),
                "message M {}".repeat(5000)
            ),
            "all full names",
        ),
    ] {
        assert_refused(Protobuf, &proto3(&body), message);
    }
    assert_refused(
        Protobuf,
        "edition = \"2023\";",
        "editions are not supported",
    );
    assert_refused(Protobuf, "abcd", "not a FileDescriptorProto");
    assert_refused(Protobuf, "// Nothing.", "empty");
    assert_refused(
        Protobuf,
        &STANDARD.encode([0x22, 0].repeat(100_001)),
        "100000 possible elements",
    );
}

/// `inner` as the field `number`, after `before`.
fn wrap(before: &[u8], number: u32, inner: &Vec<u8>) -> Vec<u8> {
    let mut out = before.to_vec();
    bytes_field::encode(number, inner, &mut out);
    out
}

#[test]
fn deep_descriptors_and_records_do_not_overflow_the_stack() {
    for depth in [30, 98, 200] {
        let message = (0..depth).fold(b"\n\x01M".to_vec(), |inner, _| wrap(b"\n\x01M", 3, &inner));
        let parsed = Schema::parse(Protobuf, &STANDARD.encode(wrap(&[], 4, &message)), &[]);
        assert_eq!(parsed.is_ok(), depth == 30);
    }
    let schema = parse(
        Protobuf,
        &proto3(
            "import \"google/protobuf/any.proto\"; message M { M m = 1; google.protobuf.Any a = 2; }",
        ),
    );
    for (anys, messages, is_decoded) in [
        (0, 99, true),
        (0, 200, false),
        (20, 99, true),
        (126, 99, false),
        (1000, 0, false),
    ] {
        let chain = (0..messages).fold(Vec::new(), |inner, _| wrap(&[], 1, &inner));
        let payload = (0..anys).fold(chain, |inner, _| {
            wrap(&[], 2, &wrap(b"\n\x15type.googleapis.com/M", 2, &inner))
        });
        let json = decode(&schema, &[&[0], &payload[..]].concat());
        assert_eq!(json.is_ok(), is_decoded, "{anys} {messages}: {json:?}");
    }
    for open in [r#"{"m":"#, r#"{"@type":"type.googleapis.com/M","a":"#] {
        for depth in [125, 1000] {
            let json = format!("{{\"a\":{}0{}}}", open.repeat(depth), "}".repeat(depth));
            assert!(schema.encode(1, &json, None).is_err());
        }
    }
}
