//! Compaction: one round at a time, of the dirtiest partition that is due, a bounded slice a turn.
//!
//! One look at all partitions ranks those that are due, and serves for many rounds.
//!
//! What cannot be cleaned (damage, an error of the disk) is quarantined until a restart or an ALTER of its topic: it must not keep
//! the others from being cleaned. A full disk is no such error: what finds no room is tried again after a rest, behind all others.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use crate::api::{Now, PartitionKey};
use crate::broker::store::Store;
use crate::clock::Clock;
use crate::fs::Fs;
use crate::ordered::SharedSort;
use crate::storage::cleanup::compaction::{CleanProgress, Cleaning, Replaced};
use crate::storage::{Error, Log};

use super::retention::APPEND_ROOM_BYTES;
use super::{BUSY_TIME, DISK_POLL};
use crate::broker::configs::Config;
use crate::broker::registry::TopicId;

/// Bytes that a slice reads.
const SLICE_BYTES: u64 = 128 * 1024;

/// Looking for what is due goes on in the next turn after so long, ...
const CHOOSE_TIME: Duration = Duration::from_millis(1);

/// ... and after so many partitions.
const CHOOSE_LOOKS: usize = 64;

/// A ranking is used for this long per partition that it looked at. That is hundreds of times what
/// it cost, and a partition that has become the dirtiest still need not wait for all others.
const RANKING_LIFETIME: Duration = Duration::from_millis(10);

/// The shortest rest, so that a backoff of 0 does not keep the loop awake.
const REST_MIN: Duration = Duration::from_millis(10);

/// Segments are joined up to this size even without room, so that tiny ones do not pile up.
const MERGE_BYTES_MIN: u64 = 1 << 20;

/// The cleaner.
#[derive(Debug)]
pub(in crate::broker) struct Cleaner<F: Fs> {
    state: State<F>,
    /// The partitions that were found to be due. Once all were looked at, the best is the last.
    ranking: Vec<Candidate>,
    ranking_expires: Duration,
    /// Partitions that are not cleaned until a restart.
    quarantined: BTreeSet<PartitionKey>,
    /// Partitions whose last round found no room on the disk.
    starved: BTreeSet<PartitionKey>,
    /// Partitions that were sealed to make room.
    pub(super) sealed_early: BTreeSet<PartitionKey>,
    /// Tables whose early round found no room. That is no failure, and each attempt nearly fills
    /// the disk, so the next waits for room, another early seal, a low disk or the regular time.
    pub(super) postponed: BTreeSet<PartitionKey>,
}

#[derive(Debug)]
enum State<F: Fs> {
    /// Nothing is due; when to look again. `None`: no topic is compacted.
    Resting(Option<Duration>),
    /// Looking for the partitions that are due, among `total`.
    Choosing { left: Vec<PartitionKey>, total: u32 },
    /// Between two rounds of one ranking.
    Ranked,
    /// A round, and when its next slice is due.
    Running(PartitionKey, Box<Cleaning<F>>, Duration),
}

/// A partition that is due. Of two the better is the one that may find room, then the dirtier.
#[derive(Debug, Clone, Copy)]
struct Candidate {
    rank: (bool, f64),
    key: PartitionKey,
}

impl<F: Fs> Cleaner<F> {
    pub(in crate::broker) fn new() -> Self {
        Self {
            state: State::Resting(None),
            ranking: Vec::new(),
            ranking_expires: Duration::ZERO,
            quarantined: BTreeSet::new(),
            starved: BTreeSet::new(),
            sealed_early: BTreeSet::new(),
            postponed: BTreeSet::new(),
        }
    }

    /// When there is something to do; `None` for never.
    pub(in crate::broker) fn next_deadline(&self) -> Option<Duration> {
        match &self.state {
            State::Resting(due) => *due,
            State::Choosing { .. } | State::Ranked => Some(Duration::ZERO),
            State::Running(_, _, due) => Some(*due),
        }
    }

