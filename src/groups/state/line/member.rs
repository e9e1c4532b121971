//! One consumer: its partitions, its position in each, and the records that it has not acknowledged.

use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use super::rebalance::Sent;
use super::unacked::{RunCount, Unacked};
use crate::api::{AckMode, Consume, INFLIGHT_MAX, PartitionKey, RequestError, StartAt};
use crate::groups::state::view::host_of;
use crate::groups::state::{ConsumeId, SubscriptionId};
use crate::record::Isolation;
use crate::util::ordered::SharedSort;

/// How many unacknowledged records a join may repeat: the default of `max_inflight`.
const REPEATS_MAX: u64 = 1000;

/// A partition that a member has.
#[derive(Debug, Default)]
pub(crate) struct Held {
    pub(crate) number: u32,
    pub(in crate::groups) key: PartitionKey,
    /// The next offset to be sent; `None` until it is looked up.
    pub(in crate::groups) position: Option<i64>,
    /// Below it, this member has acknowledged everything or had nothing to.
    acked: i64,
    /// Whether the next ACK is committed whatever it says: what is committed may have come from elsewhere.
    is_contested: bool,
    unacked: Unacked,
    /// Since when the member was idle before it acknowledged something here that is not committed yet.
    idle_before: Option<Duration>,
    /// Whether it could not be read.
    pub(in crate::groups) is_failed: bool,
}

/// The partition with this number in a sorted list.
fn find(held: &mut [Held], number: u32) -> Option<&mut Held> {
    let place = held.binary_search_by_key(&number, |held| held.number);
    held.get_mut(place.ok()?)
}

impl Held {
    /// What was sent, where that is more than was acknowledged.
    pub(in crate::groups::state) fn sent(&self) -> Option<Sent> {
        let next = self.position.filter(|position| *position > self.acked)?;
        let end = self.unacked.end();
        Some(Sent { end, next })
    }
}

/// What an acknowledgement did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::groups) enum Acknowledged {
    /// The connection does not have the partition.
    NotHeld,
    /// It was sent less: up to and without that offset.
    NotSent(Option<i64>),
    /// Nothing is to be committed.
    Nothing,
    /// That is to be committed.
    Commit(i64),
}

/// What a member is given next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::groups) struct Next {
    /// Its place among the member's partitions.
    pub(in crate::groups) place: usize,
    pub(in crate::groups) number: u32,
    pub(in crate::groups) key: PartitionKey,
    /// See [`Held::position`].
    pub(in crate::groups) position: Option<i64>,
}

/// A consumer.
#[derive(Debug, Default)]
pub(crate) struct Member {
    pub(crate) id: ConsumeId,
    pub(in crate::groups) subscription: SubscriptionId,
    pub(in crate::groups) name: Box<str>,
    pub(crate) ack: AckMode,
    pub(in crate::groups) from: StartAt,
    /// Decides where the latest offset is.
    pub(in crate::groups) isolation: Isolation,
    max_inflight: u64,
    ack_wait: Option<Duration>,
    handover_wait: Option<Duration>,
    /// Since when it has sent no ACK, if the next owner of a partition may be waiting for one.
    pub(super) handover_since: Option<Duration>,
    /// The partitions of its last `# awaited` event.
    pub(super) awaited: Vec<u32>,
    /// While its join waits for a drain: when that ends at the latest.
    pub(in crate::groups) joins_by: Option<Duration>,
    /// By number.
    pub(crate) held: Vec<Held>,
    /// Partitions that it lost and was not told about. If one returns before that, its position and unacknowledged records are kept.
    parted: HashMap<u32, Held>,
    /// The place in `held` that is looked at first.
    turn: usize,
    inflight: u64,
    /// `batch_window=`: the limit of `window_bytes`.
    pub(in crate::groups) window_bytes_max: Option<u64>,
    /// The bytes of records that it was sent since it last had none unacknowledged.
    window_bytes: u64,
    runs: Rc<RunCount>,
    /// Whether the last attempt to deliver found no room. Other consumers may have changed the room since.
    pub(in crate::groups) is_held_back: bool,
    /// Whether it is to be told which partitions it has.
    pub(in crate::groups) has_new_assignment: bool,
    /// Whether it was told that delivery is held back, since it last was not.
    is_notified_full: bool,
    /// Since when it has records and acknowledges none.
    idle_since: Option<Duration>,
    /// `idle_since` from before it lost its last partition with unacknowledged records; restored if such a partition returns.
    parted_idle_since: Option<Duration>,
    /// Why one of its partitions could not be read.
    failure: Option<RequestError>,
}

