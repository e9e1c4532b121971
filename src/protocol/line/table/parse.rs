//! From the fields of a line to a request, for every verb that has no payload behind its line.
#![forbid(unsafe_code)]

use std::collections::HashSet;
use std::time::Duration;

use crate::api::{
    ApiError, CrcMode, ErrorCode, OffsetSpec, Payload, Portion, Request, TailFrom, Target, quoted,
};

use super::PUT;
use crate::protocol::line::command::{Command, LineRequest, alone, broker, own, reading, request};
use crate::protocol::line::forms::{Remember, form, isolation};
use crate::protocol::line::lexer::{Args, bad, is_batch_version, next_field, number, target};
use crate::protocol::line::offsets;
use crate::protocol::line::replies::{Own, listing};

/// `max=` of READ where it is left out, records.
const READ_MAX_DEFAULT: u64 = 100;
/// `max_bytes=` of FETCH where it is left out.
const FETCH_MAX_BYTES_DEFAULT: u64 = 1024 * 1024;
/// `min_bytes=` of FETCH where it is left out: one record of any size.
const FETCH_MIN_BYTES_DEFAULT: u64 = 1;

/// The target and value of a PUT, `rest` being what follows the verb.
///
/// # Errors
/// `BAD_ARGUMENT` where there is no space behind the target, or the target is none.
#[inline]
pub(in crate::protocol::line) fn put(rest: &[u8]) -> Result<(Target<'_>, Payload<'_>), ApiError> {
    let mut tail = rest;
    let field = next_field(&mut tail);
    let (Some(field), Some((_, value))) = (field, tail.split_first()) else {
        return Err(bad(format!(
            "there is no value; usage: {} (an empty value has the space before it)",
            PUT.usage
        )));
    };
    let (to, key) = match field.iter().position(|&byte| byte == b':') {
        None => (field, None),
        Some(colon) => {
            let (to, key) = field.split_at_checked(colon).unwrap_or((field, &[]));
            (to, key.get(1..))
        }
    };
    let target = target(to)?;
    if target.topic.is_empty() {
        return Err(bad(format!("'{}' names no topic", quoted(field))));
    }
    Ok((
        target,
        Payload::Record {
            timestamp: None,
            key,
            value: Some(value),
            headers: &[],
        },
    ))
}

pub(super) fn put_line(args: Args<'_>) -> Result<Command<'_>, ApiError> {
    let (target, payload) = put(args.rest())?;
    Ok(broker(Request::Append(target, payload)))
}

pub(super) fn one_target<'a>(
    mut args: Args<'a>,
    request: impl FnOnce(Target<'a>) -> Request<'a>,
) -> Result<Command<'a>, ApiError> {
    let target = target(args.required("the topic")?)?;
    alone(args, broker(request(target)))
}

pub(super) fn one_topic<'a>(
    mut args: Args<'a>,
    request: impl FnOnce(&'a [u8]) -> Request<'a>,
) -> Result<Command<'a>, ApiError> {
    let topic = args.required("the topic")?;
    alone(args, broker(request(topic)))
}

