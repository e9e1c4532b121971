//! Protobuf's JSON mapping to records. Equal values have equal bytes, as keys need.
//!
//! The library encodes only scalars and the well-known types that hold no float or map: it omits `-0.0`, and has no order for maps.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::prost::Message as _;
use prost_reflect::prost::encoding::{self, WireType, encode_key};
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{Any, FieldDescriptorProto};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor};
use serde_json::{Value, json};

use super::super::limits::{self, Error, quoted, refuse};
use super::super::wire::{put_long, put_size};
use super::compile::{File, invalid};
use super::decode::{is_negative_zero, packed_form, well_known};

impl File {
    pub(in crate::schema) fn encode(
        &self,
        json: &str,
        name: Option<&str>,
        out: &mut Vec<u8>,
    ) -> Result<(), Error> {
        let (pool, package) = (self.root.parent_pool(), self.root.package_name());
        let form = match name {
            Some(name) => pool
                .get_message_by_name(name)
                .or_else(|| pool.get_message_by_name(&format!("{package}.{name}"))),
            None => self.root.messages().next(),
        };
        let Some(form) = form.filter(|form| form.parent_file() == self.root) else {
            let name = name.map_or("at all".to_owned(), quoted);
            refuse!("the schema has no message {name}");
        };
        // The path alternates the number of a descriptor's field and a position.
        let path = form.path().iter().skip(1).step_by(2);
        if path.clone().eq(&[0]) {
            put_size(0, out);
        } else {
            put_size(path.len(), out);
            path.for_each(|index| put_long((*index).into(), out));
        }
        let json = serde_json::from_str(json).map_err(invalid)?;
        message(&form, json, 0).map(|bytes| out.extend(bytes))
    }
}

fn by_library(form: &MessageDescriptor, json: Value) -> Result<Vec<u8>, Error> {
    let message = DynamicMessage::deserialize(form.clone(), json);
    Ok(message.map_err(invalid)?.encode_to_vec())
}

/// `depth` counts the enclosing messages.
fn message(form: &MessageDescriptor, json: Value, depth: usize) -> Result<Vec<u8>, Error> {
    limits::check(depth, limits::MESSAGES_MAX, "levels of nested messages")?;
    let only = |name: &str, json| fields(form, [(name.to_owned(), json)], depth);
    match (well_known(form), json) {
        (Some("DoubleValue" | "FloatValue" | "Int64Value" | "UInt64Value"), json) => {
            only("value", json)
        }
        (Some("Struct"), json @ Value::Object(_)) => only("fields", json),
        (Some("ListValue"), json @ Value::Array(_)) => only("values", json),
        (Some("Value"), json @ Value::Object(_)) => only("struct_value", json),
        (Some("Value"), json @ Value::Array(_)) => only("list_value", json),
        (Some("Any"), Value::Object(members)) if members.is_empty() => Ok(Vec::new()),
        (Some("Any"), Value::Object(mut members)) => {
            let url = members.remove("@type").unwrap_or_default();
            let type_url = url.as_str().unwrap_or_default().to_owned();
            let form = packed_form(form, &type_url)?;
            let value = match (well_known(&form), members.get("value")) {
                (None, _) | (Some("Empty"), None) => fields(&form, members, depth)?,
                (_, Some(json)) if members.len() == 1 => message(&form, json.clone(), depth)?,
                _ => refuse!("an Any of this @type needs \"value\" and no other member"),
            };
            Ok(Any { type_url, value }.encode_to_vec())
        }
        (None, Value::Object(members)) => fields(form, members, depth),
        (_, json) => by_library(form, json),
    }
}

