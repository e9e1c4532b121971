//! Two general queues of connections: one to wait for a phase of the turn, and one for a deadline.
//!
//! Both know their members, so pushing a connection twice does nothing, and a connection needs no
//! flag to prevent that.
//!
//! A connection lives in a slot of the table, and slots are reused. Its [`ConnectionId`] is the
//! slot plus a generation, which tells it from the other connections of that slot.

use std::collections::VecDeque;
use std::time::Duration;

use crate::api::ConnectionId;

const SLOT_BITS: u32 = 32;

pub(super) fn connection_id(slot: usize, generation: u32) -> ConnectionId {
    ConnectionId(u64::from(generation) << SLOT_BITS | slot as u64)
}

#[expect(clippy::cast_possible_truncation, reason = "it takes the low half")]
pub(super) fn slot_of(id: ConnectionId) -> usize {
    id.0 as u32 as usize
}

fn generation_of(id: ConnectionId) -> u32 {
    (id.0 >> SLOT_BITS) as u32
}

/// A set of slots.
#[derive(Debug, Default)]
pub(super) struct SlotSet(Vec<bool>);

impl SlotSet {
    pub(super) fn contains(&self, slot: usize) -> bool {
        self.0.get(slot) == Some(&true)
    }

    /// Returns whether the slot was missing.
    #[inline]
    pub(super) fn insert(&mut self, slot: usize) -> bool {
        !replace_at(&mut self.0, slot, true)
    }

    /// Returns whether the slot was a member.
    pub(super) fn remove(&mut self, slot: usize) -> bool {
        self.0.get_mut(slot).is_some_and(std::mem::take)
    }
}

/// A first-in, first-out queue that holds each slot at most once.
///
/// A slot must be removed before it is reused, or its next connection inherits the entry.
#[derive(Debug, Default)]
pub(super) struct SlotQueue {
    order: VecDeque<usize>,
    members: SlotSet,
    has_removed: bool,
}

impl SlotQueue {
    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    pub(super) fn contains(&self, slot: usize) -> bool {
        self.members.contains(slot)
    }

    pub(super) fn iter(&self) -> std::collections::vec_deque::Iter<'_, usize> {
        self.order.iter()
    }

    /// Adds the slot at the back. A member keeps its place.
    #[inline]
    pub(super) fn push(&mut self, slot: usize) {
        if self.members.insert(slot) {
            self.order.push_back(slot);
        }
    }

    /// Adds the slot at the front. A member keeps its place.
    pub(super) fn push_front(&mut self, slot: usize) {
        if self.members.insert(slot) {
            self.order.push_front(slot);
        }
    }

    #[inline]
    pub(super) fn pop(&mut self) -> Option<usize> {
        let slot = self.order.pop_front()?;
        self.members.remove(slot);
        Some(slot)
    }

    /// Removes and returns the slot at that position, counted from the front.
    pub(super) fn pop_at(&mut self, position: usize) -> Option<usize> {
        let slot = self.order.remove(position)?;
        self.members.remove(slot);
        Some(slot)
    }

    /// Ends the slot's membership, but leaves its entry until [`Self::purge`]. A search for each of
    /// many slots would take quadratic time.
    pub(super) fn remove(&mut self, slot: usize) {
        self.has_removed |= self.members.remove(slot);
    }

    /// Drops the entries of removed slots. Call it before the queue is used again.
    #[inline]
    pub(super) fn purge(&mut self) {
        if std::mem::take(&mut self.has_removed) {
            self.order.retain(|&slot| self.members.contains(slot));
        }
    }
}

/// Connections that each wait for the same delay, so the first one in is the first one due.
///
/// Closing a connection leaves its entry, because finding it would take a search. The entry has an
/// id rather than a slot, so it never affects the slot's next connection.
#[derive(Debug)]
pub(super) struct DelayQueue {
    delay: Duration,
    /// With their deadlines, by the monotonic clock.
    entries: VecDeque<(Duration, ConnectionId)>,
    /// For each slot, the generation of its newest entry.
    members: Vec<Option<u32>>,
}

