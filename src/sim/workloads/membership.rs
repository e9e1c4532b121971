//! Members of Kafka groups that reconnect after every fault. No partition has two owners, and a restart causes no rebalance.
//!
//! A member holds a lease: the broker cannot remove it within the session timeout of sending its last successful heartbeat.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crate::fs::fault::FaultKind;
use crate::protocol::wire::messages::configs::{
    ConfigChange, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResource,
};
use crate::protocol::wire::messages::consumer_groups::{
    ConsumerGroupHeartbeatRequest, TopicPartitions,
};
use crate::protocol::wire::messages::groups::{
    JoinGroupProtocol, JoinGroupRequest, SyncGroupAssignment, SyncGroupRequest,
};
use crate::protocol::wire::{ErrorCode, Uuid};
use crate::sim::connection::{Connection, Error, Result, check};
use crate::sim::disk::Burst;
use crate::sim::machine::Machine;
use crate::sim::world::{Crash, Sim};

/// The topic, and the group of the consumer protocol.
const NAME: &str = "owned";
const PARTITIONS: usize = 3;
pub(super) const SESSION_MS: i32 = 6000;

/// What a member believes.
#[derive(Debug, Clone, Default)]
struct Belief {
    epoch: i32,
    assigned: BTreeSet<(Uuid, i32)>,
    /// Includes partitions that it has yet to revoke.
    owned: BTreeSet<(Uuid, i32)>,
    lease_end: i64,
    /// Heartbeats since the last response.
    unanswered: u32,
}

struct Group {
    sim: Sim,
    /// Whether members come and go.
    has_churn: bool,
    members: RefCell<BTreeMap<String, Belief>>,
    /// The first broker start during which the disk failed.
    first_failure: Cell<u32>,
}

pub(super) fn start(sim: &Sim) {
    if !sim.one_in(3) {
        return;
    }
    let group = spawn_members(sim, sim.one_in(2), usize::MAX);
    sim.spawn("disk watcher", async move |sim| {
        sim.until(|| sim.disk_has_failed() || sim.is_ending()).await;
        if sim.disk_has_failed() {
            group.first_failure.set(sim.starts.get());
        }
    });
}

fn spawn_members(sim: &Sim, has_churn: bool, rounds: usize) -> Rc<Group> {
    let group = Rc::new(Group {
        sim: sim.clone(),
        has_churn,
        members: RefCell::default(),
        first_failure: Cell::new(u32::MAX),
    });
    let shared = Rc::clone(&group);
    sim.spawn("classic member", async move |sim| {
        sim.retry(NAME, async |client| {
            client
                .ensure_topic(&format!("{NAME} partitions={PARTITIONS}"))
                .await
        })
        .await;
        sim.retry(NAME, async |client| set_session_timeout(client, NAME).await)
            .await;
        for index in 0..PARTITIONS {
            let group = Rc::clone(&shared);
            sim.spawn("member", async move |_| {
                group.run_member(index, rounds).await;
            });
        }
        shared.run_classic_member(rounds).await;
    });
    let shared = Rc::clone(&group);
    sim.finally("membership check", async move |sim| {
        sim.sleep((SESSION_MS + 100).into()).await;
        shared.heartbeat("last").await;
        assert_eq!(
            shared.members.borrow()["last"].owned.len(),
            PARTITIONS,
            "silent members still hold partitions"
        );
    });
    group
}

pub(super) async fn set_session_timeout(client: &mut Connection, group: &str) -> Result {
    let value = SESSION_MS.to_string();
    let configs = vec![ConfigChange {
        name: "consumer.session.timeout.ms",
        config_operation: 0,
        value: Some(&value),
    }];
    let resources = vec![IncrementalAlterConfigsResource {
        resource_type: 32,
        resource_name: group,
        configs,
    }];
    let request = IncrementalAlterConfigsRequest {
        resources,
        validate_only: false,
    };
    check(client.call(1, &request).await?.responses[0].error_code)
}

