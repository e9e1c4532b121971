//! Records to and from Protobuf's JSON mapping, with the field names of the schema.

use std::io::{self, Write};

use prost_reflect::prost::Message as _;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, SerializeOptions};
use serde_json::ser::Formatter;

use super::super::json::Json;
use super::super::limits::{self, Error, STEPS_MAX, quoted, refuse};
use super::super::wire::{Framed, put_long, put_size, take_size};
use super::compile::{File, invalid};

impl File {
    /// Refuses input whose fields would take too long to set.
    fn check_width(&self, bytes: usize) -> Result<(), Error> {
        let steps = bytes.saturating_mul(self.widest) / 32;
        limits::check(
            steps,
            STEPS_MAX.max(bytes),
            "steps for the oneofs and extensions of the record",
        )
    }

    /// Reads the message path: its length, then a position in the file and in each message. The empty path is the first message.
    fn take_message(&self, input: &mut &[u8]) -> Result<MessageDescriptor, Error> {
        let length = take_size(input)?;
        let mut found: Option<MessageDescriptor> = None;
        for _ in 0..length.max(1) {
            let index = if length == 0 { 0 } else { take_size(input)? };
            found = match found {
                Some(outer) => outer.child_messages().nth(index),
                None => self.root.messages().nth(index),
            };
            if found.is_none() {
                break;
            }
        }
        found.ok_or_else(|| {
            Error::Invalid("the record's message path is not in the schema".to_owned())
        })
    }

    pub(in crate::schema) fn decode(
        &self,
        framed: &Framed,
        bytes_max: usize,
    ) -> Result<String, Error> {
        let (mut header, mut payload) = (framed.header, framed.payload);
        let form = self.take_message(header.as_mut().unwrap_or(&mut payload))?;
        self.check_width(payload.len())?;
        let message = DynamicMessage::decode(form.clone(), payload).map_err(invalid)?;
        let mut out = Bounded(Vec::new(), bytes_max);
        let mut serializer = serde_json::Serializer::with_formatter(&mut out, Depth(0));
        let options = SerializeOptions::new().use_proto_field_name(true);
        let written = message.serialize_with_options(&mut serializer, &options);
        limits::check_output(out.0.len(), bytes_max)?;
        written.map_err(invalid)?;
        let mut json = Json::parse(&String::from_utf8_lossy(&out.0))?;
        sort_maps(&mut json, &form);
        Ok(json.to_string())
    }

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
            refuse!(
                "the schema has no message {}",
                name.map_or("at all".to_owned(), quoted)
            );
        };
        // The path alternates the number of a descriptor's field and a position.
        let path = form.path().iter().skip(1).step_by(2);
        if path.clone().eq(&[0]) {
            put_size(0, out);
        } else {
            put_size(path.len(), out);
            path.for_each(|index| put_long((*index).into(), out));
        }
        self.check_width(json.len())?;
        let mut input = serde_json::Deserializer::from_str(json);
        let message = DynamicMessage::deserialize(form, &mut input)
            .and_then(|message| input.end().map(|()| message));
        out.extend(message.map_err(invalid)?.encode_to_vec());
        Ok(())
    }
}

/// Sorts the entries of maps, which the library keeps in a random order.
fn sort_maps(json: &mut Json, form: &MessageDescriptor) {
    match json {
        Json::Array(items) => items.iter_mut().for_each(|item| sort_maps(item, form)),
        Json::Object(members) => {
            for (name, position, value) in members {
                let is_map = form.is_map_entry();
                *position = if is_map { 0 } else { *position };
                let field = form.get_field_by_name(if is_map { "value" } else { name });
                if let Some(Kind::Message(inner)) = field.map(|field| field.kind()) {
                    sort_maps(value, &inner);
                }
            }
        }
        _ => {}
    }
}

/// Output that fails once it is past its limit.
struct Bounded(Vec<u8>, usize);

impl Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.extend(bytes);
        Ok(if self.0.len() > self.1 {
            0
        } else {
            bytes.len()
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Limits nesting. The library resets its own depth count inside each `Any`.
struct Depth(usize);

impl Formatter for Depth {
    fn begin_object<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0 += 1;
        limits::check_nesting(self.0).map_err(|error| io::Error::other(error.to_string()))?;
        out.write_all(b"{")
    }

    fn end_object<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0 -= 1;
        out.write_all(b"}")
    }
}
