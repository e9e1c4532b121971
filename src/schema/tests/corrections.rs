//! A decoded key or value that is written again is the same key or value.

use std::cell::Cell;

use fastrand::Rng;
use prost_reflect::DynamicMessage;

use super::super::wire::{put_long, put_size};
use super::conversion::random_fields;
use super::*;
use crate::protocol::json_record::JsonRecord;
use crate::util::json::object;

const IDS: (i32, Guid) = (7, Guid([9; 16]));

/// The fields of [`random_fields`], which also writes the numbers 10 and 11.
const FIELDS: &str = "optional sint32 a = 1; repeated uint32 b = 2; optional Paid c = 3;
    repeated Paid d = 4; oneof choice { bool e = 5; Paid f = 6; } map<int32, Paid> g = 7;
    optional group H = 8 { optional int32 a = 1; } optional string i = 9; extensions 10 to 11;";

const AVRO: &str = r#"{"type":"record","name":"shop.Paid","fields":[{"name":"n","type":"long"},
    {"name":"tags","type":{"type":"map","values":["null","double","string"]}},
    {"name":"sum","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}}]}"#;

fn target(is_key: bool) -> Target<'static> {
    Target {
        ids: Some(IDS),
        framing: None,
        message: None,
        is_key,
        epoch: Epoch::Unchecked,
    }
}

/// A key or value as a producer stores it.
fn frame(framing: Framing, indexes: &[u8], payload: &[u8]) -> Written {
    let by_id = [&[0, 0, 0, 0, 7], indexes].concat();
    let by_guid = [&[1][..], &[9; 16], indexes].concat();
    let (prefix, header) = match framing {
        Framing::PrefixId => (by_id, None),
        Framing::PrefixGuid => (by_guid, None),
        Framing::HeaderId => (Vec::new(), Some(by_id)),
        Framing::HeaderGuid => (Vec::new(), Some(by_guid)),
        Framing::None => (Vec::new(), None),
    };
    let bytes = [&prefix, payload].concat();
    Written { bytes, header }
}

fn framed(stored: &Written, framing: Framing) -> Framed<'_> {
    match framing {
        Framing::None => Framed::without_id(&stored.bytes),
        _ => Framed::of(&stored.bytes, stored.header.as_deref()).unwrap(),
    }
}

/// The line of a record that has these bytes as both its key and its value.
fn line_of(schema: &Schema, framed: &Framed) -> String {
    let mut line = Vec::new();
    object(&mut line, |object| {
        for (name, is_key) in [("key", true), ("value", false)] {
            let (json, shape) = schema.decode_with_shape(framed, is_key, 1 << 20).unwrap();
            object.value(name, |out| out.extend(json.bytes()));
            object.number(&format!("{name}_schema_id"), IDS.0);
            shape.write_members(is_key, object);
        }
    });
    String::from_utf8(line).unwrap()
}

/// The key and the value that a line is stored with.
fn load(schema: &Schema, line: &str) -> [Result<Written, Error>; 2] {
    let record = JsonRecord::parse_for(line.as_bytes(), [true; 2]).unwrap();
    let [of_key, of_value] = record.origins;
    [(record.key, of_key, true), (record.value, of_value, false)].map(|(json, origin, is_key)| {
        let json = String::from_utf8(json.unwrap()).unwrap();
        let shape = origin.into_shape().unwrap();
        schema.encode_as(&Document::parse(&json)?, &shape, &target(is_key))
    })
}

/// Checks that the key is kept or refused, and all of the value but its payload. Returns that
/// payload, or `None` if the value is refused for its undecoded fields.
#[track_caller]
fn reload(
    schema: &Schema,
    framing: Framing,
    indexes: &[u8],
    payload: &[u8],
    message: Option<&str>,
) -> Option<Vec<u8>> {
    let stored = frame(framing, indexes, payload);
    let line = line_of(schema, &framed(&stored, framing).preferring(message));
    let [key, value] = load(schema, &line);
    let is_key_refused = line.contains("key_encodes_differently");
    if is_key_refused {
        assert_says(&key.unwrap_err(), "--raw-keys");
    } else {
        assert_eq!(key.unwrap(), stored, "{line}");
    }
    if line.contains("value_has_undecoded_fields") {
        assert_says(&value.unwrap_err(), "fields that were not decoded");
        return None;
    }
    let value = value.unwrap();
    assert!(!is_key_refused || value != stored, "{line}");
    let (prefix, payload) = value.bytes.split_at(stored.bytes.len() - payload.len());
    assert!(stored.bytes.starts_with(prefix), "{line}");
    assert_eq!(value.header, stored.header, "{line}");
    Some(payload.to_vec())
}

fn for_each_framing(check: impl Fn(Framing, &mut Rng)) {
    let mut random = Rng::with_seed(seed());
    for _ in 0..150 {
        for framing in Framing::ALL {
            check(framing, &mut random);
        }
    }
}

