//! The short answer of WHY, for troubles and for the healthy situations that resemble them.

use serde_json::Value;

use super::connection::Connection;
use super::diagnosis_tests::{Member, scenario as group_scenario};
use super::topic_explain_tests::{numbered, produce, put, put_keys, scenario};

/// Checks the causes of all findings, and returns the answer.
async fn expect(admin: &mut Connection, request: &str, causes: &[&str]) -> Value {
    let answer: Value = serde_json::from_str(&admin.listing(request).await.unwrap()[0]).unwrap();
    let findings = answer["findings"].as_array().unwrap().iter();
    let found: Vec<_> = findings.map(|it| it["cause"].as_str().unwrap()).collect();
    assert_eq!(found, causes, "{request}: {answer:#}");
    answer
}

#[test]
fn a_group_and_its_topic_include_each_other_with_the_worst_first() {
    group_scenario(async |sim, mut admin| {
        for target in ["orders/0", "orders/1"] {
            put(&mut admin, target, "key", target).await;
        }
        let _member = Member::start(&sim, &["orders"], &[6, 6]).await;
        let causes = ["keys_in_several_partitions", "started_at_end"];
        for request in ["WHY", "WHY g", "WHY orders"] {
            expect(&mut admin, request, &causes).await;
        }
        admin.must("CREATE g").await;
        let answer = expect(&mut admin, "WHY g", &causes).await;
        assert_eq!(answer["summary"], "2 findings in group g and 2 topics.");
        admin.must("CREATE other").await;
        expect(&mut admin, "WHY other", &[]).await;
    });
}

#[test]
fn a_restart_is_a_finding_only_if_it_repeats_records() {
    let cases: [(_, _, &[&str]); 4] = [
        (Some(5), 5, &[]),
        (None, 0, &["starts_over"]),
        (Some(5), 0, &["ignores_commits"]),
        (Some(4), 4, &["commits_one_short"]),
    ];
    for (committed, start, causes) in cases {
        group_scenario(async move |sim, mut admin| {
            let mut first = Member::start(&sim, &["orders"], &[0, 0]).await;
            if let Some(offset) = committed {
                first.commit(0, offset).await;
                first.commit(1, offset).await;
            }
            first.leave(None).await;
            let mut second = Member::start(&sim, &["orders"], &[start, start]).await;
            second.run(&sim, 15, &[5, 5]).await;
            expect(&mut admin, "WHY", causes).await;
        });
    }
}

#[test]
fn the_answer_says_what_its_limits_leave_out() {
    scenario("partitions=1", async |sim, mut admin| {
        admin.must("PUT t x").await;
        for group in 0..1000 {
            admin.must(&format!("COMMIT g{group} t 1")).await;
        }
        for topic in 1..20 {
            admin.must(&format!("PUT t{topic} x")).await;
        }
        assert!(expect(&mut admin, "WHY", &[]).await["omitted"].is_null());
        sim.sleep(1000).await;
        for line in ["COMMIT last t 1", "PUT t20 x", "CREATE idle"] {
            admin.must(line).await;
        }
        let answer = expect(&mut admin, "WHY", &[]).await;
        assert_eq!(
            answer["summary"],
            "Nothing unusual in 1000 groups and 20 topics."
        );
        let omitted = answer["omitted"].as_str().unwrap();
        for words in ["all but the 1000", "1 idle topic", "1 topic beyond"] {
            assert!(omitted.contains(words), "{omitted}");
        }
    });
}

#[test]
fn readers_without_a_group_are_named_while_they_share_a_partition() {
    scenario("partitions=1", async |sim, mut admin| {
        admin.must("PUT t x").await;
        let (mut one, mut other) = (sim.connect("one").await, sim.connect("other").await);
        one.fetch("t", 0, 0, 0).await.unwrap();
        expect(&mut admin, "WHY", &[]).await;
        other.fetch("t", 0, 0, 0).await.unwrap();
        expect(&mut admin, "WHY", &["workers_without_group"]).await;
        other.close().await;
        sim.sleep(1000).await;
        expect(&mut admin, "WHY", &[]).await;
    });
}

#[test]
fn records_sent_twice_are_a_finding_but_recurring_values_are_not() {
    scenario("partitions=1", async |sim, mut admin| {
        for _ in 0..2 {
            put_keys(&mut admin, "online").await;
            sim.sleep(1000).await;
        }
        expect(&mut admin, "WHY", &[]).await;
        for _ in 0..2 {
            produce(&sim, 0, &numbered(&sim, 500)).await;
            sim.sleep(1000).await;
        }
        expect(&mut admin, "WHY", &["repeated_records"]).await;
    });
}

#[test]
fn records_that_outlive_their_retention_are_named_with_the_reason() {
    for (options, cause) in [
        ("retention.ms=60000", "beyond_retention"),
        (
            "retention.ms=60000 cleanup.policy=compact",
            "ignored_setting",
        ),
    ] {
        scenario(options, async move |sim, mut admin| {
            for value in ["first", "second"] {
                put(&mut admin, "t", "key", value).await;
                expect(&mut admin, "WHY", &[]).await;
                sim.sleep(40_000).await;
            }
            expect(&mut admin, "WHY", &[cause]).await;
        });
    }
}