impl Member {
    pub(in crate::groups::state) fn new(
        id: ConsumeId,
        subscription: SubscriptionId,
        name: Box<str>,
        consume: &Consume<'_>,
        runs: Rc<RunCount>,
    ) -> Self {
        Self {
            id,
            subscription,
            name,
            ack: consume.ack,
            from: consume.from,
            max_inflight: consume.max_inflight,
            ack_wait: consume.ack_wait,
            handover_wait: consume.handover_wait,
            runs,
            has_new_assignment: true,
            ..Self::default()
        }
    }

    /// It has a partition from here on. [`Self::end_assignment`] must follow.
    pub(in crate::groups::state) fn hold(&mut self, number: u32, key: PartitionKey) {
        let held = match self.parted.remove(&number) {
            Some(held) => Held {
                // What is committed may be somebody else's word by now.
                is_contested: true,
                ..held
            },
            None => Held {
                number,
                key,
                unacked: Unacked::new(&self.runs),
                ..Held::default()
            },
        };
        self.inflight += held.unacked.len();
        if self.inflight > 0 && self.idle_since.is_none() {
            self.idle_since = self.parted_idle_since;
        }
        self.held.push(held);
        self.has_new_assignment = true;
    }

    /// Releases the partitions that it does not keep, and sorts the others. Returns what it was
    /// sent of the former, if their next owners wait for that.
    pub(in crate::groups::state) fn end_assignment(
        &mut self,
        keeps: impl Fn(u32) -> bool,
    ) -> Vec<(u32, Sent)> {
        let lost: Vec<_> = self
            .held
            .extract_if(.., |held| !keeps(held.number))
            .collect();
        self.held.order_by_key(|held| held.number);
        lost.into_iter()
            .filter_map(|held| Some((held.number, self.release(held)?)))
            .collect()
    }

    fn release(&mut self, held: Held) -> Option<Sent> {
        let is_awaited = self.hands_over() && held.unacked.end().is_some();
        if is_awaited {
            self.handover_since = self.handover_since.max(self.idle_since);
        }
        let sent = held
            .sent()
            .filter(|_| is_awaited || self.ack == AckMode::Auto);
        self.inflight = self.inflight.saturating_sub(held.unacked.len());
        self.has_new_assignment = true;
        self.turn = 0;
        if self.room() > 0 {
            self.is_notified_full = false;
        }
        if self.inflight == 0 {
            self.parted_idle_since = self.idle_since.take().or(self.parted_idle_since);
        }
        self.parted.insert(held.number, held);
        sent
    }

    /// All that it was sent of a partition that it lost is taken.
    pub(in crate::groups::state) fn note_delivered(&mut self, number: u32) {
        if let Some(held) = self.parted.get_mut(&number) {
            held.unacked = Unacked::new(&self.runs);
        }
    }

    /// Whether the next owners of its partitions wait for its ACKs.
    pub(in crate::groups) fn hands_over(&self) -> bool {
        self.handover_wait.is_some()
    }

    /// When the next owners of its partitions stop waiting, unless it acknowledges something.
    pub(super) fn handover_deadline(&self) -> Option<Duration> {
        Some(self.handover_since?.saturating_add(self.handover_wait?))
    }

    /// It has acknowledged records of a partition that it lost.
    pub(super) fn acknowledge_released(&mut self, number: u32, below: i64, mono: Duration) {
        if let Some(held) = self.parted.get_mut(&number) {
            held.unacked.acknowledge(below);
            held.unacked.settle();
        }
        self.idle_since = self.idle_since.and(Some(mono));
        self.handover_since = Some(mono);
    }

    /// It is told which partitions it has: their numbers.
    pub(in crate::groups::state) fn take_assignment(&mut self) -> Option<Vec<u32>> {
        if !std::mem::take(&mut self.has_new_assignment) {
            return None;
        }
        self.parted.clear();
        self.parted_idle_since = None;
        Some(self.held.iter().map(|held| held.number).collect())
    }

    /// Its address without the port.
    pub(super) fn host(&self) -> &str {
        host_of(&self.name)
    }