impl Group {
    /// Whether a restart may have lost membership changes.
    fn may_have_forgotten(&self) -> bool {
        self.sim.starts.get() > self.first_failure.get() || self.sim.may_be_lost_since(0)
    }

    async fn run_member(&self, index: usize, rounds: usize) {
        let (sim, mut id) = (&self.sim, index.to_string());
        for round in (0..rounds).take_while(|_| !sim.is_ending()) {
            self.heartbeat(&id).await;
            sim.sleep(sim.random(1..600)).await;
            if self.has_churn && sim.one_in(8) {
                self.members.borrow_mut().remove(&id);
                if !sim.one_in(5) {
                    let leaving = Belief {
                        epoch: -1,
                        ..Belief::default()
                    };
                    drop(send(&mut sim.connect(NAME).await, &id, &leaving).await);
                }
                id = format!("{index}.{round}");
            }
        }
    }

    async fn heartbeat(&self, id: &str) {
        let sim = &self.sim;
        let old = {
            let mut members = self.members.borrow_mut();
            let member = members.entry(id.to_owned()).or_default();
            if sim.one_in(2) {
                member.owned.clone_from(&member.assigned);
            }
            member.unanswered += 1;
            member.clone()
        };
        let new = match send(&mut sim.connect(NAME).await, id, &old).await {
            Ok(new) => new,
            // Only the previous epoch is accepted, so two lost responses can fence a member.
            Err(Error::Kafka(ErrorCode::FENCED_MEMBER_EPOCH)) if old.unanswered > 2 => {
                Belief::default()
            }
            Err(Error::Kafka(
                code @ (ErrorCode::FENCED_MEMBER_EPOCH | ErrorCode::UNKNOWN_MEMBER_ID),
            )) => {
                assert!(
                    old.lease_end <= sim.time() || self.may_have_forgotten(),
                    "{sim:?}: live member {id} got {code:?}"
                );
                Belief::default()
            }
            Err(error) => return sim.expect_fault(&error),
        };
        if new.lease_end > sim.time() && !self.may_have_forgotten() {
            self.check(id, &old, &new);
        }
        self.members.borrow_mut().insert(id.to_owned(), new);
    }

    fn check(&self, id: &str, old: &Belief, new: &Belief) {
        let (sim, members) = (&self.sim, self.members.borrow());
        let live = || {
            members
                .iter()
                .filter(|(_, member)| member.lease_end > sim.time())
        };
        for (other, member) in live().filter(|(other, _)| *other != id) {
            assert!(
                member.owned.is_disjoint(&new.owned),
                "{sim:?}: {id} and {other} own one partition: {new:?}, {member:?}"
            );
        }
        sim.sometimes("revoked by heartbeat", new.owned != new.assigned);
        let settled =
            live().filter(|(_, member)| member.epoch == old.epoch && member.assigned.len() == 1);
        if !self.has_churn && settled.count() == PARTITIONS {
            sim.sometimes("settled group after a restart", sim.starts.get() > 1);
            assert_eq!(
                (new.epoch, &new.assigned),
                (old.epoch, &old.assigned),
                "{sim:?}: a settled group rebalanced"
            );
        }
    }

    /// The only member of a classic group. It keeps asking for the assignment of its generation.
    async fn run_classic_member(&self, rounds: usize) {
        let sim = &self.sim;
        let (mut joined, mut lease_end) = (None, 0);
        for round in (0..rounds).take_while(|_| !sim.is_ending()) {
            let mut client = sim.connect(NAME).await;
            let sent_at = sim.time();
            match sync_classic(&mut client, &mut joined, round).await {
                Ok(()) => lease_end = sent_at + i64::from(SESSION_MS),
                Err(Error::Kafka(code)) if code != ErrorCode::COORDINATOR_NOT_AVAILABLE => {
                    assert!(
                        lease_end <= sim.time() || self.may_have_forgotten(),
                        "{sim:?}: a live classic member got {code:?}"
                    );
                    (joined, lease_end) = (None, 0);
                }
                Err(error) => sim.expect_fault(&error),
            }
            sim.sleep(sim.random(1..1500)).await;
        }
    }
}

