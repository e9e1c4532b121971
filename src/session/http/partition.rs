//! One partition: its segments, the rows of an index, the way of a lookup, and the bytes of a single record.

#![forbid(unsafe_code)]

use std::time::Duration;

use crate::api::{
    ApiError, ErrorCode, Explanation, IndexRow, OffsetSpec, RecordState, Request as Ask, Response,
    SegmentOverview, Stretch, Target, TimeSpec,
};
use crate::broker::Caller;
use crate::clock::Clock;
use crate::fs::Fs;
use crate::json;
use crate::protocol::http::Query;

use super::Context;
use crate::session::listing::is_piece_full;
use crate::work::{self, Budget};

use super::fault::{Fault, object};
use super::parameters;
use super::topic::write_overview;

/// Rows of an index that one answer has.
const ROWS_MAX: u64 = 10_000;
const ROWS_DEFAULT: u64 = 500;

/// `/api/topics/T/partitions/P`: its segments come in pieces.
#[derive(Debug)]
pub(super) struct PartitionPage {
    topic: Vec<u8>,
    partition: u32,
    head: Option<Vec<u8>>,
    /// The last segment that was written.
    after: Option<i64>,
}

/// The partition that a path names.
pub(super) fn target<'a>(topic: &'a [u8], number: &[u8]) -> Result<Target<'a>, Fault> {
    let text = std::str::from_utf8(number).unwrap_or_default();
    let is_plain = text.bytes().all(|byte| byte.is_ascii_digit());
    let partition = text.parse().ok().filter(|_| is_plain);
    if partition.is_none() {
        let number = crate::api::quoted(number);
        return Err(Fault::bad(format!("'{number}' is not a partition number")));
    }
    Ok(Target { topic, partition })
}

impl PartitionPage {
    pub(super) fn new<F: Fs>(
        target: Target<'_>,
        query: Query<'_>,
        caller: &Caller<'_, F>,
    ) -> Result<Self, Fault> {
        let [] = parameters::named(query, [])?;
        let overview = caller.partition_overview(target)?;
        let mut head = Vec::new();
        json::object(&mut head, |object| {
            write_overview(&overview, object);
            object.number("recovery_point", overview.recovery_point);
        });
        Ok(Self {
            topic: target.topic.to_owned(),
            partition: overview.info.partition,
            head: Some(head),
            after: None,
        })
    }

    pub(super) fn write<F: Fs>(
        &mut self,
        caller: &mut Caller<'_, F>,
        budget: Budget,
        out: &mut Vec<u8>,
    ) -> bool {
        if let Some(head) = self.head.take() {
            out.extend_from_slice(head.strip_suffix(b"}").unwrap_or(&head));
            out.extend_from_slice(b",\"segments\":[");
        }
        let target = Target {
            topic: &self.topic,
            partition: Some(self.partition),
        };
        let failure = loop {
            if is_piece_full(budget, out) {
                return false;
            }
            // The first look at a segment opens its files.
            work::charge(work::FILE);
            match caller.segment_after(target, self.after) {
                Ok(Some(segment)) => {
                    if self.after.is_some() {
                        out.push(b',');
                    }
                    write_segment(&segment, out);
                    self.after = Some(segment.info.base_offset);
                }
                Ok(None) => break None,
                Err(error) => break Some(error),
            }
        };
        out.push(b']');
        if let Some(error) = failure {
            // The status is on its way already.
            out.push(b',');
            json::text_member("failure", &error.to_string(), out);
        }
        out.extend_from_slice(b"}\n");
        true
    }
}

fn write_segment(segment: &SegmentOverview, out: &mut Vec<u8>) {
    let info = &segment.info;
    json::object(out, |object| {
        object
            .number("base_offset", info.base_offset)
            .number("bytes", info.bytes)
            .number("records", info.records)
            .number("index_entries", info.index_entries)
            .some_number("first_timestamp", info.first_timestamp)
            .some_number("last_timestamp", info.last_timestamp)
            .flag("active", segment.is_active)
            .flag("compacted", segment.is_compacted)
            .value("damaged", |out| {
                json::list(&segment.damaged, out, |&(from, to), out| {
                    json::object(out, |object| {
                        object.number("from", from).number("to", to);
                    });
                });
            })
            .some_number("retention_at", segment.retention_at);
    });
}

/// `…/index`.
pub(super) fn index<F: Fs>(
    target: Target<'_>,
    query: Query<'_>,
    context: &mut Context<'_, F>,
) -> Result<Vec<u8>, Fault> {
    let [segment, max] = parameters::named(query, ["segment", "max"])?;
    let max = parameters::number("max", &max, (1, ROWS_MAX), ROWS_DEFAULT)?;
    let segment = if segment.is_some() {
        let most = i64::MAX.unsigned_abs();
        parameters::number("segment", &segment, (0, most), 0)?.cast_signed()
    } else {
        let first = context.caller.segment_after(target, None)?;
        first.map_or(0, |first| first.info.base_offset)
    };
    let index = context.caller.index_rows(target, segment, max)?;
    Ok(object(|answer| {
        answer
            .number("segment", segment)
            .number("bytes", index.bytes)
            .number("entries", index.entries)
            .value("rows", |out| {
                json::list(&index.rows, out, |row, out| {
                    out.push(b'[');
                    json::integer(row.relative_offset, out);
                    out.push(b',');
                    json::integer(row.position, out);
                    out.push(b']');
                });
            });
    }))
}

