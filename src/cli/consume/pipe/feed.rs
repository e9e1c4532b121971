//! The records on their way through a pipe: which to write next, and which are done.
//!
//! A *position* counts the bytes of all output. Each record passes these positions in turn:
//!
//! | Position | The output before it |
//! |---|---|
//! | `chunk_end` | is written, or will be whatever happens; later records can be dropped |
//! | `read` | has left the pipe |
//! | `passed` | was followed by another read |
//! | `confirmed` | is done |
//!
//! The last two are the same unless the reader may read ahead of its work (`lookahead.rs`).

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

use super::lookahead::{BURST_BYTES_MAX, Lookahead, Read};
use super::outlet::Outlet;
use super::pace::Pace;

/// No further chunk is written while done records have been waiting this long for the broker.
const ACKNOWLEDGEMENT_WAIT_MAX: Duration = Duration::from_secs(1);

/// A record in the output.
#[derive(Debug, Clone, Copy)]
pub(in crate::cli::consume) struct Entry {
    /// The position after it.
    pub(in crate::cli::consume) end: u64,
    /// Whether it needs a chunk of its own, so that a crash of the reader affects no other.
    pub(in crate::cli::consume) is_alone: bool,
}

/// The state of the records that the caller has not yet taken as done.
#[derive(Debug, Clone, Copy)]
pub(in crate::cli::consume) struct Status {
    pub(in crate::cli::consume) done: usize,
    /// The records of which no byte is written.
    pub(in crate::cli::consume) unwritten: usize,
    pub(in crate::cli::consume) unread_bytes: u64,
    /// The most records of the next chunk.
    pub(in crate::cli::consume) chunk_size: usize,
    /// Whether the reader needs one record at a time.
    pub(in crate::cli::consume) is_slow: bool,
    /// Whether the last record is the last available one.
    pub(in crate::cli::consume) is_drained: bool,
}

#[derive(Debug)]
pub(super) struct Feed {
    pub(super) outlet: Outlet,
    pace: Pace,
    entries: VecDeque<Entry>,
    /// The output from `backlog_start` on is not written yet.
    backlog: Vec<u8>,
    backlog_start: usize,
    written: u64,
    chunk_end: u64,
    /// The number of records in the chunk, until it is read.
    chunk_count: usize,
    /// The chunk is held back from here on until the reader has all that precedes it.
    last_line_start: u64,
    read: u64,
    passed: u64,
    confirmed: u64,
    lookahead: Lookahead,
    pub(super) first_read_at: Instant,
    is_drained: bool,
    /// Whether no further chunk may begin.
    pub(super) is_stopped: bool,
    pub(super) checked_at: Instant,
    chunk_began_at: Instant,
    chunk_read_at: Instant,
    /// Since when there are done records that the caller has not acknowledged to the broker.
    unacknowledged_since: Option<Instant>,
    /// The last time that something was written, or that the reader took something.
    pub(super) active_at: Instant,
}

impl Feed {
    pub(super) fn new(outlet: Outlet) -> Self {
        let now = Instant::now();
        Self {
            outlet,
            pace: Pace::new(),
            entries: VecDeque::new(),
            backlog: Vec::new(),
            backlog_start: 0,
            written: 0,
            chunk_end: 0,
            chunk_count: 0,
            last_line_start: 0,
            read: 0,
            passed: 0,
            confirmed: 0,
            lookahead: Lookahead::default(),
            first_read_at: now,
            is_drained: false,
            is_stopped: false,
            checked_at: now,
            chunk_began_at: now,
            chunk_read_at: now,
            unacknowledged_since: None,
            active_at: now,
        }
    }

    pub(super) fn status(&self) -> Status {
        Status {
            done: self.count_until(self.confirmed),
            unwritten: self.entries.len() - self.count_until(self.chunk_end),
            unread_bytes: self.end() - self.read,
            chunk_size: self.pace.size(),
            is_slow: self.pace.is_slow(),
            is_drained: self.is_drained,
        }
    }

    pub(super) fn has_read(&self) -> bool {
        self.read > 0
    }

    pub(super) fn has_unconfirmed_read(&self) -> bool {
        self.read > self.confirmed
    }

    pub(super) fn is_chunk_read(&self) -> bool {
        self.read == self.chunk_end
    }

    pub(super) fn is_all_done(&self) -> bool {
        self.confirmed == self.end()
    }

    /// The position after all output so far.
    fn end(&self) -> u64 {
        self.written + (self.backlog.len() - self.backlog_start) as u64
    }

