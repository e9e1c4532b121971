//! Brings file ranges into the page cache, so that the event loop does not wait for the disk.
//!
//! One thread reads the ranges in order, as `cat` would. That keeps the disk's queue short: with `posix_fadvise` for all partitions of a
//! fetch at once, another client's sync waited behind many megabytes. Plain reads also get the kernel's large pages, which cost less CPU.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use super::probe::Probe;
use crate::fs::task::page_cache::{Cursor, ENDED, SharedFile};

/// The most that must be in memory beyond a range before that is sent.
const LEAD_BYTES_MAX: u64 = 4 << 20;

/// The most readers that are tracked in one file.
const STREAMS_MAX: usize = 8;

/// One bad sector makes this much unreadable.
const PAGE_BYTES: u64 = 4096;

/// A part of a file that a reader moves through.
#[derive(Debug)]
struct Stream {
    /// From the reader's position to the end of what the thread was asked for.
    requested: Range<u64>,
    cursor: Cursor,
    /// The size of the reader's next request, whose lookup must find its bytes in memory.
    lead: u64,
}

impl Stream {
    fn request_until(&mut self, file: &SharedFile, end: u64) {
        if end > self.requested.end {
            self.requested.end = end;
            self.cursor.read_until(file, end);
        }
    }
}

/// The read-ahead of one file.
#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    streams: Vec<Stream>,
    probe: Probe,
    /// How often pages were evicted before these streams sent them. Each time halves the lead, because memory is too short for it.
    evictions: u32,
    /// The pages that the thread could not read, by number, with its latest attempt.
    unreadable: BTreeMap<u64, Cursor>,
}

impl ReadAhead {
    /// See [`ReadAt::is_resident`](crate::fs::ReadAt::is_resident).
    pub(super) fn is_resident(&mut self, file: &SharedFile, range: Range<u64>) -> io::Result<bool> {
        let found = self.find(range.start);
        if let Some(stream) = found.and_then(|index| self.streams.get_mut(index)) {
            // A second lead keeps the disk busy while this range is sent. A reader that has not
            // moved yet gets none, because it would delay the other partitions of its first fetch.
            let has_moved = stream.requested.start < range.start;
            let leads = if has_moved { 2 } else { 1 };
            stream.requested.start = range.start;
            stream.request_until(file, range.end.saturating_add(leads * stream.lead));
            if stream.cursor.position() < range.end.saturating_add(stream.lead) {
                return Ok(false);
            }
        }
        if self.probe.is_cached(file, range.clone())? {
            return Ok(true);
        }
        if let Some(index) = found {
            self.streams.remove(index);
            self.evictions = self.evictions.saturating_add(1);
        }
        self.start(file, range, 0);
        Ok(false)
    }

    /// See [`ReadAt::expect_reads`](crate::fs::ReadAt::expect_reads).
    pub(super) fn expect_reads(&mut self, file: &SharedFile, range: Range<u64>, next_bytes: u64) {
        let found = self.find(range.start);
        let lead = next_bytes.min(LEAD_BYTES_MAX).unbounded_shr(self.evictions);
        let end = range.end + lead;
        if let Some(stream) = found.and_then(|index| self.streams.get_mut(index)) {
            stream.lead = lead;
            stream.request_until(file, end);
            return;
        }
        // The first byte is probed first, for the reason that `is_cached` gives.
        let mut is_missing = |at| matches!(self.probe.is_cached(file, at..at + 1), Ok(false));
        if is_missing(range.start) || is_missing(end.saturating_sub(1)) {
            self.start(file, range.start..end, lead);
        }
    }

    /// See [`ReadAt::is_cached`](crate::fs::ReadAt::is_cached).
    ///
    /// Bytes ahead of the thread are not probed. A probe that misses starts a small read, after
    /// which the kernel no longer sees a sequential reader, and loads the file at half the speed.
    pub(super) fn is_cached(&mut self, file: &SharedFile, range: Range<u64>) -> bool {
        let is_loading = |stream: &Stream| {
            let loaded = stream.cursor.position();
            loaded < stream.requested.end.min(range.end) && stream.requested.contains(&range.start)
        };
        !self.streams.iter().any(is_loading) && self.probe.is_cached(file, range).unwrap_or(false)
    }

    /// Fails at once where the thread has failed, because a disk takes seconds to do so. The thread
    /// then tries again, in case the error was temporary.
    pub(super) fn check_readable(
        &mut self,
        file: &SharedFile,
        range: Range<u64>,
    ) -> io::Result<()> {
        let pages = range.start / PAGE_BYTES..range.end.div_ceil(PAGE_BYTES);
        while let Some((&page, attempt)) = self.unreadable.range_mut(pages.clone()).next() {
            let position = page * PAGE_BYTES;
            let is_running = attempt.position() == position;
            if attempt.failed_at().is_some() {
                *attempt = Cursor::at(position);
                attempt.read_until(file, position + 1);
            } else if !is_running {
                self.unreadable.remove(&page);
                continue;
            }
            return Err(rustix::io::Errno::IO.into());
        }
        Ok(())
    }

    /// The index of the stream that a read at this position continues.
    fn find(&mut self, position: u64) -> Option<usize> {
        let is_over = |stream: &mut Stream| {
            stream.cursor.position() == ENDED || stream.cursor.failed_at().is_some()
        };
        for Stream { cursor, .. } in self.streams.extract_if(.., is_over) {
            if let Some(position) = cursor.failed_at() {
                self.unreadable.insert(position / PAGE_BYTES, cursor);
            }
        }
        if self.streams.is_empty() {
            self.evictions = 0;
        }
        self.streams
            .iter()
            .position(|stream| (stream.requested.start..=stream.requested.end).contains(&position))
    }

