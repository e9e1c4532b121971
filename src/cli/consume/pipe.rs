//! Stdout as a pipe, for a group or queue: a record is done only once the reader has taken it.
//!
//! A write succeeds as soon as its bytes fit into the pipe, even if the reader is about to die. So
//! this file asks the system how much the pipe still holds. It never blocks in a write, which lets
//! the caller renew locks, commit, and give up on a reader.
//!
//! A reader such as `head` fills its buffer and exits without using all of it. So a read is
//! *confirmed* only by a later one. The last line is held back until the pipe is empty: a reader
//! that comes back for it has used everything else, and gets only the line that it asked for.
//!
//! A *position* counts the bytes of all output.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{ioctl_fionread, retry_on_intr};

use crate::cli::failure::{Stop, failed};
use crate::sys;

/// How long a reader may take to read its first byte. A parent that waits for the exit never does.
const FIRST_READ_TIMEOUT: Duration = Duration::from_secs(30);

/// A reader that pauses for less is only slow, for example with a full buffer to work through.
/// This is Kafka's default of `max.poll.interval.ms`.
pub(super) const STALL_TIME: Duration = Duration::from_mins(5);

/// No event reports that a pipe has become empty, so it is checked repeatedly: without a pause for
/// this long, because a fast reader needs less than the shortest sleep.
const SPIN: Duration = Duration::from_micros(200);
/// The longest pause between two checks.
const PAUSE_MAX: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct Pipe {
    file: File,
    capacity: usize,
    /// `--timeout`, which also limits how long the reader may pause.
    timeout: Option<Duration>,
    /// The output from `backlog_start` on is not written yet.
    backlog: Vec<u8>,
    backlog_start: usize,
    written: u64,
    read: u64,
    confirmed: u64,
    /// The output from this position on is held back until the reader has all that precedes it.
    last_line_start: u64,
    /// The end of the latest line that was held back and then written.
    lone_line_end: u64,
    /// The bytes in the pipe at the last check. Some may be those of other writers, as with `2>&1`.
    fill: u64,
    /// The most bytes that the reader must take until it has all that was written.
    remaining: u64,
    has_read: bool,
    /// The last time that there was new output, or that the reader took something.
    active_at: Instant,
}

impl Pipe {
    /// `None` if this is no pipe, or the system does not report what a pipe holds.
    pub(super) fn of(output: BorrowedFd<'_>, timeout: Option<Duration>) -> Option<Self> {
        Some(Self {
            capacity: sys::pipe_capacity(output).ok()?,
            fill: ioctl_fionread(output).ok()?,
            file: output.try_clone_to_owned().ok()?.into(),
            timeout,
            backlog: Vec::new(),
            backlog_start: 0,
            written: 0,
            read: 0,
            confirmed: 0,
            last_line_start: 0,
            lone_line_end: 0,
            remaining: 0,
            has_read: false,
            active_at: Instant::now(),
        })
    }

    /// The position after all output so far.
    pub(super) fn end(&self) -> u64 {
        self.written + self.unwritten().len() as u64
    }

    /// The position up to which the output was confirmed at the last check.
    pub(super) fn confirmed_position(&self) -> u64 {
        self.confirmed
    }

    pub(super) fn has_unconfirmed_read(&self) -> bool {
        self.read > self.confirmed
    }

    /// Whether output is waiting for room. A line that is held back does not count.
    pub(super) fn has_backlog(&self) -> bool {
        !self.sendable().is_empty()
    }

    pub(super) fn clear_backlog(&mut self) {
        self.backlog.clear();
        self.backlog_start = 0;
    }

    fn unwritten(&self) -> &[u8] {
        self.backlog.get(self.backlog_start..).unwrap_or_default()
    }

    /// The unwritten output, without a line that is held back.
    fn sendable(&self) -> &[u8] {
        let unwritten = self.unwritten();
        if self.read >= self.last_line_start {
            return unwritten;
        }
        let count = self.last_line_start.saturating_sub(self.written);
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        unwritten.get(..count).unwrap_or(unwritten)
    }