    /// A topic is compacted from now on.
    pub(in crate::broker) fn wake(&mut self, mono: Duration) {
        if let State::Resting(due) = &mut self.state {
            *due = Some(due.map_or(mono, |due| due.min(mono)));
        }
    }

    /// The partition's configs changed, or its log was reopened: whatever kept it from being cleaned is forgotten.
    pub(in crate::broker) fn release(&mut self, key: PartitionKey) {
        self.quarantined.remove(&key);
        self.starved.remove(&key);
        self.sealed_early.remove(&key);
        self.postponed.remove(&key);
    }

    /// Whether a round goes on.
    pub(in crate::broker) fn is_running(&self) -> bool {
        matches!(self.state, State::Running(..))
    }

    /// Whether the round that goes on is of that partition.
    pub(in crate::broker) fn is_cleaning(&self, key: PartitionKey) -> bool {
        matches!(self.state, State::Running(cleaned, ..) if cleaned == key)
    }

    /// Whether the partition's last round failed.
    pub(in crate::broker) fn has_failed(&self, key: PartitionKey) -> bool {
        self.quarantined.contains(&key) || self.starved.contains(&key)
    }

    /// How many partitions are not cleaned though they should be.
    pub(in crate::broker) fn uncleanable(&self) -> usize {
        self.quarantined.union(&self.starved).count()
    }
}

impl<F: Fs> Store<F> {
    /// One slice of compaction.
    pub(in crate::broker) fn cleaning_slice(&mut self, clock: &dyn Clock) {
        let started = clock.now();
        match &self.cleaner.state {
            State::Resting(due) if due.is_none_or(|due| due > started.mono) => {}
            State::Resting(_) => self.begin_choosing(started),
            State::Choosing { .. } => self.choose(clock),
            State::Ranked => {
                self.context
                    .backed_up_ms
                    .set(self.running_backup_ms(started));
                self.begin_round(started);
            }
            State::Running(_, _, due) if *due > started.mono => {}
            &State::Running(key, ..) => {
                let rest_min = self.clean(key, started);
                self.pause(clock, started.mono, rest_min);
            }
        }
    }

    fn begin_choosing(&mut self, now: Now) {
        let left = self.topics.keys(|topic| {
            let in_force = self.in_force(Some(&topic.overrides));
            in_force.log_config().compacts_now()
        });
        self.cleaner.ranking.clear();
        self.cleaner.state = if left.is_empty() {
            State::Resting(None)
        } else {
            self.context.backed_up_ms.set(self.running_backup_ms(now));
            let total = left.len().try_into().unwrap_or(u32::MAX);
            State::Choosing { left, total }
        };
    }

    fn rest(&mut self, mono: Duration) {
        let backoff = self.in_force(None).time(Config::CleanerBackoffMs);
        let due = mono.saturating_add(backoff.max(REST_MIN));
        self.cleaner.state = State::Resting(Some(due));
    }

    /// Looks at some partitions; after the last, begins a round with the dirtiest.
    fn choose(&mut self, clock: &dyn Clock) {
        let started = clock.now();
        for _ in 0..CHOOSE_LOOKS {
            let State::Choosing { left, total } = &mut self.cleaner.state else {
                return;
            };
            let Some(key) = left.pop() else {
                self.cleaner.ranking_expires = started.mono + RANKING_LIFETIME * *total;
                self.cleaner.ranking.reverse();
                // The bits of a positive float are in the order of its value.
                self.cleaner
                    .ranking
                    .order_by_key(|it| (it.rank.0, it.rank.1.to_bits()));
                return self.begin_round(started);
            };
            let candidate = self.candidate(key, started);
            self.cleaner.ranking.extend(candidate);
            if clock.now().mono.saturating_sub(started.mono) >= CHOOSE_TIME {
                return;
            }
        }
    }

