//! A decoded key or value that is written again is the same key or value.

use std::cell::Cell;

use fastrand::Rng;
use prost_reflect::DynamicMessage;

use super::super::sealed;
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

/// Checks the key and all of the value but its payload. Returns that payload, or `None` if the
/// value is refused for its undecoded fields.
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
    assert_eq!(key.unwrap(), stored, "{line}");
    if line.contains("value_has_undecoded_fields") {
        assert_says(&value.unwrap_err(), "fields that were not decoded");
        return None;
    }
    let value = value.unwrap();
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
fn a_line_has_stored_bytes_only_where_encoding_would_not_do() {
    let schema = payments();
    let line = |payload: &[u8]| {
        line_of(
            &schema,
            &Framed::without_id(payload).preferring(Some("Paid")),
        )
    };
    assert!(!line(&[8, 2, 0x28, 1]).contains("sealed"));

    let unordered = line(&[0x28, 1, 8, 2]);
    assert!(unordered.contains("key_sealed"));
    let respelled = unordered.replace(r#""a":1"#, r#""a": "1""#);
    assert_eq!(
        load(&schema, &respelled)[0].as_ref().unwrap().bytes,
        [0x28, 1, 8, 2]
    );
    let edited = unordered.replace(r#""a":1"#, r#""a":2"#);
    assert_eq!(
        load(&schema, &edited)[0].as_ref().unwrap().bytes,
        [8, 4, 0x28, 1]
    );
}

#[test]
fn a_line_does_not_reveal_a_key_that_is_removed_from_it() {
    let schema = parse(Language::Json, "{}");
    let stored = br#"{"user": "anna"}"#;
    let decoded = schema.decode_with_shape(&Framed::without_id(stored), true, 1 << 20);
    let bytes = decoded.unwrap().1.sealed.unwrap();
    assert!(!bytes.windows(4).any(|it| it == b"anna"));
    assert_eq!(sealed::open(&bytes, r#"{"user":"x"}"#), None);
    assert_eq!(sealed::open(&bytes, r#"{"user":"anna"}"#).unwrap(), stored);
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
