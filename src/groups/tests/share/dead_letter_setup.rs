//! The settings with which Kafka sets up dead letters.

use super::*;
use crate::configs::keys;

const AUTO_CREATE: &str = keys::DEAD_LETTER_AUTO_CREATE.name();
const COPY: &str = keys::DEAD_LETTER_COPY.name();
const PREFIX: &str = keys::DEAD_LETTER_PREFIX.name();
const FOREVER: &[(&str, &str)] = &[("retention.ms", "-1")];

impl Rig {
    /// The partition count and the `retention.ms` of `dead`.
    fn dead_letter_topic(&self) -> (u32, Option<String>) {
        let topic = self.broker.store().topics().named(b"dead").unwrap();
        let retention = topic.overrides.iter().find(|it| it.0 == "retention.ms");
        (topic.partition_count(), retention.map(|it| it.1))
    }

    fn with_placeholder(partitions: u32) -> Self {
        let mut rig = Self::with_jobs(FsyncPolicy::Always, "3", 1);
        let setting = ("num.partitions".into(), partitions.to_string());
        rig.settings.configs.push(setting);
        let mut rig = rig.restarted();
        rig.set_queue(DEAD_LETTER_TOPIC, "dead");
        rig
    }

    fn reject_next_job(&mut self) {
        self.take_and_ack(1, REJECT);
        self.later(SECOND);
    }
}

#[test]
fn a_topic_gets_dead_letters_whatever_its_mark_says() {
    for mark in ["true", "false"] {
        let mut rig = Rig::with_jobs(FsyncPolicy::Never, "3", 1);
        rig.create("dead", 1, &[("errors.deadletterqueue.group.enable", mark)]);
        rig.set_queue(DEAD_LETTER_TOPIC, "dead");
        rig.reject_next_job();
        assert_eq!(rig.values("dead"), ["job 0"]);
    }
}

#[test]
fn dead_letters_without_their_records_are_refused() {
    let mut rig = Rig::with_jobs(FsyncPolicy::Never, "3", 0);
    rig.set_queue(COPY, "true");
    let error = rig.configure_queue(COPY, "False").unwrap_err();
    assert_contains(&error.message, "=false is not supported");
}

#[test]
fn a_rejected_job_waits_while_its_deleted_topic_must_not_be_created() {
    let mut rig = Rig::with_jobs(FsyncPolicy::Always, "3", 1);
    rig.set_queue(DEAD_LETTER_TOPIC, "dead");
    rig.reply(&Request::Delete(b"dead"));
    let for_all_topics = keys::AUTO_CREATE_TOPICS.name();
    let setting = (for_all_topics.into(), "false".into());
    rig.settings.configs.push(setting);
    let mut rig = rig.restarted();
    rig.set_queue(DEAD_LETTER_TOPIC, "dead");
    rig.reject_next_job();
    let mut rig = rig.restarted();
    rig.later(SECOND);
    assert_eq!(rig.queue().failed, 1);
    rig.set_cluster_default(AUTO_CREATE, "true");
    rig.later(SECOND);
    assert_eq!(rig.values("dead"), ["job 0"]);
}

#[test]
fn kafkas_default_for_the_creation_of_dead_letter_topics_changes_nothing() {
    let mut rig = Rig::with_jobs(FsyncPolicy::Never, "3", 1);
    rig.set_cluster_default(AUTO_CREATE, "false");
    rig.set_queue(DEAD_LETTER_TOPIC, "dead");
    rig.reject_next_job();
    assert_eq!(rig.values("dead"), ["job 0"]);
}

#[test]
fn a_prefix_restricts_new_names_but_does_not_stop_a_working_queue() {
    let mut rig = Rig::with_jobs(FsyncPolicy::Always, "3", 1);
    rig.set_queue(DEAD_LETTER_TOPIC, "dead");
    rig.set_cluster_default(PREFIX, "dlq.");
    let error = rig.configure_queue(DEAD_LETTER_TOPIC, "other").unwrap_err();
    assert!(error.message.contains(PREFIX), "{error}");
    rig.reject_next_job();
    assert_eq!(rig.values("dead"), ["job 0"]);
    rig.set_queue(DEAD_LETTER_TOPIC, "dlq.jobs");
}

