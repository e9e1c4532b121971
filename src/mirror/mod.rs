//! `mini-broker mirror`: a Kafka client that copies topics from one cluster to another, each record exactly once.
//!
//! Three rules give that guarantee without transactions, whose aborted records `read_uncommitted` consumers would see:
//!
//! 1. Before a record is produced, the journal on the target says which offset it gets. The end of a target partition therefore
//!    determines where to resume, whatever the source has compacted since.
//! 2. All sessions write a partition as the same idempotent producer, with sequence numbers derived from target offsets. Of a
//!    killed mirror's delayed request and its successor's, the broker appends only one, and both hold the same records.
//! 3. No request is retried. Any failure ends the session, and the next one resumes as after a crash.
//!
//! If planned records have vanished from the source, their offsets must go to others, so two requests may hold different records.
//! The mirror then sends one *alternative* batch with the same sequence number, and a length that makes it end where no batch in
//! flight does. The broker appends it or the old batch, and the partition's end shows which. Nothing in flight can follow the
//! alternative, so a higher producer epoch then fences the rest. Only if no such length exists does the mirror wait and then fence.

#![forbid(unsafe_code)]

mod batches;
mod cluster;
mod connection;
mod copy;
mod error;
mod groups;
mod journal;
mod offset_map;
mod placement;
mod requests;
mod resume;
mod topics;
mod verify;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use cluster::{Cluster, Partition};
pub(crate) use connection::Bootstrap;
pub(crate) use error::Error;
use error::Result;
use journal::Journal;
use topics::TopicPlan;

/// With the mirror's name, this is the journal's topic on the target and the group on the source.
const STATE_PREFIX: &str = "_mirror.";
/// Without `follow`, a longer outage is a failure.
const OUTAGE_MAX: Duration = Duration::from_mins(1);
/// Shorter outages, such as the leader election of a new topic, are not reported.
const OUTAGE_QUIET: Duration = Duration::from_secs(2);
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct Options {
    pub(crate) from: Bootstrap,
    pub(crate) to: Bootstrap,
    /// Names, or prefixes that end in `*`. Empty selects all user topics.
    pub(crate) topics: Vec<String>,
    pub(crate) prefix: String,
    pub(crate) name: String,
    pub(crate) groups: bool,
    pub(crate) follow: bool,
}

impl Options {
    fn target_name(&self, topic: &str) -> String {
        format!("{}{topic}", self.prefix)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Report {
    /// Records copied or verified, by target topic.
    pub(crate) records: BTreeMap<String, i64>,
    /// Whether the source deleted records before they were copied.
    pub(crate) has_losses: bool,
}

/// Returns what [`copy`] would do; writes nothing.
#[expect(
    clippy::redundant_closure_for_method_calls,
    reason = "the method is not generic over the lifetime"
)]
pub(crate) fn plan(options: &Options) -> Result<Vec<TopicPlan>> {
    run(options, |session| session.plan())
}

/// Fails at the first difference; writes nothing.
#[expect(
    clippy::redundant_closure_for_method_calls,
    reason = "the method is not generic over the lifetime"
)]
pub(crate) fn verify(options: &Options) -> Result<Report> {
    run(options, |session| session.verify())
}

/// `progress` gets the number of source offsets that are left.
pub(crate) fn copy(options: &Options, progress: &mut dyn FnMut(u64)) -> Result<Report> {
    run(options, |session| {
        session.copy(progress)?;
        Ok(std::mem::take(&mut session.state.report))
    })
}

