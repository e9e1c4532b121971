//! Requests whose work grows with the number of groups, offsets or transactions.

use super::*;
use crate::protocol::wire::messages::consumer_groups::ConsumerGroupDescribeRequest;
use crate::protocol::wire::messages::groups::{
    DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest,
};
use crate::protocol::wire::messages::offsets::{
    OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic, OffsetFetchGroup,
    OffsetFetchRequest,
};
use crate::protocol::wire::messages::transactions::{
    DescribeTransactionsRequest, ListTransactionsRequest,
};
use crate::util::work::{CALL, ITEM, PHASE};

/// Commits of the groups `g0`, `g1` ... for the first partitions of topic `t`.
fn commits(groups: usize, partitions: i32) -> Vec<u8> {
    let commit = |group| {
        let partitions = (0..partitions).map(|partition_index| OffsetCommitPartition {
            partition_index,
            committed_offset: 1,
            ..Default::default()
        });
        let topics = vec![OffsetCommitTopic {
            name: "t",
            partitions: partitions.collect(),
            ..Default::default()
        }];
        encoded(
            &OffsetCommitRequest {
                group_id: &format!("g{group}"),
                topics,
                ..Default::default()
            },
            2,
        )
    };
    (0..groups).flat_map(commit).collect()
}

fn with_groups(groups: usize, partitions: i32) -> Rig {
    let mut rig = Rig::new();
    rig.lines(format!("CREATE t partitions={partitions}\n"));
    rig.lines(commits(groups, partitions));
    rig
}

#[test]
fn a_listing_over_several_turns_equals_one_in_a_single_turn() {
    let (mut rig, ids) = (with_groups(4, 2), vec!["g0", "g1", "g2", "g3"]);
    for id in &ids {
        rig.lines(format!("TXN BEGIN id={id}\nPUT u x\n"));
    }
    let groups = ids.iter().map(|group_id| OffsetFetchGroup {
        group_id,
        ..Default::default()
    });
    for request in [
        b"GROUPS\n".to_vec(),
        b"LAG\n".to_vec(),
        encoded(&ListGroupsRequest::default(), 0),
        encoded(&ListGroupsRequest::default(), 5),
        encoded(&ListTransactionsRequest::default(), 1),
        encoded(
            &DescribeGroupsRequest {
                groups: ids.clone(),
                ..Default::default()
            },
            0,
        ),
        encoded(
            &ConsumerGroupDescribeRequest {
                group_ids: ids.clone(),
                ..Default::default()
            },
            0,
        ),
        encoded(
            &DescribeTransactionsRequest {
                transactional_ids: ids.clone(),
            },
            0,
        ),
        encoded(
            &OffsetFetchRequest {
                groups: groups.collect(),
                ..Default::default()
            },
            8,
        ),
    ] {
        rig.server.set_budgets(1 << 20, PHASE);
        let whole = rig.lines(&request);
        assert!(ids.iter().all(|id| whole.contains(id)), "{whole}");
        rig.server.set_budgets(1 << 20, 1);
        let client = rig.connect(request.repeat(2));
        rig.turn();
        assert_eq!(client.text(), "");
        rig.settle();
        assert_eq!(client.text(), whole.repeat(2));
    }
}

#[test]
fn a_listing_keeps_its_position_while_groups_are_deleted() {
    let mut rig = with_groups(9, 1);
    rig.server.set_budgets(1 << 20, 1);
    let client = rig.connect("GROUPS\n");
    rig.turn();
    rig.lines("FORGET g0\nFORGET g8\n");
    let text = client.text();
    let ids: Vec<_> = text
        .lines()
        .filter_map(|line| line.split('\t').next())
        .collect();
    assert_eq!(ids.join(" "), "OK 8 g0 g1 g2 g3 g4 g5 g6 g7");
}

#[test]
fn unfinished_listings_stay_within_the_memory_budget() {
    let mut rig = with_groups(500, 1);
    rig.server.set_budgets(64 << 10, PHASE / 32);
    rig.peak = 0;
    let clients: Vec<_> = (0..30).map(|_| rig.connect("LAG\n")).collect();
    rig.turn();
    // The lists that have begun count with their final size.
    assert!(rig.peak > 500 * "g0\t0\t1\tsimple\tempty\t0\n".len());
    rig.settle();
    assert!(rig.peak < 96 << 10, "{}", rig.peak);
    assert!(
        clients
            .iter()
            .all(|client| client.text().lines().count() == 501)
    );
}

#[test]
fn lag_visits_the_partitions_without_offsets_once_for_all_groups() {
    let mut rig = with_groups(0, 200);
    rig.lines("PUT t/0 x\nPUT t/0 x\nPUT t/199 x\n");
    rig.lines(commits(100, 1));
    for (request, lag) in [
        ("LAG\n", "\t2\n"),
        ("GET /api/groups HTTP/1.0\r\n\r\n", "\"lag\":2,"),
    ] {
        let budget = Budget::new(100 * 200 * ITEM / 4);
        assert_eq!(rig.lines(request).matches(lag).count(), 100);
        assert!(!budget.is_spent(), "{request}");
    }
}

#[test]
fn committing_and_deleting_many_offsets_takes_several_turns() {
    let mut rig = with_groups(0, 50);
    rig.server.set_budgets(1 << 20, 50 * CALL);
    let delete = DeleteGroupsRequest {
        groups_names: vec!["g0", "g1", "g2"],
    };
    for (request, after_one_turn, at_end) in [(commits(3, 50), 1, 3), (encoded(&delete, 0), 2, 0)] {
        rig.connect(request);
        rig.turn();
        assert_eq!(rig.server.broker.groups().committed().len(), after_one_turn);
        rig.settle();
        assert_eq!(rig.server.broker.groups().committed().len(), at_end);
    }
}

#[test]
fn a_topic_is_recreated_after_later_turns_have_deleted_its_offsets() {
    let mut rig = with_groups(2000, 2);
    let admin = rig.connect("DELETE t\nCREATE t\n");
    for _ in 0..3 {
        rig.turn();
    }
    assert_eq!(admin.text(), "OK\n");
    rig.settle();
    assert_eq!(admin.text(), "OK\n");
    assert_eq!(
        rig.lines("GROUPS\nOFFSETS __consumer_offsets\n"),
        "OK 0\nOK 1\n0\t0\t8000\n"
    );
}
