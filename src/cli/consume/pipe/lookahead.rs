//! How many records a reader may have passed without having processed them.
//!
//! A pipe shows only when its reader reads. A record that is passed without a pause was either
//! quick work, or has gone into a buffer or a child process. Taking it for done could lose it, and
//! keeping it unfinished can only repeat it, so two estimates keep such records unfinished:
//!
//! - The *depth* is the number of records that the reader passes before its first pause. `xargs`
//!   stays that far ahead: it reads the next record while it still runs one, or several with `-P`.
//! - The *burst* is the most records that the reader has taken in a moment, as a script does that
//!   collects batches, or `head` in front of a slow command.

use std::time::Duration;

use super::pace::PAUSE_TARGET;

/// A reader that passes more records before its first pause has no depth, and may only be fast.
const DEPTH_MAX: usize = 16;

/// The most records and bytes that a burst keeps unfinished. The records stay far below a queue's
/// limit of locks, and the bytes are what a pipe holds.
const BURST_RECORDS_MAX: usize = 500;
pub(super) const BURST_BYTES_MAX: u64 = 64 * 1024;

/// A late write finds even a slow reader waiting, so two reads in a row are no burst.
const BURST_READS_MIN: u32 = 3;

/// A reader may need this long to wake up, so a shorter pause is no sign of work.
const WAKEUP_TIME: Duration = Duration::from_millis(1);

/// What one check has seen of the reader.
#[derive(Debug, Clone, Copy)]
pub(super) struct Read {
    /// The least time for which the reader has let it wait.
    pub(super) pause: Duration,
    /// The time since the first read; `None` if this is the first.
    pub(super) elapsed: Option<Duration>,
    /// The records that end in it.
    pub(super) records: usize,
    /// The unfinished records that were passed before it.
    pub(super) passed: usize,
}

/// Reads that have followed each other within [`PAUSE_TARGET`] of the reader's time.
#[derive(Debug, Default)]
struct Burst {
    reads: u32,
    records: usize,
    time: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Lookahead {
    /// `None` until it is known.
    depth: Option<usize>,
    /// The number of records that are done and acknowledged.
    finished: usize,
    burst: Burst,
    longest_burst: usize,
}

impl Lookahead {
    /// `None` while every passed record must stay unfinished.
    pub(super) fn depth(&self) -> Option<usize> {
        self.depth
    }

    pub(super) fn burst(&self) -> usize {
        self.longest_burst.min(BURST_RECORDS_MAX)
    }

    pub(super) fn note_finished(&mut self, count: usize) {
        self.finished = self.finished.saturating_add(count);
    }

    /// Notes that the reader has had to wait for records, so the next read continues no burst.
    pub(super) fn note_drained(&mut self) {
        self.burst = Burst::default();
    }

    pub(super) fn note_read(&mut self, read: Read) {
        if let Some(elapsed) = read.elapsed {
            self.estimate_depth(read, elapsed);
        }
        self.estimate_burst(read);
    }

    fn estimate_depth(&mut self, Read { pause, passed, .. }: Read, elapsed: Duration) {
        if self.depth.is_none() {
            self.depth = match passed {
                0..=DEPTH_MAX => (pause >= PAUSE_TARGET).then_some(passed),
                _ => Some(0),
            };
            return;
        }
        // A busy machine can interrupt a reader that is still filling its lookahead. Such a reader
        // has been fast on average, and its real pause is far longer than all that came before.
        let total = self.finished.saturating_add(passed);
        let before = elapsed.saturating_sub(pause);
        let was_fast = u32::try_from(total).is_ok_and(|total| before < PAUSE_TARGET * total);
        if total <= DEPTH_MAX && was_fast && pause >= PAUSE_TARGET.max(before * 2) {
            self.depth = Some(total);
        }
    }

    fn estimate_burst(&mut self, read: Read) {
        if read.pause >= WAKEUP_TIME {
            self.burst.time += read.pause;
        }
        if self.burst.time >= PAUSE_TARGET {
            self.burst = Burst::default();
        }
        self.burst.reads += u32::from(read.records > 0);
        self.burst.records += read.records;
        if self.burst.reads >= BURST_READS_MIN {
            self.longest_burst = self.longest_burst.max(self.burst.records);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The burst of a reader that pauses for this many microseconds before each record.
    fn burst_after(pauses: impl IntoIterator<Item = u64>) -> usize {
        let mut lookahead = Lookahead::default();
        for pause in pauses {
            lookahead.note_read(Read {
                pause: Duration::from_micros(pause),
                elapsed: None,
                records: 1,
                passed: 0,
            });
        }
        lookahead.burst()
    }

    #[test]
    fn a_burst_is_what_a_reader_takes_in_ten_milliseconds_of_work() {
        assert_eq!(burst_after([2000; 100]), 5);
        assert_eq!(burst_after([900; 100]), 100);
    }

    #[test]
    fn one_late_write_gives_a_slow_reader_no_burst() {
        assert_eq!(burst_after([0, 50_000, 0, 50_000, 0, 50_000]), 0);
        assert_eq!(burst_after([0, 50_000, 0, 0, 50_000]), 3);
    }
}