fn payments() -> Schema {
    let text = format!(
        r#"syntax = "proto2"; package shop; message Paid {{ {FIELDS} }} message Refunded {{ {FIELDS} }}"#
    );
    parse(Language::Protobuf, &text)
}

#[test]
fn an_unedited_line_of_protobuf_is_the_same_record() {
    let schema = payments();
    let Parsed::Protobuf(file) = &schema.parsed else {
        panic!("it is not Protobuf");
    };
    let forms: [(&str, &[u8]); 4] = [
        ("Paid", &[0]),
        ("Paid", &[2, 0]),
        ("Refunded", &[2, 2]),
        ("Refunded", &[]),
    ];
    let loaded = Cell::new(0);
    for_each_framing(|framing, random| {
        let (name, indexes) = forms[random.usize(..if framing.is_prefix() { 4 } else { 3 })];
        let is_named = indexes.is_empty() || framing == Framing::None;
        let payload = random_fields(random, 0);
        let again = reload(
            &schema,
            framing,
            indexes,
            &payload,
            is_named.then_some(name),
        );
        let message = file.find_message(Some(name)).unwrap();
        let read = |bytes: &[u8]| DynamicMessage::decode(message.clone(), bytes).unwrap();
        if let Some(again) = again {
            assert_eq!(read(&again), read(&payload), "{payload:?}");
            loaded.set(loaded.get() + 1);
        }
    });
    assert!(
        loaded.get() > 50,
        "only {} values were loaded",
        loaded.get()
    );
}

/// A record of [`AVRO`], with the liberties that the encoding leaves to a writer.
fn random_avro(random: &mut Rng) -> Vec<u8> {
    let mut out = Vec::new();
    put_long(random.i64(..) >> random.u8(..64), &mut out);
    for name in "zya".bytes().take(random.usize(..4)) {
        let mut entry = vec![2, name];
        match random.u8(..3) {
            0 => entry.push(0),
            1 => entry.extend([2].into_iter().chain(random.f64().to_le_bytes())),
            _ => entry.extend([4, 2, random.u8(..128)]),
        }
        // Each entry is a block, which may state its size.
        if random.bool() {
            put_long(1, &mut out);
        } else {
            put_long(-1, &mut out);
            put_size(entry.len(), &mut out);
        }
        out.extend(entry);
    }
    out.extend([0, 4, random.u8(..2), random.u8(..)]);
    out
}