/// Runs `job` in new sessions until it ends or cannot succeed.
fn run<T>(options: &Options, mut job: impl FnMut(&mut Session<'_>) -> Result<T>) -> Result<T> {
    let process = crate::auth::random_text().map_err(|error| Error::Fatal(error.to_string()))?;
    let mut state = State {
        journal: Journal::new(&format!("{STATE_PREFIX}{}", options.name), process),
        goals: BTreeMap::new(),
        checked: BTreeMap::new(),
        report: Report::default(),
        warnings: BTreeSet::new(),
        outage: None,
    };
    let mut has_connected = false;
    loop {
        let result = Session::open(options, &mut state).and_then(|mut session| {
            has_connected = true;
            job(&mut session)
        });
        let Err(Error::Retriable(message)) = result else {
            return result;
        };
        let (since, reported) = state
            .outage
            .get_or_insert_with(|| (Instant::now(), String::new()));
        let duration = since.elapsed();
        if !options.follow && (!has_connected || duration > OUTAGE_MAX) {
            return Err(Error::Retriable(message));
        }
        if duration > OUTAGE_QUIET && *reported != message {
            log::warn!("{message}; retrying");
            *reported = message;
        }
        std::thread::sleep((duration / 2).clamp(BACKOFF_MIN, BACKOFF_MAX));
    }
}

/// What outlives a session.
struct State {
    journal: Journal,
    /// Where the source partitions ended at the start.
    goals: BTreeMap<Partition, i64>,
    /// The offsets up to which target partitions are known to hold no foreign records.
    checked: BTreeMap<Partition, i64>,
    report: Report,
    warnings: BTreeSet<String>,
    /// When the current outage began, and the last message about it.
    outage: Option<(Instant, String)>,
}

impl State {
    /// Notes that the mirror's records reach `end`. Counting by offsets includes those whose response was lost.
    fn advance(&mut self, partition: &Partition, end: i64) {
        if let Some(before) = self.checked.insert(partition.clone(), end)
            && let Some(records) = self.report.records.get_mut(&*partition.topic)
        {
            *records += end - before;
        }
    }

    fn warn_once(&mut self, message: String) {
        if !self.warnings.contains(&message) {
            log::warn!("{message}");
            self.warnings.insert(message);
        }
    }

    fn end_outage(&mut self) {
        if self
            .outage
            .take()
            .is_some_and(|(_, reported)| !reported.is_empty())
        {
            log::warn!("copying again");
        }
    }
}

/// Connections and positions, valid until the first error.
struct Session<'a> {
    options: &'a Options,
    state: &'a mut State,
    source: Cluster,
    target: Cluster,
    /// By source partition.
    cursors: BTreeMap<Partition, copy::Cursor>,
    /// Why the partitions without a cursor cannot be copied now.
    paused: Vec<String>,
    /// The positions last committed on the source.
    published: groups::Commits,
    started_at: Instant,
}

impl<'a> Session<'a> {
    fn open(options: &'a Options, state: &'a mut State) -> Result<Self> {
        Ok(Self {
            options,
            state,
            source: Cluster::connect("the source", &options.from)?,
            target: Cluster::connect("the target", &options.to)?,
            cursors: BTreeMap::new(),
            paused: Vec::new(),
            published: BTreeMap::new(),
            started_at: Instant::now(),
        })
    }

    /// Makes the checks that precede the first write.
    fn plan(&mut self) -> Result<Vec<TopicPlan>> {
        self.state.journal.catch_up(&mut self.target)?;
        let plans = topics::plan(
            self.options,
            &mut self.source,
            &mut self.target,
            &self.state.journal,
        )?;
        for warning in plans.iter().flat_map(|plan| &plan.warnings) {
            self.state.warn_once(warning.clone());
        }
        let all = ["*".to_owned()];
        let patterns = if self.options.topics.is_empty() {
            &all[..]
        } else {
            &self.options.topics
        };
        for pattern in patterns {
            if !plans.iter().any(|plan| {
                pattern
                    .strip_suffix('*')
                    .map_or(plan.source == *pattern, |prefix| {
                        plan.source.starts_with(prefix)
                    })
            }) {
                let message = format!(
                    "no topic on the source matches {pattern:?}; check the name and the user's permissions"
                );
                if !self.options.follow {
                    return Err(Error::Fatal(message));
                }
                self.state.warn_once(message);
            }
        }
        topics::check_unused(&plans, &mut self.target, &self.state.journal)?;
        Ok(plans)
    }
}
