//! `consume --queue`: a worker on one connection.
//!
//! A reconnect invalidates its receipts. If a record that it is running or has completed comes back, it adopts the new receipt instead of
//! running the job again.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io::Read;
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};

use super::exec::{self, KEY_BYTES_MAX, Outcome, retry_delay};
use super::{POLL, Run};
use crate::api::share::DEAD_LETTER_TOPIC;
use crate::api::{ErrorCode, StartAt, counted};
use crate::cli::failure::{Failure, Stop};
use crate::cli::online::check_reader;
use crate::cli::signals;
use crate::client::{Admin, Error, Fetched, Lease};

const LIMIT_CONFIG: &str = "share.delivery.count.limit";
const RENEW_CONFIG: &str = "share.renew.acknowledge.enable";
const LOCK_CONFIG: &str = "share.record.lock.duration.ms";

/// The lock duration if `QUEUE` shows none.
const DEFAULT_LOCK: Duration = Duration::from_secs(30);
/// Records that are printed at once.
const PRINT_BATCH: u64 = 500;
/// The longest `TAKE` while jobs run: their acknowledgements wait for it.
const BUSY_POLL: Duration = Duration::from_millis(50);
/// How long a completed job without a receipt is remembered.
const ADOPTION_WINDOW: Duration = Duration::from_mins(1);
/// Signals this close count as one: `timeout` sends two.
const SIGNAL_DEBOUNCE: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct JobId {
    partition: u32,
    offset: i64,
    /// A power cut or a recreated topic can put another record at the same offset.
    content_hash: u64,
}

struct Running {
    group: Pid,
    /// `None` after the lock was lost.
    lease: Option<Lease>,
}

struct Worker<'a, 'r> {
    run: &'r mut Run<'a>,
    admin: Admin,
    queue: &'r str,
    /// The options that every `TAKE` has.
    options: String,
    /// The partitions that `TAKE` skips; `None` if the broker may have restarted.
    offline: Option<Vec<u32>>,
    lock: Duration,
    may_renew: bool,
    delivery_limit: u32,
    renewed_at: Instant,
    hasher: RandomState,
    running: BTreeMap<JobId, Running>,
    unacknowledged: Vec<(JobId, Lease, Outcome)>,
    /// Completed jobs whose lock was lost.
    orphans: BTreeMap<JobId, (Outcome, Instant)>,
    exit_sender: Sender<(JobId, Outcome)>,
    exits: Receiver<(JobId, Outcome)>,
    /// `None` without `--exec`: then a signal ends the process at once.
    signals: Option<UnixStream>,
    signalled_at: Option<Instant>,
    /// The result of the command, once it takes no more records.
    result: Option<Result<(), Stop>>,
}

impl Run<'_> {
    pub(super) fn queue(&mut self, queue: &str) -> Result<(), Stop> {
        let from = match (
            self.group_start("queue")?,
            self.args.from.is_some() || self.args.from_beginning,
        ) {
            (_, false) => "",
            (StartAt::Earliest, true) => " from=earliest",
            (StartAt::Latest, true) => " from=latest",
        };
        if self.args.dead_letter.as_deref() == Some(self.topic) {
            return Err(Failure::Usage(format!(
                "--dead-letter {} is the topic that the queue reads; name another one",
                self.topic
            ))
            .into());
        }
        let mut admin = self.admin()?;
        self.offsets(&mut admin)?;
        let info = self.asked(|| admin.queue(queue, ""))?;
        if let Some(topic) = self.args.dead_letter.as_deref()
            && info.config(DEAD_LETTER_TOPIC) != self.args.dead_letter
        {
            self.asked(|| admin.queue(queue, &format!("{DEAD_LETTER_TOPIC}={topic}")))?;
        }
        let lock = info
            .config(LOCK_CONFIG)
            .map_or(DEFAULT_LOCK, Duration::from_millis);
        let (exit_sender, exits) = mpsc::channel();
        let worker = Worker {
            signals: self.args.exec.is_some().then(catch_signals).transpose()?,
            run: self,
            admin,
            queue,
            options: format!("on_close=release lock={}{from}", lock.as_millis()),
            offline: None,
            lock,
            may_renew: info.config(RENEW_CONFIG).unwrap_or(true),
            delivery_limit: info.config(LIMIT_CONFIG).unwrap_or(u32::MAX),
            renewed_at: Instant::now(),
            hasher: RandomState::new(),
            running: BTreeMap::new(),
            unacknowledged: Vec::new(),
            orphans: BTreeMap::new(),
            exit_sender,
            exits,
            signalled_at: None,
            result: None,
        };
        worker.work()
    }
}

