//! Reads the last state of each transactional id, and checks whether a later one may be lost.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::Path;
use std::rc::Rc;

use super::STATE;
use super::ends::{self, OpenBatches};
use crate::api::word::unescape;
use crate::api::{PartitionKey, RequestError, quoted};
use crate::configs::is_internal;
use crate::groups::coordinator::Coordinator;
use crate::groups::transactions::Transaction;
use crate::record::ProducerEpoch;
use crate::record::TxnOutcome;
use crate::storage::{Error, Log};
use crate::store::Store;
use crate::util::ordered::{CollectTree, SharedSort};

/// What a replay of the state log has found.
#[derive(Default)]
pub(in crate::groups) struct StoredStates {
    /// The last state of each id.
    pub(super) by_id: Vec<StoredState>,
    /// The ids that may be in a transaction whose state is lost.
    pub(super) untraceable: Vec<Rc<str>>,
    /// The ids whose decision precedes a gap, but has proved current. It must be stored again, or
    /// each offline topic would put it in doubt until compaction passes that gap.
    pub(super) before_gap: HashSet<Rc<str>>,
}

pub(super) struct StoredState {
    pub(super) id: Rc<str>,
    pub(super) txn: Transaction,
    /// The time of its record.
    pub(super) updated_ms: i64,
}

/// The last record of an id.
struct LastState {
    txn: Transaction,
    updated_ms: i64,
    offset: i64,
    batches: OpenBatches,
}

struct Replayed {
    /// Ordered by id.
    states: Vec<(Rc<str>, LastState)>,
    /// Where the last damage begins.
    damaged_offset: Option<i64>,
    /// Where the last gap ends, or 0 if compaction has passed it and so removed all outdated states
    /// before it. A repair leaves such a gap, but so does an interrupted compaction.
    gap_end: i64,
}

impl Coordinator<'_> {
    pub(in crate::groups) fn replay_transactions(&mut self) -> Result<StoredStates, Error> {
        let writing = writing_producers(self.store);
        let replayed = last_states(self.store)?;
        let store = &*self.store;
        let may_hide = |key: PartitionKey| {
            may_hide_batches(store, key) && !is_internal(store.logs().place(key).0)
        };
        let has_damaged_topic = store.partitions().keys().into_iter().any(may_hide);
        let offline = store.logs().check_all_online().err();
        let mut states = StoredStates::default();
        for (id, last) in replayed.states {
            let mut txn = last.txn;
            let precedes_damage = Some(last.offset) < replayed.damaged_offset;
            let precedes_gap = last.offset < replayed.gap_end;
            if let Some(offline) = &offline
                && (precedes_damage || precedes_gap && last.batches != OpenBatches::Decided)
            {
                check_offline_commit(offline, &id, &txn)?;
            }
            let keeps_epoch = txn.has_stale_decision && !txn.is_transient;
            let may_have_next = keeps_epoch && writing.contains(&txn.producer);
            let is_complete = txn.partitions.is_empty() && txn.offsets.is_empty();
            let is_outdated = match last.batches {
                OpenBatches::Later => true,
                OpenBatches::Decided => false,
                OpenBatches::Unknown => precedes_gap || is_complete && !has_damaged_topic,
            };
            // The damage may have destroyed the beginning of this id's next transaction.
            if precedes_damage && !txn.is_transient {
                check_outdated_commit(store, &id, &mut txn, &writing)?;
                if has_damaged_topic || may_have_next {
                    states.untraceable.push(Rc::clone(&id));
                }
            } else if may_have_next && is_outdated {
                abort_next(&id, &mut txn);
                states.untraceable.push(Rc::clone(&id));
            } else if keeps_epoch && precedes_gap && offline.is_none() {
                states.before_gap.insert(Rc::clone(&id));
            }
            states.by_id.push(StoredState {
                id,
                txn,
                updated_ms: last.updated_ms,
            });
        }
        Ok(states)
    }
}

