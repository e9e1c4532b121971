//! What a producer's threads share: queues of batches, one for each partition, and what is under way.
//!
//! A queue is in order: batches leave from its front, and what has to be sent again comes back to its front with everything that
//! left behind it. While something of a queue is to be sent again, nothing more of it leaves until all that is under way has been
//! answered. So the last copies of a partition's records are in the order in which they were handed over; earlier copies may stand before them.

#![forbid(unsafe_code)]

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use crate::murmur2::partition_of;

use super::super::Error;
use super::super::wire::after;
use super::batch::{Batch, Kind, Open};
use super::message::Message;
use super::receipt::{Delivery, Receipt};
use super::refusals::Refusals;
use super::topic::Topic;
use super::{Options, Shared};

/// Buffers that are kept for the next batches.
const SPARES_MAX: usize = 64;

/// What is on its way to one partition.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) topic: usize,
    pub(super) partition: u32,
    /// `topic/partition`.
    pub(super) target: String,
    pub(super) open: Option<Open>,
    /// Tells the batches that were opened here apart.
    pub(super) serial: u64,
    pub(super) sealed: VecDeque<Batch>,
    pub(super) in_flight: usize,
    /// What is to be sent again, in order; nothing else leaves while it is not empty.
    pub(super) again: VecDeque<Batch>,
    /// Whether that has to wait before it leaves.
    pub(super) backs_off: bool,
    /// Whether something was to be sent again, and nothing leaves until [`State::release`].
    pub(super) is_held_back: bool,
}

/// What the broker owes an answer to.
#[derive(Debug)]
pub(super) struct InFlight {
    pub(super) what: Asked,
    /// Answers that came.
    pub(super) answered: u32,
    pub(super) sent: Instant,
}

impl InFlight {
    pub(super) fn new(what: Asked, now: Instant) -> Self {
        Self {
            what,
            answered: 0,
            sent: now,
        }
    }
}

#[derive(Debug)]
pub(super) enum Asked {
    Batch {
        queue: usize,
        batch: Batch,
        /// What of it is to be sent again.
        again: Option<Again>,
        /// Whether its time was over before its answer came: its records have failed.
        is_given_up: bool,
    },
    Topic {
        topic: usize,
        /// Lines still to come, once the head is there.
        lines: Option<u32>,
        count: u32,
    },
}

/// What of a batch is to be sent again.
#[derive(Debug, Clone, Copy)]
pub(super) enum Again {
    /// From that record on.
    From(u32),
    /// All of it, in parts: the broker refused all for the sake of one record.
    Apart,
}

/// See the module.
#[derive(Debug)]
pub(super) struct State {
    pub(super) options: Options,
    pub(super) topics: Vec<Topic>,
    by_name: HashMap<String, usize>,
    /// The topic of the last record: most programs write many to one.
    last: usize,
    pub(super) queues: Vec<Queue>,
    /// The queue that a new connection begins with.
    pub(super) first: usize,
    /// A queue for each sealed batch that may leave.
    pub(super) ready: VecDeque<usize>,
    /// Open batches in the order in which their time comes.
    opened: VecDeque<(Instant, usize, u64)>,
    /// Topics that are to be looked up again.
    pub(super) to_look_up: VecDeque<usize>,
    pub(super) in_flight: VecDeque<InFlight>,
    /// Queues with something to send again once that time has come.
    pub(super) held: VecDeque<(Instant, usize)>,
    /// No record's time is over before.
    pub(super) expiry: Option<Instant>,
    /// When an answer came last.
    pub(super) answered: Option<Instant>,
    /// Bytes of records that are not decided.
    pub(super) buffered: usize,
    /// Whether a thread waits for room.
    pub(super) room_is_wanted: bool,
    /// The first record that failed since the last flush.
    pub(super) failure: Option<Error>,
    /// What was in the way last.
    pub(super) trouble: Option<Error>,
    pub(super) refusals: Refusals,
    pub(super) is_closing: bool,
    /// Why the connection is of no use any more.
    pub(super) broken: Option<Error>,
    /// Answers since the connection was made.
    pub(super) answers: u64,
    spares: Vec<Vec<u8>>,
}