    fn count_until(&self, position: u64) -> usize {
        self.entries.partition_point(|entry| entry.end <= position)
    }

    /// The index in the backlog of a position that is not written yet.
    fn index(&self, position: u64) -> usize {
        let distance = usize::try_from(position.saturating_sub(self.written));
        self.backlog_start + distance.unwrap_or_default()
    }

    fn bytes(&self, start: u64, end: u64) -> &[u8] {
        let range = self.index(start)..self.index(end);
        self.backlog.get(range).unwrap_or_default()
    }

    /// Appends records. Their ends count from the start of `bytes`.
    pub(super) fn push(&mut self, bytes: &[u8], entries: &[Entry]) {
        if self.backlog_start > self.backlog.len() / 2 {
            self.backlog.drain(..self.backlog_start);
            self.backlog_start = 0;
        }
        let start = self.end();
        self.entries.extend(entries.iter().map(|entry| Entry {
            end: start + entry.end,
            ..*entry
        }));
        self.backlog.extend_from_slice(bytes);
        self.is_drained &= bytes.is_empty();
    }

    pub(super) fn set_drained(&mut self) {
        self.is_drained = true;
        if self.read == self.end() {
            self.confirm_reads();
        }
    }

    /// Counts everything that was read as done.
    pub(super) fn confirm_reads(&mut self) {
        self.confirmed = self.read;
        self.lookahead.note_drained();
    }

    /// Forgets the done records, and returns their number.
    pub(super) fn take_done(&mut self) -> usize {
        let count = self.count_until(self.confirmed);
        self.entries.drain(..count);
        self.lookahead.note_finished(count);
        count
    }

    /// Notes that the records taken so far are acknowledged.
    pub(super) fn note_acknowledged(&mut self) {
        self.unacknowledged_since = (self.count_until(self.confirmed) > 0).then(Instant::now);
    }

    /// The number of records after the done ones that the reader may have seen.
    pub(super) fn last_read_count(&self) -> usize {
        if !self.has_read() {
            return 0;
        }
        let done = self.count_until(self.confirmed);
        // A socket does not show whether a chunk was read in part.
        if self.outlet.is_socket && self.chunk_count > 1 {
            return self.count_until(self.chunk_end) - done;
        }
        let before_last = self.count_until(self.read - 1);
        usize::from(self.has_unconfirmed_read()) * (before_last + 1).saturating_sub(done)
    }

    /// Removes the unwritten records that `is_lost` selects. `records` has an item for each entry;
    /// those of the removed ones are returned.
    pub(super) fn drop_unwritten<T>(
        &mut self,
        records: &mut VecDeque<T>,
        is_lost: impl Fn(&T) -> bool,
    ) -> Vec<T> {
        let begun = self.count_until(self.chunk_end).min(records.len());
        if !records.range(begun..).any(&is_lost) {
            return Vec::new();
        }
        let mut kept = self.bytes(self.written, self.chunk_end).to_vec();
        let (mut start, mut dropped) = (self.chunk_end, Vec::new());
        let entries = self.entries.split_off(begun);
        for (entry, record) in entries.into_iter().zip(records.split_off(begun)) {
            if is_lost(&record) {
                dropped.push(record);
            } else {
                kept.extend_from_slice(self.bytes(start, entry.end));
                let end = self.written + kept.len() as u64;
                self.entries.push_back(Entry { end, ..entry });
                records.push_back(record);
            }
            start = entry.end;
        }
        (self.backlog, self.backlog_start) = (kept, 0);
        self.is_drained = false;
        dropped
    }

    /// Checks the reader, and writes what is due. Returns whether either has made progress.
    pub(super) fn advance(&mut self) -> io::Result<bool> {
        let before = (self.read, self.written, self.outlet.is_gone);
        loop {
            // A late check must not look like a pause of the reader.
            let pause = self.checked_at.saturating_duration_since(self.active_at);
            if self.outlet.check()? {
                self.active_at = Instant::now();
            }
            self.note_reads(pause);
            if self.outlet.is_gone {
                break;
            }
            if self.is_chunk_read() && self.may_begin_chunk() {
                self.begin_chunk();
            }
            // One chunk at most, so that the caller gets its turn.
            if !self.write()? || self.written == self.chunk_end {
                break;
            }
        }
        self.checked_at = Instant::now();
        Ok(before != (self.read, self.written, self.outlet.is_gone))
    }