    /// Acknowledges what was skipped in the partition at that place, unless records before it await an ACK. Returns whether it did.
    pub(in crate::groups) fn acknowledge_gap(&mut self, place: usize) -> bool {
        let held = self.held.get_mut(place);
        let held = held.filter(|held| held.unacked.end().is_none() && !held.is_contested);
        held.map(|held| held.acked = held.position.unwrap_or(held.acked))
            .is_some()
    }

    /// The keys of its partitions.
    pub(in crate::groups) fn keys(&self) -> Vec<PartitionKey> {
        self.held.iter().map(|held| held.key).collect()
    }

    /// Number and key of the partitions in which it has not begun.
    pub(in crate::groups) fn unbegun(&self) -> Vec<(u32, PartitionKey)> {
        let unbegun = self.held.iter().filter(|held| held.position.is_none());
        unbegun.map(|held| (held.number, held.key)).collect()
    }

    /// The numbers of its partitions, for a person.
    pub(in crate::groups) fn numbers(&self) -> String {
        if self.held.is_empty() {
            return "none".to_owned();
        }
        let numbers: Vec<String> = self
            .held
            .iter()
            .map(|held| held.number.to_string())
            .collect();
        numbers.join(",")
    }

    pub(in crate::groups::state) fn next(
        &self,
        from: Option<usize>,
        is_wanted: impl Fn(&Held) -> bool,
    ) -> Option<Next> {
        let first = from.unwrap_or(self.turn);
        let places = (first..self.held.len())
            .chain(0..first)
            .inspect(|_| crate::util::work::charge(crate::util::work::ITEM / 4));
        let mut found = places.filter_map(|place| Some((place, self.held.get(place)?)));
        let (place, held) = found.find(|(_, held)| is_wanted(held))?;
        Some(Next {
            place,
            number: held.number,
            key: held.key,
            position: held.position,
        })
    }

    /// Whether it has asked for a large window, and can take part in a drain. A pause must not make
    /// `ack_wait` expire, and the largest window is for records that may never be acknowledged.
    pub(super) fn reads_ahead(&self) -> bool {
        let can_wait = self.ack == AckMode::Manual && self.ack_wait.is_none();
        can_wait && (REPEATS_MAX + 1..INFLIGHT_MAX).contains(&self.max_inflight)
    }

    /// Whether a drain pauses it. A join takes no member's only partition.
    pub(in crate::groups) fn is_drainable(&self) -> bool {
        self.reads_ahead() && self.held.len() > 1
    }

    /// Whether a join waits for its ACKs.
    pub(in crate::groups) fn is_far_ahead(&self) -> bool {
        self.inflight > REPEATS_MAX && self.is_drainable()
    }

    /// How many records it may be sent now.
    pub(in crate::groups) fn room(&self) -> u64 {
        let room = self.runs.room(self.held.iter().map(|held| &held.unacked));
        self.max_inflight.saturating_sub(self.inflight).min(room)
    }

    /// [`Self::room`] when records are waiting.
    pub(in crate::groups) fn room_to_deliver(&mut self, mono: Duration) -> u64 {
        if self.inflight == 0 {
            self.window_bytes = 0;
        }
        if self
            .window_bytes_max
            .is_some_and(|max| self.window_bytes >= max)
        {
            self.is_held_back = true;
            return 0;
        }
        let room = self.room();
        self.is_held_back = room == 0;
        if self.is_held_back && self.inflight < self.max_inflight {
            self.runs.warn(&self.name, mono);
        }
        room
    }

    /// How many records are out, where it has to be told that this holds delivery back.
    pub(in crate::groups) fn take_full_notice(&mut self) -> Option<u64> {
        let is_notified = std::mem::replace(&mut self.is_notified_full, true);
        (!is_notified).then_some(self.inflight)
    }

    /// Begins or goes on at that offset, in the partition at that place; `acked` where nothing before it is waited for.
    pub(in crate::groups) fn begin(&mut self, place: usize, offset: i64) {
        if let Some(held) = self.held.get_mut(place) {
            held.position = Some(offset);
            held.acked = offset;
        }
    }

    /// The partition at that place cannot be read.
    pub(in crate::groups) fn fail(&mut self, place: usize, error: RequestError) {
        if let Some(held) = self.held.get_mut(place) {
            held.is_failed = true;
        }
        self.failure.get_or_insert(error);
    }

