//! Groups of Kafka's consumer protocol, and what all Kafka groups keep across restarts.

mod migration;

use std::collections::BTreeSet;

use super::members::join;
use super::*;
use crate::api::{
    Code, GroupFault, GroupKind, GroupState, Heartbeat, HeartbeatFault, MemberAnswer, Membership,
    PartitionSet,
};

/// The epoch, and the assigned partition numbers if they were sent.
type Reply = Result<(i32, Option<Vec<u32>>), HeartbeatFault>;

fn plain(member: &str, epoch: i32) -> Heartbeat<'_> {
    Heartbeat {
        group: "g",
        member,
        epoch,
        ..Heartbeat::default()
    }
}

fn first(member: &str) -> Heartbeat<'_> {
    Heartbeat {
        rebalance_timeout_ms: Some(10_000),
        topics: Some(&["t"]),
        owned: Some(PartitionSet::new()),
        ..plain(member, 0)
    }
}

fn membership(member: &str, generation: i32) -> Membership<'_> {
    Membership {
        group: "g",
        member,
        instance: None,
        generation,
    }
}

fn send(rig: &mut Rig, request: Heartbeat<'_>) -> Reply {
    let reply = rig.broker.as_coordinator().consumer_heartbeat(
        request,
        &BTreeSet::from(["t-secret".into()]),
        None,
        rig.clock.now(),
    );
    rig.turn();
    let reply = reply.map_err(|error| match error.code {
        Code::Heartbeat(fault) => fault,
        _ => panic!("{error}"),
    })?;
    Ok((
        reply.epoch,
        reply
            .assignment
            .map(|set| set.iter().map(|(_, number)| *number).collect()),
    ))
}

fn owning(rig: &mut Rig, member: &str, epoch: i32, numbers: &[u32]) -> Reply {
    let id = rig.broker.store().logs().find_topic(b"t").unwrap().1.uuid;
    let owned = Some(numbers.iter().map(|&number| (id, number)).collect());
    send(
        rig,
        Heartbeat {
            owned,
            ..plain(member, epoch)
        },
    )
}

fn wait(rig: &mut Rig, seconds: u64) {
    rig.pass(Duration::from_secs(seconds));
    rig.next();
    rig.settle();
}

fn with_topic() -> Rig {
    Rig::with_topic(FsyncPolicy::Always, "t", 2)
}

/// Member `a` has been asked to give partition 1 to `b`.
fn revoking() -> Rig {
    let mut rig = with_topic();
    assert_eq!(send(&mut rig, first("a")), Ok((2, Some(vec![0, 1]))));
    assert_eq!(send(&mut rig, first("b")), Ok((3, Some(vec![]))));
    assert_eq!(send(&mut rig, plain("a", 2)), Ok((2, Some(vec![0]))));
    rig
}

#[test]
fn a_partition_moves_only_after_its_revocation_is_confirmed() {
    let rig = &mut revoking();
    assert_eq!(owning(rig, "a", 2, &[0, 1]), Ok((2, None)));
    assert_eq!(send(rig, plain("b", 3)), Ok((3, None)));
    assert_eq!(
        rig.broker.groups().group_summary(b"g").state_name(),
        "reconciling"
    );
    assert_eq!(owning(rig, "a", 2, &[0]), Ok((3, None)));
    assert_eq!(send(rig, plain("b", 3)), Ok((3, Some(vec![1]))));
    let rig = &mut rig.crashed();
    assert_eq!(
        rig.broker.groups().group_summary(b"g").state_name(),
        "stable"
    );
    assert_eq!(send(rig, plain("b", 3)), Ok((3, Some(vec![1]))));
}

/// How many partitions the description of the first member has in topics that it names.
fn described_partitions(rig: &mut Rig) -> usize {
    rig.call(ALICE, |caller| {
        let group = caller.group_details("g", GroupKind::Consumer).unwrap();
        let topics = group.members[0].assignment.iter().map(|(id, _)| id);
        topics.filter(|id| group.topics.contains_key(*id)).count()
    })
}

