//! The settings with which Kafka sets up dead letters.

use super::*;
use crate::broker::configs::{Level, keys};

const AUTO_CREATE: &str = keys::DEAD_LETTER_AUTO_CREATE.name();
const COPY: &str = keys::DEAD_LETTER_COPY.name();
const PREFIX: &str = keys::DEAD_LETTER_PREFIX.name();

impl Rig {
    fn set_cluster_default(&mut self, name: &str, value: &str) {
        let changes = [(name, value)];
        self.call(ALICE, |caller| {
            caller.alter_defaults(Level::Cluster, &changes, false)
        })
        .unwrap();
    }

    fn reject_next_job(&mut self) {
        let held = receipts(&self.jobs(1));
        let reject = Ack::Reject {
            reason: b"",
            stderr: None,
        };
        self.ack_jobs(&held, reject).unwrap();
        self.later(SECOND);
    }
}

#[test]
fn a_topic_gets_dead_letters_whatever_its_mark_says() {
    for mark in ["true", "false"] {
        let mut rig = Rig::with_jobs(FsyncPolicy::Never, "3", 1);
        rig.create("dead", 1, &[("errors.deadletterqueue.group.enable", mark)]);
        rig.configure_queue(DEAD_LETTER_TOPIC, "dead").unwrap();
        rig.reject_next_job();
        assert_eq!(rig.values("dead"), ["job 0"]);
    }
}

#[test]
fn dead_letters_without_their_records_are_refused() {
    let mut rig = Rig::with_jobs(FsyncPolicy::Never, "3", 0);
    rig.configure_queue(COPY, "true").unwrap();
    let error = rig.configure_queue(COPY, "False").unwrap_err();
    assert!(error.message.contains("=false is not supported"), "{error}");
}

#[test]
fn a_rejected_job_waits_while_its_deleted_topic_must_not_be_created() {
    let mut rig = Rig::with_jobs(FsyncPolicy::Always, "3", 1);
    rig.configure_queue(DEAD_LETTER_TOPIC, "dead").unwrap();
    rig.reply(&Request::Delete(b"dead"));
    let for_all_topics = keys::AUTO_CREATE_TOPICS.name();
    let setting = (for_all_topics.into(), "false".into());
    rig.settings.configs.push(setting);
    let mut rig = rig.restarted();
    let error = rig.configure_queue(DEAD_LETTER_TOPIC, "other").unwrap_err();
    assert!(error.message.contains(for_all_topics), "{error}");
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
    rig.configure_queue(DEAD_LETTER_TOPIC, "dead").unwrap();
    rig.reject_next_job();
    assert_eq!(rig.values("dead"), ["job 0"]);
}

#[test]
fn a_prefix_restricts_new_names_but_does_not_stop_a_working_queue() {
    let mut rig = Rig::with_jobs(FsyncPolicy::Always, "3", 1);
    rig.configure_queue(DEAD_LETTER_TOPIC, "dead").unwrap();
    rig.set_cluster_default(PREFIX, "dlq.");
    let error = rig.configure_queue(DEAD_LETTER_TOPIC, "other").unwrap_err();
    assert!(error.message.contains(PREFIX), "{error}");
    rig.reject_next_job();
    assert_eq!(rig.values("dead"), ["job 0"]);
    rig.configure_queue(DEAD_LETTER_TOPIC, "dlq.jobs").unwrap();
}