    /// How long the reader has been busy, or is expected to be; `None` if there is nothing to
    /// wait for.
    pub(super) fn busy_time(&self) -> Option<Duration> {
        let has_more = self.chunk_end < self.end() && !self.is_stopped;
        let is_busy = !self.outlet.is_gone && (has_more || !self.is_chunk_read());
        is_busy.then(|| self.active_at.elapsed().max(self.pace.last_pause() / 2))
    }

    fn note_reads(&mut self, pause: Duration) {
        let read = self.written.saturating_sub(self.outlet.remaining);
        if read <= self.read {
            return;
        }
        let now = Instant::now();
        let elapsed = self.checked_at.duration_since(self.first_read_at);
        self.lookahead.note_read(Read {
            pause,
            elapsed: self.has_read().then_some(elapsed),
            records: self.count_until(read) - self.count_until(self.read),
            passed: self.count_until(self.passed),
        });
        if !self.has_read() {
            self.first_read_at = now;
        }
        (self.passed, self.read) = (self.read, read);
        self.confirm_passed();
        if self.count_until(self.confirmed) > 0 {
            self.unacknowledged_since.get_or_insert(now);
        }
        if self.is_drained && read == self.end() {
            self.confirm_reads();
        }
        if self.is_chunk_read() {
            let count = std::mem::take(&mut self.chunk_count);
            let (since_write, since_read) = (now - self.chunk_began_at, now - self.chunk_read_at);
            self.pace.note(count, since_write, since_read);
            self.chunk_read_at = now;
        }
    }

    /// Counts the passed records as done, except those that the reader may still be processing.
    fn confirm_passed(&mut self) {
        let Some(depth) = self.lookahead.depth() else {
            return;
        };
        let passed = self.count_until(self.passed);
        let position = match depth.max(self.burst_count(passed)) {
            0 => Some(self.passed),
            count => {
                let last = passed.checked_sub(count + 1);
                last.and_then(|index| Some(self.entries.get(index)?.end))
            }
        };
        self.confirmed = self.confirmed.max(position.unwrap_or_default());
    }

    /// How many of the latest passed records may belong to a burst.
    fn burst_count(&self, passed: usize) -> usize {
        let earlier = self.count_until(self.passed.saturating_sub(BURST_BYTES_MAX));
        (passed - earlier).min(self.lookahead.burst())
    }

    /// A failed acknowledgement is how the caller learns that the next records are no longer its
    /// own. A slow reader does not need them yet, so they wait for it.
    fn may_begin_chunk(&self) -> bool {
        let waits = self.unacknowledged_since.is_some_and(|since| {
            let waited = since.elapsed();
            waited >= ACKNOWLEDGEMENT_WAIT_MAX
                || self.pace.is_slow() && waited < self.pace.last_pause() / 2
        });
        !waits && !self.is_stopped && self.chunk_end < self.end()
    }

    /// The last record, and its last line, are written separately. A reader such as `head` that
    /// comes back for that line has used everything else, and gets only what it asked for.
    fn begin_chunk(&mut self) {
        let (start, end) = (self.chunk_end, self.end());
        let mut entries = self.entries.range(self.count_until(start)..);
        let Some(&first) = entries.next() else {
            return;
        };
        let end_max = (start + self.outlet.capacity as u64).min(end - 1);
        let may_join = |entry: &&Entry| !first.is_alone && !entry.is_alone && entry.end <= end_max;
        (self.chunk_end, self.chunk_count) = (first.end, 1);
        for entry in entries.take(self.pace.size() - 1).take_while(may_join) {
            self.chunk_end = entry.end;
            self.chunk_count += 1;
        }
        if self.chunk_end == end
            && let Some(newline) = memchr::memrchr(b'\n', self.bytes(start, end - 1))
        {
            self.last_line_start = start + newline as u64 + 1;
        }
        self.chunk_began_at = Instant::now();
    }

    /// Writes a part of the chunk. Returns false if none can be written now.
    fn write(&mut self) -> io::Result<bool> {
        let end = if self.read < self.last_line_start {
            self.last_line_start
        } else {
            self.chunk_end
        };
        let range = self.backlog_start..self.index(end);
        let count = match self.backlog.get(range) {
            None | Some([]) => 0,
            Some(bytes) => self.outlet.write(bytes)?,
        };
        if count > 0 {
            self.backlog_start += count;
            self.written += count as u64;
            self.active_at = Instant::now();
        }
        Ok(count > 0)
    }
}