#[test]
fn a_placeholder_takes_the_partitions_and_settings_of_its_creation_once() {
    // The last count takes several turns.
    for count in [1, 2, 3, 40] {
        let mut rig = Rig::with_placeholder(2).restarted();
        let id = rig.broker.store().topic_uuid(b"dead");
        if let Handled::Parked = rig.handle(BOB, &create("dead", Some(count), FOREVER)) {
            let now = rig.now();
            rig.broker.store_mut().complete_creations(now);
            assert_eq!(rig.ready(), [BOB.0]);
            assert!(matches!(rig.resume(BOB), Resumed::Reply(Response::Done)));
        }
        let expected = (count, Some("-1".to_owned()));
        assert_eq!(rig.dead_letter_topic(), expected);
        assert_eq!(rig.crashed().dead_letter_topic(), expected);
        assert_eq!(rig.broker.store().topic_uuid(b"dead") == id, count >= 2);
        let again = rig.error(&create("dead", Some(count), &[]));
        assert_eq!(again.code, ErrorCode::TopicExists);
        rig.reject_next_job();
        assert_eq!(rig.values("dead/0"), ["job 0"]);
    }
}

#[test]
fn a_topic_that_was_written_changed_or_is_not_named_is_no_placeholder() {
    let uses: [fn(&mut Rig); 6] = [
        |rig| assert!(rig.append("dead/1", None, "not flushed").is_ok()),
        |rig| {
            rig.put("dead/1", "trimmed");
            rig.trim("dead/1", 1);
        },
        |rig| drop(rig.alter("dead", &[("max.message.bytes", "1000")])),
        |rig| drop(rig.reply(&Request::Partitions(b"dead", 3))),
        |rig| rig.set_queue(DEAD_LETTER_TOPIC, "other"),
        |rig| {
            rig.reply(&Request::Delete(b"dead"));
            rig.create("dead", 2, &[]);
        },
    ];
    for (number, use_topic) in uses.into_iter().enumerate() {
        let mut rig = Rig::with_placeholder(2);
        use_topic(&mut rig);
        for _ in 0..2 {
            let error = rig.error(&create("dead", Some(1), FOREVER));
            assert_eq!(error.code, ErrorCode::TopicExists, "use {number}");
            rig = rig.restarted();
        }
    }
}

#[test]
fn a_validation_or_a_refused_creation_leaves_the_placeholder() {
    let mut rig = Rig::with_placeholder(2);
    let check = |rig: &mut Rig, count, configs| {
        rig.call(ALICE, |caller| caller.check_create(b"dead", count, configs))
    };
    check(&mut rig, Some(1), FOREVER).unwrap();
    for (count, configs, words) in [
        (1, &[("cleanup.policy", "compact")][..], "keep every record"),
        (3, &[("record.version", "1")], "keep every record"),
        (1, &[("colour", "red")], "colour"),
        (0, FOREVER, "cannot have 0 partitions"),
    ] {
        let error = rig.error(&create("dead", Some(count), configs));
        assert!(error.message.contains(words), "{error}");
        let error = check(&mut rig, Some(count), configs).unwrap_err();
        assert!(error.message.contains(words), "{error}");
    }
    assert_eq!(rig.dead_letter_topic(), (2, None));
}

#[test]
fn a_creation_that_meets_a_disk_error_can_be_repeated_on_a_placeholder() {
    for count in [1, 2, 3] {
        for at in 0.. {
            let mut rig = Rig::with_placeholder(2);
            let request = create("dead", Some(count), FOREVER);
            rig.fail_at(at, FaultKind::NoDescriptor);
            let first = rig.call(ALICE, |caller| caller.execute(&request));
            if first.is_err() {
                rig.reply(&request);
            }
            assert_eq!(rig.dead_letter_topic(), (count, Some("-1".to_owned())));
            if first.is_ok() {
                break;
            }
        }
    }
}

#[test]
fn a_placeholder_already_exists_for_settings_that_would_lose_dead_letters() {
    let mut rig = Rig::with_placeholder(2);
    for config in [("cleanup.policy", "compact"), ("record.version", "1")] {
        rig.expect_error(&create("dead", None, &[config]), ErrorCode::TopicExists);
    }
}

#[test]
fn a_placeholder_keeps_dead_letters_whatever_the_defaults_are() {
    for count in [1, 2, 3] {
        let mut rig = Rig::with_placeholder(2);
        rig.alter("t", &[("cleanup.policy", "delete")]);
        rig.set_cluster_default("log.cleanup.policy", "compact");
        rig.create("dead", count, FOREVER);
        rig.reject_next_job();
        assert_eq!(rig.values("dead/0"), ["job 0"]);
    }
}

#[test]
fn a_creation_waits_for_a_placeholder_that_takes_several_turns() {
    let mut rig = Rig::with_placeholder(40);
    rig.call(ALICE, |caller| {
        assert!(caller.is_being_created(b"dead") && !caller.has_conflicting_creation(b"dead"));
    });
    rig.create("dead", 3, FOREVER);
    assert_eq!(rig.dead_letter_topic(), (3, Some("-1".to_owned())));
}
