//! The read that the caller's connection has in progress: a long poll, a stream or a fetch session.

use std::rc::Rc;

use super::Caller;
use crate::api::{FetchPart, Now, SmallList};
use crate::auth::Operation::Read;
use crate::auth::Resource::Topic;
use crate::broker::{Broker, FetchOptions, Resumed, SlotResults};
use crate::store::{Position, Reader};

/// Changes to the slots of a fetch session. `None` removes a slot's partition.
pub(super) type FetchChanges = SmallList<(usize, Option<FetchPart>)>;

/// Changes that add only partitions which the caller may read.
pub(super) struct AuthorizedChanges(FetchChanges);

impl AuthorizedChanges {
    /// Turns each change without the Read permission into a removal.
    #[inline]
    pub(super) fn new(mut changes: FetchChanges, caller: &Caller<'_>) -> Self {
        let mut allowed: Option<Rc<str>> = None;
        for (_, change) in &mut *changes {
            let Some(part) = change else { continue };
            if allowed
                .as_ref()
                .is_some_and(|topic| Rc::ptr_eq(topic, &part.topic))
            {
                continue;
            }
            if caller.may(Read, Topic(part.topic.as_bytes())) {
                allowed = Some(Rc::clone(&part.topic));
            } else {
                *change = None;
            }
        }
        Self(changes)
    }

    pub(super) fn as_slice(&self) -> &[(usize, Option<FetchPart>)] {
        &self.0
    }
}

/// Continues a read within the limits of the current request. The read was authorized when it
/// began, and the session has it authorized again when the policy changes.
#[derive(Debug)]
pub(crate) struct OwnRead<'a> {
    broker: &'a mut Broker,
    reader: Reader<'a>,
    now: Now,
}

impl<'a> OwnRead<'a> {
    pub(super) fn new(broker: &'a mut Broker, reader: Reader<'a>, now: Now) -> Self {
        Self {
            broker,
            reader,
            now,
        }
    }

    /// Continues a parked request, a TAIL or a CONSUME.
    pub(crate) fn resume(self) -> Resumed {
        self.broker.resume_reader(self.reader, self.now)
    }

    /// Continues a CONSUME with stored batches. Returns false if [`Self::resume`] must continue it.
    pub(crate) fn give_batches(self, window_bytes: u64, write: &mut dyn FnMut(u32, &[u8])) -> bool {
        self.broker
            .coordinator()
            .give_batches(self.reader, window_bytes, self.now, write)
    }

    /// See `Store::tail_position`.
    pub(crate) fn tail_position(self) -> Option<Position> {
        self.broker.store.tail_position(self.reader)
    }

    /// Advances a tail past the `lines` that were encoded for another one. Returns false if they
    /// exceed the limits of a read.
    pub(crate) fn skip_tail(self, number: u32, to: i64, payload: u64, lines: &[u8]) -> bool {
        let (reader, bytes) = (self.reader, lines.len() as u64);
        let fits = reader.within_quota(bytes) == bytes && reader.admits(bytes);
        if fits {
            self.broker
                .store
                .skip_tail(reader.connection, number, to, payload);
        }
        fits
    }

    /// `None` if the fetch waits; [`Self::poll_fetch`] follows when the connection is woken.
    #[inline]
    pub(super) fn start_fetch(
        self,
        AuthorizedChanges(changes): AuthorizedChanges,
        options: FetchOptions,
    ) -> Option<SlotResults> {
        self.broker
            .store
            .start_fetch(self.reader, changes, options, self.now)
    }

    pub(crate) fn poll_fetch(self) -> Option<SlotResults> {
        self.broker.store.poll_fetch(self.reader, self.now)
    }
}
