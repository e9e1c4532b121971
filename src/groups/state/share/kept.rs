//! The jobs that lie below a partition's next offset without being spans.
//!
//! A *kept* job has failed for good in a queue without a dead-letter topic. It is finished
//! for workers and for Kafka's clients. A replay turns it, or the original of a dead letter, into
//! an *offered* job. That one is unfinished, and becomes a span like a new record: when a worker
//! takes it, within the partition's limit of locks. So neither kind slows deliveries or enlarges
//! snapshots. `pages.rs` stores them.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use super::job_ranges::{Failure, JobRanges, MINUTE_MS, len};
use super::losses::Loss;
use super::pages::Pages;
use super::spans::{Place, ShareId};
use super::{RETRY_INTERVAL, Shares};
use crate::api::limits::SHARE_KEPT_BYTES;
use crate::api::{ErrorCode, RequestError, quoted};

/// The most ranges of kept jobs in one partition. Beyond that, the lowest offsets are discarded.
pub(crate) const KEPT_RANGES_MAX: usize = 100_000;

/// The estimated memory of a range, with its share of the indexes of pages.
const RANGE_BYTES: usize = 128;

/// The memory for the reasons of all kept jobs. Later jobs are kept without theirs.
const REASON_BYTES_MAX: usize = 32 << 20;

#[derive(Debug, Default)]
pub(super) struct Backlog {
    pub(super) kept: JobRanges,
    pub(super) offered: JobRanges,
}

impl Backlog {
    fn range_count(&self) -> usize {
        self.kept.range_count() + self.offered.range_count()
    }
}

/// The kept and offered jobs of all partitions.
#[derive(Debug, Default)]
pub(super) struct Backlogs {
    /// None is empty.
    by_partition: HashMap<ShareId, Backlog>,
    range_count: usize,
    reason_bytes: usize,
    pub(super) pages: Pages,
    /// When and where each partition continues to move its kept jobs to a dead-letter topic.
    moves: BTreeSet<(Duration, Place)>,
}

impl Backlogs {
    pub(super) fn get(&self, id: ShareId) -> Option<&Backlog> {
        self.by_partition.get(&id)
    }

    /// The only way to change a backlog. The caller marks the pages that it has outdated.
    pub(super) fn change<T>(&mut self, id: ShareId, change: impl FnOnce(&mut Backlog) -> T) -> T {
        let backlog = self.by_partition.entry(id).or_default();
        self.range_count -= backlog.range_count();
        self.reason_bytes -= backlog.kept.reason_bytes();
        let result = change(backlog);
        self.range_count += backlog.range_count();
        self.reason_bytes += backlog.kept.reason_bytes();
        if backlog.range_count() == 0 {
            self.by_partition.remove(&id);
        }
        result
    }

    /// Removes kept or offered jobs, and returns their ranges.
    fn remove(
        &mut self,
        id: ShareId,
        kind: fn(&mut Backlog) -> &mut JobRanges,
        offsets: Range<i64>,
    ) -> Vec<Range<i64>> {
        if !self.by_partition.contains_key(&id) {
            return Vec::new();
        }
        let removed = self.change(id, |backlog| kind(backlog).remove(offsets));
        for range in &removed {
            self.pages.mark(id, range);
        }
        removed
    }

    pub(super) fn remove_kept(&mut self, id: ShareId, offsets: Range<i64>) -> Vec<Range<i64>> {
        self.remove(id, |backlog| &mut backlog.kept, offsets)
    }

    pub(super) fn remove_offered(&mut self, id: ShareId, offsets: Range<i64>) -> Vec<Range<i64>> {
        self.remove(id, |backlog| &mut backlog.offered, offsets)
    }

    /// Drops a partition whose records get tombstones.
    pub(super) fn remove_partition(&mut self, id: ShareId) {
        self.change(id, std::mem::take);
        self.pages.remove_partition(id);
    }

    pub(super) fn first_offered(&self, id: ShareId) -> Option<Range<i64>> {
        self.get(id)?.offered.first()
    }

    pub(super) fn bytes(&self) -> usize {
        self.range_count * RANGE_BYTES
    }

    pub(super) fn next_move(&self) -> Option<(Duration, Place)> {
        self.moves.first().copied()
    }