fn catch_signals() -> Result<UnixStream, Failure> {
    signals::catch_stops()
        .and_then(|socket| socket.set_nonblocking(true).map(|()| socket))
        .map_err(|error| Failure::Failed(format!("cannot catch signals: {error}")))
}

fn is_lock_lost(error: &Error) -> bool {
    matches!(error, Error::Refused(refusal) if refusal.word == "NOT_ACQUIRED")
}

impl Worker<'_, '_> {
    fn work(mut self) -> Result<(), Stop> {
        loop {
            self.collect_exits();
            self.check_signals()?;
            if let Err(stop) = check_reader() {
                self.stop(Err(stop));
            }
            let step = self.step();
            if self.running.is_empty()
                && let Some(result) = self.result.take()
            {
                return result.and(step.map_err(Stop::from));
            }
            match step {
                Ok(()) => self.run.outage = None,
                Err(error) => {
                    self.offline = None;
                    if let Err(stop) = self.run.try_again(error) {
                        self.stop(Err(stop));
                    }
                }
            }
        }
    }

    fn step(&mut self) -> Result<(), Error> {
        self.acknowledge().and(self.renew())?;
        if self.capacity() > 0 {
            self.take()?;
            self.acknowledge()?;
        } else if self.running.is_empty() {
            self.stop(Ok(()));
        }
        Ok(())
    }

    /// Takes no more records. The first failure is the one to report.
    fn stop(&mut self, result: Result<(), Stop>) {
        self.result = Some(self.result.take().unwrap_or(Ok(())).and(result));
    }

    /// How many records it can start now.
    fn capacity(&self) -> u64 {
        // A record on its last delivery may have killed earlier workers, and must not take others along.
        let mut leases = self.running.values().filter_map(|job| job.lease.as_ref());
        let has_suspect =
            self.delivery_limit > 2 && leases.any(|lease| lease.delivery >= self.delivery_limit);
        let slots = match self.run.args.exec {
            _ if self.result.is_some() || has_suspect => 0,
            Some(_) => u64::from(self.run.args.jobs).saturating_sub(self.running.len() as u64),
            None => PRINT_BATCH,
        };
        slots.min(self.run.left.unwrap_or(u64::MAX))
    }

    fn report(&self, id: JobId, message: &str) {
        self.run.progress.tell(&format!(
            "{}/{} offset {}: {message}",
            self.run.topic, id.partition, id.offset
        ));
    }

    fn check_signals(&mut self) -> Result<(), Failure> {
        if self
            .signals
            .as_ref()
            .is_none_or(|mut socket| socket.read(&mut [0; 64]).is_err())
        {
            return Ok(());
        }
        self.stop(Ok(()));
        let jobs = counted(self.running.len(), "running job");
        match self.signalled_at {
            _ if self.running.is_empty() => {}
            None => {
                self.signalled_at = Some(Instant::now());
                self.run.progress.tell(&format!(
                    "waiting for {jobs}; repeat the signal to stop now"
                ));
            }
            Some(first) if first.elapsed() < SIGNAL_DEBOUNCE => {}
            Some(_) => {
                for job in self.running.values() {
                    // It may just have ended.
                    let _ = kill_process_group(job.group, Signal::TERM);
                }
                return Err(Failure::Failed(format!("terminated {jobs}")));
            }
        }
        Ok(())
    }

    /// Handles the jobs that have ended, and waits for one if there is nothing else to do.
    fn collect_exits(&mut self) {
        if self.running.is_empty() {
            return;
        }
        let mut wait = if self.capacity() == 0 {
            POLL
        } else {
            Duration::ZERO
        };
        while let Ok((id, outcome)) = self.exits.recv_timeout(std::mem::take(&mut wait)) {
            let lease = self.running.remove(&id).and_then(|job| job.lease);
            self.complete(id, lease, outcome);
        }
        self.run.heard = Instant::now();
    }