    /// `None` unless the partition is due.
    fn candidate(&mut self, key: PartitionKey, now: Now) -> Option<Candidate> {
        // A state log that could not be replayed must keep its gaps, which compaction would hide.
        if self.cleaner.quarantined.contains(&key) || self.unserved.contains_key(self.place(key).0)
        {
            return None;
        }
        let is_postponed = self.cleaner.postponed.contains(&key);
        if is_postponed
            && self.disk_room() < self.log(key)?.bytes()
            && self.low_space().is_none()
            && self.is_early(key, now)
        {
            return None;
        }
        match self.partitions.get_mut(key)?.log.dirtiness(now.wall_ms) {
            Ok(Some(found)) if found.is_due => {
                let may_fit = !is_postponed && !self.cleaner.starved.contains(&key);
                let rank = (may_fit, found.ratio);
                return Some(Candidate { rank, key });
            }
            // Whatever it had no room for, it is not wanted any more.
            Ok(_) => drop(self.cleaner.starved.remove(&key)),
            Err(error) => self.note_uncleanable(key, &error),
        }
        None
    }

    fn is_early(&mut self, key: PartitionKey, now: Now) -> bool {
        let partition = self.partitions.get_mut(key);
        partition.is_some_and(|it| it.log.is_compaction_early(now.wall_ms))
    }

    /// After a round: continues with the ranking, or makes a new one.
    fn plan_next_round(&mut self, now: Now) {
        if self.cleaner.ranking.is_empty() || self.cleaner.ranking_expires <= now.mono {
            self.begin_choosing(now);
        } else {
            self.cleaner.state = State::Ranked;
        }
    }

    fn begin_round(&mut self, now: Now) {
        let map_bytes = self.in_force(None).value(Config::CleanerDedupeBufferSize);
        let Some(Candidate { key, .. }) = self.cleaner.ranking.pop() else {
            return self.rest(now.mono);
        };
        // Its topic may have been altered or deleted since it was ranked.
        let is_due = self.candidate(key, now).is_some();
        let Some(partition) = self.partitions.get_mut(key).filter(|_| is_due) else {
            self.cleaner.state = State::Ranked;
            return;
        };
        match Cleaning::begin(&mut partition.log, map_bytes.unsigned_abs(), now.wall_ms) {
            Ok(Some(cleaning)) => {
                self.stats.cleaner_runs += 1;
                self.cleaner.state = State::Running(key, Box::new(cleaning), Duration::ZERO);
            }
            Ok(None) => self.rest(now.mono),
            Err(error) => self.fail_round(key, &error, now),
        }
    }

    /// Sets when the next slice of a round is due: after `rest_min`, or later while clients are there.
    fn pause(&mut self, clock: &dyn Clock, started: Duration, rest_min: Duration) {
        let State::Running(_, _, due) = &mut self.cleaner.state else {
            return;
        };
        let now = clock.now().mono;
        *due = if now.saturating_sub(self.last_heard) < BUSY_TIME {
            now.saturating_add(now.saturating_sub(started).max(rest_min))
        } else if rest_min > Duration::ZERO {
            now.saturating_add(rest_min)
        } else {
            Duration::ZERO
        };
    }

