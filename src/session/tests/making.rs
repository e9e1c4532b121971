//! Kafka's requests for topics with many partitions, which are made over several turns.

use super::*;

const METADATA: i16 = 3;
const CREATE_TOPICS: i16 = 19;
const CREATE_PARTITIONS: i16 = 37;

/// Far more than one turn makes.
const MANY: i32 = 100;

fn string(text: &str) -> Vec<u8> {
    let len = i16::try_from(text.len()).unwrap();
    [&len.to_be_bytes(), text.as_bytes()].concat()
}

impl Bench {
    fn send(&mut self, api: i16, version: i16, body: &[u8]) {
        let head = [api.to_be_bytes(), version.to_be_bytes()].concat();
        let frame = [&head[..], &7_i32.to_be_bytes(), &[0xFF; 2], body].concat();
        let size = i32::try_from(frame.len()).unwrap();
        let bytes = [&size.to_be_bytes()[..], &frame].concat();
        self.turn(|session, buffer, turn| {
            buffer.room()[..bytes.len()].copy_from_slice(&bytes);
            session.receive(buffer, bytes.len(), turn);
        });
    }

    /// The one response, behind its size and number.
    fn response(&mut self) -> Vec<u8> {
        let mut bytes = self.session.outbox().take_all().unwrap();
        assert_eq!(bytes[4..8], 7_i32.to_be_bytes());
        bytes.split_off(8)
    }

    /// Turns of the loop until the parked request is answered.
    fn wait(&mut self) -> i32 {
        for turns in 1..1000 {
            self.broker.tick(&self.clock);
            let now = self.clock.now();
            while let Some(ready) = self.broker.next_ready(now) {
                assert_eq!(ready, self.session.id());
                self.turn(|session, _, turn| _ = session.wake(turn));
            }
            self.flush();
            if !self.session.awaits_wakeup() {
                return turns;
            }
        }
        panic!("no answer comes");
    }
}

/// Topics with so many partitions, in version 2.
fn create(topics: &[(&str, i32)]) -> Vec<u8> {
    let count = i32::try_from(topics.len()).unwrap();
    let mut body = count.to_be_bytes().to_vec();
    for (name, partitions) in topics {
        body.extend(string(name));
        body.extend(partitions.to_be_bytes());
        // One replica, no assignments, no configs.
        body.extend([0, 1, 0, 0, 0, 0, 0, 0, 0, 0]);
    }
    // The time-out, and that this is no trial.
    body.extend([0, 0, 0, 0, 0]);
    body
}

/// A topic that is to have so many partitions, with the brokers of each new one where they are given; in version 0.
fn grow(topic: &str, count: i32, assignments: Option<&[&[i32]]>) -> Vec<u8> {
    let array = |len: usize| i32::try_from(len).unwrap().to_be_bytes();
    let mut body = [&array(1)[..], &string(topic), &count.to_be_bytes()].concat();
    match assignments {
        Some(assignments) => {
            body.extend(array(assignments.len()));
            for brokers in assignments {
                body.extend(array(brokers.len()));
                body.extend(brokers.iter().flat_map(|broker| broker.to_be_bytes()));
            }
        }
        None => body.extend([0xFF; 4]),
    }
    // The time-out, and that this is no trial.
    body.extend([0; 5]);
    body
}

/// Each topic with its error code, and no message where that is 0.
fn results(named: &[&str]) -> Vec<u8> {
    let count = i32::try_from(named.len()).unwrap();
    let mut body = [[0; 4], count.to_be_bytes()].concat();
    for name in named {
        body.extend(string(name));
        body.extend([0, 0, 0xFF, 0xFF]);
    }
    body
}

