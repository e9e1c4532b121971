//! Records to Protobuf's JSON mapping, with the field names of the schema.
//!
//! The library prints only the well-known types that hold no float: it omits `-0.0`, prints a wrapped NaN as null, and has no order for maps.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::{Any, Timestamp};
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor};

use super::super::json;
use super::super::limits::{self, Error, STEPS_MAX};
use super::super::shape::Shape;
use super::super::wire::{Framed, Style};
use super::compile::{File, invalid};
use super::layout::{Field, Form, PACKED_BYTES};
use super::read::{Item, Span, explain, field_of, read, values_in};
use super::scalar::Scalar;
use crate::util::ordered::SortedPairs;
use crate::util::timestamp;

impl File {
    pub(in crate::schema) fn decode(
        &self,
        framed: &Framed,
        max: usize,
        shape: Option<&mut Shape>,
    ) -> Result<String, Error> {
        let found = self.identify(framed, max)?;
        self.check_steps(found.payload.len())?;
        let printed = self.print(&found.message, found.payload, framed.style, max)?;
        if let Some(shape) = shape {
            shape.type_name = (!found.is_arbitrary).then(|| found.message.full_name().to_owned());
            shape.indexes = found.unusual_indexes;
            shape.has_undecoded_fields = printed.is_partial;
        }
        Ok(printed.out)
    }

    /// The message as which [`Self::decode`] reads a record, even if others fit too.
    pub(in crate::schema) fn message_of(
        &self,
        framed: &Framed,
        max: usize,
    ) -> Option<MessageDescriptor> {
        self.identify(framed, max).ok().map(|found| found.message)
    }

    /// Limits the work of parsing this many bytes.
    pub(super) fn check_steps(&self, bytes: usize) -> Result<(), Error> {
        let steps = bytes.saturating_mul(self.widest) / 32;
        let what = "steps for the oneofs and extensions of the record";
        limits::check(steps, STEPS_MAX.max(bytes), what)
    }

    /// The payload as JSON of at most `max` bytes.
    pub(super) fn print(
        &self,
        message: &MessageDescriptor,
        payload: &[u8],
        style: Style,
        max: usize,
    ) -> Result<Printer, Error> {
        let form = self.form(message)?;
        let content = read(form, payload).ok_or_else(|| explain(form, payload))?;
        let out = json::output_for(payload);
        let mut printer = Printer {
            out,
            style,
            max,
            is_partial: content.is_partial(),
        };
        printer.message(form, &[&content.entries], 0)?;
        Ok(printer)
    }
}

/// A well-known message for the library.
fn dynamic(form: Form<'_>, parts: &[Span<'_>]) -> Result<DynamicMessage, Error> {
    let mut message = DynamicMessage::new(form.layout.descriptor.clone());
    for entry in parts.iter().filter_map(|part| part.first()) {
        if let Item::Message(bytes, _) = entry.value {
            message.merge(bytes).map_err(invalid)?;
        }
    }
    Ok(message)
}

/// Those of the sorted values that belong to the field with this index.
fn of_field<'v, 'e>(values: &'v [Span<'e>], index: usize) -> &'v [Span<'e>] {
    let start = values.partition_point(|value| field_of(value) < index);
    take_field(&mut values.split_at(start).1, index)
}

/// Takes the leading values that belong to the field with this index.
fn take_field<'v, 'e>(values: &mut &'v [Span<'e>], index: usize) -> &'v [Span<'e>] {
    let count = values.iter().take_while(|it| field_of(it) == index).count();
    values.split_off(..count).unwrap_or_default()
}

