//! Groups through their phases, with members that are connections and a clock that stands still until it is moved.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test may panic"
)]

use super::*;
use crate::api::{Join, JoinRefusal, Joined};
use crate::util::work::Budget;

const SESSION: Duration = Duration::from_secs(10);
const REBALANCE: Duration = Duration::from_mins(1);

/// A group called `g` with its clock.
struct Rig {
    classic: Classic,
    now: Duration,
}

fn join<'a>(member: &'a str, protocols: &[(&'a str, &'a [u8])]) -> Join<'a> {
    Join {
        group: "g",
        member,
        instance: None,
        client: "client",
        host: "127.0.0.1",
        session: SESSION,
        rebalance: REBALANCE,
        kind: "consumer",
        protocols: protocols.to_vec(),
        asks_for_id: false,
        knows_skip: true,
    }
}

const RANGE: &[(&str, &[u8])] = &[("range", b"r")];

impl Rig {
    fn new() -> Self {
        Self {
            classic: Classic::new(7),
            now: Duration::from_secs(1000),
        }
    }

    /// Joins; a parked join gives nothing.
    fn join(&mut self, connection: u64, join: &Join<'_>) -> Option<Result<Joined, JoinRefusal>> {
        self.classic.join(ConnectionId(connection), join, self.now)
    }

    /// The answers that parked requests have got, by connection.
    fn answers(&mut self) -> BTreeMap<u64, MemberAnswer> {
        let answers = self.classic.take_answers();
        answers
            .into_iter()
            .map(|(to, answer)| (to.0, answer))
            .collect()
    }

    /// The joined generations that were answered.
    fn joined(&mut self) -> BTreeMap<u64, Joined> {
        let joined = |(to, answer)| match answer {
            MemberAnswer::Joined(Ok(joined)) => (to, joined),
            other => panic!("{to}: {other:?}"),
        };
        self.answers().into_iter().map(joined).collect()
    }

    /// The first member joins on connection 1.
    fn join_alone(&mut self, join: &Join<'_>) -> Joined {
        assert_eq!(self.join(1, join), None);
        self.joined().remove(&1).unwrap()
    }

    /// The response to a sync, unless it is parked.
    fn try_sync(
        &mut self,
        connection: u64,
        sender: &Membership<'_>,
        shares: &[(&str, &[u8])],
    ) -> Option<Result<Rc<[u8]>, GroupFault>> {
        let (to, protocol) = (ConnectionId(connection), SyncProtocol::default());
        let synced = self.classic.sync(to, sender, protocol, shares, self.now);
        synced.transpose()
    }

    /// A new member alone in the group, stable with the assignment `all`.
    fn first(&mut self) -> Joined {
        let joined = self.join_alone(&join("", RANGE));
        let id = joined.member.to_string();
        self.sync(1, &joined, &[(&id, b"all")]);
        assert_eq!(
            self.answers()[&1],
            MemberAnswer::Synced(Ok((*b"all").into()))
        );
        joined
    }

    fn sync(&mut self, connection: u64, joined: &Joined, shares: &[(&str, &[u8])]) {
        assert_eq!(self.try_sync(connection, &membership(joined), shares), None);
    }

    fn heartbeat(&mut self, joined: &Joined) -> Result<(), GroupFault> {
        self.classic.heartbeat(&membership(joined), self.now)
    }

    fn pass(&mut self, time: Duration) {
        self.now += time;
        while self.classic.expire(self.now) {}
    }

    fn state(&self) -> GroupState {
        let group = self.classic.describe("g");
        group.map_or(GroupState::Empty, |group| group.state)
    }
}

fn membership(joined: &Joined) -> Membership<'_> {
    Membership {
        group: "g",
        member: &joined.member,
        instance: None,
        generation: joined.generation,
    }
}

