//! Records of a topic: reading on from a cursor, searching, waiting for more.
//!
//! One request covers a bounded stretch, shared out among the partitions, and says where the next one begins.

#![forbid(unsafe_code)]

use std::borrow::Cow;
use std::time::Duration;

use memchr::memmem::Finder;

use crate::api::{
    ApiError, ErrorCode, OffsetSpec, Request as Ask, Response, Stretch, Target, counted, quoted,
};
use crate::broker::contents;
use crate::fs::Fs;
use crate::json;
use crate::protocol::http::Query;
use crate::record::StoredRecord;

use super::Context;
use super::fault::Fault;
use super::parameters::{self, Value};
use super::record::write_records;
use super::topic::write_offline;

/// Records of one answer.
const RECORDS_MAX: u64 = 1000;
const RECORDS_DEFAULT: u64 = 100;

/// Bytes that one request looks at, about: a millisecond of work.
const BYTES_MAX: u64 = 1 << 20;

/// Records that a search looks at in one request: small ones take more time than their bytes do.
const SEEN_MAX: u64 = 4000;

/// How long a request may wait for records.
const WAIT_MS_MAX: u64 = 60_000;

/// Partitions that are read together at most: a cursor names them all, and has to fit into a request.
const PARTITIONS_MAX: usize = 500;

/// A place in a partition.
#[derive(Debug, Clone, Copy)]
struct Place {
    partition: u32,
    next: i64,
    /// Where the range ends.
    to: i64,
    /// Whether this answer looked at it. The others come first next time.
    is_seen: bool,
}

/// What was asked for. It is asked again where it waits.
#[derive(Debug, Clone)]
pub(super) struct Asked {
    pub(super) topic: Vec<u8>,
    places: Vec<Place>,
    /// These are not read, but stay in the cursor.
    offline: Vec<Place>,
    max: u64,
    /// Only records that hold these bytes.
    search: Option<Finder<'static>>,
    /// Until when it waits, by the monotonic clock.
    until: Duration,
}

/// What is left for an answer to look at.
struct Left {
    /// Records to be given.
    records: u64,
    /// Records to be looked at.
    seen: u64,
    bytes: u64,
}

/// What an answer covers.
#[derive(Default)]
struct Covered {
    records: u64,
    bytes: u64,
    /// Partition, first offset lost, the one behind the last.
    lost: Vec<(u32, i64, i64)>,
    is_end: bool,
}

impl Asked {
    /// Takes a request apart, and finds where it begins in each partition.
    pub(super) fn parse<F: Fs>(
        topic: &[u8],
        query: Query<'_>,
        context: &mut Context<'_, F>,
    ) -> Result<Self, Fault> {
        let names = [
            "from",
            "to",
            "partition",
            "max",
            "wait",
            "search",
            "search_hex",
        ];
        let [from, to, partition, max, wait, search, search_hex] = parameters::named(query, names)?;
        let whole = Target {
            topic,
            partition: None,
        };
        let Response::Offsets(partitions) = context.ask(&Ask::Offsets(whole))? else {
            return Err(Fault::no_path("the topic has no partitions"));
        };
        let count = u32::try_from(partitions.len()).unwrap_or(u32::MAX);
        let only = match &partition {
            None => None,
            Some(_) => Some(parameters::number(
                "partition",
                &partition,
                (0, u64::from(u32::MAX)),
                0,
            )?),
        };
        let only = only.map(|number| u32::try_from(number).unwrap_or(u32::MAX));
        let max = parameters::number("max", &max, (1, RECORDS_MAX), RECORDS_DEFAULT)?;
        let wait = parameters::number("wait", &wait, (0, WAIT_MS_MAX), 0)?;
        let mut asked = Self {
            topic: topic.to_owned(),
            places: Vec::new(),
            offline: Vec::new(),
            max,
            search: needle(search, search_hex)?,
            until: context.now.mono.saturating_add(Duration::from_millis(wait)),
        };
        let from = from.as_deref().unwrap_or(b"earliest");
        if let Some(places) = cursor(from) {
            asked.go_on(places?, count, only, context)?;
        } else {
            let from = parameters::offset(from)?;
            asked.begin(from, count, only, context)?;
            for place in &mut asked.offline {
                if let Some(&(_, earliest, latest)) = partitions.get(place.partition as usize) {
                    place.next = from.lower_bound(earliest, latest);
                }
            }
        }
        if let Some(to) = to {
            let to = parameters::offset(&to)?;
            asked.check_numbered(to, "to")?;
            for place in &mut asked.places {
                place.to = match to {
                    OffsetSpec::Offset(offset) => offset,
                    _ => context.caller.resolve(target(topic, place.partition), to)?,
                };
            }
        }
        Ok(asked)
    }