/// The last value of a field that is no message, or else its default.
fn scalar_of<'e>(field: &'e Field, values: &[Span<'e>]) -> Option<Scalar<'e>> {
    match values.last().and_then(|value| value.first()) {
        Some(entry) => match entry.value {
            Item::Scalar(scalar) => Some(scalar),
            Item::Message(..) => None,
        },
        None => Scalar::of(&field.default),
    }
}

pub(super) struct Printer {
    pub(super) out: String,
    style: Style,
    /// The limit of `out` in bytes.
    max: usize,
    /// Whether `out` lacks a field that some consumer may read.
    is_partial: bool,
}

impl Printer {
    /// `depth` counts the enclosing arrays and objects.
    fn message(&mut self, form: Form<'_>, parts: &[Span<'_>], depth: usize) -> Result<(), Error> {
        match (form.layout.well_known, form.layout.numbered(1)) {
            (Some("DoubleValue" | "FloatValue"), Some((index, field))) => {
                let values = values_in(form.layout, parts);
                self.field(form, field, of_field(&values, index), depth + 1)?;
            }
            (Some("Timestamp"), _) if self.style == Style::Table => {
                let Timestamp { seconds, nanos } =
                    dynamic(form, parts)?.transcode_to().map_err(invalid)?;
                match timestamp::format(i128::from(seconds) * 1_000_000_000 + i128::from(nanos)) {
                    Some(text) => json::write_string(&text, &mut self.out),
                    None => json::write_integer(seconds, &mut self.out),
                }
            }
            (Some("Any") | None, _) => {
                self.out.push('{');
                self.members(form, parts, depth + 1)?;
                self.out.push('}');
            }
            _ => self.out += &serde_json::to_string(&dynamic(form, parts)?).map_err(invalid)?,
        }
        Ok(())
    }

    fn members(&mut self, form: Form<'_>, parts: &[Span<'_>], depth: usize) -> Result<(), Error> {
        limits::check_nesting(depth)?;
        if form.layout.well_known == Some("Any")
            && let any = dynamic(form, parts)?
            && any.fields().next().is_some()
        {
            return self.any(form, &any.transcode_to().map_err(invalid)?, depth);
        }
        let values = values_in(form.layout, parts);
        let mut rest = values.as_slice();
        for (index, field) in form.layout.fields.iter().enumerate() {
            let values = take_field(&mut rest, index);
            let is_set = !values.is_empty()
                && (field.has_presence
                    || field.is_repeated()
                    || scalar_of(field, values) != Scalar::of(&field.default));
            let prints_unset = self.style != Style::Standard && !field.is_extension;
            if is_set || prints_unset && !field.has_presence {
                self.label(field);
                self.field(form, field, values, depth)?;
            } else if prints_unset && self.style == Style::Table {
                self.label(field);
                self.out.push_str("null");
            }
        }
        Ok(())
    }

    fn label(&mut self, field: &Field) {
        json::separate(&mut self.out);
        self.out.push_str(&field.label);
    }

    fn any(&mut self, form: Form<'_>, any: &Any, depth: usize) -> Result<(), Error> {
        json::write_name("@type", &mut self.out);
        json::write_string(&any.type_url, &mut self.out);
        let inner = form.packed(&any.type_url);
        let Some((inner, content)) = inner.and_then(|it| Some((it, read(it, &any.value)?))) else {
            json::write_name(PACKED_BYTES, &mut self.out);
            json::write_string(&STANDARD.encode(&any.value), &mut self.out);
            return Ok(());
        };
        self.is_partial |= content.is_partial();
        if inner.layout.well_known.is_none() {
            return self.members(inner, &[&content.entries], depth);
        }
        json::write_name("value", &mut self.out);
        self.message(inner, &[&content.entries], depth)
    }

    fn check(&self, depth: usize) -> Result<(), Error> {
        limits::check_output(self.out.len(), self.max)?;
        limits::check_nesting(depth)
    }

    /// Prints a field of `form` from all of its values.
    fn field(
        &mut self,
        form: Form<'_>,
        field: &Field,
        values: &[Span<'_>],
        depth: usize,
    ) -> Result<(), Error> {
        if !field.is_repeated() {
            return self.value(form, field, values, depth);
        }
        self.check(depth)?;
        if let Some(entry) = form.of(field).filter(|_| field.is_map) {
            return self.map(entry, values, depth + 1);
        }
        self.out.push('[');
        for item in values {
            json::separate(&mut self.out);
            self.value(form, field, &[item], depth + 1)?;
        }
        self.out.push(']');
        Ok(())
    }

    fn map(&mut self, entry: Form<'_>, entries: &[Span<'_>], depth: usize) -> Result<(), Error> {
        let [key_field, value_field] = &*entry.layout.fields else {
            return Err(invalid("a map entry needs a key and a value"));
        };
        let named = entries.iter().map(|item| {
            let values = values_in(entry.layout, &[item]);
            let name = match scalar_of(key_field, of_field(&values, 0)) {
                Some(Scalar::Text(text)) => text.to_owned(),
                Some(Scalar::Bool(flag)) => flag.to_string(),
                Some(Scalar::Signed(number)) => number.to_string(),
                Some(Scalar::Unsigned(number)) => number.to_string(),
                _ => String::new(),
            };
            (name, *item)
        });
        self.out.push('{');
        for (name, item) in named.last_by_key() {
            json::write_name(&name, &mut self.out);
            let values = values_in(entry.layout, &[item]);
            self.field(entry, value_field, of_field(&values, 1), depth)?;
        }
        self.out.push('}');
        Ok(())
    }

    /// Prints one value: the last scalar, or the messages merged.
    fn value(
        &mut self,
        form: Form<'_>,
        field: &Field,
        values: &[Span<'_>],
        depth: usize,
    ) -> Result<(), Error> {
        self.check(depth)?;
        if let Some(inner) = form.of(field) {
            return self.message(inner, values, depth);
        }
        if let Some(scalar) = scalar_of(field, values) {
            write_scalar(scalar, &field.kind, &mut self.out);
        }
        Ok(())
    }
}

fn write_scalar(scalar: Scalar<'_>, kind: &Kind, out: &mut String) {
    let is_long = matches!(
        kind,
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 | Kind::Uint64 | Kind::Fixed64
    );
    out.extend(is_long.then_some('"'));
    match (scalar, kind) {
        (_, Kind::Enum(of)) if of.full_name() == "google.protobuf.NullValue" => *out += "null",
        (Scalar::Signed(number), Kind::Enum(of)) => {
            match i32::try_from(number).ok().and_then(|it| of.get_value(it)) {
                Some(known) => json::write_string(known.name(), out),
                None => json::write_integer(number, out),
            }
        }
        (Scalar::Signed(number), _) => json::write_integer(number, out),
        (Scalar::Unsigned(number), _) => json::write_integer(number, out),
        (Scalar::Bool(flag), _) => json::write_bool(flag, out),
        (Scalar::Float(bits), _) => json::write_float(f32::from_bits(bits), out),
        (Scalar::Double(bits), _) => json::write_float(f64::from_bits(bits), out),
        (Scalar::Text(text), _) => json::write_string(text, out),
        (Scalar::Bytes(bytes), _) => json::write_string(&STANDARD.encode(bytes), out),
    }
    out.extend(is_long.then_some('"'));
}