#[test]
fn a_first_member_leads_at_once_and_is_given_what_it_assigns() {
    let mut rig = Rig::new();
    let joined = rig.first();
    assert_eq!((joined.generation, &joined.leader), (1, &joined.member));
    assert_eq!(&*joined.members[0].metadata, b"r");
    assert_eq!(rig.state(), GroupState::Stable);
    assert_eq!(rig.heartbeat(&joined), Ok(()));
}

#[test]
fn a_second_member_waits_until_the_first_has_joined_again() {
    let mut rig = Rig::new();
    let first = rig.first();
    assert_eq!(rig.join(2, &join("", RANGE)), None);
    assert!(rig.answers().is_empty());
    assert_eq!(rig.heartbeat(&first), Err(GroupFault::Rebalancing));
    assert_eq!(rig.join(1, &join(&first.member, RANGE)), None);
    let joined = rig.joined();
    assert_eq!((joined[&1].generation, joined[&2].generation), (2, 2));
    assert_eq!(joined[&2].leader, first.member);
    assert_eq!((joined[&1].members.len(), joined[&2].members.len()), (2, 0));

    // The follower asks for its share before the leader has assigned.
    rig.sync(2, &joined[&2], &[]);
    assert!(rig.answers().is_empty());
    let shares: [(&str, &[u8]); 2] = [(&joined[&1].member, b"0"), (&joined[&2].member, b"1")];
    rig.sync(1, &joined[&1], &shares);
    let answers = rig.answers();
    assert_eq!(answers[&2], MemberAnswer::Synced(Ok((*b"1").into())));
    assert_eq!(rig.heartbeat(&first), Err(GroupFault::IllegalGeneration));
}

#[test]
fn who_does_not_join_again_in_time_is_left_out() {
    let mut rig = Rig::new();
    let first = rig.first();
    assert_eq!(rig.join(2, &join("", RANGE)), None);
    // It is alive, and never joins.
    for _ in 0..12 {
        rig.pass(SESSION / 2);
        let _ = rig.heartbeat(&first);
    }
    rig.pass(SESSION / 2);
    let joined = rig.joined();
    assert_eq!(joined[&2].members.len(), 1);
    assert_eq!(rig.heartbeat(&first), Err(GroupFault::UnknownMember));
}

#[test]
fn a_join_that_waited_during_a_pause_of_the_broker_is_not_late() {
    let mut rig = Rig::new();
    let first = rig.first();
    rig.join(2, &join("", RANGE));
    rig.join(1, &join(&first.member, RANGE));
    let second = rig.joined().remove(&2).unwrap();
    rig.join(3, &join("", RANGE));
    // Both requests are read in the first turn after the pause.
    rig.now += REBALANCE * 2;
    rig.classic.leave("g", &[(&second.member, None)], rig.now);
    assert_eq!(rig.join(1, &join(&first.member, RANGE)), None);
    assert_eq!(rig.joined()[&1].members.len(), 2);
}

#[test]
fn a_silent_member_is_taken_out_and_the_others_share_anew() {
    let mut rig = Rig::new();
    let first = rig.first();
    assert_eq!(rig.join(2, &join("", RANGE)), None);
    assert_eq!(rig.join(1, &join(&first.member, RANGE)), None);
    let joined = rig.joined();
    rig.sync(2, &joined[&2], &[]);
    rig.sync(1, &joined[&1], &[]);
    rig.answers();
    rig.pass(SESSION / 10 * 9);
    assert_eq!(rig.heartbeat(&joined[&2]), Ok(()));
    rig.pass(SESSION / 10);
    assert_eq!(rig.heartbeat(&joined[&2]), Err(GroupFault::Rebalancing));
    assert_eq!(rig.join(2, &join(&joined[&2].member, RANGE)), None);
    let alone = rig.joined().remove(&2).unwrap();
    assert_eq!((alone.generation, &alone.leader), (3, &alone.member));
}

