//! How a flush stores transactions. All ids of a turn share each step and its sync:
//!
//! 1. The data of ending transactions is stored. Usually an earlier turn did that.
//! 2. The state records are stored. A record with a decision is the commit point: a start completes it.
//! 3. Markers and offsets are appended, and stored by the ordinary flush. Markers beyond the work budget follow in later turns.
//! 4. Records that held offsets are stored again without them, so that no start overwrites a later commit.
//!
//! "Stored" means synced, except under `--fsync never`, where the order of the writes covers a killed process. If a state log fails,
//! the remaining steps are left to the reload.

use std::rc::Rc;

use super::{STATE, ends};
use crate::api::word::escape;
use crate::api::{ErrorCode, Now, PartitionKey, RequestError, quoted};
use crate::groups::coordinator::Coordinator;
use crate::groups::coordinator::offsets_topic::OFFSETS;
use crate::groups::transactions::{Decision, MarkerPass};
use crate::record::TxnOutcome;

use crate::util::clock::{Clock, ManualClock};

use crate::util::work::Budget;

/// An id on its way through a flush.
#[derive(Debug)]
pub(crate) struct Settling {
    id: Rc<str>,
    decision: Option<Decision>,
    /// The partitions of the decision that this flush attends to.
    keys: Vec<PartitionKey>,
    pass: Option<MarkerPass>,
    /// The first failure of a marker.
    error: Option<RequestError>,
}

impl Settling {
    fn note(&mut self, result: Result<(), RequestError>) {
        self.error = self.error.take().or(result.err());
    }
}