/// `…/lookup`.
pub(super) fn lookup<F: Fs>(
    target: Target<'_>,
    query: Query<'_>,
    clock: &dyn Clock,
    context: &mut Context<'_, F>,
) -> Result<Vec<u8>, Fault> {
    let [offset] = parameters::named(query, ["offset"])?;
    let offset = offset.ok_or_else(|| {
        Fault::bad("offset= is missing: a number, earliest, -10 or a time as @2026-01-31T18:30:00Z")
    })?;
    let spec = parameters::offset(&offset)?;
    let time = match spec {
        OffsetSpec::Time(TimeSpec::At(ms)) => Some(ms),
        OffsetSpec::Time(TimeSpec::Ago(ms)) => Some(context.now.wall_ms.saturating_sub(ms)),
        _ => None,
    };
    let asked = context.caller.resolve(target, spec)?;
    let start = clock.now().mono;
    let explained = context.ask(&Ask::Explain(target, OffsetSpec::Offset(asked)))?;
    let took = clock.now().mono.saturating_sub(start);
    let Response::Explained { explanation, .. } = explained else {
        return Err(Fault::no_path("this lookup has no trace"));
    };
    let probes = context
        .caller
        .index_probes(target, explanation.segment, asked)?;
    let time_row = match time {
        Some(time) => context.caller.time_row(target, explanation.segment, time)?,
        None => None,
    };
    Ok(object(|answer| {
        answer.number("asked", asked);
        if let Some(time) = time {
            answer.value("time", |out| {
                json::object(out, |object| {
                    object
                        .number("timestamp", time)
                        .some_number("entry", time_row.map(|(entry, _)| entry))
                        .some_number("entries", time_row.map(|(_, entries)| entries));
                });
            });
        }
        write_way(&explanation, &probes, took, answer);
    }))
}

fn write_way(
    way: &Explanation,
    probes: &[IndexRow],
    took: Duration,
    answer: &mut json::Object<'_>,
) {
    let (first, last) = way.bases;
    answer
        .number("segment", way.segment)
        .number("segments", way.segments)
        .value("bases", |out| json::list([first, last], out, json::integer))
        .value("index", |out| match &way.index {
            None => out.extend_from_slice(b"null"),
            Some(step) => json::object(out, |object| {
                object
                    .number("entries", step.entries)
                    .number("entry", step.entry)
                    .number("relative_offset", step.relative_offset)
                    .number("position", step.position)
                    .value("probes", |out| json::list(probes, out, write_probe));
            }),
        })
        .value("scan", |out| {
            json::object(out, |object| {
                object
                    .number("from", way.index.map_or(0, |step| step.position))
                    .number("bytes", way.scanned_bytes)
                    .number("passed_over", way.passed_over);
            });
        })
        .value("record", |out| write_found(way, out))
        .number(
            "took_ns",
            u64::try_from(took.as_nanos()).unwrap_or(u64::MAX),
        );
}

fn write_probe(row: &IndexRow, out: &mut Vec<u8>) {
    json::object(out, |object| {
        object
            .number("entry", row.entry)
            .number("relative_offset", row.relative_offset)
            .number("position", row.position);
    });
}

fn write_found(way: &Explanation, out: &mut Vec<u8>) {
    let is_whole = way.state != RecordState::Damaged;
    let state = match way.state {
        RecordState::Good => "ok",
        RecordState::NoCrc => "no_crc",
        RecordState::BadCrc => "bad_crc",
        RecordState::Damaged => "damaged",
    };
    json::object(out, |object| {
        object
            .number("offset", way.offset)
            .number("position", way.position)
            .some_number("bytes", is_whole.then_some(way.bytes))
            .some_number("timestamp", is_whole.then_some(way.timestamp))
            .text("state", state)
            .value("in_batch", |out| match way.in_batch {
                None => out.extend_from_slice(b"null"),
                Some((number, count)) => json::list([number, count], out, json::integer),
            });
    });
}

/// `…/records/<offset>/value`, `/key` and `/headers`: the bytes, and the name of the file.
pub(super) fn download<F: Fs>(
    target: Target<'_>,
    (offset, field): (&[u8], &[u8]),
    context: &mut Context<'_, F>,
) -> Result<(Vec<u8>, String), Fault> {
    let OffsetSpec::Offset(offset) = parameters::offset(offset)? else {
        return Err(Fault::bad(
            "a download names its record by the offset, a number",
        ));
    };
    context.caller.resolve(target, OffsetSpec::Offset(offset))?;
    let stretch = Stretch {
        from: offset,
        to: offset.saturating_add(1),
        max_records: 1,
        max_seen: 1,
        max_bytes: 1,
    };
    let browsed = context.caller.browse(target, stretch, |_| true)?;
    let gone = |words: String| Fault::from(ApiError::new(ErrorCode::OffsetOutOfRange, words));
    let Some(stored) = browsed.records.iter().next() else {
        return Err(gone(format!(
            "no record is at offset {offset}: it was removed, is damaged, or does not exist yet"
        )));
    };
    let record = &stored.record;
    let (name, bytes) = match field {
        b"headers" => {
            let headers = object(|object| json::headers_member(record.headers, object.member()));
            ("headers.json", Some(headers))
        }
        b"key" => ("key", record.key.map(<[u8]>::to_vec)),
        _ => ("value", record.value.map(<[u8]>::to_vec)),
    };
    let bytes = bytes.ok_or_else(|| {
        gone(format!(
            "the {name} of the record at offset {offset} is null"
        ))
    })?;
    let topic = String::from_utf8_lossy(target.topic);
    let partition = target.partition.unwrap_or(0);
    Ok((bytes, format!("{topic}-{partition}-{offset}.{name}")))
}