    /// The partition that must give up kept jobs after `id` has got new ones, if any.
    fn over_limit(&self, id: ShareId) -> Option<ShareId> {
        if self.get(id)?.kept.range_count() > KEPT_RANGES_MAX {
            return Some(id);
        }
        if self.bytes() <= SHARE_KEPT_BYTES.max {
            return None;
        }
        let sizes = self.by_partition.iter();
        let largest = sizes.map(|(&id, it)| (it.kept.range_count(), id)).max();
        largest.filter(|(count, _)| *count > 0).map(|(_, id)| id)
    }
}

fn job_count(ranges: &[Range<i64>]) -> u64 {
    ranges.iter().map(len).sum()
}

impl Shares {
    /// Finishes failed jobs, and keeps them.
    pub(crate) fn keep(
        &mut self,
        id: ShareId,
        offsets: Range<i64>,
        deliveries: u16,
        reason: Rc<[u8]>,
        wall_ms: i64,
    ) {
        self.finish(id, offsets.clone());
        let backlogs = &mut self.backlogs;
        let has_room = backlogs.reason_bytes + reason.len() <= REASON_BYTES_MAX;
        let failure = Failure {
            deliveries,
            failed_ms: wall_ms - wall_ms.rem_euclid(MINUTE_MS),
            reason: has_room.then_some(reason),
        };
        backlogs.pages.mark(id, &offsets);
        backlogs.change(id, |backlog| backlog.kept.insert(offsets, &failure));
        while let Some(full) = self.backlogs.over_limit(id) {
            self.enforce_kept_limit(full);
        }
    }

    /// Discards the partition's lowest range of kept jobs.
    fn enforce_kept_limit(&mut self, id: ShareId) {
        if let Some(oldest) = self.backlogs.get(id).and_then(|it| it.kept.first()) {
            self.warn_of_loss(
                id,
                &oldest,
                len(&oldest),
                "the limit of kept jobs is reached",
            );
            self.counters.discarded += len(&oldest);
            self.note_loss(id, Loss::KeptLimit, len(&oldest));
            self.backlogs.remove_kept(id, oldest);
        }
    }

    /// Drops and reports the kept and offered jobs below the start of their log. Returns whether
    /// there were any.
    pub(in crate::groups) fn drop_deleted_kept(&mut self, id: ShareId, log_start: i64) -> bool {
        let kept = self.backlogs.remove_kept(id, 0..log_start);
        let offered = self.backlogs.remove_offered(id, 0..log_start);
        for ranges in [&kept, &offered] {
            if let Some((first, last)) = ranges.first().zip(ranges.last()) {
                let (offsets, count) = (first.start..last.end, job_count(ranges));
                self.warn_of_loss(id, &offsets, count, "their records were deleted");
                self.counters.lost += count;
                self.dirty.insert(id);
            }
        }
        let count = job_count(&kept) + job_count(&offered);
        self.note_loss(id, Loss::KeptDeleted, count);
        count > 0
    }

    /// Reports the offered jobs among `offsets` that compaction has removed: all but `found`.
    pub(in crate::groups) fn note_compacted(
        &mut self,
        id: ShareId,
        offsets: &Range<i64>,
        found: u64,
    ) {
        let count = len(offsets).saturating_sub(found);
        if count > 0 {
            self.warn_of_loss(id, offsets, count, "compaction removed their records");
            self.counters.lost += count;
            self.note_loss(id, Loss::Compacted, count);
        }
    }

    fn warn_of_loss(&self, id: ShareId, offsets: &Range<i64>, count: u64, cause: &str) {
        if let Some(source) = self.get(id) {
            log::warn!(
                "group={} topic={} partition={} offsets={}-{} lost failed jobs={count}: {cause}",
                quoted(source.group.as_bytes()),
                source.topic,
                source.number,
                offsets.start,
                offsets.end - 1
            );
        }
    }

    /// Whether any partition has kept or offered jobs.
    pub(in crate::groups) fn has_backlog(&self) -> bool {
        self.backlogs.range_count > 0
    }

    /// A partition's kept jobs within `offsets`, in order.
    pub(crate) fn kept(
        &self,
        id: ShareId,
        offsets: Range<i64>,
    ) -> impl Iterator<Item = (Range<i64>, &Failure)> {
        let backlog = self.backlogs.get(id);
        backlog
            .map(|it| it.kept.within(offsets))
            .into_iter()
            .flatten()
    }

