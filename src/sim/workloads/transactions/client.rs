//! Kafka's transactional producer, and readers of committed records.

use std::collections::BTreeMap;

use crate::format::batch::{frame, marker_outcome};
use crate::protocol::wire::ErrorCode;
use crate::protocol::wire::messages::produce_fetch::{
    FetchPartition, FetchRequest, FetchTopic, InitProducerIdRequest, ProducePartition,
    ProduceRequest, ProduceTopic,
};
use crate::protocol::wire::messages::transactions::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddPartitionsTopic, EndTxnRequest,
    TxnOffsetCommitRequest, TxnOffsetPartition, TxnOffsetTopic,
};
use crate::record::TxnOutcome;
use crate::sim::batch::{self, Message};
use crate::sim::connection::{Connection, Error, Result, check};

pub(super) type Partition = (&'static str, i32);

pub(super) const FIRST: Partition = ("txn", 0);
pub(super) const SECOND: Partition = ("txn", 1);
/// Compacted.
pub(super) const TABLE: Partition = ("txn-table", 0);

pub(super) async fn create_topics(client: &mut Connection) -> Result {
    client
        .ensure_topic("txn partitions=2 segment.bytes=600 retention.ms=-1")
        .await?;
    client.ensure_topic("txn-table cleanup.policy=compact segment.bytes=400 delete.retention.ms=0 min.cleanable.dirty.ratio=0").await
}

/// Its id is also the key of its records and the name of its group. A request that failed can be repeated.
#[derive(Debug, Clone)]
pub(in crate::sim) struct Producer {
    pub(super) id: &'static str,
    pub(super) is_v2: bool,
    pub(super) timeout_ms: i32,
    /// Producer id and epoch.
    pub(super) own: (i64, i16),
    pub(super) sequences: BTreeMap<Partition, i32>,
}

impl Producer {
    pub(in crate::sim) fn new(id: &'static str, is_v2: bool, timeout_ms: i32) -> Self {
        Self {
            id,
            is_v2,
            timeout_ms,
            own: (-1, -1),
            sequences: BTreeMap::new(),
        }
    }

    pub(in crate::sim) async fn init(&mut self, client: &mut Connection) -> Result {
        let request = InitProducerIdRequest {
            transactional_id: Some(self.id),
            transaction_timeout_ms: self.timeout_ms,
            producer_id: self.own.0,
            producer_epoch: self.own.1,
        };
        let response = client.call(5, &request).await?;
        check(response.error_code)?;
        self.own = (response.producer_id, response.producer_epoch);
        self.sequences.clear();
        Ok(())
    }

    /// Adds the partition if the protocol requires that, and writes a record.
    pub(in crate::sim) async fn send(
        &mut self,
        client: &mut Connection,
        to: Partition,
        value: &str,
    ) -> Result<i64> {
        if !self.is_v2 {
            let request = AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: self.id,
                v3_and_below_producer_id: self.own.0,
                v3_and_below_producer_epoch: self.own.1,
                v3_and_below_topics: vec![AddPartitionsTopic {
                    name: to.0,
                    partitions: vec![to.1],
                }],
            };
            let topics = client
                .call(3, &request)
                .await?
                .results_by_topic_v3_and_below;
            check(topics[0].results_by_partition[0].partition_error_code)?;
        }
        self.produce(client, to, value).await
    }

    pub(super) async fn produce(
        &mut self,
        client: &mut Connection,
        to: Partition,
        value: &str,
    ) -> Result<i64> {
        let sequence = self.sequences.entry(to).or_default();
        let mut bytes = batch::encode(
            &client.sim,
            &[Message {
                key: Some(self.id.into()),
                value: Some(value.into()),
            }],
        );
        // The transactional attribute.
        bytes[22] |= 0x10;
        batch::set_producer(&mut bytes, self.own.0, self.own.1, *sequence);
        let topic = ProduceTopic {
            name: to.0,
            partition_data: vec![ProducePartition {
                index: to.1,
                records: Some(&bytes),
            }]
            .into(),
            ..Default::default()
        };
        let request = ProduceRequest {
            transactional_id: Some(self.id),
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![topic].into(),
        };
        let response = client.call(11 + i16::from(self.is_v2), &request).await?;
        let result = &response.responses[0].partition_responses[0];
        assert_eq!(
            result.base_offset == -1,
            result.error_code != ErrorCode::NONE,
            "exactly the errors have offset -1"
        );
        if result.error_code == ErrorCode::NOT_ENOUGH_REPLICAS {
            return Err(Error::Kafka(ErrorCode::COORDINATOR_NOT_AVAILABLE));
        }
        check(result.error_code)?;
        *sequence += 1;
        Ok(result.base_offset)
    }

    /// Stages the group's offset in [`FIRST`].
    pub(super) async fn stage(&self, client: &mut Connection, committed_offset: i64) -> Result {
        let (transactional_id, group_id, (producer_id, producer_epoch)) =
            (self.id, self.id, self.own);
        if !self.is_v2 {
            let request = AddOffsetsToTxnRequest {
                transactional_id,
                producer_id,
                producer_epoch,
                group_id,
            };
            check(client.call(3, &request).await?.error_code)?;
        }
        let partitions = vec![TxnOffsetPartition {
            committed_offset,
            committed_metadata: Some("a b=\n"),
            ..Default::default()
        }];
        let topics = vec![TxnOffsetTopic {
            name: FIRST.0,
            partitions,
        }];
        let request = TxnOffsetCommitRequest {
            transactional_id,
            group_id,
            producer_id,
            producer_epoch,
            topics,
            ..Default::default()
        };
        check(
            client
                .call(4 + i16::from(self.is_v2), &request)
                .await?
                .topics[0]
                .partitions[0]
                .error_code,
        )
    }

    pub(in crate::sim) async fn end(
        &mut self,
        client: &mut Connection,
        outcome: TxnOutcome,
    ) -> Result {
        let request = EndTxnRequest {
            transactional_id: self.id,
            producer_id: self.own.0,
            producer_epoch: self.own.1,
            committed: outcome == TxnOutcome::Commit,
        };
        let response = client.call(4 + i16::from(self.is_v2), &request).await?;
        check(response.error_code)?;
        if self.is_v2 {
            self.own = (response.producer_id, response.producer_epoch);
            self.sequences.clear();
        }
        Ok(())
    }
}