impl DelayQueue {
    pub(super) fn new(delay: Duration) -> Self {
        Self {
            delay,
            entries: VecDeque::new(),
            members: Vec::new(),
        }
    }

    /// Includes the entries of closed connections.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn contains(&self, id: ConnectionId) -> bool {
        self.members.get(slot_of(id)) == Some(&Some(generation_of(id)))
    }

    pub(super) fn next_deadline(&self) -> Option<Duration> {
        self.entries.front().map(|&(deadline, _)| deadline)
    }

    /// Starts the delay of an open connection. A member keeps its deadline.
    #[inline]
    pub(super) fn push(&mut self, id: ConnectionId, now: Duration) {
        if !self.contains(id) {
            replace_at(&mut self.members, slot_of(id), Some(generation_of(id)));
            self.entries.push_back((now + self.delay, id));
        }
    }

    #[inline]
    pub(super) fn pop_due(&mut self, now: Duration) -> Option<ConnectionId> {
        self.pop_if(|deadline, _| deadline <= now)
    }

    /// Removes the first entry if the condition holds for its deadline and id.
    #[inline]
    pub(super) fn pop_if(
        &mut self,
        condition: impl FnOnce(Duration, ConnectionId) -> bool,
    ) -> Option<ConnectionId> {
        let (_, id) = self
            .entries
            .pop_front_if(|&mut (at, id)| condition(at, id))?;
        end_membership(&mut self.members, id);
        Some(id)
    }

    pub(super) fn retain(&mut self, mut keep: impl FnMut(ConnectionId) -> bool) {
        self.entries.retain(|&(_, id)| {
            let is_kept = keep(id);
            if !is_kept {
                end_membership(&mut self.members, id);
            }
            is_kept
        });
    }
}

/// Ends the membership of `id`. If a later connection has joined from the same slot, the slot's
/// record is that connection's, and stays.
fn end_membership(members: &mut [Option<u32>], id: ConnectionId) {
    if let Some(member) = members.get_mut(slot_of(id)) {
        member.take_if(|generation| *generation == generation_of(id));
    }
}

/// Sets the value of a slot, growing the vector as needed, and returns the old value.
#[inline]
fn replace_at<V: Copy + Default>(values: &mut Vec<V>, slot: usize, value: V) -> V {
    if let Some(old) = values.get_mut(slot) {
        return std::mem::replace(old, value);
    }
    grow_to(values, slot, value);
    V::default()
}

#[cold]
#[inline(never)]
fn grow_to<V: Copy + Default>(values: &mut Vec<V>, slot: usize, value: V) {
    values.resize(slot, V::default());
    values.push(value);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_is_queued_once_and_can_return_after_it_has_left() {
        let mut queue = SlotQueue::default();
        for slot in [7, 2, 7, 5, 3] {
            queue.push(slot);
        }
        queue.push_front(3);
        assert_eq!((queue.pop(), queue.pop_at(1)), (Some(7), Some(5)));
        queue.remove(2);
        queue.purge();
        queue.push(7);
        queue.push(5);
        queue.push_front(2);
        assert_eq!(queue.order, [2, 3, 7, 5]);
    }

    #[test]
    fn a_delay_queue_tells_the_connections_of_a_slot_apart() {
        let at = Duration::from_secs;
        let mut queue = DelayQueue::new(at(10));
        let (closed, open) = (connection_id(3, 0), connection_id(3, 1));
        queue.push(closed, at(0));
        queue.push(open, at(1));
        assert_eq!(queue.pop_due(at(9)), None);
        assert_eq!(queue.pop_due(at(10)), Some(closed));
        queue.push(open, at(10));
        assert_eq!((queue.len(), queue.next_deadline()), (1, Some(at(11))));
        queue.retain(|_| false);
        queue.push(open, at(20));
        assert_eq!(queue.next_deadline(), Some(at(30)));
    }
}
