//! Stdout as a pipe, for a group or queue: a record is done when the reader reads the next one.
//!
//! A write succeeds as soon as its bytes fit into the pipe, and cannot be taken back. So the pipe
//! gets only what its reader takes in a moment (`pace.rs`), and the other records wait here, where
//! they can still be dropped (`feed.rs`). A thread feeds the reader while the caller talks to the
//! broker.
//!
//! The caller keeps its own list of the records that it has pushed, in the same order.

mod feed;
mod lookahead;
mod outlet;
mod pace;
#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;

use std::collections::VecDeque;
use std::io;
use std::os::fd::BorrowedFd;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use crate::cli::failure::{Stop, failed};
use crate::cli::signals;
use crate::util::timeout::within;
use feed::Feed;
pub(super) use feed::{Entry, Status};
use outlet::{Outlet, wait_for_room};

/// A reader that pauses for less is only slow. This is Kafka's default of `max.poll.interval.ms`.
pub(super) const STALL_TIME: Duration = Duration::from_mins(5);

/// How long the reader may take to empty the pipe after a signal.
const DRAIN_WAIT: Duration = Duration::from_secs(2);
/// How long an unresponsive broker may delay the exit after that.
const BROKER_WAIT: Duration = Duration::from_secs(2);
/// Whatever stops both this process and the reader reaches them within this time.
const SIGNAL_SKEW: Duration = Duration::from_millis(200);

/// No event reports that a pipe has become empty, so it is checked repeatedly: without a pause for
/// this long, because a fast reader needs less than the shortest sleep.
const SPIN: Duration = Duration::from_micros(50);
/// After that, a pause between two checks is this fraction of the time that the reader is busy.
const CHECKS_PER_PAUSE: u32 = 16;
const CHECK_INTERVAL_MAX: Duration = Duration::from_millis(20);

#[derive(Debug, Clone)]
pub(super) struct Pipe {
    shared: Arc<Shared>,
    feeder: Thread,
    /// `--timeout`, which also limits how long the reader may pause.
    timeout: Option<Duration>,
}

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug)]
struct State {
    feed: Feed,
    error: Option<io::Error>,
    signalled_at: Option<Instant>,
    /// The number of records that the caller has taken as done.
    finished: u64,
    is_closed: bool,
}

/// What a reader that has closed the pipe leaves behind.
pub(super) struct EarlyClose {
    pub(super) finished: u64,
    pub(super) has_unfinished_read: bool,
}

impl State {
    fn advance(&mut self) -> bool {
        self.feed.advance().unwrap_or_else(|error| {
            self.error.get_or_insert(error);
            self.feed.outlet.is_gone = true;
            true
        })
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wait_until<'s>(
        &self,
        state: MutexGuard<'s, State>,
        limit: Duration,
        is_over: impl Fn(&State) -> bool,
    ) -> MutexGuard<'s, State> {
        let goes_on = |state: &mut State| !is_over(state);
        let result = self.changed.wait_timeout_while(state, limit, goes_on);
        result.unwrap_or_else(PoisonError::into_inner).0
    }

    fn feed_reader(&self) {
        let file = Arc::clone(&self.lock().feed.outlet.file);
        loop {
            let mut state = self.lock();
            if state.is_closed {
                return;
            }
            let has_changed = state.advance();
            let (busy_time, is_writable) = (state.feed.busy_time(), state.feed.outlet.is_writable);
            drop(state);
            if has_changed {
                self.changed.notify_all();
            }
            match busy_time {
                None => thread::park(),
                // The next check reports an error.
                Some(_) if !is_writable => drop(wait_for_room(&file, CHECK_INTERVAL_MAX)),
                Some(time) if time < SPIN => thread::yield_now(),
                Some(time) => {
                    thread::park_timeout((time / CHECKS_PER_PAUSE).min(CHECK_INTERVAL_MAX));
                }
            }
        }
    }
}

impl Pipe {
    /// `None` if this is no pipe or Unix socket, or the system does not report what it holds.
    pub(super) fn of(
        output: BorrowedFd<'_>,
        timeout: Option<Duration>,
    ) -> io::Result<Option<Self>> {
        let Some(outlet) = Outlet::of(output) else {
            return Ok(None);
        };
        let shared = Arc::new(Shared {
            state: Mutex::new(State {
                feed: Feed::new(outlet),
                error: None,
                signalled_at: None,
                finished: 0,
                is_closed: false,
            }),
            changed: Condvar::new(),
        });
        let for_feeder = Arc::clone(&shared);
        let feeder = thread::Builder::new().spawn(move || for_feeder.feed_reader())?;
        Ok(Some(Self {
            shared,
            feeder: feeder.thread().clone(),
            timeout,
        }))
    }

    /// From now on, a signal stops the writes at once, and ends the process at [`Self::close`].
    pub(super) fn catch_signals(&self) -> Result<(), Stop> {
        let shared = Arc::clone(&self.shared);
        let stop = move || {
            let mut state = shared.lock();
            state.signalled_at = Some(Instant::now());
            state.feed.is_stopped = true;
            shared.changed.notify_all();
            drop(shared.wait_until(state, DRAIN_WAIT + BROKER_WAIT, |state| state.is_closed));
        };
        let caught = signals::before_end(move || {
            within(DRAIN_WAIT + BROKER_WAIT, stop);
        });
        caught.map_err(|error| failed(format!("cannot catch signals: {error}")).into())
    }

    pub(super) fn is_signalled(&self) -> bool {
        self.shared.lock().signalled_at.is_some()
    }

    pub(super) fn status(&self) -> Status {
        self.shared.lock().feed.status()
    }