#[test]
fn a_new_member_is_told_its_id_first_where_it_asks_for_that() {
    let mut rig = Rig::new();
    let asking = |member| Join {
        asks_for_id: true,
        ..join(member, RANGE)
    };
    let refusal = rig.join(1, &asking("")).unwrap().unwrap_err();
    assert_eq!(refusal.fault, GroupFault::IdRequired);
    assert_eq!(rig.join(1, &asking(&refusal.member)), None);
    assert_eq!(rig.joined()[&1].member, refusal.member);
    let unknown = rig.join(3, &asking("nobody")).unwrap().unwrap_err();
    assert_eq!(unknown.fault, GroupFault::UnknownMember);
}

#[test]
fn an_id_that_nobody_uses_holds_the_others_up_no_longer_than_a_session() {
    let mut rig = Rig::new();
    let asking = Join {
        asks_for_id: true,
        ..join("", RANGE)
    };
    assert!(rig.join(1, &asking).unwrap().is_err());
    assert_eq!(rig.join(2, &join("", RANGE)), None);
    assert!(rig.answers().is_empty());
    rig.pass(SESSION);
    assert_eq!(rig.joined()[&2].generation, 1);
}

#[test]
fn an_instance_that_comes_back_keeps_its_share_and_disturbs_nobody() {
    let mut rig = Rig::new();
    let instance = Join {
        instance: Some("i"),
        ..join("", RANGE)
    };
    let first = rig.join_alone(&instance);
    let named = Membership {
        instance: Some("i"),
        ..membership(&first)
    };
    let shares: [(&str, &[u8]); 1] = [(&first.member, b"all")];
    assert_eq!(rig.try_sync(1, &named, &shares), None);
    rig.answers();

    let back = rig.join(2, &instance).unwrap().unwrap();
    assert_eq!((back.generation, back.skip_assignment), (1, true));
    assert_ne!(back.member, first.member);
    let now = Membership {
        member: &back.member,
        ..named
    };
    let share = rig.try_sync(2, &now, &[]);
    assert_eq!(share, Some(Ok((*b"all").into())));
    assert_eq!(
        rig.classic.heartbeat(&named, rig.now),
        Err(GroupFault::Fenced)
    );
}

#[test]
fn the_protocol_is_one_that_all_know_and_most_like() {
    let mut rig = Rig::new();
    let (a, b, c): (&[u8], &[u8], &[u8]) = (b"a", b"b", b"c");
    let first = rig.join_alone(&join("", &[("own", a), ("x", a), ("y", a)]));
    assert_eq!(&*first.protocol, "own");
    assert_eq!(rig.join(2, &join("", &[("y", b), ("x", b)])), None);
    assert_eq!(rig.join(3, &join("", &[("y", c), ("x", c)])), None);
    let again = join(&first.member, &[("own", a), ("x", a), ("y", a)]);
    assert_eq!(rig.join(1, &again), None);
    assert_eq!(&*rig.joined()[&1].protocol, "y");
    let stranger = rig.join(4, &join("", &[("z", b)])).unwrap().unwrap_err();
    assert_eq!(stranger.fault, GroupFault::InconsistentProtocol);
}

#[test]
fn leaving_empties_a_group_and_offsets_may_be_committed_from_outside() {
    let mut rig = Rig::new();
    let first = rig.first();
    let outsider = Membership {
        group: "g",
        member: "",
        instance: None,
        generation: -1,
    };
    let refused = rig.classic.check_commit(&outsider, rig.now);
    assert_eq!(refused, Err(GroupFault::UnknownMember));
    let member = membership(&first);
    assert_eq!(rig.classic.check_commit(&member, rig.now), Ok(()));
    let left = rig
        .classic
        .leave("g", &[(&first.member, None), ("x", None)], rig.now);
    assert_eq!(left, [Ok(()), Err(GroupFault::UnknownMember)]);
    assert!(!rig.classic.has_members("g"));
    assert_eq!(rig.classic.check_commit(&outsider, rig.now), Ok(()));
    assert_eq!(rig.classic.next_deadline(), None);
}

