//! Records that no consumer gets, although every running group is up to date.

use super::answer_tests::{expect, serve, traffic};
use super::connection::Connection;
use super::diagnosis_tests::{Member, scenario};
use super::verdict_tests::alarms;
use super::world::Sim;

/// The group `g` has read the one record of `signups`, and restarted with only `orders`.
async fn drop_signups(sim: &Sim, admin: &mut Connection) -> Member {
    admin.must("PUT signups x").await;
    let mut old = Member::start(sim, &["orders", "signups"], &[0, 0]).await;
    old.commit_in("signups", 0, 1).await;
    old.commit(0, 5).await;
    old.commit(1, 5).await;
    old.leave(None).await;
    Member::start(sim, &["orders"], &[5, 5]).await
}

async fn put_signups(admin: &mut Connection, count: usize) {
    for _ in 0..count {
        admin.must("PUT signups x").await;
    }
}

async fn has_note_of_dropped_topic(admin: &mut Connection) -> bool {
    let answer = admin.listing("WHY").await.unwrap().remove(0);
    assert!(!answer.contains("records_deleted"), "{answer}");
    answer.contains("dropped_topic")
}

#[test]
fn records_in_a_topic_that_a_live_group_has_dropped_withhold_the_all_clear_without_an_alert() {
    scenario(async |sim, mut admin| {
        let (mut member, mut end) = (drop_signups(&sim, &mut admin).await, 5);
        traffic(&sim, &mut end, 60, Some(&mut member)).await;
        assert!(!has_note_of_dropped_topic(&mut admin).await);
        put_signups(&mut admin, 3).await;
        traffic(&sim, &mut end, 620, Some(&mut member)).await;
        for request in ["WHY", "WHY g", "WHY signups"] {
            let answer = expect(&mut admin, request, &[]).await;
            assert!(
                answer["summary"].to_string().contains("wait for 1 group"),
                "{answer}"
            );
            let note = answer["notes"][0].to_string();
            for words in ["topic signups", "3 records", "10 min", "--delete-offsets"] {
                assert!(note.contains(words), "{note}");
            }
        }
        let report = admin.listing("DIAGNOSE g").await.unwrap().remove(0);
        assert!(
            report.contains("has stopped reading topic signups"),
            "{report}"
        );
        assert!(!report.contains("is up to date"), "{report}");
        assert!(alarms(&sim).await.is_empty());

        member.leave(None).await;
        let _member = Member::start(&sim, &["orders", "signups"], &[end, 5]).await;
        let answer = admin.listing("WHY").await.unwrap().remove(0);
        assert!(!answer.contains("dropped_topic"), "{answer}");
    });
}

#[test]
fn a_dropped_topic_is_a_problem_once_a_record_exceeds_the_limit_of_the_group() {
    scenario(async |sim, mut admin| {
        let (mut member, mut end) = (drop_signups(&sim, &mut admin).await, 5);
        let limit = "CONFIGURE g max.record.wait.ms=3m";
        admin.listing(limit).await.unwrap();
        put_signups(&mut admin, 3).await;
        traffic(&sim, &mut end, 150, Some(&mut member)).await;
        assert!(has_note_of_dropped_topic(&mut admin).await);
        assert!(alarms(&sim).await.is_empty());

        traffic(&sim, &mut end, 60, Some(&mut member)).await;
        let answer = expect(&mut admin, "WHY g", &["wait_exceeded"]).await;
        let finding = answer["findings"][0].to_string();
        for words in ["problem", "subscribes to signups", "--delete-offsets"] {
            assert!(finding.contains(words), "{finding}");
        }
        assert!(!alarms(&sim).await.is_empty());
    });
}

#[test]
fn markers_and_aborted_records_in_a_dropped_topic_do_not_wait() {
    scenario(async |sim, mut admin| {
        let (mut member, mut end) = (drop_signups(&sim, &mut admin).await, 5);
        for line in ["TXN BEGIN", "PUT signups x", "TXN ABORT"] {
            admin.must(line).await;
        }
        traffic(&sim, &mut end, 60, Some(&mut member)).await;
        assert!(!has_note_of_dropped_topic(&mut admin).await);
        admin.must("TRIM signups/0 3").await;
        traffic(&sim, &mut end, 60, Some(&mut member)).await;
        assert!(!has_note_of_dropped_topic(&mut admin).await);
    });
}

#[test]
fn the_deletion_of_records_in_a_dropped_topic_is_a_finding_once() {
    scenario(async |sim, mut admin| {
        let (mut member, mut end) = (drop_signups(&sim, &mut admin).await, 5);
        put_signups(&mut admin, 9).await;
        traffic(&sim, &mut end, 30, Some(&mut member)).await;
        admin.must("TRIM signups/0 4").await;
        traffic(&sim, &mut end, 10, Some(&mut member)).await;
        let answer = expect(&mut admin, "WHY", &["records_deleted"]).await;
        assert!(
            answer["findings"][0].to_string().contains("3 offsets"),
            "{answer}"
        );
        traffic(&sim, &mut end, 900, Some(&mut member)).await;
        admin.must("TRIM signups/0 8").await;
        traffic(&sim, &mut end, 10, Some(&mut member)).await;
        assert!(has_note_of_dropped_topic(&mut admin).await);
    });
}