#[test]
fn a_revoking_member_loses_an_unsubscribed_topic_at_once_and_is_described_with_it_until_it_confirms()
 {
    let rig = &mut revoking();
    send(rig, plain("b", Heartbeat::LEAVE)).unwrap();
    let unsubscribe = Heartbeat {
        topics: Some(&[]),
        ..plain("a", 2)
    };
    assert_eq!(send(rig, unsubscribe), Ok((2, Some(vec![]))));
    assert_eq!(described_partitions(rig), 2);
    assert_eq!(owning(rig, "a", 2, &[]), Ok((5, None)));
    assert_eq!(described_partitions(rig), 0);
}

#[test]
fn a_description_omits_a_deleted_topic_before_the_next_heartbeat() {
    let rig = &mut revoking();
    rig.reply(&Request::Delete(b"t"));
    assert_eq!(described_partitions(rig), 0);
}

#[test]
fn a_topic_that_is_only_being_revoked_is_not_subscribed() {
    let rig = &mut with_topic();
    send(rig, first("a")).unwrap();
    let subscribed = |rig: &Rig| {
        rig.broker
            .groups()
            .group_view(b"g")?
            .subscribed()
            .map(|all| all.len())
    };
    assert_eq!(subscribed(rig), Some(1));
    let unsubscribe = Heartbeat {
        topics: Some(&[]),
        ..plain("a", 2)
    };
    assert_eq!(send(rig, unsubscribe), Ok((2, Some(vec![]))));
    assert_eq!(subscribed(rig), Some(0));
}

#[test]
fn a_leave_and_an_unseen_topic_change_share_one_epoch() {
    let rig = &mut revoking();
    rig.reply(&Request::Delete(b"t"));
    send(rig, plain("a", Heartbeat::LEAVE)).unwrap();
    assert_eq!(send(rig, plain("b", 3)), Ok((4, None)));
}

#[test]
fn the_brokers_heartbeat_interval_is_the_default_of_its_groups() {
    let rig = &mut Rig::with_defaults(
        FsyncPolicy::Always,
        &[("group.consumer.heartbeat.interval.ms", "5000")],
    );
    for (own, millis) in [
        (None, 5000),
        (Some(("consumer.session.timeout.ms", "3000")), 1000),
        (Some(("consumer.heartbeat.interval.ms", "200")), 200),
    ] {
        let configs = rig.broker.groups_mut().configs_mut();
        configs.set("g", configs.altered("g", own.as_slice()).unwrap());
        let reply = rig.broker.as_coordinator().consumer_heartbeat(
            first("a"),
            &BTreeSet::new(),
            None,
            rig.clock.now(),
        );
        assert_eq!(reply.unwrap().interval, Duration::from_millis(millis));
    }
}

#[test]
fn an_old_epoch_counts_only_for_partitions_held_since_then() {
    let rig = &mut revoking();
    owning(rig, "a", 2, &[0]).unwrap();
    send(rig, plain("b", 3)).unwrap();
    assert_eq!(owning(rig, "a", 2, &[0]), Ok((3, None)), "a lost response");
    assert_eq!(
        owning(rig, "a", 2, &[0, 1]),
        Err(HeartbeatFault::FencedEpoch)
    );
    assert_eq!(owning(rig, "a", 4, &[0]), Err(HeartbeatFault::FencedEpoch));
    for (member, epoch, partition, is_valid) in [
        ("a", 2, 0, true),
        ("a", 2, 1, false),
        ("a", 4, 0, false),
        ("b", 2, 1, false),
    ] {
        let held = rig
            .broker
            .as_coordinator()
            .has_held_all(&membership(member, epoch), [("t", partition)].into_iter());
        assert_eq!(held, is_valid, "{member} {epoch} {partition}");
    }
    let now = rig.now();
    assert_eq!(
        rig.broker
            .as_coordinator()
            .check_commit(&membership("", -1), now),
        Err(GroupFault::UnknownMember)
    );
}

#[test]
fn a_member_that_does_not_revoke_is_removed_despite_its_heartbeats() {
    let rig = &mut revoking();
    wait(rig, 9);
    assert_eq!(send(rig, plain("a", 2)), Ok((2, None)));
    wait(rig, 1);
    assert_eq!(send(rig, plain("a", 2)), Err(HeartbeatFault::UnknownMember));
    assert_eq!(send(rig, plain("b", 3)), Ok((4, Some(vec![0, 1]))));
}

