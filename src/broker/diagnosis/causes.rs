//! The diagnosis: a function of facts, evidence and the time.

use std::slice::Iter;
use std::time::Duration;

use super::evidence::{Activity, Evidence, PATIENCE, RECENT, is_within};
use super::facts::{Facts, Partition, distance};
use crate::api::share::ShareProgress;
use crate::api::{GroupKind, counted, quoted};
use crate::auth::shell_word;

/// Records that have waited this long are late for a reason. Healthy transactions and rebalances are shorter.
pub(super) const LATE: Duration = Duration::from_secs(15);
/// How long a rebalance loop or a loss is reported after its last sign.
const AFTERMATH: Duration = Duration::from_mins(1);
/// Generations of members that make a loop.
const LOOP_MIN: u32 = 3;
/// A smaller lag shows no trend.
const TREND_LAG_MIN: u64 = 10;
const DEPARTURES_SHOWN: usize = 3;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Cause {
    #[default]
    UpToDate,
    CatchingUp,
    FallingBehind,
    NoMembers,
    NotFetching,
    NotCommitting,
    RebalanceLoop,
    OpenTransaction,
    NotAuthorized,
    Throttled,
    PartitionOffline,
    RecordsDeleted,
    JobsFailing,
}

impl Cause {
    /// Its name, and the rest of a sentence that begins with the group.
    pub(crate) fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::UpToDate => ("up_to_date", "is up to date"),
            Self::CatchingUp => ("catching_up", "is catching up"),
            Self::FallingBehind => ("falling_behind", "is falling behind"),
            Self::NoMembers => ("no_members", "has no consumer for the records that wait"),
            Self::NotFetching => ("not_fetching", "has stopped fetching"),
            Self::NotCommitting => ("not_committing", "gets records, but has not committed them"),
            Self::RebalanceLoop => ("rebalance_loop", "keeps rebalancing"),
            Self::OpenTransaction => ("open_transaction", "is blocked by an open transaction"),
            Self::NotAuthorized => ("not_authorized", "lacks a permission"),
            Self::Throttled => ("throttled", "is slowed down by a quota"),
            Self::PartitionOffline => ("partition_offline", "cannot read an offline partition"),
            Self::RecordsDeleted => ("records_deleted", "has missed records that were deleted"),
            Self::JobsFailing => ("jobs_failing", "has jobs that keep failing"),
        }
    }
}

/// Why a group is where it is. Names in its sentences are escaped for a terminal.
#[derive(Debug, Default)]
pub(crate) struct Diagnosis {
    pub(crate) cause: Cause,
    /// Whether somebody should act. A group that lost its last member a moment ago has no problem yet.
    pub(crate) is_problem: bool,
    /// Whether it leaves out topics that the user may not describe.
    pub(crate) is_partial: bool,
    pub(crate) evidence: Vec<String>,
    /// The next step, and the arguments of `mini-broker` for it.
    pub(crate) advice: Option<String>,
    pub(crate) command: Option<String>,
    /// The partition that shows the cause best, with the group's position.
    pub(crate) place: Option<(String, u32, i64)>,
    /// The offsets that open transactions hold back. They are not part of the lag.
    pub(crate) held: u64,
    pub(crate) transaction: Option<String>,
    /// Produced and consumed records per minute.
    pub(crate) rates: Option<(u64, u64)>,
    pub(crate) time_to_go: Option<Duration>,
}

struct Case<'a> {
    facts: &'a Facts<'a>,
    evidence: &'a Evidence,
    now: Duration,
    is_reading: bool,
    unread: u64,
}