fn fields(
    form: &MessageDescriptor,
    members: impl IntoIterator<Item = (String, Value)>,
    depth: usize,
) -> Result<Vec<u8>, Error> {
    let (mut by_number, mut oneofs) = (BTreeMap::new(), BTreeSet::new());
    for (name, json) in members {
        let own = form.get_field_by_name(&name);
        let own = own.or_else(|| form.get_field_by_json_name(&name));
        let extension = form.get_extension_by_json_name(&name);
        let (proto, kind, json_name) = match (&own, &extension) {
            (Some(it), _) => (it.field_descriptor_proto(), it.kind(), it.json_name()),
            (_, Some(it)) => (it.field_descriptor_proto(), it.kind(), it.json_name()),
            _ => refuse!("{} has no field {}", form.full_name(), quoted(&name)),
        };
        let (number, is_null) = (proto.number().cast_unsigned(), json.is_null());
        let bytes = field(form, proto, &kind, json_name, json, depth);
        let bytes = bytes.map_err(|error| error.in_field(&name))?;
        if bytes.is_empty() && is_null && form.is_map_entry() {
            refuse!("the value of a map entry is null");
        } else if !bytes.is_empty() && proto.oneof_index.is_some_and(|it| !oneofs.insert(it)) {
            refuse!("{name} and another field of its oneof are both given");
        } else if by_number.insert(number, bytes).is_some() {
            refuse!("{name} is given under both of its names");
        }
    }
    let mut required = form.fields().filter(FieldDescriptor::is_required);
    if let Some(it) = required.find(|it| by_number.get(&it.number()).is_none_or(Vec::is_empty)) {
        refuse!("the required field {} is missing", it.name());
    }
    Ok(by_number.into_values().flatten().collect())
}

fn field(
    form: &MessageDescriptor,
    proto: &FieldDescriptorProto,
    kind: &Kind,
    json_name: &str,
    json: Value,
    depth: usize,
) -> Result<Vec<u8>, Error> {
    let (number, mut out) = (proto.number().cast_unsigned(), Vec::new());
    let is_repeated = proto.label() == Label::Repeated;
    let (inner, items) = match (kind, json) {
        (_, Value::Null) if is_repeated => return Ok(out),
        (Kind::Message(entry), Value::Object(members)) if entry.is_map_entry() => {
            let keys = entry.map_entry_key_field().kind();
            let is_padded = |key: &String| key.parse().is_ok_and(|n: i128| n.to_string() != *key);
            if keys != Kind::String && members.keys().any(is_padded) {
                refuse!("a key has a needless sign or leading zero");
            }
            let entries = members.into_iter().map(|(key, value)| {
                let flag = key.parse().ok().filter(|_| keys == Kind::Bool);
                json!({"key": flag.map_or(key.into(), Value::Bool), "value": value})
            });
            (entry, entries.collect())
        }
        (Kind::Message(of), Value::Array(all)) if is_repeated && !of.is_map_entry() => (of, all),
        (Kind::Message(of), json) if !is_repeated && !json.is_null() => (of, vec![json]),
        (_, json) => {
            let json = round(kind, json)?;
            let is_omitted = !is_repeated && json.as_f64().is_some_and(is_negative_zero);
            match kind {
                Kind::Float if is_omitted => encoding::float::encode(number, &-0.0, &mut out),
                Kind::Double if is_omitted => encoding::double::encode(number, &-0.0, &mut out),
                _ if well_known(form).is_some() => return by_library(form, json),
                _ => return by_library(form, json!({ json_name: json })),
            }
            return Ok(out);
        }
    };
    for item in items {
        if proto.r#type() == Type::Group {
            encode_key(number, WireType::StartGroup, &mut out);
            out.extend(message(inner, item, depth + 1)?);
            encode_key(number, WireType::EndGroup, &mut out);
        } else {
            encoding::bytes::encode(number, &message(inner, item, depth + 1)?, &mut out);
        }
    }
    Ok(out)
}

/// Rounds the digits of a float once. The library rounds twice, refuses the largest float, and turns a larger one in quotes into infinity.
fn round(kind: &Kind, json: Value) -> Result<Value, Error> {
    // The parser may have rounded such a number to another integer.
    let is_inexact = json.is_f64() && json.as_f64().is_some_and(|it| it.abs() >= 1e15);
    let digits = match (kind, json) {
        (_, Value::Array(all)) => {
            return all.into_iter().map(|item| round(kind, item)).collect();
        }
        (Kind::Float, Value::Number(number)) => number.to_string(),
        (Kind::Float | Kind::Double, Value::String(text)) => text,
        (_, json) if is_inexact && *kind != Kind::Double => {
            refuse!("{json} is out of range, or needs all its digits without a point or exponent")
        }
        (_, json) => return Ok(json),
    };
    Ok(match digits.parse::<f32>() {
        Ok(number) if number.is_finite() && *kind == Kind::Float => f64::from(number).into(),
        _ => serde_json::from_str(&digits).map_or(digits.into(), Value::Number),
    })
}