#[test]
fn a_client_that_closes_while_it_joins_holds_nobody_up() {
    let mut rig = Rig::new();
    let first = rig.first();
    assert_eq!(rig.join(2, &join("", RANGE)), None);
    rig.classic.forget(ConnectionId(2), rig.now);
    assert_eq!(rig.join(1, &join(&first.member, RANGE)), None);
    assert_eq!(rig.joined()[&1].members.len(), 1);
}

#[test]
fn a_member_is_shown_with_the_partitions_that_it_was_assigned() {
    let mut rig = Rig::new();
    let joined = rig.join_alone(&join("", RANGE));
    let id = joined.member.to_string();
    let assignment = b"\0\x01\0\0\0\x01\0\x01t\0\0\0\x02\0\0\0\x03\0\0\0\x05\xff\xff\xff\xff";
    rig.sync(1, &joined, &[(&id, assignment)]);
    let shown = crate::api::GroupMember {
        name: id,
        client: Some("client".to_owned()),
        host: "127.0.0.1".to_owned(),
        partitions: vec![("t".into(), 3), ("t".into(), 5)],
    };
    assert_eq!(rig.classic.view("g").unwrap().members(), [shown]);
    assert!(rig.classic.view("h").is_none());
}

#[test]
fn the_protocol_is_one_that_all_know_however_often_a_member_names_its_own() {
    let mut rig = Rig::new();
    let none = &b""[..];
    let first = rig.join_alone(&join("", &[("own", none), ("own", none), ("both", none)]));
    assert_eq!(&*first.protocol, "own");
    let refused = rig.join(2, &join("", &[("other", none)]));
    assert!(matches!(
        refused,
        Some(Err(JoinRefusal {
            fault: GroupFault::InconsistentProtocol,
            ..
        }))
    ));
    assert_eq!(
        rig.join(2, &join("", &[("other", none), ("both", none)])),
        None
    );
    let again = join(
        &first.member,
        &[("own", none), ("own", none), ("both", none)],
    );
    assert_eq!(rig.join(1, &again), None);
    for (_, joined) in rig.joined() {
        assert_eq!(&*joined.protocol, "both");
    }
}

#[test]
fn each_new_member_extends_the_initial_delay_up_to_the_rebalance_timeout() {
    for (members, seconds) in [(1, 30), (2, 50), (3, REBALANCE.as_secs())] {
        let mut rig = Rig::new();
        rig.classic.initial_delay = Duration::from_secs(30);
        let start = rig.now;
        for number in 0..members {
            rig.now = start + Duration::from_secs(20 * number);
            rig.join(number, &join("", RANGE));
            assert!(rig.answers().is_empty());
        }
        rig.now = start + Duration::from_secs(seconds);
        assert_eq!(rig.classic.next_deadline(), Some(rig.now));
        rig.classic.expire(rig.now);
        let first = rig.joined();
        assert_eq!(first.len() as u64, members);
        rig.join(9, &join("", RANGE));
        for (&number, joined) in &first {
            rig.join(number, &join(&joined.member, RANGE));
        }
        assert_eq!(
            rig.joined()[&9].generation,
            2,
            "later rebalances do not wait"
        );
    }
}

