//! Records to Protobuf's JSON mapping, with the field names of the schema.
//!
//! The library prints only the well-known types that hold no float: it omits `-0.0`, prints a wrapped NaN as null, and has no order for maps.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost_types::{Any, Timestamp};
use prost_reflect::{
    DescriptorPool, DynamicMessage, Kind, MessageDescriptor, ReflectMessage as _, Value,
};

use super::super::json;
use super::super::limits::{self, Error, STEPS_MAX};
use super::super::wire::{Framed, Style};
use super::compile::{File, invalid};
use crate::ordered::SortedPairs;
use crate::timestamp;

/// The messages of `google.protobuf` that have their own form in JSON.
const WELL_KNOWN: &str = "Any BoolValue BytesValue DoubleValue Duration Empty FieldMask FloatValue Int32Value Int64Value ListValue StringValue Struct Timestamp UInt32Value UInt64Value Value";

pub(super) fn well_known(form: &MessageDescriptor) -> Option<&str> {
    let name = form.full_name().strip_prefix("google.protobuf.")?;
    WELL_KNOWN.split(' ').find(|known| *known == name)
}

/// The member that holds the message of an `Any` in Base64, if the schema lacks its type. No field can have this name.
pub(super) const PACKED_BYTES: &str = "@bytes";

/// The type of the message in an `Any`, if it is in the schema or is well known.
pub(super) fn packed_form(any: &MessageDescriptor, url: &str) -> Option<MessageDescriptor> {
    let name = url.rsplit_once('/')?.1;
    let standard = || DescriptorPool::global().get_message_by_name(name);
    any.parent_pool()
        .get_message_by_name(name)
        .or_else(standard)
}

/// The library takes it for the default value.
pub(super) fn is_negative_zero(number: f64) -> bool {
    number == 0.0 && number.is_sign_negative()
}

impl File {
    pub(in crate::schema) fn decode(&self, framed: &Framed, max: usize) -> Result<String, Error> {
        let found = self.identify(framed, max)?;
        self.check_steps(found.payload.len())?;
        print(found.message, found.payload, framed.style, max)
    }

    /// Limits the work of parsing this many bytes.
    pub(super) fn check_steps(&self, bytes: usize) -> Result<(), Error> {
        let steps = bytes.saturating_mul(self.widest) / 32;
        let what = "steps for the oneofs and extensions of the record";
        limits::check(steps, STEPS_MAX.max(bytes), what)
    }
}

/// The payload as JSON of at most `max` bytes.
pub(super) fn print(
    form: MessageDescriptor,
    payload: &[u8],
    style: Style,
    max: usize,
) -> Result<String, Error> {
    let out = String::new();
    let mut printer = Printer { out, style, max };
    printer.message(&DynamicMessage::decode(form, payload).map_err(invalid)?, 0)?;
    Ok(printer.out)
}

struct Printer {
    out: String,
    style: Style,
    /// The limit of `out` in bytes.
    max: usize,
}

impl Printer {
    /// `depth` counts the enclosing arrays and objects.
    fn message(&mut self, message: &DynamicMessage, depth: usize) -> Result<(), Error> {
        let form = message.descriptor();
        match (well_known(&form), form.get_field(1)) {
            (Some("DoubleValue" | "FloatValue"), Some(field)) => {
                self.value(&message.get_field(&field), &field.kind(), depth + 1)?;
            }
            (Some("Timestamp"), _) if self.style == Style::Table => {
                let Timestamp { seconds, nanos } = message.transcode_to().map_err(invalid)?;
                match timestamp::format(i128::from(seconds) * 1_000_000_000 + i128::from(nanos)) {
                    Some(text) => json::write_string(text.chars(), &mut self.out),
                    None => _ = write!(self.out, "{seconds}"),
                }
            }
            (Some("Any") | None, _) => {
                self.out.push('{');
                self.members(message, depth + 1)?;
                self.out.push('}');
            }
            _ => self.out += &serde_json::to_string(message).map_err(invalid)?,
        }
        Ok(())
    }

    fn members(&mut self, message: &DynamicMessage, depth: usize) -> Result<(), Error> {
        limits::check_nesting(depth)?;
        let form = message.descriptor();
        if well_known(&form) == Some("Any") && message.fields().next().is_some() {
            let Any { type_url, value } = message.transcode_to().map_err(invalid)?;
            json::write_name("@type", &mut self.out);
            json::write_string(type_url.chars(), &mut self.out);
            let inner =
                packed_form(&form, &type_url).map(|form| DynamicMessage::decode(form, &*value));
            let Some(Ok(inner)) = inner else {
                json::write_name(PACKED_BYTES, &mut self.out);
                json::write_string(STANDARD.encode(value).chars(), &mut self.out);
                return Ok(());
            };
            if well_known(&inner.descriptor()).is_none() {
                return self.members(&inner, depth);
            }
            json::write_name("value", &mut self.out);
            return self.message(&inner, depth);
        }
        for field in form.fields() {
            let value = message.get_field(&field);
            let float = value.as_f64().or(value.as_f32().map(f64::from));
            let prints_default =
                self.style != Style::Standard || float.is_some_and(is_negative_zero);
            if message.has_field(&field) || prints_default && !field.supports_presence() {
                json::write_name(field.name(), &mut self.out);
                self.value(&value, &field.kind(), depth)?;
            } else if self.style == Style::Table {
                json::write_name(field.name(), &mut self.out);
                self.out.push_str("null");
            }
        }
        message.extensions().try_for_each(|(extension, value)| {
            json::write_name(extension.json_name(), &mut self.out);
            self.value(value, &extension.kind(), depth)
        })
    }

    fn value(&mut self, value: &Value, kind: &Kind, depth: usize) -> Result<(), Error> {
        limits::check_output(self.out.len(), self.max)?;
        limits::check_nesting(depth)?;
        let out = &mut self.out;
        match (value, kind) {
            (Value::Message(message), _) => self.message(message, depth)?,
            (Value::List(items), _) => {
                out.push('[');
                for item in items {
                    json::separate(&mut self.out);
                    self.value(item, kind, depth + 1)?;
                }
                self.out.push(']');
            }
            (Value::Map(entries), Kind::Message(entry)) => {
                out.push('{');
                let named = entries.iter().map(|(key, value)| match key.as_str() {
                    Some(name) => (name.to_owned(), value),
                    None => (Value::from(key.clone()).to_string(), value),
                });
                for (name, value) in named.last_by_key() {
                    json::write_name(&name, &mut self.out);
                    self.value(value, &entry.map_entry_value_field().kind(), depth + 1)?;
                }
                self.out.push('}');
            }
            (Value::EnumNumber(number), Kind::Enum(of)) => match of.get_value(*number) {
                _ if of.full_name() == "google.protobuf.NullValue" => out.push_str("null"),
                Some(known) => json::write_string(known.name().chars(), out),
                None => _ = write!(out, "{number}"),
            },
            (Value::F32(number), _) => json::write_float(*number, out),
            (Value::F64(number), _) => json::write_float(*number, out),
            (Value::String(text), _) => json::write_string(text.chars(), out),
            (Value::Bytes(bytes), _) => json::write_string(STANDARD.encode(bytes).chars(), out),
            (Value::I64(_) | Value::U64(_), _) => _ = write!(out, "\"{value}\""),
            _ => _ = write!(out, "{value}"),
        }
        Ok(())
    }
}
