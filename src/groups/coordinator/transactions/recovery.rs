//! Reconciles the stored states with the transactions that are open in the logs.
//!
//! An open transaction is completed if its id has a decision for it, stays open if its epoch is current, and is aborted otherwise.

use std::collections::HashMap;
use std::rc::Rc;

use super::STATE;
use super::replay::{StoredState, StoredStates, writing_producers};
use crate::api::{Now, PartitionKey, RequestError};
use crate::groups::coordinator::Coordinator;

use crate::groups::transactions::{Transaction, generated_id};
use crate::record::{ProducerEpoch, TxnOutcome};
use crate::store::StateLog;

/// The transactional id of each producer id.
type Owners = HashMap<i64, Rc<str>>;

impl Coordinator<'_> {
    /// Replaces all transactions. The committed offsets are restored already.
    pub(in crate::groups) fn restore_transactions(&mut self, states: StoredStates, now: Now) {
        let old = self.transactions.unload();
        let mut owners = Owners::new();
        let writing = writing_producers(self.store);
        for StoredState {
            id,
            mut txn,
            updated_ms,
        } in states.by_id
        {
            self.expect_markers(&txn);
            txn.keep_connection(old.get(&id));
            owners.insert(txn.producer.id, Rc::clone(&id));
            let (decision, has_offsets) = (txn.decision, !txn.offsets.is_empty());
            let (current, lacks_markers) = (txn.producer, !txn.partitions.is_empty());
            let since_ms = if txn.is_ongoing() {
                txn.started_ms
            } else {
                updated_ms
            };
            let elapsed_ms = self.store.context().idle_ms(since_ms);
            self.transactions.insert(&id, txn, elapsed_ms, now);
            let Some(decision) = decision else { continue };
            owners.insert(decision.producer.id, Rc::clone(&id));
            // A transaction begins only after the previous one is complete. Were that one left pending, `adopt` would abort the new batches as orphans.
            let has_successor = current != decision.producer && writing.contains(&current);
            if !has_successor && (has_offsets || lacks_markers || states.before_gap.contains(&id)) {
                // The decision is stored again first: this start may have failed to sync it.
                self.transactions.update(&id, now, |_| {});
            } else {
                self.transactions.settle(&id);
            }
        }
        self.transactions.drop_offsets(|place| {
            self.store.topics().find(place.topic.as_bytes()).is_none()
                && !self.store.unserved().contains_key(place.topic)
        });
        self.raise_epochs(&owners, now);
        for key in self.store.partitions().keys() {
            let log = self.store.logs().log(key).into_iter();
            let open = log.flat_map(crate::storage::Log::open_transactions);
            for open in open.collect::<Vec<_>>() {
                self.adopt(key, open.producer, &owners, now);
            }
        }
        for id in &states.untraceable {
            // Producer ids are random, so any shift gives an unused one.
            self.transactions
                .fence(id, now.wall_ms, "its state may be damaged", now);
        }
        if let Some(rollback) = self.store.rollback().pending() {
            self.rewind_staged_offsets(now);
            if let Some(shift) = rollback.producer_id_shift {
                self.transactions.fence_all(shift, rollback.reason, now);
            }
        }
    }

    /// Makes a stored transaction end with a marker in each of its damaged partitions.
    fn expect_markers(&mut self, txn: &Transaction) {
        let producer = txn.decision.map_or(txn.producer, |it| it.producer);
        for (topic, number) in &txn.partitions {
            if let Some(key) = self.store.logs().partition_key(topic, *number) {
                self.store.expect_marker(key, producer);
            }
        }
    }

    /// Like a committed offset, a staged one moves back if its log has lost the records before it.
    fn rewind_staged_offsets(&mut self, now: Now) {
        let store = &*self.store;
        for id in self.transactions.open_ids().cloned().collect::<Vec<_>>() {
            self.transactions.update(&id, now, |txn| {
                for (key, staged) in &mut txn.offsets {
                    let place = key.place();
                    if let Some(key) = store.logs().partition_key(place.topic, place.partition)
                        && let Some(log) = store.logs().log(key).filter(|log| !log.is_offline())
                    {
                        staged.commit.offset = staged.commit.offset.min(log.written_offset());
                    }
                }
            });
        }
    }

    /// Makes the states of all transactions durable now, whatever the fsync policy.
    pub(crate) fn sync_transactions(&mut self, now: Now) -> Result<(), RequestError> {
        self.store_changed_transactions(now)?;
        self.store.sync_state(STATE, StateLog::END, now)
    }

    /// After a power cut under `--fsync never`, a log may know a later epoch than the state does, and would refuse the id's next producers.
    fn raise_epochs(&mut self, owners: &Owners, now: Now) {
        let logs = self.store.partitions().iter().map(|found| &found.log);
        for (seen, ..) in logs.flat_map(crate::storage::Log::active_producers) {
            let Some(id) = owners.get(&seen.id) else {
                continue;
            };
            let current = self.transactions.get(id).map(|txn| txn.producer);
            if current.is_some_and(|current| current.id == seen.id && current.epoch < seen.epoch) {
                self.transactions.update(id, now, |txn| {
                    txn.decide(TxnOutcome::Abort);
                    txn.producer = seen;
                    txn.bump_epoch();
                });
            }
        }
    }

    /// Makes sure that some id will end a transaction that is open in a partition.
    fn adopt(&mut self, key: PartitionKey, producer: ProducerEpoch, owners: &Owners, now: Now) {
        let (topic, number) = self.store.logs().place(key);
        let partition = (Rc::from(topic), number);
        let owner = owners.get(&producer.id).filter(|id| {
            self.transactions
                .get(id)
                .is_some_and(|txn| match txn.decision {
                    Some(decision) => decision.producer == producer,
                    None => txn.producer == producer && !txn.has_stale_decision,
                })
        });
        let id = owner.cloned().unwrap_or_else(|| generated_id(producer));
        if self.transactions.get(&id).is_none() {
            log::info!(
                "aborting a transaction without an owner: producer={} topic={topic} partition={number}",
                producer.id
            );
            let mut orphan = Transaction::new(producer, 0);
            orphan.is_transient = true;
            orphan.begin(now.wall_ms);
            orphan.decide(TxnOutcome::Abort);
            self.transactions.insert(&id, orphan, 0, now);
        }
        self.transactions.update(&id, now, |txn| {
            if txn.decision.is_none() {
                txn.begin(now.wall_ms);
            }
            txn.partitions.insert(partition);
        });
    }
}