/// The work of each step in the life of a group of `size` members, each with one partition.
fn work_of_steps(size: u64, is_static: bool) -> Vec<(&'static str, usize)> {
    let mut rig = Rig::new();
    rig.classic.initial_delay = SESSION;
    let names: Vec<String> = (0..size).map(|number| format!("i{number}")).collect();
    let request = |number: u64, member| Join {
        instance: is_static.then_some(&*names[usize::try_from(number).unwrap()]),
        asks_for_id: true,
        ..join(member, RANGE)
    };
    let join_anew = |rig: &mut Rig, number| {
        if let Some(Err(refusal)) = rig.join(number, &request(number, "")) {
            let again = join(&refusal.member, RANGE);
            assert_eq!(rig.join(number, &again), None);
        }
    };
    let (mut steps, mut budget) = (Vec::new(), Budget::new(0));
    let mut note = |step| {
        steps.push((step, budget.used()));
        budget = budget.renewed();
    };
    (0..size).for_each(|number| join_anew(&mut rig, number));
    rig.pass(SESSION);
    let joined = rig.joined();
    note("join");
    for number in 1..size {
        rig.sync(number, &joined[&number], &[]);
    }
    let assignments: Vec<_> = (0..)
        .zip(joined.values())
        .map(|(partition, joined): (u32, _)| {
            let topic = b"\0\0\0\0\0\x01\0\x01t\0\0\0\x01";
            (
                &*joined.member,
                [&topic[..], &partition.to_be_bytes()].concat(),
            )
        })
        .collect();
    let shares: Vec<_> = assignments
        .iter()
        .map(|(id, bytes)| (*id, &bytes[..]))
        .collect();
    rig.sync(0, &joined[&0], &shares);
    assert_eq!(rig.answers().len(), joined.len());
    note("sync");
    for number in 0..size {
        rig.now += Duration::from_millis(1);
        join_anew(&mut rig, number);
    }
    note("restart");
    if is_static {
        assert_eq!(rig.state(), GroupState::Stable);
        let view = rig.classic.view("g").unwrap();
        assert!(view.owner(("t", [0; 16]), 1).is_some());
    }
    for number in 0..size {
        rig.classic.forget(ConnectionId(number), rig.now);
    }
    while let Some(due) = rig.classic.next_deadline() {
        rig.pass(due.saturating_sub(rig.now));
    }
    assert!(!rig.classic.has_members("g"));
    note("disconnect and expire");
    steps
}

#[test]
fn ten_times_the_members_cost_ten_times_the_work() {
    for is_static in [false, true] {
        let [small, large] = [30, 300].map(|size| work_of_steps(size, is_static));
        for ((step, small), (_, large)) in small.into_iter().zip(large) {
            assert!(large <= 11 * small, "{step}: {small}, then {large}");
        }
    }
}

#[test]
fn a_static_member_that_returns_with_another_preference_causes_a_rebalance() {
    let mut rig = Rig::new();
    let instance = |first, second| Join {
        instance: Some("i"),
        ..join("", &[(first, b""), (second, b"")])
    };
    let first = rig.join_alone(&instance("x", "y"));
    rig.sync(1, &first, &[]);
    rig.answers();
    assert_eq!(rig.join(2, &instance("y", "x")), None);
    assert_eq!(&*rig.joined()[&2].protocol, "y");
}

/// Sends one request of a kind that `action` chooses, in the name of a member that `pick` chooses.
fn act(rig: &mut Rig, connection: u64, action: u8, pick: usize) {
    let group = rig.classic.groups.get("g");
    let ids = group.map_or(Vec::new(), |group| group.members.ids(|_| true));
    let id = ids.get(pick % ids.len().max(1)).map_or("", |id| id);
    let sender = Membership {
        group: "g",
        member: id,
        instance: None,
        generation: group.map_or(0, |group| group.generation),
    };
    let protocols: [(&str, &[u8]); 3] = [("range", b"r"), ("other", b""), ("range", b"")];
    let mut request = join("", &protocols[..=pick % 3]);
    match action {
        0 => request.instance = ["a", "b"].get(pick % 4).copied(),
        1 => request.asks_for_id = true,
        2..=4 => request.member = id,
        5 | 6 => drop(rig.try_sync(connection, &sender, &[(id, b"all")])),
        7 => drop(rig.classic.heartbeat(&sender, rig.now)),
        8 => drop(rig.classic.leave("g", &[(id, None)], rig.now)),
        9 => rig.classic.forget(
            ConnectionId(connection.saturating_sub(pick as u64 % 4)),
            rig.now,
        ),
        _ => rig.pass(SESSION / 3),
    }
    if action <= 4
        && let Some(Err(refusal)) = rig.join(connection, &request)
        && pick < 9
    {
        rig.join(connection, &join(&refusal.member, RANGE));
    }
    rig.answers();
}