impl Coordinator<'_> {
    /// Steps 1 and 2, and the appends of step 3.
    pub(crate) fn write_transactions(&mut self, clock: &dyn Clock) -> Vec<Settling> {
        let due = self
            .transactions
            .next_deadline()
            .filter(|_| self.store.logs().state_error().is_none());
        if due.is_none_or(|due| due > clock.now().mono) {
            return Vec::new();
        }
        let now = clock.now();
        if let Err(error) = self.store.check_owner(now) {
            self.store.fail_state(STATE.topic, error);
            return Vec::new();
        }
        self.transactions.expire(now);
        let ids = self.transactions.due(now.mono).into_iter();
        let mut all: Vec<_> = ids.map(|id| self.settling(id)).collect();
        for settling in &mut all {
            let unsettled = self.transactions.unsettled.get_mut(&settling.id);
            settling.pass = unsettled.and_then(|unsettled| unsettled.pass.take());
            if settling.pass.is_none() {
                self.store_data(settling, clock);
            }
        }
        if self.store_records(&all, clock).is_err() {
            return Vec::new();
        }
        for settling in &mut all {
            if let (Some(decision), None) = (settling.decision, &settling.pass) {
                self.apply_decision(settling, decision);
            }
        }
        self.append_markers(&mut all, now);
        all
    }

    fn settling(&self, id: Rc<str>) -> Settling {
        let decision = self.transactions.get(&id).and_then(|txn| txn.decision);
        Settling {
            id,
            decision,
            keys: Vec::new(),
            pass: None,
            error: None,
        }
    }

    /// Takes steps 1 and 2 now, for a deletion of staged offsets whose response does not wait for the flush.
    pub(in crate::groups) fn store_changed_transactions(
        &mut self,
        now: Now,
    ) -> Result<(), RequestError> {
        self.store.logs().check_state_logs()?;
        let changed = self
            .transactions
            .unsettled
            .iter()
            .filter(|(_, unsettled)| unsettled.is_dirty);
        let mut all: Vec<_> = changed
            .map(|(id, _)| self.settling(Rc::clone(id)))
            .collect();
        if all.is_empty() {
            return Ok(());
        }
        let clock = ManualClock::new(now);
        for settling in &mut all {
            self.store_data(settling, &clock);
        }
        self.store_records(&all, &clock)
    }

    /// Step 1. A batch that fails here was never acknowledged, so the decision does not depend on it.
    fn store_data(&mut self, settling: &mut Settling, clock: &dyn Clock) {
        if settling.decision.is_none() {
            return;
        }
        let last_error = self.transactions.last_error(&settling.id);
        let is_full = last_error.is_some_and(|error| error.code == ErrorCode::DiskFull);
        settling.keys = self.txn_partitions(&settling.id);
        self.store
            .store_transactional(&settling.keys, is_full, clock);
    }

    /// The partitions of an id's transaction that still exist.
    fn txn_partitions(&self, id: &str) -> Vec<PartitionKey> {
        let txn = self.transactions.get(id).into_iter();
        txn.flat_map(|txn| &txn.partitions)
            .filter_map(|(topic, number)| self.store.logs().partition_key(topic, *number))
            .collect()
    }

    /// Steps 2 and 4.
    fn store_records(&mut self, all: &[Settling], clock: &dyn Clock) -> Result<(), RequestError> {
        self.store.logs().check_state_logs()?;
        let records = all
            .iter()
            .filter_map(|Settling { id, .. }| Some((id, self.transactions.take_record(id)?)));
        let records: Vec<_> = records.collect();
        if records.is_empty() && !all.is_empty() {
            return Ok(());
        }
        let now = clock.now();
        // Before the records, whose sync they share: an id may be in use again.
        for id in std::mem::take(&mut self.transactions.tombstones) {
            if self.store.topics().named(STATE.topic.as_bytes()).is_some() {
                self.store
                    .append_state(STATE, &escape(id.as_bytes()), None, &[], now)?;
            }
        }
        for (id, value) in &records {
            let (key, txn) = (escape(id.as_bytes()), self.transactions.get(id));
            let headers = txn.map_or_else(Vec::new, |txn| ends::header(self.store.logs(), txn));
            self.store
                .append_state(STATE, &key, Some(value), &headers, now)?;
        }
        if records.is_empty() {
            return Ok(());
        }
        self.store.store_state(STATE, clock)
    }

    /// Old and new decisions have a budget each, so that a large transaction neither starves nor delays the small ones.
    /// One partition that fails does not hold back the others.
    fn append_markers(&mut self, all: &mut [Settling], now: Now) {
        let passes = all.iter_mut().filter_map(|settling| {
            Some((
                settling.pass.as_mut()?,
                settling.decision?,
                &mut settling.keys,
            ))
        });
        let mut passes: Vec<_> = passes.collect();
        passes.sort_by_key(|(pass, ..)| (pass.first_turn, pass.partitions.len()));
        let new = passes
            .split_off(passes.partition_point(|(pass, ..)| pass.first_turn < self.store.turn()));
        for passes in [passes, new] {
            let budget = Budget::new(self.transactions.marker_work.unwrap_or(usize::MAX));
            for (pass, decision, keys) in passes {
                let Decision {
                    producer,
                    marker_epoch,
                    outcome,
                } = decision;
                while !budget.is_spent()
                    && let Some(key) = pass.partitions.next()
                {
                    keys.push(key);
                    let appended =
                        self.store
                            .append_marker(key, producer, marker_epoch, outcome, now);
                    if let Err(error) = appended {
                        pass.error.get_or_insert(error);
                    }
                }
            }
        }
    }

    /// Begins step 3. The offsets come first, so nobody who sees the output can find its input unconsumed.
    fn apply_decision(&mut self, settling: &mut Settling, decision: Decision) {
        settling.pass = Some(MarkerPass {
            first_turn: self.store.turn(),
            partitions: std::mem::take(&mut settling.keys).into_iter(),
            error: None,
        });
        if decision.outcome == TxnOutcome::Abort {
            return;
        }
        self.transactions
            .retain_offsets(&settling.id, |place, staged| {
                if !std::mem::replace(&mut staged.is_obsolete, true) {
                    self.groups
                        .committed
                        .commit_checked(place, staged.commit.clone());
                    self.groups.overrule(place, self.store.turn());
                    self.groups.contest(place);
                }
                true
            });
    }

    /// After the ordinary flush: checks step 3, takes step 4, and settles the ids that had no failure.
    pub(crate) fn settle_transactions(&mut self, mut all: Vec<Settling>, clock: &dyn Clock) {
        if self.settle_offsets(&all, clock).is_err() {
            return;
        }
        for settling in &mut all {
            let earlier = settling.pass.as_mut().and_then(|pass| pass.error.take());
            settling.note(earlier.map_or(Ok(()), Err));
            settling.pass.take_if(|pass| pass.partitions.len() == 0);
            if settling.pass.is_none() {
                settling.note(self.check_txn_topics(&settling.id));
            }
            settling.note(self.check_markers(settling));
        }
        for Settling {
            id, error, pass, ..
        } in all
        {
            if pass.is_none() && error.is_none() {
                self.transactions.settle(&id);
                continue;
            }
            let name = quoted(id.as_bytes());
            let unsettled = self.transactions.unsettled.entry(id).or_default();
            if let Some(pass) = pass {
                unsettled.pass = Some(MarkerPass { error, ..pass });
            } else if let Some(error) = error {
                if unsettled.error.is_none() {
                    log::error!("transaction={name} is pending and will be retried: {error}");
                }
                unsettled.error = Some(error);
            }
        }
    }

    /// Fails if a decision names a topic that could not be opened.
    fn check_txn_topics(&self, id: &str) -> Result<(), RequestError> {
        let decided = self
            .transactions
            .get(id)
            .filter(|txn| txn.decision.is_some());
        let mut partitions = decided.into_iter().flat_map(|txn| &txn.partitions);
        partitions.try_for_each(|(topic, _)| self.store.logs().check_served(topic.as_bytes()))
    }

    /// Fails unless the markers of this flush are stored.
    fn check_markers(&self, settling: &Settling) -> Result<(), RequestError> {
        let Some(decision) = settling.decision else {
            return Ok(());
        };
        let mut keys = settling.keys.iter();
        keys.try_for_each(|&key| self.store.check_marker(key, decision.producer))
    }

    /// Step 4: drops the staged offsets that this flush committed, or replaced by a plain commit.
    fn settle_offsets(&mut self, all: &[Settling], clock: &dyn Clock) -> Result<(), RequestError> {
        for Settling { id, .. } in all {
            let txn = self.transactions.get(id);
            if txn.is_some_and(|txn| txn.offsets.values().any(|staged| staged.is_obsolete)) {
                self.store.store_state(OFFSETS, clock)?;
                self.transactions
                    .retain_offsets(id, |_, staged| !staged.is_obsolete);
            }
        }
        self.store_records(all, clock)
    }
}
