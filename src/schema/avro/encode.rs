//! JSON to Avro's binary encoding. A union's value may be wrapped in its branch's name; otherwise the first branch that fits is taken, but one that rounds a number last.

use super::super::json::{Json, Order};
use super::super::limits::{self, Error, NESTING_MAX, STEPS_MAX, quoted, refuse};
use super::super::wire::{put_long, put_size};
use super::types::{Decimal, Field, Kind, Type, TypeId, Types};

/// Defaults can make a record much larger than its JSON.
const RECORD_BYTES_MAX: usize = 64 << 20;

pub(in crate::schema) fn encode(
    types: &Types,
    value: &Json,
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    Encoder {
        types,
        out,
        steps: 0,
        is_in_default: false,
    }
    .value(types.root, value, 0)
}

struct Encoder<'a> {
    types: &'a Types,
    out: &'a mut Vec<u8>,
    /// Values, branches that were tried, and discarded output.
    steps: usize,
    is_in_default: bool,
}

impl Encoder<'_> {
    fn value(&mut self, id: TypeId, value: &Json, depth: usize) -> Result<(), Error> {
        self.steps += 1;
        limits::check(self.steps, STEPS_MAX, "steps to encode the record")?;
        limits::check(self.out.len(), RECORD_BYTES_MAX, "bytes in the record")?;
        // A union adds a level that its JSON may not have.
        limits::check(depth / 2, NESTING_MAX, "levels of nesting")?;
        let of = self.types.get(id);
        match (&of.kind, value) {
            (Kind::Union(branches), _) => self.union(id, branches, value, depth + 1)?,
            (Kind::Record(fields), Json::Object(_)) => self.record(of, fields, value, depth + 1)?,
            (Kind::Array(of), Json::Array(items)) => {
                put_size(items.len(), self.out);
                for item in items {
                    self.value(*of, item, depth + 1)?;
                }
                self.out.extend(items.first().map(|_| 0));
            }
            (Kind::Map(of), Json::Object(members)) => {
                put_size(members.len(), self.out);
                for (key, value) in value.members_in(Order::Given) {
                    put_bytes(key.as_bytes(), self.out);
                    self.value(*of, value, depth + 1)?;
                }
                self.out.extend(members.first().map(|_| 0));
            }
            _ => {
                if let Json::String(text) | Json::Number(text) = value {
                    self.steps += text.len() / 256;
                }
                // A string holds the bytes of a decimal, as in a default. Digits in quotes are not meant that way.
                let is_quoted_decimal = of.decimal.is_some()
                    && !self.is_in_default
                    && value
                        .as_str()
                        .is_some_and(|text| text.trim().parse::<f64>().is_ok());
                if is_quoted_decimal || scalar(of, value, self.out).is_none() {
                    return self.mismatch(id, value);
                }
            }
        }
        Ok(())
    }

    fn mismatch(&self, id: TypeId, value: &Json) -> Result<(), Error> {
        let expected = match self.types.get(id).decimal {
            Some(Decimal { precision, scale }) => format!(
                "a decimal with scale {scale} and precision {precision}, as an unquoted number whose unscaled value fits in 16 bytes"
            ),
            None => self.types.describe(id),
        };
        refuse!("expected {expected}, found {}", value.describe())
    }

    fn record(
        &mut self,
        of: &Type,
        fields: &[Field],
        value: &Json,
        depth: usize,
    ) -> Result<(), Error> {
        for (name, ..) in value.members() {
            self.steps += 1;
            if !of.positions.contains_key(name) {
                refuse!("{} has no field {}", of.name, quoted(name));
            }
        }
        for field in fields {
            let Some(given) = value.get(&field.name).or(field.default.as_ref()) else {
                refuse!("the field {} is missing and has no default", field.name);
            };
            let was_in_default = self.is_in_default;
            self.is_in_default |= value.get(&field.name).is_none();
            let result = self.value(field.of, given, depth);
            self.is_in_default = was_in_default;
            result.map_err(|error| error.in_field(&field.name))?;
        }
        Ok(())
    }

    fn union(
        &mut self,
        id: TypeId,
        branches: &[TypeId],
        value: &Json,
        depth: usize,
    ) -> Result<(), Error> {
        let types = self.types;
        let plain = branches
            .iter()
            .enumerate()
            .map(|(index, id)| (index, *id, value));
        let tagged = match value.members() {
            [(name, _, inner)] => {
                self.steps += branches.len();
                let named = plain
                    .clone()
                    .find(|(_, id, _)| types.get(*id).name == *name);
                named.map(|(index, id, _)| (index, id, inner))
            }
            _ => None,
        };
        // The form that decoding prints comes first, except in a default, which has no tags.
        let is_tagged = types.is_tagged(branches) && !self.is_in_default;
        let (first, last) = if is_tagged {
            (tagged, None)
        } else {
            (None, tagged)
        };
        let plain = (0..=2).flat_map(|loss| {
            plain
                .clone()
                .filter(move |(_, id, _)| rounding(&types.get(*id).kind, value) == loss)
        });
        let (start, mut closest) = (self.out.len(), None);
        for (index, id, value) in first.into_iter().chain(plain).chain(last) {
            put_size(index, self.out);
            match self.value(id, value, depth) {
                Err(error @ Error::Invalid(_)) => {
                    let is_nested = matches!(
                        (&types.get(id).kind, value),
                        (Kind::Record(_) | Kind::Map(_), Json::Object(_))
                            | (Kind::Array(_), Json::Array(_))
                    );
                    closest = closest.or(is_nested.then_some(error));
                    self.steps += 4;
                    self.out.truncate(start);
                }
                result => return result,
            }
        }
        closest.map_or_else(|| self.mismatch(id, value), Err)
    }
}