/// What a record needs before it can be taken.
#[derive(Debug)]
pub(super) enum Taken {
    Done(Delivery),
    /// Its topic has to be looked up.
    Unknown,
    /// Others have to leave first.
    Full,
    Refused(Error),
}

impl State {
    pub(super) fn new(options: Options) -> Self {
        Self {
            options,
            topics: Vec::new(),
            by_name: HashMap::new(),
            last: 0,
            queues: Vec::new(),
            first: 0,
            ready: VecDeque::new(),
            opened: VecDeque::new(),
            to_look_up: VecDeque::new(),
            in_flight: VecDeque::new(),
            held: VecDeque::new(),
            expiry: None,
            answered: None,
            buffered: 0,
            room_is_wanted: false,
            failure: None,
            trouble: None,
            refusals: Refusals::default(),
            is_closing: false,
            broken: None,
            answers: 0,
            spares: Vec::new(),
        }
    }

    /// The topic, where it is known.
    fn topic(&mut self, name: &str) -> Option<usize> {
        let is_last = self
            .topics
            .get(self.last)
            .is_some_and(|topic| topic.name == name);
        if !is_last {
            self.last = *self.by_name.get(name)?;
        }
        let is_known = self.topics.get(self.last)?.is_known;
        is_known.then_some(self.last)
    }

    pub(super) fn knows(&mut self, name: &str, partition: Option<u32>) -> bool {
        let topic = self.topic(name);
        topic
            .and_then(|topic| self.topics.get(topic))
            .is_some_and(|topic| partition.is_none_or(|partition| partition < topic.active))
    }

    /// Takes down what is known of a topic: its partitions, and the largest record batch that it takes.
    pub(super) fn learn(
        &mut self,
        name: &str,
        partitions: u32,
        encoded_max: Option<usize>,
        now: Instant,
    ) {
        let at = self.by_name.get(name).copied().unwrap_or_else(|| {
            self.topics.push(Topic::new(name, now));
            let topic = self.topics.len() - 1;
            self.by_name.insert(name.to_owned(), topic);
            topic
        });
        if let Some(topic) = self.topics.get_mut(at) {
            topic.encoded_max = encoded_max;
        }
        self.set_partitions(at, partitions, now);
    }

    /// `offline` is ascending.
    pub(super) fn set_offline(&mut self, name: &str, offline: &[u32]) {
        if let Some(topic) = self
            .by_name
            .get(name)
            .and_then(|&at| self.topics.get_mut(at))
        {
            topic
                .offline
                .retain(|partition| offline.binary_search(partition).is_ok());
            for &partition in offline {
                topic.add_offline(partition);
            }
        }
    }

    pub(super) fn set_partitions(&mut self, at: usize, partitions: u32, now: Instant) {
        let Some(topic) = self.topics.get_mut(at) else {
            return;
        };
        topic.set_partitions(partitions, now);
        for partition in u32::try_from(topic.queues.len()).unwrap_or(u32::MAX)..partitions {
            topic.queues.push(self.queues.len());
            self.queues.push(Queue {
                topic: at,
                partition,
                target: format!("{}/{partition}", topic.name),
                open: None,
                serial: 0,
                sealed: VecDeque::new(),
                in_flight: 0,
                again: VecDeque::new(),
                backs_off: false,
                is_held_back: false,
            });
        }
    }

