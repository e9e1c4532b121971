//! Records that no consumer gets, although every running group is up to date.

use super::answer_tests::{expect, traffic};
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
        assert!(alarms(&sim).await.is_empty());

        member.leave(None).await;
        let _member = Member::start(&sim, &["orders", "signups"], &[end, 5]).await;
        let answer = admin.listing("WHY").await.unwrap().remove(0);
        assert!(!answer.contains("dropped_topic"), "{answer}");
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