proptest::proptest! {
    #[test]
    fn the_index_and_the_stored_members_follow_any_requests(
        actions in proptest::collection::vec((0..12u8, 0..12usize), 0..80)
    ) {
        let mut rig = Rig::new();
        for (connection, (action, pick)) in (0..).zip(actions) {
            act(&mut rig, connection, action, pick);
            if let Some(group) = rig.classic.groups.get("g") {
                group.members.assert_indexed();
                let established = group.members.ids(|member| !member.is_new);
                assert!(group.stored.members.iter().eq(&established));
            }
        }
    }
}

#[test]
fn a_group_rebalances_after_a_restart_that_lost_only_an_assignment() {
    use crate::groups::state::metadata::{Key, Replayed};
    for is_lost in [false, true] {
        let mut rig = Rig::new();
        let joined = rig.join_alone(&join("", RANGE));
        let before = std::mem::take(&mut rig.classic.changes).0;
        rig.sync(1, &joined, &[(&joined.member, b"all")]);
        let mut after = std::mem::take(&mut rig.classic.changes).0;
        after.retain(|key, _| !is_lost || Key::parse(key).unwrap().member.is_empty());
        let mut replayed = Replayed::default();
        for (key, value) in before.into_iter().chain(after) {
            let key = Key::parse(&key).unwrap();
            replayed.apply(key, value.as_deref()).unwrap();
        }
        let mut rig = Rig::new();
        rig.classic.restore(replayed, rig.now);
        let expected = if is_lost {
            Err(GroupFault::Rebalancing)
        } else {
            Ok(())
        };
        assert_eq!(rig.heartbeat(&joined), expected);
    }
}

#[test]
fn a_follower_that_only_sends_heartbeats_is_removed_at_the_rebalance_timeout() {
    for has_synced in [true, false] {
        let mut rig = Rig::new();
        let first = rig.first();
        rig.join(2, &join("", RANGE));
        rig.join(1, &join(&first.member, RANGE));
        let joined = rig.joined();
        let (leader, follower) = (&joined[&1], &joined[&2]);
        rig.sync(1, leader, &[]);
        if has_synced {
            let synced = rig.try_sync(2, &membership(follower), &[]);
            assert!(matches!(synced, Some(Ok(_))));
        }
        for _ in 0..12 {
            assert_eq!(
                [leader, follower].map(|member| rig.heartbeat(member)),
                [Ok(()); 2]
            );
            rig.pass(REBALANCE / 12);
        }
        let expected = if has_synced {
            [Ok(()); 2]
        } else {
            [Err(GroupFault::Rebalancing), Err(GroupFault::UnknownMember)]
        };
        assert_eq!(
            [leader, follower].map(|member| rig.heartbeat(member)),
            expected
        );
    }
}

#[test]
fn after_a_long_pause_a_group_waits_briefly_for_an_abandoned_member() {
    for (pause, is_alive, waits) in [(70, false, false), (70, true, true), (5, false, true)] {
        let mut rig = Rig::new();
        let old = rig.first();
        let request = join("", RANGE);
        let pause = Duration::from_secs(pause);
        rig.classic
            .shorten_abandoned_sessions(&request, pause, rig.now, rig.now);
        assert_eq!(rig.join(2, &request), None);
        if is_alive {
            assert_eq!(rig.heartbeat(&old), Err(GroupFault::Rebalancing));
        }
        rig.pass(SESSION_MIN);
        assert_eq!(rig.joined().is_empty(), waits, "{pause:?} {is_alive}");
    }
}