    /// Takes a record into an open batch. Returns whether the sender has something new to do beside.
    pub(super) fn take(&mut self, message: &Message<'_>, shared: &Arc<Shared>) -> (Taken, bool) {
        if self.is_closing {
            return (Taken::Refused(Error::Closed), false);
        }
        let Some(topic) = self.topic(message.topic) else {
            return (Taken::Unknown, false);
        };
        if self.buffered >= self.options.buffer_bytes {
            return (Taken::Full, false);
        }
        let Some(mut queue) = self.queue_of(topic, message) else {
            return (Taken::Unknown, false);
        };
        let bytes = message.payload_bytes();
        let batch_bytes = self.options.batch_bytes;
        let (kind, batch_bytes) = match self.topics.get(topic) {
            Some(topic) => topic.kind_of(message, bytes, batch_bytes),
            None => return (Taken::Unknown, false),
        };
        let mut is_news = false;
        while let Some(open) = self.queues.get(queue).and_then(|queue| queue.open.as_ref())
            && !open.takes(kind, bytes, batch_bytes)
        {
            self.seal(queue);
            is_news = true;
            // Without a key, it goes where the next batch does.
            queue = self.queue_of(topic, message).unwrap_or(queue);
        }
        let mut fresh = None;
        if self
            .queues
            .get(queue)
            .is_none_or(|queue| queue.open.is_none())
        {
            fresh = Some(self.open(queue, kind, shared));
            // With others open before it, the sender wakes in time anyway.
            is_news |= self.opened.len() == 1;
        }
        let Some(Queue { open, target, .. }) = self.queues.get_mut(queue) else {
            return (Taken::Unknown, false);
        };
        let open = match fresh {
            Some(fresh) => open.insert(fresh),
            None => match open {
                Some(open) => open,
                None => return (Taken::Unknown, false),
            },
        };
        let (index, grown) = open.push(message, target);
        let delivery = Delivery::new(Arc::clone(&open.receipt), index);
        let is_full = open.is_full(batch_bytes);
        self.buffered += grown;
        if is_full {
            self.seal(queue);
        }
        (Taken::Done(delivery), is_news || is_full)
    }

    /// The queue that a record belongs to; `None` where it names a partition that is not known.
    fn queue_of(&self, topic: usize, message: &Message<'_>) -> Option<usize> {
        let topic = self.topics.get(topic)?;
        let partition = match (message.partition, message.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => partition_of(key, topic.active),
            (None, None) => topic.sticky,
        };
        if partition >= topic.active {
            return None;
        }
        topic.queues.get(usize::try_from(partition).ok()?).copied()
    }

    fn open(&mut self, queue: usize, kind: Kind, shared: &Arc<Shared>) -> Open {
        let now = Instant::now();
        let spare = self.spares.pop();
        let room = self.options.batch_bytes + self.options.batch_bytes / 8;
        let bytes = spare.unwrap_or_else(|| Vec::with_capacity(room));
        let receipt = Arc::new(Receipt::new(Arc::clone(shared), queue));
        if let Some(entry) = self.queues.get_mut(queue) {
            entry.serial += 1;
            // A batch that lingered for all its time would never be sent.
            let timeout = self.options.delivery_timeout;
            let due = after(now, self.options.linger.min(timeout / 2));
            self.expiry.get_or_insert(after(now, timeout));
            self.opened.push_back((due, queue, entry.serial));
            let topic = entry.topic;
            if let Some(topic_entry) = self.topics.get_mut(topic)
                && !topic_entry.is_being_looked_up
                && now.saturating_duration_since(topic_entry.looked_up) > self.options.refresh
            {
                topic_entry.is_being_looked_up = true;
                self.to_look_up.push_back(topic);
            }
        }
        Open::new(kind, bytes, receipt, now)
    }

    /// Ends the open batch of a queue. Records without a key go on with another partition.
    fn seal(&mut self, at: usize) {
        let Some(queue) = self.queues.get_mut(at) else {
            return;
        };
        let Some(open) = queue.open.take() else {
            return;
        };
        let batch = open.seal(&queue.target);
        queue.sealed.push_back(batch);
        self.ready.push_back(at);
        let (topic, partition) = (queue.topic, queue.partition);
        if let Some(topic) = self.topics.get_mut(topic)
            && topic.sticky == partition
        {
            topic.stick_from(partition + 1);
        }
    }