    fn complete(&mut self, id: JobId, lease: Option<Lease>, outcome: Outcome) {
        if let Outcome::Unrunnable(reason) = &outcome {
            let message = format!(
                "cannot run the command of --exec ({reason}); check that it exists and is executable"
            );
            self.stop(Err(Failure::Failed(message).into()));
        }
        match (lease, outcome) {
            (Some(lease), outcome) => self.unacknowledged.push((id, lease, outcome)),
            (None, Outcome::Failed(reason) | Outcome::Unrunnable(reason)) => {
                self.report(id, &reason);
            }
            (None, outcome) => drop(self.orphans.insert(id, (outcome, Instant::now()))),
        }
    }

    fn take(&mut self) -> Result<(), Error> {
        if self.offline.is_none() {
            let topic = self.run.topic;
            for partition in self.offline.insert(self.admin.offline_partitions(topic)?) {
                self.run
                    .report_skip(&Error::skipped_offline(topic, *partition));
            }
        }
        let follow = self.run.args.follow;
        let wait = if follow && self.running.is_empty() {
            self.run.wait()
        } else {
            BUSY_POLL
        };
        let options = format!("max={} {}", self.capacity(), self.options);
        let (leases, records) = match self.admin.take(self.queue, self.run.topic, wait, &options) {
            Err(error) if follow && error.is_refusal(ErrorCode::UnknownTopic) => {
                std::thread::sleep(wait);
                return self.idle();
            }
            result => result?,
        };
        if leases.is_empty() {
            return self.idle();
        }
        self.orphans
            .retain(|_, (_, since)| since.elapsed() < ADOPTION_WINDOW);
        let started = records
            .iter()
            .zip(leases)
            .try_for_each(|(record, lease)| self.start(&record, lease));
        if let Err(stop) = started.and_then(|()| self.run.flush()) {
            // They may not have been printed. Closing the connection releases them.
            self.unacknowledged.clear();
            self.stop(Err(stop));
        }
        Ok(())
    }

    /// Decides whether to continue after an empty `TAKE`.
    fn idle(&mut self) -> Result<(), Error> {
        // Other workers have them. If they come back later, an operator may have rewound the queue.
        self.orphans.clear();
        if !self.running.is_empty() {
            return Ok(());
        }
        if !self.run.args.follow {
            let rows = self.admin.queue(self.queue, "")?.partitions;
            let offline = self.offline.as_deref().unwrap_or_default();
            if rows
                .iter()
                .filter(|row| !offline.contains(&row.partition))
                .all(|row| row.topic != self.run.topic || row.ready + row.delayed == 0)
            {
                self.stop(Ok(()));
                return Ok(());
            }
        }
        if let Err(failure) = self.run.check_patience() {
            self.stop(Err(failure.into()));
        }
        Ok(())
    }

    fn start(&mut self, record: &Fetched<'_>, lease: Lease) -> Result<(), Stop> {
        let id = JobId {
            partition: record.partition,
            offset: record.offset,
            content_hash: self
                .hasher
                .hash_one((record.timestamp, record.key, record.value)),
        };
        if let Some(job) = self.running.get_mut(&id) {
            job.lease = Some(lease);
        } else if let Some((outcome, _)) = self.orphans.remove(&id) {
            self.complete(id, Some(lease), outcome);
        } else if let Some(script) = &self.run.args.exec {
            if let Some(key) = record.key.filter(|key| key.len() > KEY_BYTES_MAX) {
                self.report(
                    id,
                    &format!(
                        "MINI_BROKER_KEY is unset: the key has {}, more than {KEY_BYTES_MAX}",
                        counted(key.len(), "byte")
                    ),
                );
            }
            self.run.left = self.run.left.map(|left| left.saturating_sub(1));
            let sender = self.exit_sender.clone();
            match exec::spawn(script, record, lease.delivery, move |outcome| {
                drop(sender.send((id, outcome)));
            }) {
                Ok(group) => drop(self.running.insert(
                    id,
                    Running {
                        group,
                        lease: Some(lease),
                    },
                )),
                Err(error) => {
                    self.complete(id, Some(lease), Outcome::Unrunnable(error.to_string()));
                }
            }
        } else {
            self.run.print(record)?;
            self.complete(id, Some(lease), Outcome::Done);
        }
        Ok(())
    }