    /// A slice of a round. Returns how long the next has to wait at least.
    fn clean(&mut self, key: PartitionKey, now: Now) -> Duration {
        let is_table = self.log(key).is_some_and(|log| log.settings().is_table);
        let free = is_table.then(|| self.data_dir.free_bytes().ok()).flatten();
        let (free, min_free) = (free.unwrap_or(u64::MAX), self.settings.min_free_bytes);
        let missing = min_free
            .saturating_add(APPEND_ROOM_BYTES)
            .saturating_sub(free);
        let Some(progress) = self.with_round(now.mono, |log, cleaning| {
            cleaning.merge_bytes_max = MERGE_BYTES_MIN.max(free.saturating_sub(min_free) / 2);
            // If appends lack room even without the copy, it may be the way out of a full disk.
            // An early round takes that risk only once they are refused.
            let futile = cleaning.futile_bytes(free);
            if missing > 0
                && futile > 0
                && (missing <= futile || free > min_free && log.is_compaction_early(now.wall_ms))
            {
                cleaning.abandon(log);
                let cause = io::Error::new(io::ErrorKind::StorageFull, "appends need the space");
                return Err(Error::io("compaction", log.dir())(cause));
            }
            cleaning.advance(log, SLICE_BYTES, now.wall_ms)
        }) else {
            self.begin_choosing(now);
            return Duration::ZERO;
        };
        self.stats.cleaner_slices += u64::from(!matches!(progress, Ok(CleanProgress::Waiting)));
        match progress {
            Ok(CleanProgress::More) => {}
            Ok(CleanProgress::Waiting) => return DISK_POLL,
            Ok(CleanProgress::Replacing(names)) => self.removals.files.free_names(&self.fs, &names),
            Ok(CleanProgress::Replaced(replaced)) => self.doom_replaced(key, replaced, now.mono),
            Ok(CleanProgress::Done(done)) => {
                let stats = &mut self.stats;
                stats.cleaner_records_before += done.records_before;
                stats.cleaner_records_after += done.records_after;
                stats.cleaner_bytes_before += done.bytes_before;
                stats.cleaner_bytes_after += done.bytes_after;
                self.cleaner.starved.remove(&key);
                self.cleaner.postponed.remove(&key);
                if done.records_before > 0 {
                    self.plan_next_round(now);
                } else {
                    // Nothing was there to be done: not again at once.
                    self.rest(now.mono);
                }
            }
            Ok(CleanProgress::Aborted) => self.rest(now.mono),
            Err(error) => self.fail_round(key, &error, now),
        }
        Duration::ZERO
    }

    /// [`Self::with_log`] for the log of the running round.
    fn with_round<T>(
        &mut self,
        mono: Duration,
        operation: impl FnOnce(&mut Log<F>, &mut Cleaning<F>) -> T,
    ) -> Option<T> {
        let mut state = std::mem::replace(&mut self.cleaner.state, State::Resting(None));
        let result = match &mut state {
            State::Running(key, cleaning, _) => {
                self.with_log(*key, mono, |log| operation(log, cleaning))
            }
            _ => None,
        };
        self.cleaner.state = state;
        result
    }

    fn doom_replaced(&mut self, key: PartitionKey, replaced: Replaced<F::File>, mono: Duration) {
        let due = if self.cleaner.sealed_early.contains(&key) {
            mono
        } else {
            mono.saturating_add(self.delete_delay(key))
        };
        self.removals.files.doom(replaced.files, replaced.lent, due);
    }

    fn fail_round(&mut self, key: PartitionKey, error: &Error, now: Now) {
        // A later round finds the index rebuilt.
        let is_transient = self.log(key).is_some_and(Log::is_rebuilding_txn_index);
        if error.is_disk_full() && self.is_early(key, now) {
            self.cleaner.postponed.insert(key);
            let (topic, number) = self.place(key);
            log::info!("topic={topic} partition={number} is not compacted early: {error}");
        } else if !is_transient {
            self.note_uncleanable(key, error);
        }
        self.rest(now.mono);
    }

    /// Remembers why a partition is not cleaned now. Room and descriptors come back; whatever else it is needs somebody.
    fn note_uncleanable(&mut self, key: PartitionKey, error: &Error) {
        let until = if !error.is_disk_full() && !error.is_out_of_descriptors() {
            self.cleaner.quarantined.insert(key);
            "a restart or an ALTER"
        } else if self.cleaner.starved.insert(key) {
            "there is space"
        } else {
            return;
        };
        let (topic, number) = self.place(key);
        log::error!("topic={topic} partition={number} is not compacted until {until}: {error}");
    }

    /// Gives up a round in one of the topic's partitions.
    pub(in crate::broker) fn abort_cleaning(&mut self, id: TopicId, mono: Duration) {
        let State::Running(key, ..) = self.cleaner.state else {
            return;
        };
        if self.partitions.get(key).is_none_or(|p| p.topic != id) {
            return;
        }
        if let Some(replaced) = self
            .with_round(mono, |log, cleaning| cleaning.abandon(log))
            .flatten()
        {
            self.doom_replaced(key, replaced, mono);
        }
        self.cleaner.state = State::Resting(Some(Duration::ZERO));
    }
}