#[test]
fn a_static_member_hands_its_partitions_to_its_successor_without_a_new_epoch() {
    let fixed = |request| Heartbeat {
        instance: Some("i"),
        ..request
    };
    let rig = &mut with_topic();
    send(rig, fixed(first("a"))).unwrap();
    assert_eq!(
        send(rig, fixed(first("b"))),
        Err(HeartbeatFault::UnreleasedInstance)
    );
    assert_eq!(send(rig, fixed(plain("a", -2))), Ok((-2, None)));
    let rig = &mut rig.crashed();
    assert_eq!(send(rig, fixed(first("b"))), Ok((2, Some(vec![0, 1]))));
    assert_eq!(
        send(rig, fixed(plain("a", 2))),
        Err(HeartbeatFault::FencedInstance)
    );
}

#[test]
fn a_regex_follows_the_visible_topics_whose_whole_name_matches() {
    let matching = |regex| Heartbeat {
        regex: Some(regex),
        topics: None,
        ..first("a")
    };
    let rig = &mut with_topic();
    assert_eq!(
        send(rig, matching("a)(b")),
        Err(HeartbeatFault::InvalidRegex)
    );
    assert_eq!(send(rig, matching("t-.*")), Ok((2, Some(vec![]))));
    for topic in ["t-1", "not-1", "t-secret"] {
        rig.create(topic, 1, &[]);
    }
    assert_eq!(send(rig, plain("a", 2)), Ok((3, Some(vec![0]))));
    rig.reply(&Request::Partitions(b"t-1", 2));
    assert_eq!(send(rig, plain("a", 3)), Ok((4, Some(vec![0, 1]))));
    rig.reply(&Request::Delete(b"t-1"));
    assert_eq!(send(rig, plain("a", 4)), Ok((4, Some(vec![]))));
}

#[test]
fn group_configs_are_checked_and_durable_under_any_fsync() {
    const SESSION: &str = "consumer.session.timeout.ms";
    let mut rig = Rig::new(FsyncPolicy::Never);
    let mut alter = |name, value| {
        rig.broker
            .as_coordinator()
            .alter_group_configs("g", &[(name, value)], None, true, false, rig.clock.now())
            .is_ok()
    };
    assert!(alter(SESSION, "2s"));
    assert!(
        !alter(SESSION, "999")
            && !alter("other", "1")
            && !alter("consumer.heartbeat.interval.ms", "2000")
    );
    let rig = &mut rig.crashed();
    send(rig, first("a")).unwrap();
    wait(rig, 2);
    assert_eq!(send(rig, plain("a", 2)), Err(HeartbeatFault::UnknownMember));
}

#[test]
fn members_without_a_subscription_do_not_mix_and_an_empty_group_keeps_its_last_kind() {
    let rig = &mut with_topic();
    send(rig, first("a")).unwrap();
    assert!(matches!(
        rig.broker.join_group(ALICE, &join("g"), rig.now()),
        Some(Err(_))
    ));
    send(rig, plain("a", -1)).unwrap();
    assert_eq!(
        rig.crashed().broker.groups().group_summary(b"g").kind,
        GroupKind::Consumer
    );
    rig.broker.join_group(ALICE, &join("g"), rig.now());
    rig.broker.as_coordinator().take_member_answers();
    assert_eq!(send(rig, first("a")), Err(HeartbeatFault::OtherKind));
    wait(rig, 10);
    let rig = &mut rig.crashed();
    let group = rig.broker.groups().group_summary(b"g");
    assert_eq!(
        (group.kind, group.state, group.protocol_type),
        (GroupKind::Classic, GroupState::Empty, "consumer")
    );
    rig.broker.join_group(ALICE, &join("g"), rig.now());
    let answers = rig.broker.as_coordinator().take_member_answers();
    assert!(
        matches!(&answers[0].1, MemberAnswer::Joined(Ok(joined)) if joined.generation == 3),
        "{answers:?}"
    );
    wait(rig, 10);
    wait(rig, 600);
    assert_eq!(rig.crashed().broker.groups().group_count(), 0);
}