    /// Sends the outcomes of completed jobs. Those that fail are kept for the next attempt.
    fn acknowledge(&mut self) -> Result<(), Error> {
        if self.unacknowledged.is_empty() {
            return Ok(());
        }
        self.reject_exhausted()?;
        let requests: Vec<_> = self
            .unacknowledged
            .iter()
            .map(|(_, lease, outcome)| request(lease, outcome))
            .collect();
        let responses = self.admin.pipeline(&requests)?;
        let (mut result, mut lost) = (Ok(()), 0);
        for ((id, lease, outcome), response) in std::mem::take(&mut self.unacknowledged)
            .into_iter()
            .zip(responses)
        {
            match response {
                Ok(()) => self.acknowledged(id, lease.delivery, &outcome),
                Err(error) if is_lock_lost(&error) => {
                    lost += 1;
                    self.complete(id, None, outcome);
                }
                Err(error) => {
                    self.unacknowledged.push((id, lease, outcome));
                    result = Err(error);
                }
            }
        }
        self.report_lost_locks(lost);
        result
    }

    /// A release would give them up too, but their dead letters would lack the reason.
    fn reject_exhausted(&mut self) -> Result<(), Error> {
        for (_, Lease { delivery, .. }, outcome) in &mut self.unacknowledged {
            let Outcome::Failed(reason) = outcome else {
                continue;
            };
            // An operator may raise the limit during an outage.
            self.delivery_limit = self
                .admin
                .queue(self.queue, "")?
                .config(LIMIT_CONFIG)
                .unwrap_or(u32::MAX);
            if *delivery >= self.delivery_limit {
                *outcome = Outcome::Rejected(format!("{reason} in delivery {delivery}, the last"));
            }
        }
        Ok(())
    }

    fn acknowledged(&mut self, id: JobId, delivery: u32, outcome: &Outcome) {
        let message = match outcome {
            Outcome::Done => return,
            Outcome::Rejected(reason) => format!("{reason}; rejected"),
            Outcome::Failed(reason) => format!(
                "{reason}; retrying in {} s",
                retry_delay(delivery).as_secs()
            ),
            Outcome::Unrunnable(reason) => format!("{reason}; released"),
        };
        self.report(id, &message);
        if !self.run.args.follow && matches!(outcome, Outcome::Rejected(_)) {
            self.run.skips += 1;
        }
    }

    fn renew(&mut self) -> Result<(), Error> {
        if !self.may_renew || self.renewed_at.elapsed() < self.lock / 3 {
            return Ok(());
        }
        let leases = self.running.values().filter_map(|job| job.lease.as_ref());
        let requests: Vec<_> = leases
            .map(|lease| format!("RENEW {} lock={}", lease.receipt, self.lock.as_millis()))
            .collect();
        let (sent_at, mut lost) = (Instant::now(), 0);
        let held = self.running.values_mut().filter(|job| job.lease.is_some());
        if !requests.is_empty() {
            for (job, response) in held.zip(self.admin.pipeline(&requests)?) {
                match response {
                    Err(error) if is_lock_lost(&error) => {
                        lost += 1;
                        job.lease = None;
                    }
                    response => drop(response?),
                }
            }
        }
        self.renewed_at = sent_at;
        self.report_lost_locks(lost);
        Ok(())
    }

    fn report_lost_locks(&self, count: usize) {
        if count > 0 {
            self.run.progress.tell(&format!(
                "lost the lock on {}, which may be delivered again",
                counted(count, "record")
            ));
        }
    }
}

fn request(Lease { receipt, delivery }: &Lease, outcome: &Outcome) -> String {
    match outcome {
        Outcome::Done => format!("ACCEPT {receipt}"),
        Outcome::Rejected(reason) => format!("REJECT {receipt} {reason}"),
        Outcome::Failed(_) => format!(
            "RELEASE {receipt} delay={}",
            retry_delay(*delivery).as_millis()
        ),
        Outcome::Unrunnable(_) => format!("RELEASE {receipt} count=no"),
    }
}