    /// Writes as much as fits now, and keeps the rest for [`Self::wait`].
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<(), Stop> {
        if self.backlog_start > self.backlog.len() / 2 {
            self.backlog.drain(..self.backlog_start);
            self.backlog_start = 0;
        }
        self.last_line_start = self.end() + last_line_start(bytes) as u64;
        self.backlog.extend_from_slice(bytes);
        self.active_at = Instant::now();
        self.wait(0, Duration::ZERO).map(drop)
    }

    /// Waits until the backlog is written and the output is confirmed up to `position`. Returns
    /// false if that takes longer than `limit`.
    pub(super) fn wait(&mut self, position: u64, limit: Duration) -> Result<bool, Stop> {
        let began = Instant::now();
        loop {
            // In this order, the last check includes everything that a reader took before it left.
            let is_gone = sys::is_reader_gone(self.file.as_fd()).map_err(Stop::stdout)?;
            self.check(0).map_err(Stop::stdout)?;
            while !is_gone && self.write_some().map_err(Stop::stdout)? {}
            if !self.has_backlog() && self.confirmed >= position {
                return Ok(true);
            }
            if is_gone {
                return Err(Stop::Quiet);
            }
            self.check_patience(self.active_at.elapsed())?;
            let waited = began.elapsed();
            if waited >= limit {
                return Ok(false);
            }
            if self.has_backlog() {
                self.is_writable(PAUSE_MAX).map_err(Stop::stdout)?;
            } else if waited < SPIN {
                thread::yield_now();
            } else {
                thread::sleep((waited / 8).min(PAUSE_MAX));
            }
        }
    }

    fn check_patience(&self, idle: Duration) -> Result<(), Stop> {
        const EFFECT: &str = "the records in the pipe are not done, and will be delivered again";
        let message = match self.timeout {
            _ if !self.has_read && idle >= FIRST_READ_TIMEOUT => format!(
                "nothing has read stdout for {} s, so {EFFECT}; read the output before waiting \
                 for this command to end, or write it to a file",
                FIRST_READ_TIMEOUT.as_secs()
            ),
            Some(timeout) if idle >= timeout.max(STALL_TIME) => format!(
                "the reader of stdout has read nothing for {} s; {EFFECT}. For a slow reader, \
                 omit --timeout, or make it longer than the reader's pauses",
                idle.as_secs()
            ),
            _ => return Ok(()),
        };
        Err(failed(message).into())
    }

    /// Finds out how far the reader is, after `count` more bytes were written.
    fn check(&mut self, count: u64) -> io::Result<()> {
        self.written += count;
        let fill = ioctl_fionread(&self.file)?;
        let taken = (self.fill + count).saturating_sub(fill);
        self.fill = fill;
        self.remaining = match count {
            0 => self.remaining.saturating_sub(taken).min(fill),
            _ => fill,
        };
        let read = self.written.saturating_sub(self.remaining);
        if read > self.read {
            let is_lone_line = read == self.lone_line_end;
            self.confirmed = if is_lone_line { read } else { self.read };
            self.read = read;
        }
        self.has_read |= taken > 0;
        if taken > 0 || count > 0 {
            self.active_at = Instant::now();
        }
        Ok(())
    }

    /// Writes a part of the backlog that cannot block. Returns false if there is none.
    fn write_some(&mut self) -> io::Result<bool> {
        let room = match self.fill {
            _ if !self.has_backlog() => return Ok(false),
            0 => self.capacity,
            // The unread bytes do not say how many of the pipe's pages are free.
            _ if self.is_writable(Duration::ZERO)? => libc::PIPE_BUF,
            _ => return Ok(false),
        };
        let count = match (&self.file).write(whole_lines(self.sendable(), room)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(true),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            // The next check finds that the reader has gone, and how far it got.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(false),
            result => result?,
        };
        self.backlog_start += count;
        if self.unwritten().is_empty() {
            self.clear_backlog();
            self.lone_line_end = self.written + count as u64;
        }
        self.check(count as u64)?;
        Ok(true)
    }

    fn is_writable(&self, limit: Duration) -> io::Result<bool> {
        let limit = Timespec::try_from(limit).unwrap_or_default();
        let mut events = [PollFd::new(&self.file, PollFlags::OUT)];
        Ok(retry_on_intr(|| poll(&mut events, Some(&limit)))? > 0)
    }
}

