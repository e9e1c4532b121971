//! The broker: topics and partitions, the durability point of a turn, readers that wait.
//!
//! It is handed requests and the time, and hands back responses; it knows neither protocols nor sockets. A turn of the
//! event loop uses it in this order:
//!
//! 1. [`Broker::append`] for each append, [`Broker::handle`] for anything else that was read;
//! 2. [`Broker::flush`], in every turn: the durability point, shared by all appends of the turn;
//! 3. [`Broker::verdict`] for each run of appends and [`Broker::commit_error`] for each commit, then [`Broker::end_turn`];
//! 4. [`Broker::next_ready`] and [`Broker::resume`] for readers that waited, [`Broker::tick`] for background work;
//! 5. [`Broker::taken`] for what the machine of a consumer without acknowledgements has taken;
//! 6. sleep until [`Broker::next_deadline`] at the latest.
//!
//! No OK overtakes its fsync because 2 comes before 3; no reader sees a record before that because a log shows only what
//! a flush published.

#![forbid(unsafe_code)]

mod caller;
pub mod configs;
mod coordinator;
mod errors;
mod groups;
mod leader_epochs;
mod partition;
mod partitioner;
mod read;
mod registry;
mod security;
mod start;
mod stats;
mod topics;
mod transactions;
mod upkeep;
mod write;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use crate::api::{
    ApiError, ConnectionId, ErrorCode, Now, PartitionKey, Request, Response, TailEvent,
};
use crate::fs::Fs;

use crate::storage::data_dir::DataDir;
use crate::storage::{FsyncPolicy, LogContext};

use configs::{Defaults, Overrides};
pub(crate) use coordinator::lag::TopicLags;
use groups::classic::Classic;
use groups::{Groups, Leave};
use partition::Partitions;
use read::reader::Reader;
use read::waiters::Waiters;
use registry::Topics;
use stats::Stats;
use topics::making::Making;
use upkeep::compaction::Cleaner;
use upkeep::deletions::Removals;
use upkeep::retention::Retention;
use write::durability::Durability;
use write::ownership::Ownership;
use write::route::LastTarget;
use write::space::Space;

pub(crate) use caller::{Caller, ClientCertificate, Gate, Identity, NeedsTls};
pub use groups::{ConsumeId, Ticket};
pub(crate) use read::batch_fetch::FetchOptions;
pub(crate) use read::batches::{PartitionData, SlotResults};
pub use read::browse::contents;
pub(crate) use read::reader::ResponseMemory;
pub use registry::is_internal;
pub(crate) use security::store as policy_store;
pub use start::KEEPS_ALL;
#[cfg(feature = "cli")]
pub(crate) use upkeep::backup::BACKUP_ENDS;

/// What a broker is started with.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The data directory; created where it is missing.
    pub data_dir: PathBuf,
    /// When appends are durable.
    pub fsync: FsyncPolicy,
    /// `--config name=value`, checked when the broker opens.
    pub configs: Vec<(String, String)>,
    /// `--max-topics`.
    pub max_topics: u32,
    /// `--max-partitions`, all topics together.
    pub max_partitions: u32,
    /// `--max-fetch-bytes`: the most that one READ or FETCH gives.
    pub max_fetch_bytes: u64,
    /// `--max-batch-bytes`.
    pub max_batch_bytes: u64,
    /// `--min-free-bytes`: appends are refused while the disk has less; 0 for no such limit.
    pub min_free_bytes: u64,
    /// `--retention-total-bytes`, all topics together; 0 for no limit.
    pub retention_total_bytes: u64,
}

/// What became of a request that was not an append.
#[derive(Debug)]
pub enum Outcome {
    /// The answer.
    Reply(Response),
    /// The answer comes later through [`Broker::next_ready`]: the connection decodes nothing until then.
    Parked,
    /// A tail or a CONSUME has begun: this is its answer; events come through [`Broker::next_ready`].
    Streaming(Response),
    /// An ACK or COMMIT: the flush decides, and [`Broker::commit_error`] says so.
    Commit(Result<Ticket, ApiError>),
}

/// What a connection that was ready gets.
#[derive(Debug)]
pub enum Resumed {
    /// The answer to the parked request; the connection decodes on.
    Reply(Response),
    /// A tail's news; more may be there: ask again while the peer's backlog has room.
    Event(TailEvent),
    /// The tail or CONSUME ended with this answer (topic deleted, overtaken by retention, its place lost).
    Ended(Response),
    /// Nothing now; the connection is heard of again when something is there.
    Waiting,
}

