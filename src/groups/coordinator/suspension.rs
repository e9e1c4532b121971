//! Loads the state of the coordinators: at startup, and after a failure of a state log.
//!
//! After a failed write, memory and disk may differ in any key. The coordinators are then *suspended*: offsets, queues and transactions
//! refuse every change, and their timers stop. Once the logs can be written again, that state is dropped and loaded as at startup, so
//! clients see the effects of a restart without losing their connections. Only the members of groups stay in memory, and are stored later.

use std::time::Duration;

use super::offsets_topic::OFFSETS;
use super::transactions::STATE;
use crate::api::Now;
use crate::configs::{GroupDefaults, keys};
use crate::groups::coordinator::Coordinator;
use crate::groups::state::Groups;
use crate::groups::state::classic::SessionTimeouts;
use crate::groups::transactions::Transactions;
use crate::storage::FsyncPolicy;
use crate::store::{Store, errors};
use crate::util::clock::{Clock, earliest, stopwatch};

/// The interval at which suspended coordinators try to resume.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// A disk that keeps filling up must not keep the loop busy with reloads, so the next one waits this many times the duration of the last.
const RELOAD_PAUSE_FACTOR: u32 = 10;

/// The timing of a suspension, by the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct Suspension {
    /// The next attempt to resume. `None` until a flush has refused the requests that were in flight at the failure.
    resume_at: Option<Duration>,
    /// No reload begins before this.
    pause_end: Duration,
}

impl Suspension {
    /// The next timer of offsets, queues and transactions. During a suspension there is only the attempt to resume.
    #[inline]
    pub(crate) fn state_deadline(
        &self,
        store: &Store,
        groups: &Groups,
        transactions: &Transactions,
    ) -> Option<Duration> {
        if store.logs().state_error().is_some() {
            return Some(self.resume_at.unwrap_or_default());
        }
        let timers = [
            transactions.next_deadline(),
            groups.shares.next_deadline(),
            groups.expiry_due(),
        ];
        earliest(&timers)
    }
}

impl Coordinator<'_> {
    /// Startup. Whatever is readable is served, even if the coordinators begin suspended.
    pub(crate) fn load(&mut self, is_clean: bool, now: Now) {
        let settings = self.store.logs().in_force(None);
        let delay_ms = settings.number(keys::INITIAL_REBALANCE_DELAY_MS);
        self.groups.classic.initial_delay = Duration::from_millis(delay_ms.unsigned_abs());
        self.groups.classic.session_timeouts = SessionTimeouts::new(settings);
        self.groups.configs.defaults = GroupDefaults::of(self.store.logs().in_force(None).broker);
        self.transactions.max_timeout_ms = settings.number(keys::TRANSACTION_MAX_TIMEOUT_MS);
        self.transactions.expiration_ms = settings.number(keys::TRANSACTIONAL_ID_EXPIRATION_MS);
        let (groups, transactions) = (self.replay_groups(), self.replay_transactions());
        let transactions = self.store.if_readable(STATE, transactions);
        if let Some((offsets, members)) = self.store.if_readable(OFFSETS, groups) {
            self.restore_offsets(offsets, Some(members), now);
            if self
                .store
                .topics()
                .named(OFFSETS.topic.as_bytes())
                .is_some()
            {
                let commits = self.groups.committed.count();
                log::info!(
                    "opened groups={} commits={commits}",
                    self.groups.group_count()
                );
            }
        } else {
            let may_need_rewinds = !is_clean && self.store.settings().fsync != FsyncPolicy::Always;
            self.groups.is_unloaded = true;
            self.store.set_unstored_rewinds(may_need_rewinds);
        }
        // Without the states, any open transaction may have been committed.
        if let Some(states) = transactions {
            self.restore_transactions(states, now);
        }
    }

    /// The end of a flush: begins a suspension if a state log has failed.
    pub(crate) fn suspend_coordinators(&mut self, clock: &dyn Clock) {
        let Some(failure) = self.store.state_failure() else {
            return;
        };
        if self.suspension.resume_at.is_some() {
            return;
        }
        log::error!(
            "offsets, queues and transactions cannot change until {} can be written: {}",
            failure.topic,
            failure.error
        );
        let now = clock.now();
        self.transactions.suspend(&failure.topic, now);
        for key in self.groups.shares.partition_keys() {
            self.store.waiters_mut().wake_all_queued(key);
        }
        self.schedule_resumption(now.mono);
    }

    fn schedule_resumption(&mut self, mono: Duration) {
        self.suspension.resume_at = Some(self.suspension.pause_end.max(mono + RETRY_INTERVAL));
    }

    /// The beginning of a flush. No response waits for a change then, because all were refused since the previous flush.
    pub(crate) fn resume_coordinators(&mut self, clock: &dyn Clock) {
        if self
            .suspension
            .resume_at
            .is_none_or(|due| due > clock.now().mono)
        {
            return;
        }
        let now = clock.now();
        let is_ending = self.transactions.has_ending(now.mono);
        let retried = self
            .store
            .retry_state(&[OFFSETS, STATE], is_ending, now, clock);
        if retried.is_ok() {
            let started = stopwatch(clock);
            self.reload(now);
            let took = stopwatch(clock).saturating_sub(started);
            self.suspension.pause_end = clock.mono() + took * RELOAD_PAUSE_FACTOR;
        }
        if self.store.logs().state_error().is_some() {
            self.schedule_resumption(clock.now().mono);
        } else {
            self.suspension.resume_at = None;
            log::info!("offsets, queues and transactions were reloaded, and can change again");
        }
    }

    /// Replaces the state in memory, unless a log cannot be read.
    fn reload(&mut self, now: Now) {
        let (log, error) = match (self.replay_groups(), self.replay_transactions()) {
            (Ok((offsets, members)), Ok(states)) => {
                let is_first = std::mem::take(&mut self.groups.is_unloaded);
                self.restore_offsets(offsets, is_first.then_some(members), now);
                return self.restore_transactions(states, now);
            }
            (Err(error), _) => (OFFSETS, error),
            (_, Err(error)) => (STATE, error),
        };
        let error = errors::of_system(&error);
        self.store.fail_state(log.topic, error);
    }
}
