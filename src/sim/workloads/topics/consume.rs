//! A member of a `CONSUME` group. It checks that it starts at the committed offset, gets records in order and within
//! `max_inflight`, and never shares a partition. With `ack=auto`, a record comes twice only for a documented reason.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use super::commits::Change;
use super::readers::{expect_offline, parse_streamed};
use super::{Group, Topic};
use crate::sim::connection::{Connection, Error, Result, numbers};
use crate::sim::world::Step;

const ACK_WAIT_MS: i64 = 500;

/// A consumer with `ack=auto` that receives nothing for this long loses its records in flight to others.
const STALL_MAX_MS: i64 = 60_000;

/// The time for which one consumer had one partition, by the turns in which the broker wrote to it.
#[derive(Debug)]
struct Assignment {
    key: (Group, i32),
    steps: RangeInclusive<Step>,
    deliveries: BTreeSet<Step>,
    position: Option<i64>,
    unacknowledged: Vec<i64>,
}

/// Assignments that have ended.
#[derive(Default)]
pub(super) struct Ownership(Vec<Assignment>);

impl Ownership {
    pub(super) fn check(&self) {
        for (index, one) in self.0.iter().enumerate() {
            for other in self.0[..index].iter().filter(|other| other.key == one.key) {
                let overlaps = |a: &Assignment, b: &Assignment| {
                    a.deliveries
                        .range(b.steps.start() + 1..)
                        .any(|step| b.steps.contains(step))
                };
                assert!(
                    !overlaps(one, other) && !overlaps(other, one),
                    "two consumers had one partition: {one:?} and {other:?}"
                );
            }
        }
    }
}

struct Consumer<'a> {
    client: &'a mut Connection,
    topic: &'a Topic,
    group: Group,
    requested: Step,
    max_inflight: usize,
    assignments: BTreeMap<i32, Assignment>,
    /// The highest offset of each partition for which an ACK was sent.
    acknowledged: BTreeMap<i32, i64>,
    /// The writes of the ACKs in flight.
    acks: VecDeque<usize>,
}

/// Consumes for a while, sometimes more than once on the same connection.
pub(super) async fn consume(client: &mut Connection, topic: &Topic, group: Group) -> Result {
    let sim = &topic.sim;
    loop {
        let max_inflight = if sim.is_ending() {
            1000
        } else {
            sim.pick(&[1, 3, 7, 50])
        };
        let options = match group {
            Group::Auto => "ack=auto".to_owned(),
            _ if sim.one_in(3) => format!("max_inflight={max_inflight} ack_wait={ACK_WAIT_MS}"),
            _ => format!("max_inflight={max_inflight}"),
        };
        let requested = sim.step();
        client
            .command(&format!(
                "CONSUME {} {} {options}",
                topic.group_id(group),
                topic.name
            ))
            .await?;
        let mut consumer = Consumer {
            client,
            topic,
            group,
            requested,
            max_inflight,
            assignments: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
            acks: VecDeque::new(),
        };
        let result = consumer.run().await;
        consumer.assign(&[]);
        let Err(error) = result else {
            if sim.one_in(3) {
                continue;
            }
            return Ok(());
        };
        if sim.sometimes("ack_wait expired", error.has_code("NOT_ASSIGNED")) {
            let waited = sim.time() - sim.time_of(requested);
            assert!(
                options.contains("ack_wait") && waited >= ACK_WAIT_MS,
                "{error:?}"
            );
        } else {
            topic.expect_fault(&error);
        }
        consumer.client.close().await;
        for write in consumer.acks {
            topic
                .commits
                .borrow_mut()
                .end::<()>(write, &Err(Error::Reset));
        }
        return Ok(());
    }
}