    /// Gives up the kept jobs within `offsets`.
    pub(in crate::groups) fn discard_kept(&mut self, id: ShareId, offsets: Range<i64>) {
        self.backlogs.remove_kept(id, offsets);
    }

    /// Offers the kept jobs within `offsets` again.
    pub(in crate::groups) fn offer_kept(&mut self, id: ShareId, offsets: Range<i64>) {
        for range in self.backlogs.remove_kept(id, offsets) {
            self.add_offered(id, range);
        }
    }

    /// Offers a record again, unless the queue is going to deliver it anyway.
    pub(in crate::groups) fn offer(&mut self, id: ShareId, offset: i64) {
        let offsets = offset..offset.saturating_add(1);
        let was_delivered = self
            .get(id)
            .is_some_and(|it| (0..it.next).contains(&offset));
        if was_delivered && self.spans.overlapping(id, offsets.clone()).next().is_none() {
            self.backlogs.remove_kept(id, offsets.clone());
            self.add_offered(id, offsets);
        }
    }

    fn add_offered(&mut self, id: ShareId, offsets: Range<i64>) {
        self.used.insert(id);
        self.backlogs.pages.mark_offered(id, &offsets);
        self.backlogs.change(id, |backlog| {
            backlog.offered.insert(offsets, &Failure::default());
        });
        self.note_ready(id);
    }

    /// Whether [`Self::offer`] may add so many jobs. Half of the memory is reserved for kept jobs.
    pub(in crate::groups) fn check_offers(&self, count: usize) -> Result<(), RequestError> {
        if count > 0 && self.backlogs.bytes() + count * RANGE_BYTES > SHARE_KEPT_BYTES.max / 2 {
            let reason = "too many kept and replayed jobs are waiting";
            return Err(SHARE_KEPT_BYTES.refuse_because(ErrorCode::BadArgument, reason));
        }
        Ok(())
    }

    /// After a reset to `next`, only the kept jobs before it remain.
    pub(super) fn reset_backlog(&mut self, id: ShareId, next: i64) {
        self.backlogs.remove_kept(id, next..i64::MAX);
        self.backlogs.remove_offered(id, 0..i64::MAX);
        self.backlogs.pages.mark_if_replaying(id, &(0..i64::MAX));
    }

    /// Has the flush move the partition's kept jobs, if its queue has a dead-letter topic.
    pub(super) fn begin_move(&mut self, id: ShareId) {
        if self.kept(id, 0..i64::MAX).next().is_some() {
            let moves = &mut self.backlogs.moves;
            moves.retain(|(_, (other, _))| *other != id);
            moves.insert((Duration::ZERO, (id, 0)));
        }
    }

    /// Takes the position of a move that is due. It ends unless [`Self::continue_move`] follows.
    pub(in crate::groups) fn take_due_move(&mut self, mono: Duration) -> Option<Place> {
        self.backlogs.next_move().filter(|(due, _)| *due <= mono)?;
        self.backlogs.moves.pop_first().map(|(_, place)| place)
    }

    /// Continues at once at `offset`. Without one, it tries the remaining jobs again later.
    pub(in crate::groups) fn continue_move(
        &mut self,
        id: ShareId,
        offset: Option<i64>,
        mono: Duration,
    ) {
        if self.kept(id, 0..i64::MAX).next().is_some() {
            self.backlogs.moves.insert(match offset {
                Some(offset) => (mono, (id, offset)),
                None => (mono + RETRY_INTERVAL, (id, 0)),
            });
        }
    }
}

#[cfg(test)]
impl Shares {
    /// Recounts the memory, and checks that no job is in two states.
    pub(super) fn check_backlogs(&self) {
        let backlogs = &self.backlogs.by_partition;
        let range_count: usize = backlogs.values().map(Backlog::range_count).sum();
        assert_eq!(self.backlogs.range_count, range_count);
        for (&id, Backlog { kept, offered }) in backlogs {
            let next = self.get(id).map_or(0, |partition| partition.next);
            for (offsets, _) in kept.within(0..i64::MAX).chain(offered.within(0..i64::MAX)) {
                let states = kept.within(offsets.clone()).count()
                    + offered.within(offsets.clone()).count()
                    + self.spans.overlapping(id, offsets.clone()).count();
                assert!(states == 1 && offsets.end <= next, "{offsets:?} of {id:?}");
            }
        }
    }
}