#[test]
fn an_unedited_line_of_avro_is_the_same_record() {
    let [record, bytes] = [AVRO, r#""bytes""#].map(|text| parse(Language::Avro, text));
    for_each_framing(|framing, random| {
        let payload = random_avro(random);
        let again = reload(&record, framing, &[], &payload, None).unwrap();
        assert_eq!(decode(&record, &again), decode(&record, &payload));
        let payload = [4, random.u8(..), random.u8(..)];
        assert_eq!(
            reload(&bytes, framing, &[], &payload, None).unwrap(),
            payload
        );
    });
}

#[test]
fn an_unedited_line_of_json_is_the_same_record() {
    let schema = parse(Language::Json, r#"{"title":"Paid"}"#);
    let values = [
        "1.50",
        "1e3",
        "null",
        r#""\u00e9\/""#,
        "\"é\u{7f}\"",
        "[ 1, {} ]",
    ];
    for_each_framing(|framing, random| {
        let [a, b] = [(); 2].map(|()| values[random.usize(..values.len())]);
        let space = ["", " ", "\n"][random.usize(..3)];
        let text = match random.u8(..4) {
            0 => a.to_owned(),
            _ => format!(r#"{{"z":{space}{a},{space}"a":{b}}}"#),
        };
        let again = reload(&schema, framing, &[], text.as_bytes(), None).unwrap();
        let read = |bytes| serde_json::from_slice::<Value>(bytes).unwrap();
        assert_eq!(read(&again), read(text.as_bytes()));
    });
}

#[test]
fn a_key_that_encoding_would_change_is_refused_until_the_line_allows_it() {
    let schema = payments();
    let line = |payload: &[u8]| {
        line_of(
            &schema,
            &Framed::without_id(payload).preferring(Some("Paid")),
        )
    };
    let [ordered, unordered] = [line(&[8, 2, 0x28, 1]), line(&[0x28, 1, 8, 2])];
    let allowed = unordered.replace(r#","key_encodes_differently":true"#, "");
    for line in [ordered, allowed] {
        let [key, _] = load(&schema, &line);
        assert_eq!(key.unwrap().bytes, [8, 2, 0x28, 1]);
    }
    let [key, _] = load(&schema, &unordered);
    assert_says(&key.unwrap_err(), "another key");
}

/// The key that a line stores after `edit`, if its original was `stored`.
fn json_key_after(stored: &str, edit: impl Fn(String) -> String) -> String {
    let schema = parse(Language::Json, "{}");
    let line = edit(line_of(&schema, &Framed::without_id(stored.as_bytes())));
    let [key, _] = load(&schema, &line);
    String::from_utf8(key.unwrap().bytes).unwrap()
}

#[test]
fn a_json_key_keeps_its_spaces_and_its_escaped_characters() {
    for stored in [
        r#"{"id": 1, "tags": [true, null, {}], "sum": 1.50}"#,
        r#"{"name": "Zo\u00eb \ud83d\ude00\u007f", "a \"b\": ": "c\\"}"#,
        r#""\u00e9""#,
        "{\r\n\t\"name\" : \"Zoë\"\r\n}\n",
    ] {
        assert_eq!(json_key_after(stored, |line| line), stored);
    }
}

#[test]
fn an_edited_json_key_keeps_the_layout_only_if_it_has_the_same_structure() {
    let edited = |from, to| json_key_after(r#"{"id": 1}"#, |line| line.replace(from, to));
    assert_eq!(edited(":1}", ":22}"), r#"{"id": 22}"#);
    assert_eq!(edited(":1}", ":[1]}"), r#"{"id":[1]}"#);
    assert_eq!(edited(":1}", r#":1,"b":2}"#), r#"{"id":1,"b":2}"#);
    for layout in ["{_: 7}", "{_: _", "{_: _}}", "[_: _]", "{_: é}", ""] {
        assert_eq!(edited("{_: _}", layout), r#"{"id":1}"#);
    }
}

#[test]
fn a_line_does_not_reveal_a_key_that_is_removed_from_it() {
    let members = |schema: &Schema, stored: &[u8], message| {
        let framed = Framed::without_id(stored).preferring(message);
        let (_, shape) = schema.decode_with_shape(&framed, true, 1 << 20).unwrap();
        let mut members = Vec::new();
        object(&mut members, |object| shape.write_members(true, object));
        String::from_utf8(members).unwrap()
    };
    let (json, protobuf) = (parse(Language::Json, "{}"), payments());
    assert_eq!(
        members(&json, br#"{"user": "anna"}"#, None),
        members(&json, br#"{"customer": 482133}"#, None)
    );
    assert_eq!(
        members(&protobuf, &[0x28, 1, 8, 2], Some("Paid")),
        members(&protobuf, &[0x28, 0, 8, 0x80, 1], Some("Paid"))
    );
}

#[test]
fn a_line_does_not_keep_what_is_removed_from_its_value() {
    let schema = payments();
    // Field 9 is declared, and the extension 10 is not.
    let stored = Framed::without_id(b"\x4a\x06secret\x50\x01").preferring(Some("Paid"));
    let (json, shape) = schema.decode_with_shape(&stored, false, 1 << 20).unwrap();
    assert_eq!(json, r#"{"i":"secret"}"#);
    let mut members = Vec::new();
    object(&mut members, |object| shape.write_members(false, object));
    assert_eq!(
        String::from_utf8(members).unwrap(),
        r#"{"value_type":"shop.Paid","value_framing":"none","value_has_undecoded_fields":true}"#
    );
}

#[test]
fn a_nested_message_keeps_the_indexes_of_its_producer() {
    let schema = parse(
        Language::Protobuf,
        r#"syntax = "proto3"; message Order { map<string, string> labels = 1;
        message Paid { string receipt = 1; } message Refunded { int32 cents = 2; } }"#,
    );
    // As Python counts them, with the entry of the map.
    for (indexes, payload) in [([4, 0, 2], [0x0a, 1, b'r']), ([4, 0, 4], [0x10, 0x80, 1])] {
        assert_eq!(
            reload(&schema, Framing::PrefixId, &indexes, &payload, None).unwrap(),
            payload
        );
    }
}

#[test]
fn a_type_that_the_schema_lacks_is_refused_in_each_language() {
    let line =
        r#"{"key":{},"key_schema_id":1,"value":{},"value_schema_id":1,"value_type":"Refunded"}"#;
    let value = |language, text: &str| {
        let [_, value] = load(&parse(language, text), line);
        value.map(|written| written.bytes[5..].to_vec())
    };
    let [paid, refunded] = ["Paid", "Refunded"]
        .map(|name| format!(r#"{{"type":"record","name":"{name}","fields":[]}}"#));
    for (language, text) in [
        (Language::Avro, &*paid),
        (Language::Protobuf, "message Paid {}"),
        (Language::Json, r#"{"title":"Paid"}"#),
    ] {
        assert_says(
            &value(language, text).unwrap_err(),
            r#"its type is "Refunded""#,
        );
    }
    let renamed = paid.replace("\"fields", r#""aliases":["Refunded"],"fields"#);
    assert_eq!(value(Language::Avro, &renamed), Ok(vec![]));
    assert_eq!(
        value(Language::Avro, &format!("[{paid},{refunded}]")),
        Ok(vec![2])
    );
    let choice = r#"{"title":"Event","oneOf":[{"title":"Refunded"}]}"#;
    assert_eq!(value(Language::Json, choice), Ok(b"{}".to_vec()));
}