/// Sends a heartbeat and returns the new belief. Like real clients, it sends all fields only to join and after an error.
async fn send(client: &mut Connection, id: &str, old: &Belief) -> Result<Belief> {
    let is_full = old.epoch == 0 || old.unanswered > 1;
    let owned = old.owned.iter().map(|&(topic_id, number)| TopicPartitions {
        topic_id,
        partitions: vec![number],
    });
    let request = ConsumerGroupHeartbeatRequest {
        group_id: NAME,
        member_id: id,
        member_epoch: old.epoch,
        rebalance_timeout_ms: if is_full { i32::MAX } else { -1 },
        subscribed_topic_names: is_full.then(|| vec![NAME]),
        topic_partitions: Some(owned.collect()),
        ..Default::default()
    };
    let lease_end = client.sim.time() + i64::from(SESSION_MS);
    let response = client.call(client.sim.random(0..2), &request).await?;
    check(response.error_code)?;
    let assigned = response
        .assignment
        .map_or(old.assigned.clone(), |assignment| {
            let topics = assignment.topic_partitions.iter();
            topics
                .flat_map(|topic| {
                    topic
                        .partitions
                        .iter()
                        .map(|&number| (topic.topic_id, number))
                })
                .collect()
        });
    Ok(Belief {
        epoch: response.member_epoch,
        owned: &old.owned | &assigned,
        assigned,
        lease_end,
        unanswered: 0,
    })
}

/// Joins a new group unless `joined` has a group, member id and generation, then syncs.
async fn sync_classic(
    client: &mut Connection,
    joined: &mut Option<(String, String, i32)>,
    round: usize,
) -> Result {
    if joined.is_none() {
        let group_id = format!("alone-{round}");
        let protocols = vec![JoinGroupProtocol {
            name: "all",
            metadata: b"",
        }];
        let request = JoinGroupRequest {
            group_id: &group_id,
            session_timeout_ms: SESSION_MS,
            protocol_type: "simulation",
            protocols,
            ..Default::default()
        };
        let response = client.call(0, &request).await?;
        check(response.error_code)?;
        *joined = Some((
            group_id.clone(),
            response.member_id.to_owned(),
            response.generation_id,
        ));
    }
    let (group_id, member_id, generation) = joined.as_ref().unwrap();
    let assignments = vec![SyncGroupAssignment {
        member_id,
        assignment: b"\xffall",
    }];
    let request = SyncGroupRequest {
        group_id,
        member_id,
        generation_id: *generation,
        assignments,
        ..Default::default()
    };
    let response = client.call(0, &request).await?;
    check(response.error_code)?;
    assert_eq!(response.assignment, b"\xffall");
    Ok(())
}

#[test]
fn members_keep_their_partitions_wherever_the_broker_crashes() {
    crate::sim::crash_at_every_operation(|sim| drop(spawn_members(sim, false, 8)));
}

#[test]
fn early_output_assigns_nothing_that_a_power_cut_takes_back() {
    let sim = Sim::new(0);
    sim.has_slow_disk.set(true);
    sim.disk.borrow_mut().early_power_cut = Some(0);
    spawn_members(&sim, false, 8);
    let mut machine = Machine::new(&sim);
    machine.run_clients();
    machine.finish();
}

#[test]
fn a_classic_member_keeps_its_id_whichever_operation_fails_at_startup() {
    for skip in 0.. {
        let sim = Sim::new(0);
        sim.spawn("member", async move |sim| {
            let mut joined = None;
            sync_classic(&mut sim.connect(NAME).await, &mut joined, 0)
                .await
                .unwrap();
            sim.crash(Crash::Kill);
            sim.disk.borrow_mut().bursts.push_back(Burst {
                kind: FaultKind::Io,
                includes_reads: true,
                skip,
                failures: 1,
            });
            if let Err(error) = sync_classic(&mut sim.connect(NAME).await, &mut joined, 0).await {
                sim.expect_fault(&error);
            }
        });
        Machine::new(&sim).run_clients();
        if !sim.disk.borrow().bursts.is_empty() {
            break;
        }
    }
}