/// Records, the next offset, and the last stable offset.
type Page = (Vec<(i64, Message)>, i64, i64);

/// A `read_committed` Fetch, filtered as Kafka's clients do it.
pub(in crate::sim) async fn fetch(
    client: &mut Connection,
    (topic, partition): Partition,
    from: i64,
    max_bytes: i32,
) -> Result<Page> {
    let partitions = vec![FetchPartition {
        partition,
        fetch_offset: from,
        partition_max_bytes: max_bytes,
        ..Default::default()
    }]
    .into();
    let request = FetchRequest {
        isolation_level: 1,
        topics: vec![FetchTopic {
            topic,
            partitions,
            ..Default::default()
        }]
        .into(),
        ..Default::default()
    };
    let response = client.call(12, &request).await?;
    let result = &response.responses[0].partitions[0];
    check(result.error_code)?;
    let mut aborted = result.aborted_transactions.clone().unwrap_or_default();
    let (mut rest, mut records, mut next) = (result.records.bytes(), Vec::new(), from);
    while let Ok((head, bytes)) = frame(rest) {
        let is_own = |id, first| id == head.producer_id && first <= head.last_offset();
        if marker_outcome(&head, bytes) == Some(TxnOutcome::Abort) {
            aborted.retain(|txn| !is_own(txn.producer_id, txn.first_offset));
        } else if !aborted
            .iter()
            .any(|txn| is_own(txn.producer_id, txn.first_offset))
        {
            records.extend(batch::decode(bytes, from).0);
        }
        (rest, next) = (&rest[bytes.len()..], head.last_offset() + 1);
    }
    Ok((records, next, result.last_stable_offset))
}

async fn fetch_text(
    client: &mut Connection,
    (topic, number): Partition,
    from: i64,
    max_bytes: i32,
) -> Result<Page> {
    let version = client.sim.pick(&["", "version=3"]);
    let reply = client
        .command(&format!(
            "FETCH {topic}/{number} {from} max_bytes={max_bytes} {version}"
        ))
        .await?;
    let bytes = client
        .read_bytes(usize::try_from(reply[0]).unwrap())
        .await?;
    let mut rest = bytes.as_slice();
    while let Ok((head, batch)) = frame(rest) {
        assert!(
            !head.attributes.is_control(),
            "the library takes a marker for a record"
        );
        rest = &rest[batch.len()..];
    }
    Ok((batch::decode(&bytes, from).0, reply[2], reply[3]))
}

/// Offset and value of the committed records from an offset on, read with random protocols and size limits.
pub(in crate::sim) async fn read(
    client: &mut Connection,
    partition: Partition,
    mut from: i64,
) -> Result<Vec<(i64, String)>> {
    let (is_kafka, mut all) = (client.sim.one_in(2), Vec::new());
    loop {
        let max_bytes = client.sim.pick(&[1, 300, 1 << 20, 1 << 20]);
        let (records, next, stable) = if is_kafka {
            fetch(client, partition, from, max_bytes).await?
        } else {
            fetch_text(client, partition, from, max_bytes).await?
        };
        all.extend(
            records
                .into_iter()
                .map(|(offset, message)| (offset, message.value.unwrap())),
        );
        // A Fetch is empty while the broker has no file descriptor.
        if next >= stable || next == from && client.sim.disk_has_failed() {
            return Ok(all);
        }
        assert!(next > from, "a reader is stuck at offset {from}");
        from = next;
    }
}

/// The offset that a group has committed in [`FIRST`].
pub(super) async fn committed(client: &mut Connection, group: &str) -> Option<i64> {
    match client.command(&format!("COMMITTED {group} txn/0")).await {
        Err(error) if error.has_code("UNKNOWN_GROUP") => return None,
        reply => reply.unwrap(),
    };
    client
        .read_line()
        .await
        .unwrap()
        .split('\t')
        .nth(1)
        .unwrap()
        .parse()
        .ok()
}