#[test]
fn a_member_joins_on_a_full_disk_and_is_stored_later() {
    let rig = &mut with_topic();
    kafka_commit(rig, "g", "t/0", 0);
    rig.fail_at(0, FaultKind::NoSpace);
    assert_eq!(send(rig, first("a")), Ok((2, Some(vec![0, 1]))));
    assert_eq!(rig.crashed().broker.groups().group_summary(b"g").members, 0);
    wait(rig, 2);
    assert_eq!(rig.crashed().broker.groups().group_summary(b"g").members, 1);
}

#[test]
fn a_restart_moves_an_offset_back_only_if_its_log_lost_records() {
    let rig = &mut Rig::with_topic(FsyncPolicy::Never, "t", 2);
    send(rig, first("a")).unwrap();
    rig.put("t/0", "lost");
    kafka_commit(rig, "g", "t/0", 1);
    kafka_commit(rig, "g", "t/1", 100);
    let now = rig.now();
    rig.broker
        .store_mut()
        .sync_state(crate::groups::OFFSETS, crate::store::StateLog::END, now)
        .unwrap();
    let rig = &mut rig.crashed();
    assert_eq!(
        [0, 1].map(|n| rig
            .broker
            .groups()
            .committed_offset("g", "t", n)
            .unwrap()
            .offset),
        [0, 100]
    );
    assert_eq!(send(rig, plain("a", 2)), Err(HeartbeatFault::UnknownMember));
}

fn topics_with_offsets(rig: &Rig, group: &str) -> Vec<String> {
    let offsets = rig.broker.groups().committed_offsets(group);
    offsets.into_keys().collect()
}

/// Group `g` has committed in these topics, in this order. Offsets are kept for two minutes.
fn with_expiring_offsets(topics: &[&str]) -> Rig {
    let configs = [("offsets.retention.minutes", "2")];
    let mut rig = Rig::with_defaults(FsyncPolicy::Never, &configs);
    rig.create("t", 1, &[]);
    rig.create("old", 1, &[]);
    for topic in topics {
        kafka_commit(&mut rig, "g", topic, 0);
        wait(&mut rig, 1);
    }
    rig
}

#[test]
fn a_live_group_loses_only_the_old_offsets_of_topics_that_it_does_not_read() {
    for topics in [&["old", "t"][..], &["t", "old"], &["old"]] {
        let rig = &mut with_expiring_offsets(topics);
        send(rig, first("a")).unwrap();
        for _ in 0..8 {
            wait(rig, 30);
            send(rig, plain("a", 2)).unwrap();
        }
        let expected = topics.iter().filter(|topic| **topic == "t");
        assert!(
            topics_with_offsets(rig, "g").iter().eq(expected),
            "{topics:?}"
        );
    }
}

#[test]
fn an_offset_that_a_transaction_has_staged_does_not_expire() {
    for has_member in [false, true] {
        let rig = &mut with_expiring_offsets(&["old", "t"]);
        rig.broker
            .as_coordinator()
            .begin_transaction(ALICE, None, Some(600_000), rig.clock.now())
            .unwrap();
        rig.broker
            .as_coordinator()
            .commit_in_transaction(
                ALICE,
                b"g",
                target_of("old"),
                OffsetSpec::Latest,
                rig.clock.now(),
            )
            .unwrap();
        rig.turn();
        for _ in 0..8 {
            if has_member {
                send(rig, first("a")).unwrap();
            }
            wait(rig, 30);
        }
        assert!(
            topics_with_offsets(rig, "g").contains(&"old".into()),
            "{has_member}"
        );
    }
}

#[test]
fn the_position_of_a_replay_lasts_as_long_as_its_queue_has_dead_letters() {
    let rig = &mut with_expiring_offsets(&[]);
    let config = [(crate::api::share::DEAD_LETTER_TOPIC, "old")];
    let altered = rig.call(ALICE, |it| it.alter_group_configs("q", &config, false));
    altered.unwrap();
    for group in ["q.dlq-replay", "other.dlq-replay"] {
        kafka_commit(rig, group, "old", 0);
    }
    for _ in 0..8 {
        wait(rig, 30);
    }
    assert_eq!(topics_with_offsets(rig, "q.dlq-replay").len(), 1);
    assert_eq!(topics_with_offsets(rig, "other.dlq-replay").len(), 0);
}