/// How much of a number a type loses: 0 for nothing, and more as a float than as a double.
fn rounding(kind: &Kind, value: &Json) -> u8 {
    let is_huge = || {
        value
            .number::<i64>()
            .is_some_and(|number| number.unsigned_abs() > 1 << f64::MANTISSA_DIGITS)
    };
    let as_float = || value.number::<f32>()?.to_string().parse::<f64>().ok();
    match kind {
        Kind::Float if is_huge() || as_float() != value.number() => 2,
        Kind::Double if is_huge() => 1,
        _ => 0,
    }
}

fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_size(bytes.len(), out);
    out.extend(bytes);
}

/// `None` if the value is not of the type.
fn scalar(of: &Type, value: &Json, out: &mut Vec<u8>) -> Option<()> {
    match (&of.kind, value) {
        (Kind::Null, Json::Null) => {}
        (Kind::Boolean, Json::Bool(value)) => out.push(u8::from(*value)),
        (Kind::Int, _) => put_long(value.number::<i32>()?.into(), out),
        (Kind::Long, _) => put_long(value.number()?, out),
        (Kind::Float, _) => out.extend(value.float::<f32>()?.to_le_bytes()),
        (Kind::Double, _) => out.extend(value.float::<f64>()?.to_le_bytes()),
        (Kind::String, Json::String(text)) => put_bytes(text.as_bytes(), out),
        (Kind::Enum { .. }, Json::String(symbol)) => put_size(*of.positions.get(symbol)?, out),
        (Kind::Bytes, _) => put_bytes(&bytes(of, value, 1)?, out),
        (Kind::Fixed(size), _) => {
            out.extend(bytes(of, value, *size).filter(|bytes| bytes.len() == *size)?);
        }
        _ => return None,
    }
    Some(())
}

/// The bytes of a string with one character for each, or of a decimal, which is padded to `size_min`.
fn bytes(of: &Type, value: &Json, size_min: usize) -> Option<Vec<u8>> {
    let Json::Number(text) = value else {
        return value
            .as_str()?
            .chars()
            .map(|c| u8::try_from(c).ok())
            .collect();
    };
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let Decimal { precision, scale } = of.decimal?;
    let (fraction, scale) = (fraction.trim_end_matches('0'), usize::from(scale));
    let unscaled = format!("{whole}{fraction:0<scale$}").parse::<i128>();
    let unscaled = unscaled.ok().filter(|unscaled| {
        fraction.len() <= scale && unscaled.unsigned_abs().checked_ilog10() < Some(precision)
    })?;
    let bits = 129 - (unscaled ^ (unscaled >> 127)).leading_zeros() as usize;
    let size = bits.div_ceil(8).max(size_min);
    Some(
        unscaled
            .to_be_bytes()
            .get(16_usize.checked_sub(size)?..)?
            .to_vec(),
    )
}