/// The broker.
#[derive(Debug)]
pub struct Broker<F: Fs> {
    fs: F,
    settings: Settings,
    context: Rc<LogContext<F>>,
    /// The values of `--config`.
    defaults: Overrides,
    /// What `defaults` was merged from.
    defaults_by_source: Defaults,
    topics: Topics,
    /// Topics that are there and could not be opened, with the reason.
    unserved: BTreeMap<String, String>,
    /// The target of the append before; cleared when a topic changes or is deleted.
    last: Option<LastTarget>,
    partitions: Partitions<F>,
    /// The number of this turn of the loop.
    turn: u64,
    /// Time of a client's last request, by the monotonic clock.
    last_heard: Duration,
    /// Which partitions are to be written and synced, and when.
    durability: Durability,
    journal: write::journal::Journaling<F>,
    waiters: Waiters,
    groups: Groups,
    classic: Classic,
    transactions: transactions::Transactions,
    suspension: coordinator::suspension::Suspension,
    retention: Retention,
    cleaner: Cleaner<F>,
    backup: upkeep::backup::Backup,
    snapshots: upkeep::producers::SnapshotQueue,
    space: Space,
    ownership: Ownership,
    security: security::Security,
    /// Files on their way out.
    removals: Removals<F>,
    /// Topics whose partitions are being made, and how many there were so far.
    making: VecDeque<Making<F>>,
    makings: u64,
    /// Partitions that were made at once in this turn.
    made_in_turn: u32,
    stats: Stats,
    /// The last field, so that the lock is released when no task works in the directory any more.
    data_dir: DataDir<F>,
}

impl<F: Fs> Broker<F> {
    /// Any request but an append. The caller has no undecided append of this connection.
    pub fn handle(&mut self, connection: ConnectionId, request: &Request<'_>, now: Now) -> Outcome {
        self.handle_for(Reader::new(connection), request, now)
    }

    fn handle_for(&mut self, reader: Reader<'_>, request: &Request<'_>, now: Now) -> Outcome {
        let reply = Outcome::Reply;
        self.last_heard = now.mono;
        if is_change(request)
            && let Err(error) = self.look_at_owner(now)
        {
            return reply(self.refusal(error));
        }
        let outcome = match request {
            Request::Append(..) => Err(ApiError::new(
                ErrorCode::BadArgument,
                "an append is answered by the flush of its turn, not here",
            )),
            Request::Read {
                target,
                from,
                max_records,
                wait,
                crc,
            } => self.read(reader, *target, *from, (*max_records, *crc), (*wait, now)),
            Request::Fetch {
                target,
                from,
                portion,
                wait,
            } => self.fetch(reader, *target, *from, *portion, (*wait, now)),
            Request::Tail(from) => self.tail(reader, *from, now),
            Request::Stop => {
                self.stop(reader.connection);
                Ok(reply(Response::Done))
            }
            Request::Consume(_)
            | Request::Ack { .. }
            | Request::Commit { .. }
            | Request::Committed { .. }
            | Request::Groups
            | Request::Forget(_) => self.handle_group(reader, request, now),
            Request::Offsets(target) => self.offsets(reader, *target).map(reply),
            Request::At(target, time) => self.at(reader, *target, *time, now).map(reply),
            Request::Explain(target, from) => self.explain(*target, *from, now).map(reply),
            Request::Create {
                topic,
                partitions,
                configs,
            } => self.create_topic(Some(reader.connection), topic, *partitions, configs, now),
            Request::Delete(topic) => self
                .delete_topic(topic, now)
                .map(|()| reply(Response::Done)),
            Request::Alter { topic, configs } => self.alter_topic(topic, configs, now).map(reply),
            Request::Partitions(name, n) => self.add_partitions(reader.connection, name, *n, now),
            Request::Trim(target, offset) => self.trim(*target, *offset, now).map(reply),
            Request::Topics => Ok(reply(self.list_topics())),
            Request::Describe(topic) => self.describe_topic(topic).map(reply),
            Request::Segments(target) => self.segments(*target).map(reply),
            Request::Sync => {
                self.park_sync(reader.connection);
                Ok(Outcome::Parked)
            }
            Request::Stats => Ok(reply(self.stats(now))),
        };
        outcome.unwrap_or_else(|error| reply(self.refusal(error)))
    }

    /// A request about consumer groups.
    fn handle_group(
        &mut self,
        reader: Reader<'_>,
        request: &Request<'_>,
        now: Now,
    ) -> Result<Outcome, ApiError> {
        match *request {
            Request::Consume(ref consume) => self.consume(reader, consume, now),
            Request::Ack { partition, offset } => {
                let ticket = self.acknowledge(reader.connection, partition, offset, now);
                Ok(Outcome::Commit(self.counted(ticket)))
            }
            Request::Commit {
                group,
                target,
                offset,
            } => {
                let ticket = self.commit(group, target, offset, now);
                Ok(Outcome::Commit(self.counted(ticket)))
            }
            Request::Committed { group, target } => {
                self.committed(group, target).map(Outcome::Reply)
            }
            Request::Forget(group) => self
                .forget_group(group, now)
                .map(|()| Outcome::Reply(Response::Done)),
            _ => Ok(Outcome::Reply(Response::Groups(self.all_groups()))),
        }
    }

