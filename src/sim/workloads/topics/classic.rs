//! A member of a classic Kafka group.

use super::readers::{self, Protocol};
use super::{Group, Topic, commits};
use crate::protocol::wire::ErrorCode;
use crate::protocol::wire::messages::groups::{
    HeartbeatRequest, JoinGroupProtocol, JoinGroupRequest, LeaveGroupRequest, SyncGroupAssignment,
    SyncGroupRequest,
};
use crate::sim::connection::{Connection, Error, Result, check, numbers};

const SESSION_TIMEOUT_MS: i32 = 6000;

struct Member<'a> {
    client: &'a mut Connection,
    topic: &'a Topic,
    group_id: String,
    id: String,
    generation: i32,
    /// When the last request was sent that is known to have renewed the session.
    renewed_at: i64,
}

/// Joins, consumes through a few rebalances, and usually leaves.
pub(super) async fn consume(client: &mut Connection, topic: &Topic) -> Result {
    let sim = &topic.sim;
    let mut member = Member {
        client,
        topic,
        group_id: topic.group_id(Group::Classic),
        id: String::new(),
        generation: -1,
        renewed_at: sim.time(),
    };
    for _ in 0..4 {
        match member.run_generation().await {
            Err(Error::Kafka(
                ErrorCode::MEMBER_ID_REQUIRED
                | ErrorCode::REBALANCE_IN_PROGRESS
                | ErrorCode::ILLEGAL_GENERATION,
            )) => {}
            Err(Error::Kafka(ErrorCode::UNKNOWN_MEMBER_ID)) => {
                // The broker must have begun a turn after the timeout without finding this request.
                let silence = sim.time_of(member.client.written_at - 1) - member.renewed_at;
                // A group must rejoin if a reload finds that a log lost records which it had committed.
                let reload = sim.suspended_steps.borrow().last().copied();
                let may_be_evicted = sim.may_be_lost_since(0)
                    && reload.is_some_and(|step| sim.time_of(step) >= member.renewed_at);
                assert!(
                    silence >= SESSION_TIMEOUT_MS.into() || may_be_evicted,
                    "{sim:?}: a member expired after {silence} ms"
                );
                sim.sometimes("expired member", true);
                return Ok(());
            }
            Err(error) => return Err(error),
            Ok(()) => break,
        }
    }
    if !sim.one_in(10) {
        let request = LeaveGroupRequest {
            group_id: &member.group_id,
            member_id: &member.id,
            ..Default::default()
        };
        member.client.call(sim.random(0..3), &request).await?;
    }
    Ok(())
}

impl Member<'_> {
    async fn run_generation(&mut self) -> Result {
        let (topic, sim) = (self.topic, &self.topic.sim);
        let mut positions = Vec::new();
        for partition in self.join().await? {
            let offset =
                commits::kafka_read(self.client, topic, (Group::Classic, partition)).await?;
            positions.push((partition, offset));
        }
        for _ in 0..sim.random(1..8) {
            for (partition, offset) in &mut positions {
                let from = *offset;
                if sim.is_ending() {
                    // Fetching thousands of deleted offsets one by one would outlast the session.
                    let client = &mut sim.connect("earliest").await;
                    *offset = from.max(readers::offsets(client, topic, *partition).await?.start);
                }
                while self.poll(*partition, offset).await? && (sim.is_ending() || !sim.one_in(4)) {}
                if *offset > from {
                    commits::kafka_commit(
                        self.client,
                        topic,
                        (Group::Classic, *partition),
                        *offset,
                        (&self.id, self.generation),
                    )
                    .await?;
                }
            }
            sim.sleep(sim.random(1..500)).await;
            self.heartbeat().await?;
        }
        Ok(())
    }

    /// Fetches once. Returns whether there is more.
    async fn poll(&mut self, partition: i32, offset: &mut i64) -> Result<bool> {
        let fetched = readers::read(
            self.client,
            self.topic,
            Protocol::Kafka,
            (partition, *offset),
        )
        .await?;
        for (_, message) in fetched.records {
            self.topic.deliver(Group::Classic, message, false);
        }
        *offset = fetched.next_offset;
        Ok(*offset < fetched.high_watermark)
    }

    /// Returns its partitions. An assignment is text: the generation, the member's index and the number of members.
    async fn join(&mut self) -> Result<Vec<i32>> {
        let sim = &self.topic.sim;
        let request = JoinGroupRequest {
            group_id: &self.group_id,
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: SESSION_TIMEOUT_MS,
            member_id: &self.id,
            protocol_type: "simulation",
            protocols: vec![JoinGroupProtocol {
                name: "modulo",
                metadata: b"",
            }],
            ..Default::default()
        };
        let joined = self.client.call(sim.random(0..10), &request).await?;
        (self.id, self.generation) = (joined.member_id.to_owned(), joined.generation_id);
        check(joined.error_code)?;
        let members = joined.members.iter().enumerate();
        let plan: Vec<_> = members
            .map(|(index, member)| {
                (
                    member.member_id.to_owned(),
                    format!("{} {index} {}", self.generation, joined.members.len()),
                )
            })
            .collect();
        let assignments = plan.iter().map(|(member_id, text)| SyncGroupAssignment {
            member_id,
            assignment: text.as_bytes(),
        });
        let request = SyncGroupRequest {
            group_id: &self.group_id,
            generation_id: self.generation,
            member_id: &self.id,
            assignments: assignments.collect(),
            ..Default::default()
        };
        let synced = self.client.call(sim.random(0..5), &request).await?;
        check(synced.error_code)?;
        let [generation, index, count] = numbers(str::from_utf8(synced.assignment).unwrap())[..]
        else {
            panic!("{sim:?}: the assignment is lost");
        };
        assert_eq!(
            generation,
            i64::from(self.generation),
            "{sim:?}: a stale assignment"
        );
        sim.sometimes("classic group of several members", count > 1);
        Ok((0..self.topic.partitions.get())
            .filter(|partition| i64::from(*partition) % count == index)
            .collect())
    }

    async fn heartbeat(&mut self) -> Result {
        let (sim, sent_at) = (&self.topic.sim, self.topic.sim.time());
        let request = HeartbeatRequest {
            group_id: &self.group_id,
            generation_id: self.generation,
            member_id: &self.id,
            group_instance_id: None,
        };
        check(
            self.client
                .call(sim.random(0..5), &request)
                .await?
                .error_code,
        )?;
        self.renewed_at = sent_at;
        Ok(())
    }
}
