//! The value of a record in `__transaction_state`: the whole state of a transactional id, as one line of words.
//!
//! ```text
//! CompleteCommit 4000 8 60000 1767225600000 previous 4000 7 commit 4000 7 8 partition out 0 offset workers in 0 42
//! ```

use std::str::FromStr;

use super::transaction::{Decision, OffsetKey, Staged, Transaction};
use crate::api::TxnState;
use crate::api::word::{escape, unescape};
use crate::broker::groups::committed::offset_record::{self, Place};
use crate::record::{ProducerEpoch, TxnOutcome};

impl Transaction {
    pub(in crate::broker) fn encode(&self) -> Vec<u8> {
        let ProducerEpoch { id, epoch } = self.producer;
        let mut out = format!(
            "{} {id} {epoch} {} {}",
            self.state.name(),
            self.timeout_ms,
            self.started_ms
        )
        .into_bytes();
        let mut put = |words: &[u8]| {
            out.push(b' ');
            out.extend_from_slice(words);
        };
        if self.is_transient {
            put(b"transient");
        }
        if let Some(ProducerEpoch { id, epoch }) = self.previous {
            put(format!("previous {id} {epoch}").as_bytes());
        }
        if let Some(Decision {
            outcome,
            producer,
            marker_epoch,
        }) = self.decision
        {
            put(match outcome {
                TxnOutcome::Commit => b"commit",
                TxnOutcome::Abort => b"abort",
            });
            put(format!("{} {} {marker_epoch}", producer.id, producer.epoch).as_bytes());
        }
        for (topic, number) in &self.partitions {
            put(format!("partition {topic} {number}").as_bytes());
        }
        for group in &self.groups {
            put(b"group");
            put(&escape(group));
        }
        for (key, staged) in &self.offsets {
            let place = key.place();
            put(b"offset");
            put(&escape(place.group));
            put(format!("{} {}", place.topic, place.partition).as_bytes());
            put(&escape(offset_record::value(&staged.commit).as_bytes()));
        }
        out
    }

    /// Reverses [`Self::encode`]; `None` for other bytes.
    pub(in crate::broker) fn decode(value: &[u8]) -> Option<Self> {
        use TxnState::{Aborted, Committed, Empty, Ongoing};
        let words = &mut value.split(|byte| *byte == b' ');
        let name = words.next()?;
        let mut txn = Self::new(producer(words)?, parse(words)?);
        txn.state = [Empty, Ongoing, Committed, Aborted]
            .into_iter()
            .find(|state| state.name().as_bytes() == name)?;
        txn.started_ms = parse(words)?;
        while let Some(word) = words.next() {
            match word {
                b"transient" => txn.is_transient = true,
                b"previous" => txn.previous = Some(producer(words)?),
                b"commit" | b"abort" => {
                    let outcome = if word == b"commit" {
                        TxnOutcome::Commit
                    } else {
                        TxnOutcome::Abort
                    };
                    let (producer, marker_epoch) = (producer(words)?, parse(words)?);
                    txn.decision = Some(Decision {
                        outcome,
                        producer,
                        marker_epoch,
                    });
                    txn.has_stale_decision = producer == txn.producer;
                }
                b"partition" => {
                    let topic: String = parse(words)?;
                    txn.partitions.insert((topic.into(), parse(words)?));
                }
                b"group" => txn.groups.extend([unescape(words.next()?)?.into()]),
                b"offset" => {
                    let group = unescape(words.next()?)?;
                    let topic: String = parse(words)?;
                    let key = OffsetKey::new(Place {
                        group: &group,
                        topic: &topic,
                        partition: parse(words)?,
                    });
                    let commit = offset_record::parse_value(&unescape(words.next()?)?)?;
                    txn.offsets.insert(
                        key,
                        Staged {
                            commit,
                            is_obsolete: false,
                        },
                    );
                }
                _ => return None,
            }
        }
        Some(txn)
    }
}

fn parse<'a, T: FromStr>(words: &mut impl Iterator<Item = &'a [u8]>) -> Option<T> {
    std::str::from_utf8(words.next()?).ok()?.parse().ok()
}

fn producer<'a>(words: &mut impl Iterator<Item = &'a [u8]>) -> Option<ProducerEpoch> {
    Some(ProducerEpoch {
        id: parse(words)?,
        epoch: parse(words)?,
    })
}