    /// Why a partition that it still has cannot be read.
    pub(in crate::groups) fn take_failure(&mut self) -> Option<RequestError> {
        let error = self.failure.take()?;
        self.held.iter().any(|held| held.is_failed).then_some(error)
    }

    /// Continues after what is not to be had, in the partition at that place.
    pub(in crate::groups) fn skip(&mut self, place: usize, next: i64) {
        if let Some(held) = self.held.get_mut(place) {
            held.position = Some(next);
        }
    }

    /// Records were sent from the partition at that place; the turn goes to the one after it.
    pub(in crate::groups) fn sent(
        &mut self,
        place: usize,
        offsets: impl ExactSizeIterator<Item = i64>,
        bytes: u64,
        next: i64,
        mono: Duration,
    ) {
        self.skip(place, next);
        self.inflight += offsets.len() as u64;
        self.window_bytes += bytes;
        if let Some(held) = self.held.get_mut(place) {
            held.unacked.push(offsets, self.ack == AckMode::Auto);
        }
        if self.inflight > 0 {
            self.idle_since.get_or_insert(mono);
        }
        self.turn = if place + 1 < self.held.len() {
            place + 1
        } else {
            0
        };
    }

    /// Everything of a partition below that offset is done with, of which up to `committed` is committed, or about to be. What becomes of
    /// it, [`Member::settle`] or [`Member::take_back`] says.
    pub(in crate::groups) fn acknowledge(
        &mut self,
        number: u32,
        below: i64,
        committed: Option<i64>,
        mono: Duration,
    ) -> Acknowledged {
        let Some(held) = find(&mut self.held, number) else {
            return Acknowledged::NotHeld;
        };
        match held.position {
            Some(position) if below <= position => {}
            position => return Acknowledged::NotSent(position),
        }
        let done = held.unacked.acknowledge(below);
        if done > 0 {
            self.inflight = self.inflight.saturating_sub(done);
            self.is_notified_full = false;
            held.idle_before = held.idle_before.or(self.idle_since);
            self.idle_since = (self.inflight > 0).then_some(mono);
            self.handover_since = self.handover_since.and(Some(mono));
        }
        let is_contested = std::mem::take(&mut held.is_contested) && committed != Some(held.acked);
        if below <= held.acked && !is_contested {
            return Acknowledged::Nothing;
        }
        // The last ACK includes the offsets without records that follow it, so that the lag reaches 0.
        let is_last = done > 0 && held.unacked.end().is_none();
        held.acked = held.position.filter(|_| is_last).unwrap_or(below);
        Acknowledged::Commit(held.acked)
    }

    /// Something else was committed: the next ACK wins over it.
    pub(in crate::groups::state) fn contest(&mut self, number: u32) {
        if let Some(held) = find(&mut self.held, number) {
            held.is_contested = true;
        }
    }

    /// What it acknowledged is committed.
    pub(in crate::groups::state) fn settle(&mut self, number: u32) {
        if let Some(held) = find(&mut self.held, number) {
            held.unacked.settle();
            held.idle_before = None;
        }
    }

    /// What it acknowledged could not be committed: only so much is. It has to say so again, and what it was sent counts until then; not where
    /// it never says anything, whose next records commit these as well.
    pub(in crate::groups::state) fn take_back(&mut self, number: u32, committed: i64) {
        let Some(held) = find(&mut self.held, number) else {
            return;
        };
        held.acked = held.acked.min(committed);
        let idle_before = held.idle_before.take();
        if self.ack == AckMode::Auto {
            held.unacked.settle();
            return;
        }
        self.inflight += held.unacked.take_back();
        self.idle_since = idle_before.into_iter().chain(self.idle_since).min();
    }

    /// When it loses its place, unless it acknowledges something.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        Some(self.idle_since?.saturating_add(self.ack_wait?))
    }

    /// The earliest time at which a drain, a handover or its membership ends.
    pub(in crate::groups) fn next_deadline(&self) -> Option<Duration> {
        let deadlines = [self.joins_by, self.handover_deadline(), self.deadline()];
        deadlines.into_iter().flatten().min()
    }

    /// `ack_wait`.
    pub(in crate::groups) fn ack_wait(&self) -> Duration {
        self.ack_wait.unwrap_or_default()
    }
}