impl Consumer<'_> {
    /// Reads up to the response to its STOP. It reads at once what its machine receives, as `ack=auto` assumes.
    async fn run(&mut self) -> Result {
        let sim = &self.topic.sim;
        let (deadline, mut is_stopping) = (sim.time() + sim.random(10..3000), false);
        loop {
            if !is_stopping {
                sim.until(|| self.client.is_readable() || sim.is_past(deadline))
                    .await;
                is_stopping = sim.is_past(deadline);
                if is_stopping {
                    self.client.send_line("STOP");
                }
            }
            let result = self.client.read_line().await;
            match result.as_deref() {
                Ok("OK") if self.acks.is_empty() => return Ok(()),
                Ok("OK") => {}
                Ok(line) => {
                    self.handle(line);
                    if !is_stopping && (sim.one_in(3) || line.starts_with('#') && !sim.one_in(8)) {
                        self.acknowledge();
                    }
                    continue;
                }
                Err(Error::Text(text))
                    if text.starts_with("NOT_ASSIGNED") && !text.contains("ack_wait") => {}
                // The partition moved away and back while the ACK was in flight.
                Err(Error::Text(text)) if text.contains("cannot be acknowledged") => {}
                Err(error) => return Err(error.clone()),
            }
            self.topic
                .commits
                .borrow_mut()
                .end(self.acks.pop_front().unwrap(), &result);
        }
    }

    fn handle(&mut self, line: &str) {
        let (event, numbers) = (line.split(' ').nth(1), numbers(line));
        self.topic
            .sim
            .sometimes("consumer reset", event == Some("reset"));
        match event {
            None => self.receive(line),
            Some("assigned") => self.assign(&numbers),
            Some("inflight") => assert_eq!(usize::try_from(numbers[0]), Ok(self.max_inflight)),
            Some("offline") => expect_offline(self.topic),
            Some("reset") if numbers[1] > numbers[2] => {
                assert!(self.topic.sim.may_be_lost_since(0), "{line}");
            }
            Some("reset") => self
                .topic
                .history
                .borrow_mut()
                .missing(numbers[0].try_into().unwrap(), 0..numbers[2]),
            Some(_) => panic!("unknown event: {line}"),
        }
    }

    fn assign(&mut self, partitions: &[i64]) {
        assert!(partitions.is_sorted());
        let now = self.client.written_at;
        let revoked = self.assignments.extract_if(.., |partition, _| {
            !partitions.contains(&i64::from(*partition))
        });
        for (_, mut assignment) in revoked {
            assignment.steps = *assignment.steps.start()..=now;
            self.topic
                .sim
                .sometimes("partition moved", !partitions.is_empty());
            if !self.client.was_blocked() {
                self.topic.ownership.borrow_mut().0.push(assignment);
            }
        }
        for partition in partitions
            .iter()
            .map(|partition| i32::try_from(*partition).unwrap())
        {
            self.assignments.entry(partition).or_insert(Assignment {
                key: (self.group, partition),
                steps: now..=now,
                deliveries: BTreeSet::new(),
                position: None,
                unacknowledged: Vec::new(),
            });
        }
    }

    fn receive(&mut self, line: &str) {
        let (topic, sim) = (self.topic, &self.topic.sim);
        let (partition, record) = parse_streamed(line);
        let offset = record.0;
        let assignment = self
            .assignments
            .get_mut(&partition)
            .expect("a record of an unassigned partition");
        assignment.deliveries.insert(self.client.written_at);
        let position = match assignment.position.replace(offset + 1) {
            Some(position) => position,
            None if self.group == Group::Auto => offset,
            None => {
                let since = if self.client.was_blocked() {
                    self.requested
                } else {
                    *assignment.steps.start()
                };
                let possible = topic.commits.borrow().possible(assignment.key, since);
                let starts = possible
                    .iter()
                    .filter(|range| *range.start() <= offset)
                    .map(|range| offset.min(*range.end()));
                starts.max().unwrap_or_else(|| {
                    panic!("{sim:?}: {line:?} is before the committed offset {possible:?}")
                })
            }
        };
        topic
            .history
            .borrow_mut()
            .read(partition, position, &record, self.requested);
        // Records that were sent together are committed when the last of them has arrived.
        let is_repeated = topic.deliver(self.group, record.1, self.client.has_received_all());
        if self.group == Group::Auto {
            let is_stalled = sim.time() - sim.time_of(self.requested) >= STALL_MAX_MS;
            assert!(
                !is_repeated || is_stalled || sim.disk_has_failed(),
                "{sim:?}: ack=auto delivered {line:?} twice"
            );
        } else if self.acknowledged.get(&partition) < Some(&offset) {
            assignment.unacknowledged.push(offset);
            let in_flight: usize = self
                .assignments
                .values()
                .map(|held| held.unacknowledged.len())
                .sum();
            assert!(
                in_flight <= self.max_inflight,
                "{sim:?}: {in_flight} records are in flight"
            );
        }
    }

    /// Acknowledges some records of each partition.
    fn acknowledge(&mut self) {
        for (partition, assignment) in &mut self.assignments {
            if !assignment.unacknowledged.is_empty() {
                let offset = self.topic.sim.pick(&assignment.unacknowledged);
                assignment.unacknowledged.retain(|other| *other > offset);
                self.acknowledged.insert(*partition, offset);
                self.acks.push_back(
                    self.topic
                        .commits
                        .borrow_mut()
                        .begin(assignment.key, Change::Advance(offset + 1)),
                );
                self.client.send_line(&format!("ACK {partition} {offset}"));
            }
        }
    }
}