#[test]
fn topics_are_made_over_several_turns_and_answered_together() {
    let mut bench = Bench::new(1 << 20);
    bench.send(
        CREATE_TOPICS,
        2,
        &create(&[("few", 2), ("many", MANY), ("last", 3)]),
    );
    bench.turn(|session, _, turn| _ = session.wake(turn));
    assert!(bench.session.awaits_wakeup());
    assert_eq!(bench.broker.store().partition_count(b"few"), Some(2));
    assert_eq!(bench.broker.store().partition_count(b"many"), None);

    // Another client meanwhile.
    let other = Session::new(ConnectionId(2), "other".into(), None, 1 << 20);
    let first = std::mem::replace(&mut bench.session, other);
    let named = [&1_i32.to_be_bytes()[..], &string("many")].concat();
    bench.send(METADATA, 1, &named);
    let unavailable = [&5_i16.to_be_bytes()[..], &string("many")].concat();
    let answer = bench.response();
    let mut windows = answer.windows(unavailable.len());
    assert!(windows.any(|window| window == unavailable), "{answer:?}");
    bench.send(CREATE_TOPICS, 2, &create(&[("many", 1)]));
    let exists = [&string("many")[..], &36_i16.to_be_bytes()].concat();
    let answer = bench.response();
    let mut windows = answer.windows(exists.len());
    assert!(windows.any(|window| window == exists), "{answer:?}");
    bench.session = first;

    assert!(bench.wait() >= MANY / 16);
    assert_eq!(bench.response(), results(&["few", "many", "last"]));
    assert_eq!(bench.broker.store().partition_count(b"many"), Some(100));
    assert_eq!(bench.broker.store().partition_count(b"last"), Some(3));
}

#[test]
fn many_small_topics_take_several_turns_too() {
    let mut bench = Bench::new(1 << 20);
    let names: Vec<String> = (0..MANY).map(|number| format!("t{number}")).collect();
    let topics: Vec<(&str, i32)> = names.iter().map(|name| (name.as_str(), 1)).collect();
    bench.send(CREATE_TOPICS, 2, &create(&topics));
    let made = bench.broker.store().topics().len();
    assert!((1..=16).contains(&made), "{made} in one turn");
    bench.wait();
    assert_eq!(bench.broker.store().topics().len(), names.len());
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    assert_eq!(bench.response(), results(&names));
}

#[test]
fn a_topic_grows_over_several_turns() {
    let mut bench = Bench::new(1 << 20);
    bench.send(CREATE_TOPICS, 2, &create(&[("few", 2)]));
    assert_eq!(bench.response(), results(&["few"]));
    bench.send(CREATE_PARTITIONS, 0, &grow("few", MANY, None));
    assert_eq!(bench.broker.store().partition_count(b"few"), Some(2));
    assert!(bench.wait() >= (MANY - 2) / 16);
    assert_eq!(bench.response(), results(&["few"]));
    assert_eq!(bench.broker.store().partition_count(b"few"), Some(100));
}

#[test]
fn a_trial_tells_what_exceeds_the_limit() {
    let mut bench = Bench::new(1 << 20);
    bench.send(CREATE_TOPICS, 2, &create(&[("few", 2)]));
    assert_eq!(bench.response(), results(&["few"]));
    let max = Settings::new("/data").max_partitions.cast_signed();
    let mut trial = |count| {
        let mut body = grow("few", count, None);
        *body.last_mut().unwrap() = 1;
        bench.send(CREATE_PARTITIONS, 0, &body);
        assert_eq!(bench.broker.store().partition_count(b"few"), Some(2));
        bench.response()
    };
    assert_eq!(trial(max), results(&["few"]));
    let refused = [&string("few")[..], &37_i16.to_be_bytes()].concat();
    let answer = trial(max + 1);
    assert!(answer[8..].starts_with(&refused), "{answer:?}");
}

#[test]
fn new_partitions_are_assigned_to_this_broker_or_refused() {
    let mut bench = Bench::new(1 << 20);
    bench.send(CREATE_TOPICS, 2, &create(&[("few", 1)]));
    assert_eq!(bench.response(), results(&["few"]));
    let refused = [&string("few")[..], &39_i16.to_be_bytes()].concat();
    // Too few, too many, no broker, another one, this one twice.
    let wrong: [&[&[i32]]; 6] = [
        &[],
        &[&[0]],
        &[&[0], &[0], &[0]],
        &[&[0], &[]],
        &[&[0], &[1]],
        &[&[0, 0], &[0]],
    ];
    for assignments in wrong {
        bench.send(CREATE_PARTITIONS, 0, &grow("few", 3, Some(assignments)));
        let answer = bench.response();
        // The throttle time and the number of topics come first.
        assert!(answer[8..].starts_with(&refused), "{assignments:?}");
        assert_eq!(bench.broker.store().partition_count(b"few"), Some(1));
    }
    bench.send(CREATE_PARTITIONS, 0, &grow("few", 3, Some(&[&[0], &[0]])));
    assert_eq!(bench.response(), results(&["few"]));
    assert_eq!(bench.broker.store().partition_count(b"few"), Some(3));
}