    /// Queues records for the reader. Their ends count from the start of `bytes`.
    pub(super) fn push(&self, bytes: &[u8], entries: &[Entry]) {
        let mut state = self.shared.lock();
        state.feed.push(bytes, entries);
        state.advance();
        drop(state);
        self.feeder.unpark();
    }

    /// Notes that no further record is available, so the last one is done once it is read.
    pub(super) fn set_drained(&self) {
        self.shared.lock().feed.set_drained();
    }

    /// The number of records that have been done since the last call. The caller must acknowledge
    /// them before it waits again.
    pub(super) fn take_done(&self) -> usize {
        let mut state = self.shared.lock();
        let count = state.feed.take_done();
        state.finished += count as u64;
        count
    }

    /// Moves the unwritten records that `is_lost` selects from the caller's list to the result.
    pub(super) fn drop_unwritten<T>(
        &self,
        records: &mut VecDeque<T>,
        is_lost: impl Fn(&T) -> bool,
    ) -> Vec<T> {
        self.shared.lock().feed.drop_unwritten(records, is_lost)
    }

    /// Waits up to `limit` until `is_ready` holds, or the reader has all records.
    ///
    /// # Errors
    /// [`Stop::Quiet`] after a signal, or if the reader has left records that cannot be done any
    /// more; a failure if it has stalled.
    pub(super) fn wait(
        &self,
        limit: Duration,
        is_ready: impl Fn(&Status) -> bool,
    ) -> Result<Status, Stop> {
        let mut state = self.shared.lock();
        state.feed.note_acknowledged();
        if state.advance() {
            self.feeder.unpark();
        }
        let mut state = self.shared.wait_until(state, limit, |state| {
            let status = state.feed.status();
            let has_ended = state.feed.outlet.is_gone || state.signalled_at.is_some();
            has_ended || status.unread_bytes == 0 || is_ready(&status)
        });
        if let Some(error) = state.error.take() {
            return Err(Stop::stdout(error));
        }
        let status = state.feed.status();
        // If the reader has all records, the caller must first find out whether there are more.
        let has_unread = status.unread_bytes > 0;
        if state.signalled_at.is_some() || state.feed.outlet.is_gone && has_unread {
            return Err(Stop::Quiet);
        }
        if !state.feed.is_chunk_read() {
            self.check_patience(state.feed.has_read(), state.feed.active_at.elapsed())?;
        }
        Ok(status)
    }

    fn check_patience(&self, has_read: bool, idle: Duration) -> Result<(), Stop> {
        const EFFECT: &str = "the records in the pipe are not done, and will be delivered again";
        let seconds = idle.as_secs();
        let message = match self.timeout {
            _ if idle < self.timeout.unwrap_or_default().max(STALL_TIME) => return Ok(()),
            _ if !has_read => format!(
                "nothing has read stdout for {seconds} s, so {EFFECT}; read the output before \
                 waiting for this command to end, or write it to a file"
            ),
            Some(_) => format!(
                "the reader of stdout has read nothing for {seconds} s; {EFFECT}. For a slow \
                 reader, omit --timeout, or make it longer than the reader's pauses"
            ),
            None => return Ok(()),
        };
        Err(failed(message).into())
    }

    /// Writes no further record. After a signal, it lets the reader empty the pipe, and all that a
    /// surviving reader has taken is done.
    pub(super) fn stop(&self) {
        let mut state = self.shared.lock();
        state.feed.is_stopped = true;
        state.advance();
        let Some(signalled_at) = state.signalled_at else {
            return;
        };
        let left = |limit: Duration| limit.saturating_sub(signalled_at.elapsed());
        let is_empty = |state: &State| state.feed.is_chunk_read() || state.feed.outlet.is_gone;
        state = self.shared.wait_until(state, left(DRAIN_WAIT), is_empty);
        if !state.feed.is_all_done() {
            let is_gone = |state: &State| state.feed.outlet.is_gone;
            state = self.shared.wait_until(state, left(SIGNAL_SKEW), is_gone);
        }
        state.advance();
        if !state.feed.outlet.is_gone {
            state.feed.confirm_reads();
        }
    }

    /// If the reader has closed the pipe and there is no signal, the number of records in its last
    /// read; otherwise 0. They follow the done ones.
    pub(super) fn abandoned_count(&self) -> usize {
        let state = self.shared.lock();
        let count = state.feed.last_read_count();
        if count == 0 || !state.feed.outlet.is_gone {
            return 0;
        }
        let is_signalled = |state: &State| state.signalled_at.is_some();
        let state = self.shared.wait_until(state, SIGNAL_SKEW, is_signalled);
        if is_signalled(&state) { 0 } else { count }
    }

    /// `None` unless the reader has read something and closed the pipe, without a signal.
    pub(super) fn early_close(&self) -> Option<EarlyClose> {
        let mut state = self.shared.lock();
        state.feed.is_stopped = true;
        state.advance();
        let has_left = state.feed.outlet.is_gone && state.feed.has_read();
        (has_left && state.signalled_at.is_none()).then(|| EarlyClose {
            finished: state.finished,
            has_unfinished_read: state.feed.has_unconfirmed_read(),
        })
    }

    /// Ends the feeding thread. After a signal it never returns, because that ends the process.
    pub(super) fn close(self) {
        let mut state = self.shared.lock();
        state.is_closed = true;
        let is_signalled = state.signalled_at.is_some();
        drop(state);
        self.shared.changed.notify_all();
        self.feeder.unpark();
        if is_signalled {
            loop {
                thread::park();
            }
        }
    }
}