    /// Begins at a point that is named, in one partition or in each.
    fn begin<F: Fs>(
        &mut self,
        from: OffsetSpec,
        count: u32,
        only: Option<u32>,
        context: &mut Context<'_, F>,
    ) -> Result<(), Fault> {
        let numbers = only.map_or(0..count, |number| number..number.saturating_add(1));
        if numbers.len() > PARTITIONS_MAX {
            return Err(Fault::bad(format!(
                "the topic has {}, and at most {PARTITIONS_MAX} are read together: name one with partition=",
                counted(count, "partition")
            )));
        }
        self.places.extend(numbers.map(place));
        self.check_numbered(from, "from")?;
        self.skip_offline(context);
        for place in &mut self.places {
            place.next = context
                .caller
                .resolve(target(&self.topic, place.partition), from)?;
        }
        Ok(())
    }

    /// Goes on where an answer ended. A partition that was added since is read from its first record.
    fn go_on<F: Fs>(
        &mut self,
        places: Vec<Place>,
        count: u32,
        only: Option<u32>,
        context: &mut Context<'_, F>,
    ) -> Result<(), Fault> {
        self.places = places;
        match only {
            Some(number) => self.places.retain(|place| place.partition == number),
            None if self.places.len() > 1 => {
                let known = self.places.iter().map(|place| place.partition).max();
                let first = known.map_or(0, |known| known.saturating_add(1));
                let first = usize::try_from(first).unwrap_or(usize::MAX);
                self.places.extend((0..count).skip(first).map(place));
            }
            None => {}
        }
        if self.places.is_empty() || self.places.len() > PARTITIONS_MAX {
            return Err(Fault::bad(
                "the cursor in from= does not match the partitions",
            ));
        }
        self.skip_offline(context);
        for place in &self.places {
            // One that is gone is an error, and one behind the end belongs to another topic of that name.
            let latest = context
                .caller
                .resolve(target(&self.topic, place.partition), OffsetSpec::Latest)?;
            if place.next > latest {
                return Err(ApiError::new(
                    ErrorCode::OffsetOutOfRange,
                    format!(
                        "the cursor is at offset {} of partition {}, which ends at {latest}",
                        place.next, place.partition
                    ),
                )
                .into());
            }
        }
        Ok(())
    }

    /// Sets the offline partitions aside, unless there is no other.
    fn skip_offline<F: Fs>(&mut self, context: &Context<'_, F>) {
        let offline = context.caller.offline_partitions(&self.topic);
        let is_offline = |place: &Place| offline.binary_search(&place.partition).is_ok();
        if !self.places.iter().all(is_offline) {
            (self.offline, self.places) = self.places.iter().copied().partition(is_offline);
        }
    }

    /// An offset means a record of one partition.
    fn check_numbered(&self, spec: OffsetSpec, name: &str) -> Result<(), Fault> {
        if matches!(spec, OffsetSpec::Offset(_)) && self.places.len() + self.offline.len() > 1 {
            let words =
                format!("an offset in {name}= belongs to one partition: name it with partition=");
            return Err(ApiError::new(ErrorCode::AmbiguousPartition, words).into());
        }
        Ok(())
    }

    /// The answer as it is now; `None` where it waits for records.
    pub(super) fn answer<F: Fs>(
        &mut self,
        context: &mut Context<'_, F>,
    ) -> Result<Option<Vec<u8>>, Fault> {
        let mut out = b"{\"records\":[".to_vec();
        let covered = self.look(context, &mut out)?;
        let has_news = covered.records > 0 || !covered.lost.is_empty();
        // What `to` ends gets no more.
        let may_come = self.places.iter().any(|place| place.next < place.to);
        if covered.is_end && !has_news && may_come && context.now.mono < self.until {
            return Ok(None);
        }
        out.push(b']');
        self.places.sort_by_key(|place| place.is_seen);
        let next = self
            .offline
            .iter()
            .chain(&self.places)
            .map(|place| format!("{}:{}", place.partition, place.next));
        let next = next.collect::<Vec<_>>().join(",");
        out.push(b',');
        json::text_member("next", &next, &mut out);
        out.extend_from_slice(if covered.is_end {
            b",\"end\":true"
        } else {
            b",\"end\":false"
        });
        write_offline(self.offline.iter().map(|place| place.partition), &mut out);
        if !covered.lost.is_empty() {
            out.extend_from_slice(b",\"lost\":");
            json::list(&covered.lost, &mut out, |&(partition, from, to), out| {
                json::object(out, |lost| {
                    lost.number("partition", partition)
                        .number("from", from)
                        .number("to", to);
                });
            });
        }
        out.extend_from_slice(b",\"covered\":");
        json::object(&mut out, |object| {
            object
                .number("records", covered.records)
                .number("bytes", covered.bytes);
        });
        out.extend_from_slice(b"}\n");
        Ok(Some(out))
    }

