//! Reconciles the stored states with the transactions that are open in the logs.
//!
//! An open transaction is completed if its id has a decision for it, stays open if its epoch is current, and is aborted otherwise.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::Path;
use std::rc::Rc;

use super::STATE;
use crate::api::word::unescape;
use crate::api::{Now, PartitionKey, RequestError, quoted};
use crate::broker::coordinator::Coordinator;
use crate::broker::registry::is_internal;
use crate::broker::store::Store;

use crate::broker::transactions::{Transaction, generated_id};
use crate::fs::Fs;
use crate::ordered::{CollectTree, SharedSort};
use crate::record::{ProducerEpoch, TxnOutcome};
use crate::storage::Error;
use crate::storage::data_dir::{cleaned_end, is_report};

/// The transactional id of each producer id.
type Owners = HashMap<i64, Rc<str>>;

/// What a replay of the state log has found.
pub(in crate::broker) struct StoredStates {
    /// The last state of each id, with the time of its record.
    by_id: Vec<(Rc<str>, Transaction, i64)>,
    /// The ids that may be in a transaction whose state damage has destroyed.
    untraceable: Vec<Rc<str>>,
}

impl<F: Fs> Coordinator<'_, F> {
    /// Replaces all transactions. The committed offsets are restored already.
    pub(in crate::broker) fn restore_transactions(&mut self, states: StoredStates, now: Now) {
        let old = self.transactions.unload();
        let mut owners = Owners::new();
        let writing = self.store.writing_producers();
        for (id, mut txn, updated_ms) in states.by_id {
            self.store.expect_markers(&txn);
            txn.keep_connection(old.get(&id));
            owners.insert(txn.producer.id, Rc::clone(&id));
            let (decision, has_offsets) = (txn.decision, !txn.offsets.is_empty());
            let (current, lacks_markers) = (txn.producer, !txn.partitions.is_empty());
            let since_ms = if txn.is_ongoing() {
                txn.started_ms
            } else {
                updated_ms
            };
            let elapsed_ms = self.store.context.idle_ms(since_ms);
            self.transactions.insert(&id, txn, elapsed_ms, now);
            let Some(decision) = decision else { continue };
            owners.insert(decision.producer.id, Rc::clone(&id));
            // A transaction begins only after the previous one is complete. Were that one left pending, `adopt` would abort the new batches as orphans.
            let has_successor =
                current != decision.producer && writing.contains(&(current.id, current.epoch));
            if !has_successor && (has_offsets || lacks_markers) {
                // The decision is stored again first: this start may have failed to sync it.
                self.transactions.update(&id, now, |_| {});
            } else {
                self.transactions.settle(&id);
            }
        }
        self.transactions.drop_offsets(|place| {
            self.store.topics.find(place.topic.as_bytes()).is_none()
                && !self.store.unserved.contains_key(place.topic)
        });
        self.raise_epochs(&owners, now);
        for key in self.store.partitions.keys() {
            let log = self.store.log(key).into_iter();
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
        if let Some(rollback) = self.store.rollback.pending {
            self.rewind_staged_offsets(now);
            if let Some(shift) = rollback.producer_id_shift {
                self.transactions.fence_all(shift, rollback.reason, now);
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
                    if let Some(key) = store.partition_key(place.topic, place.partition)
                        && let Some(log) = store.log(key).filter(|log| !log.is_offline())
                    {
                        staged.commit.offset = staged.commit.offset.min(log.written_offset());
                    }
                }
            });
        }
    }

    /// Makes the states of all transactions durable now, whatever the fsync policy.
    pub(in crate::broker) fn sync_transactions(&mut self, now: Now) -> Result<(), RequestError> {
        self.store_changed_transactions(now)?;
        let end = self.store.state_end_offset(STATE);
        self.store.sync_state(STATE, end, now)
    }

    pub(in crate::broker) fn replay_transactions(&mut self) -> Result<StoredStates, Error> {
        let mut states = HashMap::new();
        // The offsets since the last gap.
        let mut gapless = 0..0;
        let damaged_offset = self.store.replay_state(STATE, |store, stored| {
            if stored.offset != gapless.end {
                gapless.start = stored.offset;
            }
            gapless.end = stored.offset + 1;
            let key = stored.record.key.and_then(unescape);
            let id = key.as_deref().and_then(|key| std::str::from_utf8(key).ok());
            match (id, stored.record.value.map(Transaction::decode)) {
                (Some(id), None) => drop(states.remove(id)),
                (Some(id), Some(Some(mut txn))) => {
                    store.drop_finished(&mut txn);
                    states.insert(Rc::from(id), (txn, stored.record.timestamp, stored.offset));
                }
                _ => log::warn!(
                    "{} has an invalid record at offset {}",
                    STATE.topic,
                    stored.offset
                ),
            }
        })?;
        let mut states: Vec<_> = states.into_iter().collect();
        states.order_by(|(a, _), (b, _)| a.cmp(b));
        let store = &*self.store;
        let writing = store.writing_producers();
        let may_hide = |key: PartitionKey| store.may_hide(key) && !is_internal(store.place(key).0);
        let has_damaged_topic = store.partitions.keys().into_iter().any(may_hide);
        let end = store.state_end_offset(STATE);
        let gap_end = if gapless.end < end {
            end
        } else {
            gapless.start
        };
        let offline = store.check_all_online().err();
        let (mut by_id, mut untraceable) = (Vec::new(), Vec::new());
        for (id, (mut txn, updated_ms, offset)) in states {
            let precedes_damage = Some(offset) < damaged_offset;
            if let Some(offline) = &offline
                && (precedes_damage || offset < gap_end && store.is_repaired_gap(gap_end)?)
            {
                check_offline_commit(offline, &id, &txn)?;
            }
            let is_writing = writing.contains(&(txn.producer.id, txn.producer.epoch));
            let may_have_next = txn.has_stale_decision && is_writing && !txn.is_transient;
            // The damage may have destroyed the beginning of this id's next transaction.
            if precedes_damage && !txn.is_transient {
                store.check_outdated_commit(&id, &mut txn, &writing)?;
                if has_damaged_topic || may_have_next {
                    untraceable.push(Rc::clone(&id));
                }
            } else if may_have_next && offset < gap_end && store.is_repaired_gap(gap_end)? {
                log::warn!(
                    "aborting the open transaction of {}, because a repair may have given up its state; if it was committed, produce its records again",
                    quoted(id.as_bytes())
                );
                if let Some(decision) = &mut txn.decision {
                    decision.outcome = TxnOutcome::Abort;
                }
                txn.offsets.clear();
                untraceable.push(Rc::clone(&id));
            }
            by_id.push((id, txn, updated_ms));
        }
        Ok(StoredStates { by_id, untraceable })
    }

    /// After a power cut under `--fsync never`, a log may know a later epoch than the state does, and would refuse the id's next producers.
    fn raise_epochs(&mut self, owners: &Owners, now: Now) {
        let logs = self.store.partitions.iter().map(|found| &found.log);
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
        let (topic, number) = self.store.place(key);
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

/// Refuses a commit that may be outdated while a topic is offline. That topic may hold the
/// producer's next transaction, which would take this outcome once the topic is back.
fn check_offline_commit(offline: &RequestError, id: &str, txn: &Transaction) -> Result<(), Error> {
    let outcome = txn.decision.map(|decision| decision.outcome);
    if outcome != Some(TxnOutcome::Commit) || !txn.has_stale_decision || txn.is_transient {
        return Ok(());
    }
    let reason = io::Error::other(format!(
        "the last state of {} may be lost, and its transaction may be open in an offline topic: {}",
        quoted(id.as_bytes()),
        offline.message
    ));
    Err(Error::io("replay", Path::new(STATE.topic))(reason))
}

impl<F: Fs> Store<F> {
    /// Whether damage may hide batches. Once repaired, they would lack a marker, and be aborted or
    /// take the outcome of their producer's next transaction.
    fn may_hide(&self, key: PartitionKey) -> bool {
        self.log(key)
            .is_some_and(crate::storage::Log::may_hide_transactions)
    }

    /// The producer ids and epochs that have open transactions in the logs.
    fn writing_producers(&self) -> HashSet<(i64, i16)> {
        let open = self
            .partitions
            .iter()
            .flat_map(|found| found.log.open_transactions());
        open.map(|open| (open.producer.id, open.producer.epoch))
            .collect()
    }

    /// Whether a repair has left the gap before this offset of the state log. An interrupted
    /// compaction also leaves gaps in the dirty part, so a repair's report must exist too.
    fn is_repaired_gap(&self, offset: i64) -> Result<bool, Error> {
        let root = &self.settings.data_dir;
        if offset <= cleaned_end(&self.fs, &root.join(format!("{}-0", STATE.topic))) {
            return Ok(false);
        }
        let files = self.fs.read_dir(root).map_err(Error::io("list", root))?;
        Ok(files
            .iter()
            .any(|file| !file.is_dir && file.name.to_str().is_some_and(is_report)))
    }

    /// Keeps the markers of a stored commit from ending the producer's next transaction.
    ///
    /// # Errors
    /// Open batches may belong to either transaction.
    fn check_outdated_commit(
        &self,
        id: &str,
        txn: &mut Transaction,
        writing: &HashSet<(i64, i16)>,
    ) -> Result<(), Error> {
        let Some(commit) = txn.decision.filter(|it| it.outcome == TxnOutcome::Commit) else {
            return Ok(());
        };
        let is_damaged = |(topic, number): &(Rc<str>, u32)| {
            self.partition_key(topic, *number)
                .is_some_and(|key| self.may_hide(key))
        };
        // An intact partition without its marker shows that no other transaction has begun.
        let may_be_hidden = txn.partitions.iter().all(is_damaged);
        let is_open = writing.contains(&(commit.producer.id, commit.producer.epoch));
        if is_open && (txn.has_stale_decision || may_be_hidden) {
            let reason = io::Error::other(format!(
                "damage hides whether the open transaction of {} was committed; stop the broker and run `mini-broker repair` with --from BACKUP, or without it to abort that transaction",
                quoted(id.as_bytes())
            ));
            return Err(Error::io("replay", Path::new(STATE.topic))(reason));
        }
        if may_be_hidden {
            txn.partitions.clear();
        }
        Ok(())
    }

    /// Makes a stored transaction end with a marker in each of its damaged partitions.
    fn expect_markers(&mut self, txn: &Transaction) {
        let producer = txn
            .decision
            .map_or(txn.producer, |decision| decision.producer);
        for (topic, number) in &txn.partitions {
            if let Some(key) = self.partition_key(topic, *number)
                && let Some(found) = self.partitions.get_mut(key)
                && (found.log.may_hide_transactions() || found.log.is_offline())
            {
                found.log.expect_marker(producer);
            }
        }
    }

    /// Drops the finished parts of a decided transaction. The record of an idle id still lists them, and they count against no limit.
    fn drop_finished(&self, txn: &mut Transaction) {
        let Some(decision) = txn.decision else { return };
        txn.groups.clear();
        if decision.outcome == TxnOutcome::Abort {
            txn.offsets.clear();
        }
        let is_unfinished = |(topic, number): &(Rc<str>, u32)| {
            self.check_served(topic.as_bytes()).is_err()
                || self.partition_key(topic, *number).is_some_and(|key| {
                    self.lacks_marker(key, decision)
                        || self.has_unsynced_transaction(key)
                        || self.may_hide(key)
                })
        };
        txn.partitions = std::mem::take(&mut txn.partitions)
            .into_iter()
            .filter(is_unfinished)
            .collect_tree();
    }
}