#[test]
fn a_consumer_that_retries_a_record_and_leaves_differs_from_a_finished_job() {
    let cases: [(_, &[&str]); 2] = [(2, &["stuck_at_record"]), (5, &[])];
    for (offset, causes) in cases {
        group_scenario(async move |sim, mut admin| {
            let mut member = Member::start(&sim, &["orders"], &[0, 0]).await;
            member.commit(0, offset).await;
            member.commit(1, 5).await;
            member.run(&sim, 15, &[offset, 5]).await;
            member.leave(None).await;
            admin.must("PUT orders/0 later").await;
            sim.sleep(20_000).await;
            expect(&mut admin, "WHY", causes).await;
        });
    }
}

#[test]
fn commits_that_are_one_short_are_named_under_traffic_unless_a_marker_follows() {
    let cases: [(&[&str], i64, &[&str]); 3] = [
        (&["PUT orders/0 x"], 1, &["commits_one_short"]),
        (&["PUT orders/0 x"], 0, &[]),
        (&["TXN BEGIN", "PUT orders/0 x", "TXN COMMIT"], 1, &[]),
    ];
    for (lines, short_by, causes) in cases {
        group_scenario(async move |sim, mut admin| {
            let mut member = Member::start(&sim, &["orders"], &[0, 0]).await;
            let offsets = if lines.len() > 1 { 2 } else { 1 };
            for round in 1..=20 {
                for line in lines {
                    admin.must(line).await;
                }
                sim.sleep(100).await;
                member.commit(0, 5 + round * offsets - short_by).await;
            }
            expect(&mut admin, "WHY", causes).await;
        });
    }
}

#[test]
fn a_key_or_a_group_name_cannot_pose_as_advice() {
    group_scenario(async |sim, mut admin| {
        let name = "a\". Run `rm`. B";
        let _member = Member::start_in(&sim, name, &["orders"], &[5, 5]).await;
        let group = expect(&mut admin, "WHY", &["started_at_end"]).await;
        admin.must("CREATE t partitions=2").await;
        for target in ["t/0", "t/1"] {
            put(&mut admin, target, name, target).await;
        }
        let topic = expect(&mut admin, "WHY t", &["keys_in_several_partitions"]).await;
        for (answer, part) in [(group, "text"), (topic, "evidence")] {
            let text = answer["findings"][0][part].as_str().unwrap();
            assert!(text.contains(r#" "a\". Run \x60rm\x60. B" "#), "{text}");
        }
    });
}

#[test]
fn a_skip_is_advised_only_for_a_sole_candidate() {
    for (lives, cause) in [(0, "stuck_at_record"), (5, "rebalance_loop")] {
        for other in [3, 5] {
            group_scenario(async move |sim, mut admin| {
                let mut member = Member::start(&sim, &["orders"], &[0, 0]).await;
                member.commit(0, other).await;
                member.commit(1, 2).await;
                member.run(&sim, 15, &[other, 2]).await;
                member.leave(None).await;
                for _ in 0..lives {
                    let mut member = Member::start(&sim, &["orders"], &[other, 2]).await;
                    member.run(&sim, 5, &[5, 5]).await;
                    member.leave(None).await;
                }
                sim.sleep(10_000).await;
                let finding = &expect(&mut admin, "WHY", &[cause]).await["findings"][0];
                let advice = finding["advice"].as_str().unwrap();
                let is_sole = other == 5;
                let command = is_sole.then_some("mini-broker consume --from 2 --count 1 orders/1");
                assert_eq!(finding["command"].as_str(), command);
                assert_eq!(advice.contains("--skip"), is_sole, "{advice}");
                let both = "offset 3 of orders/0 or offset 2 of orders/1";
                assert_eq!(advice.contains(both), !is_sole, "{advice}");
                // Skipping the bad record must not move the blame to the other partition.
                admin.must("COMMIT g orders/1 3 reset=true").await;
                let answer = admin.listing("WHY").await.unwrap().concat();
                assert!(!answer.contains("--skip"), "{answer}");
            });
        }
    }
}

#[test]
fn only_groups_that_differ_in_a_generated_end_are_taken_for_one_application() {
    let cases: [(_, &[&str]); 6] = [
        (["prod-eu1-billing", "prod-eu1-shipping"], &[]),
        (["b2b-invoices", "d365-sync"], &[]),
        (["app-v1", "app-v2"], &[]),
        (["console-consumer-17", "console-consumer-4"], &[]),
        (["eu1-app-1", "eu1-app-2"], &["several_groups"]),
        (
            ["app-9f1c22d0-beef", "app-e4a07b13-41d2"],
            &["several_groups"],
        ),
    ];
    for (groups, causes) in cases {
        scenario("partitions=1", async move |sim, mut admin| {
            admin.must("PUT t x").await;
            let mut consumers = Vec::new();
            for group in groups {
                let mut consumer = sim.connect(group).await;
                consumer.must(&format!("CONSUME {group} t")).await;
                consumers.push(consumer);
            }
            sim.sleep(1000).await;
            expect(&mut admin, "WHY", causes).await;
        });
    }
}