pub(super) fn read(mut args: Args<'_>) -> Result<Command<'_>, ApiError> {
    let target = target(args.required("the topic")?)?;
    let from = offsets::offset(args.required("the offset")?)?;
    let mut remember = Remember::default();
    let (mut max_records, mut wait, mut crc) = (READ_MAX_DEFAULT, Duration::ZERO, CrcMode::Check);
    while let Some((name, value)) = args.option()? {
        match name {
            "max" => max_records = number("max", value, 1)?,
            "wait" => wait = milliseconds(value)?,
            "isolation" => remember.isolation = isolation(value)?,
            "as" => remember.form = form(value)?,
            _ => crc = crc_mode(value)?,
        }
    }
    Ok(reading(
        Request::Read {
            target,
            from,
            max_records,
            wait,
            crc,
        },
        remember,
    ))
}

pub(super) fn fetch(mut args: Args<'_>) -> Result<Command<'_>, ApiError> {
    let target = target(args.required("the topic")?)?;
    let from = offsets::offset(args.required("the offset")?)?;
    let (mut max_bytes, mut min_bytes) = (FETCH_MAX_BYTES_DEFAULT, FETCH_MIN_BYTES_DEFAULT);
    let mut remember = Remember::default();
    let (mut wait, mut takes_batches) = (Duration::ZERO, false);
    while let Some((name, value)) = args.option()? {
        match name {
            "max_bytes" => max_bytes = number("max_bytes", value, 1)?,
            "min_bytes" => min_bytes = number("min_bytes", value, 0)?,
            "isolation" => remember.isolation = isolation(value)?,
            "version" => takes_batches = is_batch_version(value)?,
            _ => wait = milliseconds(value)?,
        }
    }
    Ok(reading(
        Request::Fetch {
            target,
            from,
            portion: Portion {
                max_bytes,
                min_bytes,
                takes_batches,
            },
            wait,
        },
        remember,
    ))
}

pub(super) fn tail(mut args: Args<'_>) -> Result<Command<'_>, ApiError> {
    let to = args.required("the topic")?;
    let all = to.strip_suffix(b"/*");
    let from = match args.optional()? {
        None => OffsetSpec::Latest,
        Some(field) => match (offsets::offset(field)?, all) {
            (OffsetSpec::Offset(_), Some(_)) => {
                return Err(bad(format!(
                    "'{}' is one partition's offset; a TAIL of all takes earliest, latest, -<n> or @<time>",
                    quoted(field)
                )));
            }
            (from, _) => from,
        },
    };
    let mut remember = Remember {
        with_partition: all.is_some(),
        ..Remember::default()
    };
    while let Some((name, value)) = args.option()? {
        match name {
            "isolation" => remember.isolation = isolation(value)?,
            _ => remember.form = form(value)?,
        }
    }
    let from = match all {
        Some(topic) => TailFrom::All(topic, from),
        None => TailFrom::One(target(to)?, from),
    };
    Ok(reading(Request::Tail(from), remember))
}

pub(super) fn at(mut args: Args<'_>) -> Result<Command<'_>, ApiError> {
    let target = target(args.required("the topic")?)?;
    let time = offsets::time(args.required("the time")?)?;
    with_isolation(args, Request::At(target, time))
}

pub(super) fn offsets(mut args: Args<'_>) -> Result<Command<'_>, ApiError> {
    let target = target(args.required("the topic")?)?;
    with_isolation(args, Request::Offsets(target))
}

/// A request whose only option is `isolation=`.
fn with_isolation<'a>(mut args: Args<'a>, request: Request<'a>) -> Result<Command<'a>, ApiError> {
    let mut remember = Remember::default();
    while let Some((_, value)) = args.option()? {
        remember.isolation = isolation(value)?;
    }
    Ok(reading(request, remember))
}

pub(super) fn explain(mut args: Args<'_>) -> Result<Command<'_>, ApiError> {
    let target = target(args.required("the topic")?)?;
    let offset = offsets::offset(args.required("the offset")?)?;
    let asked = match offset {
        OffsetSpec::Offset(offset) => Some(offset),
        OffsetSpec::Earliest | OffsetSpec::Latest | OffsetSpec::Last(_) | OffsetSpec::Time(_) => {
            None
        }
    };
    args.end()?;
    Ok(reading(
        Request::Explain(target, offset),
        Remember {
            asked,
            ..Remember::default()
        },
    ))
}

pub(super) fn create(mut args: Args<'_>) -> Result<Command<'_>, ApiError> {
    let topic = args.required("the topic")?;
    let mut partitions = None;
    let mut configs = Vec::new();
    let mut names = HashSet::new();
    while let Some((name, value)) = args.pair()? {
        check_new(&mut names, name)?;
        if name == b"partitions" {
            partitions = Some(number("partitions", value, 1)?);
        } else {
            configs.push(config(name, value)?);
        }
    }
    Ok(broker(Request::Create {
        topic,
        partitions,
        configs,
    }))
}

pub(super) fn alter(mut args: Args<'_>) -> Result<Command<'_>, ApiError> {
    let topic = args.required("the topic")?;
    let mut configs = Vec::new();
    let mut names = HashSet::new();
    while let Some((name, value)) = args.pair()? {
        check_new(&mut names, name)?;
        configs.push(config(name, value)?);
    }
    if configs.is_empty() {
        return Err(bad(format!("no change is given; usage: {}", args.usage())));
    }
    Ok(broker(Request::Alter { topic, configs }))
}

fn check_new<'a>(names: &mut HashSet<&'a [u8]>, name: &'a [u8]) -> Result<(), ApiError> {
    if names.insert(name) {
        return Ok(());
    }
    Err(bad(format!(
        "'{}' is given twice; give it once",
        quoted(name)
    )))
}

fn config<'a>(name: &'a [u8], value: &'a [u8]) -> Result<(&'a str, &'a str), ApiError> {
    let pair = std::str::from_utf8(name)
        .ok()
        .zip(std::str::from_utf8(value).ok());
    pair.ok_or_else(|| {
        ApiError::new(
            ErrorCode::InvalidConfig,
            format!(
                "'{}={}' is not a config: it is not UTF-8",
                quoted(name),
                quoted(value)
            ),
        )
    })
}

pub(super) fn partitions(mut args: Args<'_>) -> Result<Command<'_>, ApiError> {
    let topic = args.required("the topic")?;
    let count = number("partitions", args.required("how many")?, 1)?;
    alone(args, broker(Request::Partitions(topic, count)))
}

pub(super) fn trim(mut args: Args<'_>) -> Result<Command<'_>, ApiError> {
    let target = target(args.required("the topic")?)?;
    let offset = number("the offset", args.required("the offset")?, 0)?;
    alone(args, broker(Request::Trim(target, offset)))
}

pub(super) fn epoch(mut args: Args<'_>) -> Result<Command<'_>, ApiError> {
    if args.is_empty() {
        return Ok(request(LineRequest::Epoch(None)));
    }
    let target = target(args.required("the topic")?)?;
    let epoch = number("the epoch", args.required("the earlier epoch")?, 0)?;
    alone(args, request(LineRequest::Epoch(Some((target, epoch)))))
}

pub(super) fn help(mut args: Args<'_>) -> Result<Command<'_>, ApiError> {
    let lines = match args.optional()? {
        None => super::help_all(),
        Some(word) => {
            let verb = super::find(word)?;
            super::help(verb.usage, verb.reply, verb.about)
        }
    };
    args.end()?;
    Ok(own(Own::Text(listing(&lines))))
}

fn milliseconds(value: &[u8]) -> Result<Duration, ApiError> {
    number("wait", value, 0).map(Duration::from_millis)
}

fn crc_mode(value: &[u8]) -> Result<CrcMode, ApiError> {
    match value {
        b"check" => Ok(CrcMode::Check),
        b"skip" => Ok(CrcMode::Skip),
        _ => Err(bad(format!("crc '{}' is not check or skip", quoted(value)))),
    }
}