#[test]
fn a_group_expires_by_the_uptime_of_all_runs_and_not_by_downtime() {
    for is_clean in [true, false] {
        let mut rig = with_expiring_offsets(&["t"]);
        for topics in [1, 0] {
            rig = rig.after_downtime(Duration::from_hours(8 * 24), is_clean);
            wait(&mut rig, 70);
            assert_eq!(topics_with_offsets(&rig, "g").len(), topics, "{is_clean}");
        }
    }
}

#[test]
fn retention_counts_from_the_timeout_of_the_last_member() {
    let rig = &mut with_expiring_offsets(&["t"]);
    send(rig, first("a")).unwrap();
    wait(rig, 50);
    for (seconds, topics) in [(110, 1), (121, 0)] {
        wait(rig, seconds);
        assert_eq!(topics_with_offsets(rig, "g").len(), topics);
    }
}

#[test]
fn every_view_has_the_same_lag_for_deleted_records_and_missing_commits() {
    let rig = &mut with_topic();
    for target in ["t/0", "t/0", "t/0", "t/1"] {
        rig.put(target, "x");
    }
    send(rig, first("a")).unwrap();
    for expected in [[3, 1], [1, 1]] {
        let Response::Committed(rows) = rig.reply(&Request::Committed {
            group: b"g",
            target: target_of("t"),
        }) else {
            panic!("COMMITTED failed");
        };
        assert!(rows.iter().map(|row| row.lag).eq(expected));
        assert!(
            rig.broker
                .queries()
                .commits_from(
                    crate::groups::Place::new(b"", "", 0),
                    crate::groups::Attendance::Present,
                    true
                )
                .map(|row| row.lag)
                .eq(expected)
        );
        assert_eq!(
            [0, 1].map(|n| rig
                .broker
                .queries()
                .progress_of(b"g", "t", n)
                .unwrap()
                .lag()),
            expected
        );
        kafka_commit(rig, "g", "t/0", 1);
        rig.trim("t/0", 2);
    }
}

#[test]
fn many_groups_are_deleted_durably_with_one_sync() {
    let rig = &mut with_topic();
    for group in ["a", "b", "c"] {
        send(
            rig,
            Heartbeat {
                group,
                ..first("m")
            },
        )
        .unwrap();
        kafka_commit(rig, group, "t/0", 0);
    }
    wait(rig, 45);
    let before = rig.broker.store().fsyncs();
    for group in [b"a", b"b", b"c"] {
        rig.broker.as_coordinator().queue_group_deletion(group);
    }
    rig.broker
        .as_coordinator()
        .sync_deletions(rig.clock.now())
        .unwrap();
    assert_eq!(rig.broker.store().fsyncs(), before + 1);
    assert_eq!(rig.crashed().broker.groups().group_count(), 0);
}

#[test]
fn members_beyond_the_memory_limit_are_refused() {
    let rig = &mut with_topic();
    let name = "x".repeat(2 << 20);
    let topics = vec![name.as_str(); 64];
    assert_eq!(
        send(
            rig,
            Heartbeat {
                topics: Some(&topics),
                ..first("a")
            }
        ),
        Err(HeartbeatFault::Full)
    );
    // Its rebalance keeps the others waiting.
    rig.broker.join_group(ALICE, &join("g"), rig.now());
    let mut large = join("g");
    large.protocols = vec![("range", name.as_bytes()); 40];
    assert_eq!(rig.broker.join_group(BOB, &large, rig.now()), None);
    let refused = rig.broker.join_group(CAROL, &large, rig.now());
    assert_eq!(refused.unwrap().unwrap_err().fault, GroupFault::Full);
    rig.broker.forget(BOB, rig.now().mono);
    assert_eq!(rig.broker.join_group(CAROL, &large, rig.now()), None);
}

#[test]
fn only_a_group_that_subscribes_holds_partitions_in_which_it_has_no_offset() {
    for subscribes in [true, false] {
        let mut rig = with_topic();
        if subscribes {
            send(&mut rig, first("a")).unwrap();
            send(&mut rig, plain("a", -1)).unwrap();
        }
        rig.put("t/0", "read");
        kafka_commit(&mut rig, "g", "t/0", 1);
        rig.put("t/1", "unread");
        let mut rig = super::built_in_retention::after_downtime(&rig, 8);
        assert_eq!(
            rig.offsets("t"),
            [(0, 1, 1), (1, i64::from(!subscribes), 1)]
        );
    }
}