/// Makes an outdated decision abort the open batches of its producer's next transaction.
fn abort_next(id: &str, txn: &mut Transaction) {
    log::warn!(
        "aborting the open transaction of {}, because its state is lost; if it was committed, produce its records again",
        quoted(id.as_bytes())
    );
    if let Some(decision) = &mut txn.decision {
        decision.outcome = TxnOutcome::Abort;
    }
    txn.offsets.clear();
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

fn last_states(store: &mut Store) -> Result<Replayed, Error> {
    let mut states = HashMap::new();
    // The offsets since the last gap.
    let mut gapless = 0..0;
    let bounds = store.replay_state(STATE, |store, stored| {
        if stored.offset != gapless.end {
            gapless.start = stored.offset;
        }
        gapless.end = stored.offset + 1;
        let key = stored.record.key.and_then(unescape);
        let id = key.as_deref().and_then(|key| std::str::from_utf8(key).ok());
        match (id, stored.record.value.map(Transaction::decode)) {
            (Some(id), None) => drop(states.remove(id)),
            (Some(id), Some(Some(mut txn))) => {
                let batches = ends::read(store.logs(), &mut txn, stored.record.headers);
                drop_finished(store, &mut txn);
                let last = LastState {
                    txn,
                    updated_ms: stored.record.timestamp,
                    offset: stored.offset,
                    batches,
                };
                states.insert(Rc::from(id), last);
            }
            _ => log::warn!(
                "{} has an invalid record at offset {}",
                STATE.topic,
                stored.offset
            ),
        }
    })?;
    let mut states: Vec<(Rc<str>, LastState)> = states.into_iter().collect();
    states.order_by(|(a, _), (b, _)| a.cmp(b));
    let (end, cleaned_end) = (bounds.end_offset, bounds.cleaned_end);
    let gap_end = if gapless.end < end {
        end
    } else {
        gapless.start
    };
    Ok(Replayed {
        states,
        damaged_offset: bounds.damaged_offset,
        gap_end: if gap_end > cleaned_end { gap_end } else { 0 },
    })
}

/// Whether damage may hide batches. Once repaired, they would lack a marker, and be aborted or
/// take the outcome of their producer's next transaction.
fn may_hide_batches(store: &Store, key: PartitionKey) -> bool {
    store
        .logs()
        .log(key)
        .is_some_and(Log::may_hide_transactions)
}

/// Keeps the markers of a stored commit from ending the producer's next transaction.
///
/// # Errors
/// Open batches may belong to either transaction.
fn check_outdated_commit(
    store: &Store,
    id: &str,
    txn: &mut Transaction,
    writing: &HashSet<ProducerEpoch>,
) -> Result<(), Error> {
    let Some(commit) = txn.decision.filter(|it| it.outcome == TxnOutcome::Commit) else {
        return Ok(());
    };
    let is_damaged = |(topic, number): &(Rc<str>, u32)| {
        store
            .logs()
            .partition_key(topic, *number)
            .is_some_and(|key| may_hide_batches(store, key))
    };
    // An intact partition without its marker shows that no other transaction has begun.
    let may_be_hidden = txn.partitions.iter().all(is_damaged);
    let is_open = writing.contains(&commit.producer);
    if is_open && (txn.has_stale_decision || may_be_hidden) {
        let reason = io::Error::other(format!(
            "damage hides whether the open transaction of {} was committed; `mini-broker repair DIR --from BACKUP` previews the repair, which without a backup aborts that transaction",
            quoted(id.as_bytes())
        ));
        return Err(Error::io("replay", Path::new(STATE.topic))(reason));
    }
    if may_be_hidden {
        txn.partitions.clear();
    }
    Ok(())
}

/// Drops the finished parts of a decided transaction. The record of an idle id still lists them, and they count against no limit.
fn drop_finished(store: &Store, txn: &mut Transaction) {
    let Some(decision) = txn.decision else { return };
    txn.groups.clear();
    if decision.outcome == TxnOutcome::Abort {
        txn.offsets.clear();
    }
    let is_unfinished = |(topic, number): &(Rc<str>, u32)| {
        store.logs().check_served(topic.as_bytes()).is_err()
            || store
                .logs()
                .partition_key(topic, *number)
                .is_some_and(|key| {
                    store.check_marker(key, decision.producer).is_err()
                        || may_hide_batches(store, key)
                })
    };
    txn.partitions = std::mem::take(&mut txn.partitions)
        .into_iter()
        .filter(is_unfinished)
        .collect_tree();
}

/// The producer ids and epochs that have open transactions in the logs.
pub(super) fn writing_producers(store: &Store) -> HashSet<ProducerEpoch> {
    let partitions = store.partitions().iter();
    let open = partitions.flat_map(|found| found.log.open_transactions());
    open.map(|open| open.producer).collect()
}