/// The first cause that applies: faults that the broker knows, then those that it infers from a stall, then the trend.
pub(super) fn diagnose(facts: &Facts<'_>, evidence: &Evidence, now: Duration) -> Diagnosis {
    let partitions = facts.partitions.iter();
    let case = Case {
        facts,
        evidence,
        now,
        is_reading: evidence.is_reading(facts, now),
        unread: partitions
            .clone()
            .map(|partition| evidence.unread(partition))
            .sum(),
    };
    let causes = [
        Case::offline,
        Case::replay,
        Case::not_authorized,
        Case::records_deleted,
        Case::jobs_failing,
        Case::rebalance_loop,
        Case::open_transaction,
        Case::throttled,
        Case::no_members,
        Case::stalled,
    ];
    let found = causes.iter().find_map(|cause| cause(&case));
    let mut diagnosis = found.unwrap_or_else(|| case.trend());
    diagnosis.is_partial = facts.is_filtered && diagnosis.cause != Cause::NotAuthorized;
    diagnosis.held = partitions.map(|partition| partition.held).sum();
    if diagnosis.held > 0 && diagnosis.cause != Cause::OpenTransaction {
        let held = counted(diagnosis.held, "more record");
        diagnosis
            .evidence
            .push(format!("Behind open transactions: {held}."));
    }
    diagnosis.evidence.extend(case.activity());
    diagnosis
}