    /// Ends the batch that the receipt is for, where it is open.
    pub(super) fn hurry(&mut self, receipt: &Arc<Receipt>) -> bool {
        let at = receipt.queue;
        let open = self.queues.get(at).and_then(|queue| queue.open.as_ref());
        let is_open = open.is_some_and(|open| Arc::ptr_eq(&open.receipt, receipt));
        if is_open {
            self.seal(at);
        }
        is_open
    }

    /// Ends every open batch, so that it can leave.
    pub(super) fn seal_open(&mut self) {
        for at in 0..self.queues.len() {
            self.seal(at);
        }
    }

    /// Ends every open batch; the receipts of all that is not decided.
    pub(super) fn seal_all(&mut self) -> Vec<Arc<Receipt>> {
        self.seal_open();
        let flying = self.in_flight.iter().filter_map(|entry| match &entry.what {
            Asked::Batch { batch, .. } => Some(batch),
            Asked::Topic { .. } => None,
        });
        let waiting = self
            .queues
            .iter()
            .flat_map(|queue| queue.again.iter().chain(&queue.sealed));
        flying
            .chain(waiting)
            .map(|batch| Arc::clone(&batch.receipt))
            .collect()
    }

    /// The first failure since this was asked last.
    pub(super) fn take_failure(&mut self) -> Option<Error> {
        self.failure.take()
    }

    /// Whether the producer is closed and nothing is left to do.
    pub(super) fn is_done(&self) -> bool {
        self.is_closing && !self.has_work()
    }

    /// Whether anything waits to be sent.
    pub(super) fn has_work(&self) -> bool {
        self.buffered > 0
    }

    /// Ends the open batches whose time has come, lets go those that waited to be sent again; returns when the next is due.
    pub(super) fn advance(&mut self, now: Instant) -> Option<Instant> {
        while let Some(&(due, queue, serial)) = self.opened.front() {
            let is_open = self
                .queues
                .get(queue)
                .is_some_and(|queue| queue.serial == serial && queue.open.is_some());
            if is_open && due > now {
                break;
            }
            self.opened.pop_front();
            if is_open {
                self.seal(queue);
            }
        }
        while let Some(&(due, queue)) = self.held.front()
            && due <= now
        {
            self.held.pop_front();
            self.release(queue);
        }
        if self.expiry.is_some_and(|due| due <= now) {
            self.expire(now);
        }
        let opened = self.opened.front().map(|(due, ..)| *due);
        let held = self.held.front().map(|(due, _)| *due);
        opened.into_iter().chain(held).chain(self.expiry).min()
    }

    /// Puts what is to be sent again before what was not sent yet.
    pub(super) fn release(&mut self, at: usize) {
        let Some(queue) = self.queues.get_mut(at) else {
            return;
        };
        queue.is_held_back = false;
        while let Some(batch) = queue.again.pop_back() {
            queue.sealed.push_front(batch);
        }
        // Some of them are in `ready` already; named twice, they do no harm.
        let waiting = queue.sealed.len();
        self.ready.extend(std::iter::repeat_n(at, waiting));
    }

    pub(super) fn fail(&mut self, batch: Batch, error: &Error) {
        self.failure.get_or_insert_with(|| error.clone());
        batch
            .receipt
            .decide(batch.first, batch.count, Err(error.clone()));
        self.finish(batch);
    }

    /// Gives back what a batch holds.
    pub(super) fn finish(&mut self, batch: Batch) {
        self.buffered -= batch.size.min(self.buffered);
        let bytes_max = 2 * self.options.batch_bytes;
        if self.spares.len() < SPARES_MAX
            && let Some(buffer) = batch.into_buffer()
            && buffer.capacity() <= bytes_max
        {
            self.spares.push(buffer);
        }
    }
}