/// `old` stops at offset 19 of `orders/0`, and four records arrive before `new` starts at the end.
async fn rename(sim: &Sim, old: &'static str, new: &'static str) -> (Member, i64) {
    let mut end = 5;
    serve(sim, old, [0, 0], &mut end, 70).await;
    traffic(sim, &mut end, 20, None).await;
    let mut member = Member::start_in(sim, new, &["orders"], &[end, 5]).await;
    traffic(sim, &mut end, 30, Some(&mut member)).await;
    (member, end)
}

async fn has_gap(admin: &mut Connection) -> bool {
    admin.listing("WHY").await.unwrap()[0].contains("gap_after_rename")
}

#[test]
fn the_gap_of_a_renamed_group_is_a_finding_for_15_minutes_with_a_reset_of_its_partitions() {
    scenario(async |sim, mut admin| {
        let (mut member, mut end) = rename(&sim, "meter-v1", "meter-v2").await;
        let answer = expect(&mut admin, "WHY", &["gap_after_rename"]).await;
        let finding = &answer["findings"][0];
        for words in [
            "meter-v1",
            "4 records in 1 partition",
            "repeats the 6 records",
        ] {
            assert!(finding.to_string().contains(words), "{finding}");
        }
        let reset = "mini-broker groups reset --topic=orders/0 --to-offset 19 --dry-run meter-v2";
        assert_eq!(finding["command"], reset);
        traffic(&sim, &mut end, 840, Some(&mut member)).await;
        assert!(has_gap(&mut admin).await);
        traffic(&sim, &mut end, 60, Some(&mut member)).await;
        assert!(!has_gap(&mut admin).await);
    });
}

#[test]
fn the_gap_of_a_renamed_group_raises_an_alert_while_it_is_a_finding() {
    scenario(async |sim, _| {
        let (mut member, mut end) = rename(&sim, "meter-v1", "meter-v2").await;
        let series =
            r#"mini_broker_problem{harm="seen",cause="gap_after_rename",topic="orders"} 1"#;
        assert_eq!(alarms(&sim).await, [series]);
        traffic(&sim, &mut end, 900, Some(&mut member)).await;
        assert_eq!(alarms(&sim).await, [""; 0]);
    });
}

#[test]
fn the_advised_reset_ends_the_finding_of_a_gap() {
    scenario(async |sim, mut admin| {
        let (mut member, mut end) = rename(&sim, "meter-v1", "meter-v2").await;
        member.leave(None).await;
        admin.must("COMMIT meter-v2 orders/0 19 reset=true").await;
        assert!(!has_gap(&mut admin).await);
        let mut member = Member::start_in(&sim, "meter-v2", &["orders"], &[19, 5]).await;
        traffic(&sim, &mut end, 30, Some(&mut member)).await;
        assert!(!has_gap(&mut admin).await);
    });
}

#[test]
fn only_names_that_differ_in_a_version_or_colour_have_a_gap() {
    for (old, new, expected) in [
        ("blue-meter", "green-meter", true),
        ("meter", "meter-v2", true),
        ("meter-v1.9.0", "meter-v1.10.0", true),
        ("meter-v1-1", "meter-v1-2", false),
        ("view-3fa85f64", "view-9c01d7e2", false),
        ("meter-v1", "mailer-v2", false),
    ] {
        scenario(async move |sim, mut admin| {
            let _running = rename(&sim, old, new).await;
            assert_eq!(has_gap(&mut admin).await, expected, "{old}, {new}");
        });
    }
}

#[test]
fn there_is_no_gap_while_the_old_group_runs_or_after_it_has_passed_the_start() {
    scenario(async |sim, mut admin| {
        let mut old = Member::start_in(&sim, "meter-v1", &["orders"], &[0, 0]).await;
        old.commit(0, 2).await;
        old.commit(1, 5).await;
        let mut new = Member::start_in(&sim, "meter-v2", &["orders"], &[5, 5]).await;
        traffic(&sim, &mut 5, 20, Some(&mut new)).await;
        assert!(!has_gap(&mut admin).await);
        old.commit(0, 6).await;
        old.leave(None).await;
        traffic(&sim, &mut 9, 20, Some(&mut new)).await;
        assert!(!has_gap(&mut admin).await);
    });
}

#[test]
fn markers_and_aborted_records_are_no_gap() {
    scenario(async |sim, mut admin| {
        serve(&sim, "meter-v1", [0, 0], &mut 5, 70).await;
        for line in ["TXN BEGIN", "PUT orders/0 x", "TXN ABORT"] {
            admin.must(line).await;
        }
        sim.sleep(1000).await;
        let mut new = Member::start_in(&sim, "meter-v2", &["orders"], &[21, 5]).await;
        traffic(&sim, &mut 21, 30, Some(&mut new)).await;
        assert!(!has_gap(&mut admin).await);
    });
}

#[test]
fn a_new_group_that_never_commits_has_no_gap() {
    scenario(async |sim, mut admin| {
        let mut end = 5;
        serve(&sim, "view-v1", [0, 0], &mut end, 70).await;
        traffic(&sim, &mut end, 20, None).await;
        let mut new = Member::start_in(&sim, "view-v2", &["orders"], &[end, 5]).await;
        new.run(&sim, 30, &[end, 5]).await;
        assert!(!has_gap(&mut admin).await);
    });
}
