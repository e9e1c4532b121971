//! Where a search continues. The client holds it, so the broker keeps nothing between requests.

use std::fmt;
use std::ops::{Range, RangeInclusive};

use crate::search::Meanings;

/// Offsets of one partition that are still to be searched.
#[derive(Debug, Clone)]
pub(super) struct Span {
    pub(super) partition: u32,
    pub(super) offsets: Range<i64>,
    /// The priority of its next record in the merge. `i64::MAX` if that is unknown.
    pub(super) rank: i64,
}

impl Span {
    pub(super) fn new(partition: u32, offsets: Range<i64>) -> Self {
        Self {
            partition,
            offsets,
            rank: i64::MAX,
        }
    }

    pub(super) fn width(&self) -> i64 {
        self.offsets.end - self.offsets.start
    }

    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.splitn(4, '.');
        let partition = numbers.next()?.parse().ok()?;
        let start = numbers.next()?.parse().ok()?;
        let end = numbers.next()?.parse().ok()?;
        let rank = numbers.next().map_or(Ok(i64::MAX), str::parse).ok()?;
        (0..=end).contains(&start).then_some(Self {
            partition,
            offsets: start..end,
            rank,
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Newest,
    Oldest,
    /// Oldest first, and each request extends the spans to the end of their partitions.
    Follow,
}

impl Order {
    /// Records of a higher rank come first.
    pub(super) fn rank(self, timestamp: i64) -> i64 {
        match self {
            Self::Newest => timestamp,
            Self::Oldest | Self::Follow => timestamp.saturating_neg(),
        }
    }

    fn letter(self) -> &'static str {
        match self {
            Self::Newest => "n",
            Self::Oldest => "o",
            Self::Follow => "f",
        }
    }
}

/// What a filter must remember between requests.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct FilterState {
    /// The time of the first request, from which an age counts back.
    pub(super) started_ms: i64,
    pub(super) meanings: Meanings,
}

impl FilterState {
    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.splitn(3, '.');
        Some(Self {
            started_ms: numbers.next()?.parse().ok()?,
            meanings: Meanings {
                columns: numbers.next()?.parse().ok()?,
                fields: numbers.next()?.parse().ok()?,
            },
        })
    }
}

/// Written as `ORDER.SINCE.UNTIL`, then `_PARTITION.START.END.RANK` for each span, and
/// `~STARTED.COLUMNS.FIELDS` if the filter has state.
#[derive(Debug, Clone)]
pub(super) struct Cursor {
    pub(super) order: Order,
    /// The first request fixes these, so that `-5m` does not move.
    pub(super) timestamps: RangeInclusive<i64>,
    pub(super) spans: Vec<Span>,
    pub(super) filter: Option<FilterState>,
}

impl Cursor {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (text, filter) = match text.split_once('~') {
            Some((text, state)) => (text, Some(FilterState::parse(state)?)),
            None => (text, None),
        };
        let mut parts = text.split('_');
        let mut header = parts.next()?.splitn(3, '.');
        let letter = header.next()?;
        let orders = [Order::Newest, Order::Oldest, Order::Follow];
        let mut time = |open| header.next().map_or(Ok(open), str::parse).ok();
        Some(Self {
            order: orders.into_iter().find(|order| order.letter() == letter)?,
            timestamps: time(i64::MIN)?..=time(i64::MAX)?,
            spans: parts.map(Span::parse).collect::<Option<_>>()?,
            filter,
        })
    }

    /// The offsets that are left, which compaction and transactions make more than the records.
    pub(super) fn remaining(&self) -> i64 {
        self.spans
            .iter()
            .map(Span::width)
            .fold(0, i64::saturating_add)
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.order.letter())?;
        if self.timestamps != (i64::MIN..=i64::MAX) {
            write!(f, ".{}.{}", self.timestamps.start(), self.timestamps.end())?;
        }
        for span in &self.spans {
            if span.offsets.is_empty() && self.order != Order::Follow {
                continue;
            }
            write!(
                f,
                "_{}.{}.{}",
                span.partition, span.offsets.start, span.offsets.end
            )?;
            if span.rank != i64::MAX && !span.offsets.is_empty() {
                write!(f, ".{}", span.rank)?;
            }
        }
        if let Some(state) = self.filter {
            let Meanings { columns, fields } = state.meanings;
            write!(f, "~{}.{columns}.{fields}", state.started_ms)?;
        }
        Ok(())
    }
}