    /// Looks at each partition in turn, and writes what is found. What one does not use is left for those behind it.
    fn look<F: Fs>(
        &mut self,
        context: &mut Context<'_, F>,
        out: &mut Vec<u8>,
    ) -> Result<Covered, Fault> {
        let mut covered = Covered {
            is_end: true,
            ..Covered::default()
        };
        let mut left = Left {
            records: self.max,
            seen: if self.search.is_some() {
                SEEN_MAX
            } else {
                self.max
            },
            bytes: BYTES_MAX.min(context.caller.fetch_allowance("").unwrap_or(u64::MAX)),
        };
        let count = self.places.len() as u64;
        for (at, place) in (0..).zip(&mut self.places) {
            if left.records == 0 || left.seen == 0 || left.bytes == 0 {
                covered.is_end = false;
                break;
            }
            let share = count - at;
            let stretch = Stretch {
                from: place.next,
                to: place.to,
                max_records: left.records.div_ceil(share),
                max_seen: left.seen.div_ceil(share),
                max_bytes: left.bytes.div_ceil(share),
            };
            let search = &self.search;
            let browsed =
                context
                    .caller
                    .browse(target(&self.topic, place.partition), stretch, |stored| {
                        search.as_ref().is_none_or(|search| holds(stored, search))
                    })?;
            let from = target(&self.topic, place.partition);
            write_records(from, &browsed.records, &mut context.caller, out)?;
            covered
                .lost
                .extend(browsed.lost.map(|(from, to)| (place.partition, from, to)));
            covered.records += browsed.seen_records;
            covered.bytes += browsed.seen_bytes;
            covered.is_end &= browsed.is_end;
            left.records = left.records.saturating_sub(browsed.records.len() as u64);
            left.seen = left.seen.saturating_sub(browsed.seen_records);
            left.bytes = left.bytes.saturating_sub(browsed.seen_bytes);
            place.next = browsed.next_offset;
            place.is_seen = true;
        }
        Ok(covered)
    }

    /// Has the broker name the connection when there is more, or the time is over.
    pub(super) fn wait<F: Fs>(&self, context: &mut Context<'_, F>) -> Result<(), Fault> {
        let partitions = self.places.iter().map(|place| place.partition);

        Ok(context
            .caller
            .await_records(&self.topic, partitions, self.until)?)
    }
}

fn place(partition: u32) -> Place {
    Place {
        partition,
        next: 0,
        to: i64::MAX,
        is_seen: false,
    }
}

fn target(topic: &[u8], partition: u32) -> Target<'_> {
    Target {
        topic,
        partition: Some(partition),
    }
}

/// The places that `next` named: `0:400,1:12`. `None` where the text is no cursor.
fn cursor(text: &[u8]) -> Option<Result<Vec<Place>, Fault>> {
    let is_cursor = text.first().is_some_and(u8::is_ascii_digit) && text.contains(&b':');
    let part = |part: &str| {
        let (partition, next) = part.split_once(':')?;
        let next = next.parse().ok().filter(|next| *next >= 0)?;
        Some(Place {
            next,
            ..place(partition.parse().ok()?)
        })
    };
    is_cursor.then(|| {
        let text = std::str::from_utf8(text).unwrap_or_default();
        let places: Option<Vec<Place>> = text.split(',').map(part).collect();
        let mut numbers: Vec<u32> = places
            .iter()
            .flatten()
            .map(|place| place.partition)
            .collect();
        numbers.sort_unstable();
        let is_twice = numbers.windows(2).any(|pair| pair.first() == pair.last());
        places.filter(|_| !is_twice).ok_or_else(|| {
            let words = format!(
                "from '{}' is not a cursor: pass the `next` of a response unchanged, or a time with @ before it",
                quoted(text.as_bytes())
            );
            Fault::bad(words)
        })
    })
}

/// What `search=` or `search_hex=` looks for.
fn needle(text: Value<'_>, hex: Value<'_>) -> Result<Option<Finder<'static>>, Fault> {
    let bytes = match (text, hex) {
        (Some(_), Some(_)) => {
            return Err(Fault::bad("search= and search_hex= are mutually exclusive"));
        }
        (Some(text), None) => text,
        (None, Some(hex)) => Cow::Owned(bytes_of_hex(&hex).ok_or_else(|| {
            Fault::bad(format!(
                "search_hex '{}' is not pairs of hex digits",
                quoted(&hex)
            ))
        })?),
        (None, None) => return Ok(None),
    };
    let is_any = bytes.is_empty();
    Ok((!is_any).then(|| Finder::new(&bytes).into_owned()))
}

fn bytes_of_hex(text: &[u8]) -> Option<Vec<u8>> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let pairs = text.chunks(2).map(|pair| match pair {
        &[high, low] => u8::try_from(digit(high)? << 4 | digit(low)?).ok(),
        _ => None,
    });
    pairs.collect()
}

fn holds(stored: &StoredRecord<'_>, search: &Finder<'_>) -> bool {
    contents(&stored.record).any(|part| search.find(part).is_some())
}

#[cfg(test)]
mod tests;