    /// Starts a stream, unless all places are taken by streams that are still being read.
    fn start(&mut self, file: &SharedFile, range: Range<u64>, lead: u64) {
        if self.streams.len() == STREAMS_MAX {
            let is_idle = |stream: &Stream| stream.cursor.position() >= stream.requested.end;
            let Some(index) = self.streams.iter().position(is_idle) else {
                return;
            };
            self.streams.remove(index);
        }
        let mut stream = Stream {
            requested: range.start..range.start,
            cursor: Cursor::at(range.start),
            lead,
        };
        stream.request_until(file, range.end);
        self.streams.push(stream);
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::fs::task::page_cache::{Queue, READ_BYTES};

    const STEP: u64 = READ_BYTES as u64;

    fn file_of_ten_steps() -> SharedFile {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(&vec![7; 10 * READ_BYTES], 0).unwrap();
        SharedFile::new(file)
    }

    #[test]
    fn a_range_waits_until_the_next_fetch_is_in_memory_too() {
        let (file, mut ahead) = (file_of_ten_steps(), ReadAhead::default());
        ahead.start(&file, 0..STEP, STEP);
        let pause = Queue::ReadAhead.drain_and_pause();
        assert!(!ahead.is_resident(&file, 0..STEP).unwrap());
        drop(pause);
        let _pause = Queue::ReadAhead.drain_and_pause();
        assert!(ahead.is_resident(&file, 0..STEP).unwrap());
        assert!(!ahead.is_resident(&file, STEP..2 * STEP).unwrap());
    }

    #[test]
    fn a_stream_loads_one_fetch_ahead_until_its_reader_moves_and_then_two() {
        let (file, mut ahead) = (file_of_ten_steps(), ReadAhead::default());
        ahead.start(&file, 0..STEP, STEP);
        let ends = [0, 0, STEP].map(|start| {
            ahead.is_resident(&file, start..start + STEP).unwrap();
            ahead.streams.first().unwrap().requested.end / STEP
        });
        assert_eq!(ends, [2, 2, 4]);
    }

    #[test]
    fn bytes_ahead_of_the_thread_count_as_missing_without_a_probe() {
        let (file, mut ahead) = (file_of_ten_steps(), ReadAhead::default());
        let pause = Queue::ReadAhead.drain_and_pause();
        ahead.start(&file, 0..2 * STEP, 0);
        assert!(!ahead.is_cached(&file, STEP..2 * STEP));
        assert!(ahead.is_cached(&file, 2 * STEP..3 * STEP));
        drop(pause);
        let _pause = Queue::ReadAhead.drain_and_pause();
        assert!(ahead.is_cached(&file, STEP..3 * STEP));
    }

    #[test]
    fn a_reader_that_has_caught_up_no_longer_waits_for_the_thread() {
        let (file, mut ahead) = (file_of_ten_steps(), ReadAhead::default());
        ahead.start(&file, 9 * STEP..11 * STEP, STEP);
        let _pause = Queue::ReadAhead.drain_and_pause();
        assert!(ahead.is_resident(&file, 9 * STEP..10 * STEP).unwrap());
        assert!(ahead.streams.is_empty());
    }

    #[test]
    fn a_page_that_the_thread_cannot_read_fails_at_once_until_it_can() {
        let (file, mut ahead) = (file_of_ten_steps(), ReadAhead::default());
        let directory = SharedFile::new(std::fs::File::open("/").unwrap());
        ahead.start(&directory, STEP..2 * STEP, 0);
        let pause = Queue::ReadAhead.drain_and_pause();
        assert_eq!(ahead.find(STEP), None);
        assert!(ahead.check_readable(&file, 0..STEP).is_ok());
        for _ in 0..2 {
            assert!(ahead.check_readable(&file, 0..2 * STEP).is_err());
        }
        drop(pause);
        let _pause = Queue::ReadAhead.drain_and_pause();
        assert!(ahead.check_readable(&file, 0..2 * STEP).is_ok());
    }

    #[test]
    fn evictions_do_not_slow_a_later_replay() {
        let (file, mut ahead) = (file_of_ten_steps(), ReadAhead::default());
        ahead.start(&file, 9 * STEP..11 * STEP, STEP);
        ahead.evictions = 3;
        let _pause = Queue::ReadAhead.drain_and_pause();
        ahead.expect_reads(&file, 0..STEP, STEP);
        assert_eq!(ahead.evictions, 0);
    }

    #[test]
    fn one_reader_too_many_replaces_only_a_finished_stream() {
        let (file, mut ahead) = (file_of_ten_steps(), ReadAhead::default());
        let (pause, last) = (
            Queue::ReadAhead.drain_and_pause(),
            STREAMS_MAX as u64 * STEP,
        );
        for position in (0..=last).step_by(READ_BYTES) {
            ahead.start(&file, position..position + 1, 0);
        }
        assert_eq!((ahead.find(0), ahead.find(last)), (Some(0), None));
        drop(pause);
        let _pause = Queue::ReadAhead.drain_and_pause();
        ahead.start(&file, last..last + 1, 0);
        assert_eq!(
            (ahead.find(0), ahead.find(last)),
            (None, Some(STREAMS_MAX - 1))
        );
    }
}