    /// An error as a response, counted.
    fn refusal(&mut self, error: ApiError) -> Response {
        self.stats.errors += 1;
        Response::Error(error)
    }

    /// A result whose error is counted.
    fn counted<T, E>(&mut self, result: Result<T, E>) -> Result<T, E> {
        self.stats.errors += u64::from(result.is_err());
        result
    }

    /// Topic and number of a partition, for messages.
    fn place(&self, key: PartitionKey) -> (&str, u32) {
        let partition = self.partitions.get(key);
        let topic = partition.and_then(|partition| self.topics.get(partition.topic));
        let name = topic.map_or("a deleted topic", |topic| &topic.name);
        (name, partition.map_or(0, |partition| partition.number))
    }

    /// A connection whose parked request or tail can go on: records came, its time is over, its topic was deleted. A connection is named once
    /// for each such change, in slices: the caller goes on with the next turn where a budget ends.
    pub fn next_ready(&mut self, now: Now) -> Option<ConnectionId> {
        // What came since the turn began is not read yet, and may be a heartbeat.
        self.expire_members(now);
        let connection = self.waiters.next_ready(now.mono)?;
        if self.groups.has_members() {
            self.check_ack_wait(connection, now);
        }
        Some(connection)
    }

    /// Passes the answers to joins and syncs to the sessions that wait for them.
    pub(crate) fn wake_members(&mut self) {
        for (connection, answer) in self.take_member_answers() {
            self.waiters.answer_member(connection, answer);
        }
    }

    /// The connection is gone: ends whatever it waits for.
    pub fn forget(&mut self, connection: ConnectionId) {
        self.waiters.fetches.close(connection);
        self.end_share_wait(connection);
        self.disconnect_worker(connection);
        self.leave(connection, Leave::Gone);
        self.give_up(connection);
        self.security.forget(connection);

        self.transactions.disconnect(connection, self.last_heard);
        self.groups.forget_name(connection);
        self.classic.forget(connection, self.last_heard);
    }

    /// The connection wants no more of what it waits for; what it was sent is on its way.
    pub fn stop(&mut self, connection: ConnectionId) {
        self.end_share_wait(connection);
        self.leave(connection, Leave::Stopped);
    }

    /// Closes files that are open only because somebody may read them again, where their descriptors are wanted. Returns whether there were any.
    pub fn let_go_descriptors(&self) -> bool {
        self.context.let_go_descriptors()
    }

    /// When [`Broker::flush`], [`Broker::next_ready`] or [`Broker::tick`] wants to be called at the latest, by the monotonic clock: zero for
    /// at once, `None` for no hurry.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Duration> {
        if self.ownership.is_refused() {
            let is_urgent = self.groups.is_urgent() || self.classic.has_answers();
            let times = [self.waiters.next_deadline(), self.membership_deadline()];
            let urgent = is_urgent.then_some(Duration::ZERO);
            return times.into_iter().flatten().chain(urgent).min();
        }
        let is_urgent =
            self.groups.is_urgent() || !self.making.is_empty() || self.classic.has_answers();
        let paused = self.backup.paused_until();
        [
            is_urgent.then_some(Duration::ZERO),
            self.durability.next_deadline(),
            self.has_too_many_producers().then_some(Duration::ZERO),
            self.context
                .has_damaged_txn_index
                .get()
                .then_some(Duration::ZERO),
            self.snapshots.next_deadline(),
            self.removals.next_deadline(),
            self.waiters.next_deadline(),
            paused.or(Some(self.retention.next_deadline())),
            paused.or(self.cleaner.next_deadline()),
            self.state_deadline(),
            self.membership_deadline(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Tells how many connections there are now, for STATS.
    pub fn set_connections(&mut self, connections: u64) {
        self.stats.connections = connections;
    }

    /// Counts errors that were answered without asking the broker (an unknown verb, a line too long), for STATS.
    pub fn add_errors(&mut self, errors: u64) {
        self.stats.errors += errors;
    }

    /// What it was started with.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }
}

/// Whether a request changes topics. Appends and commits are looked at where they are written.
fn is_change(request: &Request<'_>) -> bool {
    matches!(
        request,
        Request::Create { .. }
            | Request::Delete(_)
            | Request::Alter { .. }
            | Request::Partitions(..)
            | Request::Trim(..)
            | Request::Forget(_)
    )
}
