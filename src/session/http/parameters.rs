//! The parameters of a query, each with its check.

#![forbid(unsafe_code)]

use std::borrow::Cow;

use crate::api::{OffsetSpec, quoted};
use crate::protocol::http::Query;
use crate::protocol::line::{self, offsets};
use crate::record::Isolation;

use super::fault::Fault;

/// A parameter's value.
pub(super) type Value<'a> = Option<Cow<'a, [u8]>>;

/// Parameters that [`offset`] reads. Whoever has a time looks for another name.
const POINTS: [&str; 2] = ["offset", "from"];

/// The values of the parameters of these names, in their order.
pub(super) fn named<'a, const N: usize>(
    query: Query<'a>,
    names: [&str; N],
) -> Result<[Value<'a>; N], Fault> {
    let mut values = [const { None }; N];
    for (name, value) in query.parameters().filter(|(name, _)| **name != *ISOLATION) {
        let place = names.iter().position(|known| known.as_bytes() == &*name);
        let Some(place) = place.and_then(|place| values.get_mut(place)) else {
            let known = match names.as_slice() {
                [] => "it takes none".to_owned(),
                names => format!("it takes {}", names.join(", ")),
            };
            let point = names.iter().find(|name| POINTS.contains(name));
            let hint = point.map_or_else(String::new, |point| {
                format!("; {point} can be a time, as in {point}=@2026-01-31T18:30:00Z")
            });
            return Err(Fault::bad(format!(
                "this path has no parameter '{}': {known}{hint}",
                quoted(&name)
            )));
        };
        if place.replace(value).is_some() {
            return Err(Fault::bad(format!("{} is given twice", quoted(&name))));
        }
    }
    Ok(values)
}

/// A number from `min` to `max`; `default` where it is left out.
pub(super) fn number(
    name: &str,
    value: &Value<'_>,
    (min, max): (u64, u64),
    default: u64,
) -> Result<u64, Fault> {
    let Some(value) = value else {
        return Ok(default);
    };
    let text = std::str::from_utf8(value).unwrap_or_default();
    let is_plain = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let number = text.parse().ok().filter(|_| is_plain);
    number
        .filter(|number| (min..=max).contains(number))
        .ok_or_else(|| {
            let value = quoted(value);
            Fault::bad(format!(
                "{name} '{value}' is not a number from {min} to {max}"
            ))
        })
}

/// A point in a partition, in every form of the line protocol. None of them has a space: that was a plus, as in `+01:00`.
pub(super) fn offset(value: &[u8]) -> Result<OffsetSpec, Fault> {
    let value: Vec<u8> = value
        .iter()
        .map(|&byte| if byte == b' ' { b'+' } else { byte })
        .collect();
    Ok(offsets::offset(&value)?)
}

/// The parameter that every path of the API takes.
const ISOLATION: &[u8] = b"isolation";

pub(super) fn isolation(query: Query<'_>) -> Result<Isolation, Fault> {
    let found = query.parameters().find(|(name, _)| **name == *ISOLATION);
    found.map_or(Ok(Isolation::Committed), |(_, value)| {
        Ok(line::isolation(&value)?)
    })
}