fn span(time: Duration) -> String {
    match time.as_secs() {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}

fn waiting(partition: &Partition<'_>, records: u64) -> String {
    let verb = if records == 1 { "waits" } else { "wait" };
    format!("{partition}: {} {verb}", counted(records, "record"))
}

fn healthy(cause: Cause, evidence: String) -> Diagnosis {
    Diagnosis {
        cause,
        evidence: vec![evidence],
        ..Diagnosis::default()
    }
}

fn problem(cause: Cause, evidence: String, advice: &str) -> Diagnosis {
    Diagnosis {
        is_problem: true,
        advice: Some(advice.to_owned()),
        ..healthy(cause, evidence)
    }
}

impl Diagnosis {
    fn at(mut self, partition: &Partition<'_>, offset: i64) -> Self {
        self.place = Some(partition.place(offset));
        self
    }

    fn with_command(mut self, command: &str, name: &[u8]) -> Self {
        let guard = if name.starts_with(b"-") { " --" } else { "" };
        self.command = Some(format!("{command}{guard} {}", shell_word(name)));
        self
    }
}

impl<'a> Case<'a> {
    fn partitions(&self) -> Iter<'a, Partition<'a>> {
        self.facts.partitions.iter()
    }

    fn ago(&self, at: Duration) -> String {
        format!("{} ago", span(self.now.saturating_sub(at)))
    }

    fn activity(&self) -> Option<String> {
        let fetch = self.evidence.last_fetch(self.facts);
        let last = [("fetch", fetch), ("commit", self.evidence.last_commit)].into_iter();
        let last = last.filter_map(|(what, at)| Some(format!("Last {what}: {}.", self.ago(at?))));
        last.reduce(|fetch, commit| format!("{fetch} {commit}"))
    }

    /// The latest departures within this time, with their reasons.
    fn departures(&self, within: Duration) -> Vec<String> {
        let changes = self.evidence.changes.iter().rev();
        let recent = changes.filter(|change| is_within(Some(change.at), within, self.now));
        let lines = recent.filter_map(|change| {
            let (event, ago) = (&change.event, self.ago(change.at));
            let reason = event.left_because.as_ref()?;
            Some(format!(
                "{} of {} left {ago}: {reason}.",
                event.member, event.host
            ))
        });
        lines.take(DEPARTURES_SHOWN).collect()
    }

    fn longest_stall(&self) -> Duration {
        let stalls = self
            .partitions()
            .map(|partition| self.evidence.stall(partition, self.now));
        stalls.max().unwrap_or_default()
    }

    fn offline(&self) -> Option<Diagnosis> {
        let advice = "Fix the cause in the broker's log, and restart the broker.";
        let partition = self.partitions().find(|partition| partition.is_offline);
        let name = partition.map(ToString::to_string);
        let evidence = format!("{} is offline.", name.as_deref().or(self.facts.unserved)?);
        Some(Diagnosis {
            place: partition.map(|partition| partition.place(partition.next)),
            ..problem(Cause::PartitionOffline, evidence, advice)
        })
    }

    /// Such a group never has a consumer, and without it a replay would return the same dead letters again.
    fn replay(&self) -> Option<Diagnosis> {
        let queue = self.facts.replays?.as_bytes();
        let evidence = format!(
            "This group is the position of `queues replay`, with {} of the dead-letter topic to go.",
            counted(self.unread, "offset")
        );
        if self.unread == 0 {
            return Some(healthy(Cause::UpToDate, evidence));
        }
        let diagnosis = Diagnosis {
            advice: Some("To return the new dead letters to their topics:".to_owned()),
            ..healthy(Cause::NoMembers, evidence)
        };
        Some(diagnosis.with_command("queues replay", queue))
    }

    fn not_authorized(&self) -> Option<Diagnosis> {
        let (evidence, advice) = self.facts.refusal.as_ref()?;
        Some(problem(Cause::NotAuthorized, evidence.clone(), advice))
    }

    fn records_deleted(&self) -> Option<Diagnosis> {
        let advice = "Raise the topic's retention, or let the consumers keep up.";
        if let Some(partition) = self.partitions().find(|partition| partition.deleted() > 0) {
            let (count, earliest) = (counted(partition.deleted(), "offset"), partition.earliest);
            let evidence = format!(
                "{partition} now begins at offset {earliest}, {count} after the group's position."
            );
            return Some(problem(Cause::RecordsDeleted, evidence, advice).at(partition, earliest));
        }
        let (at, count) = self.evidence.deleted.filter(|_| !self.facts.is_filtered)?;
        let evidence = format!(
            "Retention or a trim took {} before the group, {}.",
            counted(count, "offset"),
            self.ago(at)
        );
        is_within(Some(at), AFTERMATH, self.now)
            .then(|| problem(Cause::RecordsDeleted, evidence, advice))
    }

    fn jobs_failing(&self) -> Option<Diagnosis> {
        let jobs = self.evidence.jobs(self.facts);
        let queued = self.partitions().filter_map(|partition| partition.jobs);
        let uncopied: u64 = queued.map(|jobs| jobs.failed).sum();
        if jobs.failed > jobs.accepted.max(1) && !self.facts.is_filtered {
            let evidence = format!(
                "In the last minute, {} deliveries failed, {} of them by an expired lock, and {} succeeded.",
                jobs.failed, jobs.expired, jobs.accepted
            );
            let advice = "See the workers' logs and the dead letters. Workers that need longer than a lock must renew it.";
            return Some(problem(Cause::JobsFailing, evidence, advice));
        }
        (uncopied > 0 && self.longest_stall() >= LATE).then(|| {
            let evidence = format!(
                "{} cannot be copied to the dead-letter topic.",
                counted(uncopied, "failed job")
            );
            let advice = "The broker's log has the reason.";
            problem(Cause::JobsFailing, evidence, advice)
        })
    }

    fn rebalance_loop(&self) -> Option<Diagnosis> {
        let (facts, stall, (run, last)) = (self.facts, self.longest_stall(), self.evidence.churn);
        // Members of other kinds come and go without stopping the rest.
        let rebalances = matches!(facts.kind, GroupKind::Classic | GroupKind::Consumer);
        // Between its members, a group that has never committed has no partitions.
        let has_lag = self.unread > 0 || facts.partitions.is_empty() && self.evidence.had_lag;
        let is_harmful = stall >= LATE || rebalances && (facts.members > 0 || has_lag);
        let evidence = if run >= LOOP_MIN
            && is_harmful
            && is_within(Some(last), AFTERMATH, self.now)
        {
            format!("Members were replaced {} in a row.", counted(run, "time"))
        } else if facts.is_rebalancing
            && stall.min(self.evidence.reading_for(self.now)) >= self.evidence.patience(false)
        {
            format!(
                "The group is waiting for a member to rejoin or give up partitions, and has made no progress for {}.",
                span(stall)
            )
        } else {
            return None;
        };
        let advice = "See the members' logs: one crashes, or takes longer than max.poll.interval.ms between polls.";
        let mut diagnosis = problem(Cause::RebalanceLoop, evidence, advice);
        diagnosis.evidence.extend(self.departures(Duration::MAX));
        Some(diagnosis)
    }

    fn open_transaction(&self) -> Option<Diagnosis> {
        let transaction = self.facts.transaction.as_ref();
        let transaction = transaction.filter(|open| open.age >= LATE)?;
        let partition = self
            .partitions()
            .find(|partition| partition.blocked_by() == Some(transaction.producer_id))?;
        let name = match &transaction.owner {
            Some((id, Some(host))) => {
                format!("Transaction \"{}\" of {host}", quoted(id.as_bytes()))
            }
            Some((id, None)) => format!("Transaction \"{}\"", quoted(id.as_bytes())),
            None => "A transaction that you may not describe".to_owned(),
        };
        let evidence = format!(
            "{} from offset {} on. {name} has been open for {}, and times out in {}.",
            waiting(partition, partition.held),
            partition.end,
            span(transaction.age),
            span(transaction.timeout.saturating_sub(transaction.age))
        );
        let mut diagnosis = problem(Cause::OpenTransaction, evidence, "Wait for it to end.")
            .at(partition, partition.end);
        if let Some((id, _)) = &transaction.owner {
            diagnosis.advice = Some("To end it now:".to_owned());
            diagnosis = diagnosis.with_command("transactions abort", id.as_bytes());
            diagnosis.transaction = Some(id.clone());
        }
        Some(diagnosis)
    }

    fn throttled(&self) -> Option<Diagnosis> {
        (self.facts.is_throttled && self.is_reading && self.unread > 0).then(|| {
            let lag = counted(self.unread, "record");
            let evidence =
                format!("Its consumers have used up their consumer_byte_rate, with {lag} to go.");
            let advice = "Raise or remove the quota of their user or client id.";
            problem(Cause::Throttled, evidence, advice)
        })
    }

    fn no_members(&self) -> Option<Diagnosis> {
        let (facts, evidence) = (self.facts, self.evidence);
        let unread = self
            .partitions()
            .filter(|partition| !self.is_reading || !partition.is_subscribed);
        let most = unread.max_by_key(|partition| evidence.unread(partition));
        let most = most.filter(|partition| evidence.unread(partition) > 0);
        let lag_of = |partition: &Partition<'_>| distance(partition.next, partition.end);
        let lag: u64 = self.partitions().map(lag_of).sum();
        let words = match most {
            Some(partition) => format!(
                "{}, and no member is assigned to it.",
                waiting(partition, evidence.unread(partition))
            ),
            None if self.is_reading || facts.lag <= lag => return None,
            None => format!(
                "The group has no member, and a lag of {} in partitions in which it has never committed.",
                counted(facts.lag - lag, "record")
            ),
        };
        let advice = "Start a consumer. If nobody needs the group:";
        let mut diagnosis =
            problem(Cause::NoMembers, words, advice).with_command("groups delete", facts.group);
        // A client without membership shows itself only by its commits, and need not read all partitions.
        let is_unknown = evidence.last_activity.is_none() && facts.kind == GroupKind::Simple;
        let grace = if evidence.last_activity == Some(Activity::OwnCommit) || is_unknown {
            evidence.patience(true)
        } else {
            RECENT
        };
        diagnosis.is_problem = match most {
            Some(partition) if self.is_reading => evidence.stall(partition, self.now) >= RECENT,
            None if facts.kind == GroupKind::Simple => false,
            _ => {
                self.now
                    .saturating_sub(evidence.last_active.max(facts.started))
                    > grace
            }
        };
        // A short absence of its consumer does not interrupt a trend.
        if !diagnosis.is_problem && self.trend().is_problem {
            return None;
        }
        if self.is_reading {
            (diagnosis.advice, diagnosis.command) =
                (Some("Start a consumer of that topic.".to_owned()), None);
        }
        diagnosis
            .evidence
            .extend(self.departures(Duration::MAX).into_iter().take(1));
        diagnosis.place = most.map(|partition| partition.place(partition.next));
        Some(diagnosis)
    }

    /// Whether the consumers still get the records of a partition. True if the broker cannot know.
    fn is_fetching(&self, partition: &Partition<'_>) -> bool {
        if partition.jobs.is_some() {
            return is_within(self.evidence.last_acquire, PATIENCE, self.now);
        }
        let client = self.evidence.client.as_ref();
        client.is_none_or(|client| !client.is_kafka)
            || self.facts.members == 0
            || is_within(partition.fetch.map(|fetch| fetch.at), RECENT, self.now)
    }

    /// Whether the consumers may get on without committing. One that asks for the same record again does not.
    fn may_progress(&self, partition: &Partition<'_>) -> bool {
        let unread = self.evidence.unread(partition);
        let fetch = partition.fetch.map(|fetch| fetch.offset);
        self.is_fetching(partition) && fetch.is_none_or(|at| distance(at, partition.end) < unread)
    }

    fn stalled(&self) -> Option<Diagnosis> {
        let (evidence, partitions) = (self.evidence, self.partitions());
        // A worker that holds a lock is busy. If it hangs, the lock expires.
        if self.facts.has_locked_jobs() {
            return None;
        }
        let stall = |partition| {
            evidence
                .stall(partition, self.now)
                .min(evidence.reading_for(self.now))
        };
        let stalled = partitions.filter(|&partition| {
            let is_free = |jobs: ShareProgress| jobs.ready > 0 && !self.is_fetching(partition);
            partition.jobs.is_none_or(is_free) && stall(partition) >= evidence.patience(false)
        });
        let is_problem =
            |partition| stall(partition) >= evidence.patience(self.may_progress(partition));
        let partition =
            stalled.max_by_key(|&partition| (is_problem(partition), stall(partition)))?;
        let (unread, time) = (evidence.unread(partition), stall(partition));
        let offset = partition
            .committed
            .unwrap_or(partition.end.saturating_sub_unsigned(unread));
        let words = format!(
            "{} from offset {offset} on, without progress for {}.",
            waiting(partition, unread),
            span(time)
        );
        let mut diagnosis = if self.is_fetching(partition) {
            let advice = if is_problem(partition) {
                "The consumer may hang or fail at that record, or commit rarely. To see the record:"
            } else {
                "That is normal for a consumer that commits once a minute. If this one commits more often, see the record:"
            };
            let target = partition.to_string();
            let command = format!("consume --from {offset} --count 1");
            problem(Cause::NotCommitting, words, advice).with_command(&command, target.as_bytes())
        } else {
            let advice = "The consumer hangs, or has paused the partition. Take a thread dump, then restart it.";
            problem(Cause::NotFetching, words, advice)
        };
        diagnosis.is_problem = is_problem(partition);
        diagnosis.evidence.extend(self.departures(time));
        Some(diagnosis.at(partition, offset))
    }

    fn trend(&self) -> Diagnosis {
        let lag = counted(self.unread, "record");
        let trend = self
            .evidence
            .trend(self.now)
            .filter(|_| !self.facts.is_filtered);
        if self.unread == 0 {
            let evidence = if self.is_reading {
                "No record waits."
            } else if self.facts.partitions.is_empty() && !self.facts.is_filtered {
                "The group has no member and no committed offset."
            } else {
                "No record waits, and the group has no member."
            };
            return healthy(Cause::UpToDate, evidence.to_owned());
        }
        let Some(trend) = trend.filter(|trend| trend.consumed > 0) else {
            let evidence = format!("{lag} to go. The rate is not known before further commits.");
            return healthy(Cause::CatchingUp, evidence);
        };
        let (produced, consumed) = (trend.produced, trend.consumed);
        let rates =
            format!("{lag} to go. Per minute, {produced} arrive and {consumed} are consumed.");
        let mut diagnosis = if self.unread <= trend.usual_lag {
            healthy(Cause::UpToDate, rates)
        } else if trend.is_growing && self.unread > TREND_LAG_MIN {
            let advice = "Make the consumers faster, or add some: up to one for each partition, and any number to a queue.";
            problem(Cause::FallingBehind, rates, advice)
        } else {
            let gain = consumed.checked_sub(produced);
            let time_to_go = gain
                .and_then(|gain| self.unread.saturating_mul(60).checked_div(gain))
                .map(Duration::from_secs);
            let words = time_to_go.map_or_else(
                || "The lag is not shrinking yet.".to_owned(),
                |time| format!("That takes about {}.", span(time)),
            );
            Diagnosis {
                time_to_go,
                ..healthy(Cause::CatchingUp, format!("{rates} {words}"))
            }
        };
        diagnosis.rates = Some((produced, consumed));
        diagnosis
    }
}