/// The index of the last line, or of the last byte if the output does not end with a newline.
fn last_line_start(bytes: &[u8]) -> usize {
    match bytes.strip_suffix(b"\n") {
        Some(rest) => memchr::memrchr(b'\n', rest).map_or(0, |index| index + 1),
        None => bytes.len().saturating_sub(1),
    }
}

/// At most `room` bytes. They end with a line if possible, so that a reader gets no truncated line
/// if the command ends early.
fn whole_lines(bytes: &[u8], room: usize) -> &[u8] {
    let Some(fitting) = bytes.get(..room) else {
        return bytes;
    };
    let end = memchr::memrchr(b'\n', fitting).map_or(room, |last| last + 1);
    fitting.get(..end).unwrap_or(fitting)
}

#[cfg(test)]
#[cfg(target_os = "linux")]
#[expect(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use std::io::{PipeReader, PipeWriter, Read};

    use super::*;

    fn open() -> (Pipe, PipeReader, PipeWriter) {
        let (reader, writer) = io::pipe().unwrap();
        (Pipe::of(writer.as_fd(), None).unwrap(), reader, writer)
    }

    fn skip(reader: &mut PipeReader, count: usize) {
        reader.read_exact(&mut vec![0; count]).unwrap();
    }

    fn is_drained(pipe: &mut Pipe) -> Result<bool, Stop> {
        pipe.wait(pipe.end(), Duration::ZERO)
    }

    #[test]
    fn only_a_reader_that_has_never_read_is_given_up_after_30_seconds() {
        for (has_read, seconds, fails) in [(false, 29, false), (false, 30, true), (true, 30, false)]
        {
            let (mut pipe, mut reader, _) = open();
            pipe.push(b"a\nb\n").unwrap();
            skip(&mut reader, usize::from(has_read));
            assert!(!is_drained(&mut pipe).unwrap());
            pipe.active_at -= Duration::from_secs(seconds);
            match is_drained(&mut pipe) {
                Err(Stop::Failed(failure)) if fails => {
                    assert!(failure.message().starts_with("nothing has read stdout"));
                }
                result => assert!(!fails && !result.unwrap(), "{has_read} {seconds}"),
            }
        }
    }

    #[test]
    fn the_timeout_limits_a_pause_to_no_less_than_five_minutes() {
        for (timeout, pause, fails) in [
            (1, 299, false),
            (1, 300, true),
            (400, 399, false),
            (400, 400, true),
        ] {
            let (mut pipe, mut reader, _) = open();
            pipe.timeout = Some(Duration::from_secs(timeout));
            pipe.push(b"a\nb\n").unwrap();
            skip(&mut reader, 1);
            assert!(!is_drained(&mut pipe).unwrap());
            match pipe.check_patience(Duration::from_secs(pause)) {
                Err(Stop::Failed(failure)) if fails => {
                    assert!(failure.message().contains("omit --timeout"));
                }
                result => assert!(!fails && result.is_ok(), "{timeout} {pause}"),
            }
        }
    }

    #[test]
    fn the_bytes_of_another_writer_do_not_count_as_read() {
        let (mut pipe, mut reader, mut other) = open();
        other.write_all(b"before").unwrap();
        pipe.push(b"a\nb\n").unwrap();
        other.write_all(b"after").unwrap();
        assert!(!is_drained(&mut pipe).unwrap());
        for (count, position) in [(6, 0), (2, 2), (5, 2), (2, 4)] {
            skip(&mut reader, count);
            assert_eq!(is_drained(&mut pipe).unwrap(), position == 4);
            assert_eq!(pipe.read, position);
        }
    }

    #[test]
    fn a_full_pipe_holds_whole_lines_and_the_rest_follows_in_order() {
        let (mut pipe, mut reader, _) = open();
        let lines: Vec<_> = (0..50_000).map(|number| format!("{number}\n")).collect();
        let output = lines.concat().into_bytes();
        pipe.push(&output).unwrap();
        let (mut received, mut buffer) = (Vec::<u8>::new(), [0; 10_000]);
        while !is_drained(&mut pipe).unwrap() {
            let written = usize::try_from(pipe.written).unwrap();
            assert!(output.get(..written).unwrap().ends_with(b"\n"));
            let count = reader.read(&mut buffer).unwrap();
            received.extend(buffer.iter().take(count));
        }
        assert!(received == output);
    }
}
