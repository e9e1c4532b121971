//! Groups and queues whose records in `__consumer_offsets` are damaged.

use std::fs;
use std::process::Command;

use super::{expect, files, made_by, ok, put, repair_from, session, zero};
use crate::harness::{BINARY, Client};
use crate::setup::{Dir, str};

const WARNING: &str = "groups and queues may have lost their position";

/// Damages the first `count` records that contain `text`.
fn damage(dir: &Dir, text: &str, count: usize) {
    let path = &files(&dir.data.join("__consumer_offsets-0"), "log")[0];
    let bytes = fs::read(path).unwrap();
    let matches = (0..bytes.len()).filter(|&at| bytes[at..].starts_with(text.as_bytes()));
    matches.take(count).for_each(|at| zero(path, at..at + 1));
}

fn warns(client: &mut Client) -> bool {
    client.list("WARNINGS").1.concat().contains(WARNING)
}

/// Pastes the report's commands into a shell without their `--dry-run`, and returns their number.
fn run_resets(report: &str, client: &Client) -> usize {
    let address = client.stream().peer_addr().unwrap().to_string();
    let commands: Vec<_> = report.split('`').skip(1).step_by(2).collect();
    for command in &commands {
        let (start, group) = command.split_once(" --dry-run").unwrap();
        let command = [start, group].concat();
        let output = Command::new("sh")
            .args(["-c", &command.replace("mini-broker", "\"$0\""), BINARY])
            .env("MINI_BROKER_CONNECT", &address)
            .output()
            .unwrap();
        assert!(output.status.success(), "{command}: {output:?}");
    }
    commands.len()
}

fn column(rows: &[String], index: usize) -> Vec<&str> {
    let cells = rows.iter().map(|row| row.split('\t').nth(index));
    cells.map(Option::unwrap).collect()
}

#[test]
fn the_printed_reset_returns_only_the_group_that_lost_its_position() {
    const JUMPED: &str = "-bill's=20$HOME";
    let dir = Dir::new();
    session(&dir, |client| {
        put(client, "orders", 0..20, "order");
        for group in [JUMPED, "idle", "busy", "intact"] {
            ok(client, &format!("COMMIT {group} orders/0 10"));
        }
        ok(client, "COMMIT busy orders/0 15");
    });
    let backup = made_by("backup", &dir);
    for group in [JUMPED, "idle", "busy"] {
        damage(&dir, group, 1);
    }
    session(&dir, |client| {
        assert!(warns(client));
        ok(client, &format!("COMMIT {JUMPED} orders/0 latest"));
    });
    assert!(expect(1, &["repair", str(&dir.data)]).contains(WARNING));
    let plan = expect(1, &["repair", str(&dir.data), "--from", str(&backup.data)]);
    assert!(plan.contains(WARNING), "{plan}");

    let report = repair_from(0, &dir, &backup);
    for part in ["idle is back at offset 10", "busy stays at offset 15"] {
        assert!(report.contains(part), "{report}");
    }
    assert!(!report.contains("group intact"), "{report}");
    session(&dir, |client| {
        assert!(!warns(client));
        assert_eq!(run_resets(&report, client), 1, "{report}");
        for (group, offset) in [(JUMPED, "10"), ("idle", "10"), ("busy", "15")] {
            let (_, rows) = client.list(&format!("COMMITTED {group} orders/0"));
            assert_eq!(column(&rows, 1), [offset], "{group}");
        }
    });
}

#[test]
fn the_printed_reset_returns_a_queue_to_its_oldest_unfinished_job() {
    // With many unfinished ranges, the last changes are stored as deltas.
    for jobs in [8, 300] {
        let dir = Dir::new();
        session(&dir, |client| {
            put(client, "orders", 0..jobs, "job");
            let (_, rows) = client.list(&format!("TAKE workers orders max={jobs}"));
            let receipts = column(&rows, 0);
            for index in (0..receipts.len()).step_by(2).chain([1]) {
                ok(client, &format!("ACCEPT {}", receipts[index]));
            }
            ok(client, "COMMIT intact orders/0 1");
        });
        let backup = made_by("backup", &dir);
        damage(&dir, "topic_id", usize::MAX);
        session(&dir, |client| {
            assert!(client.list("TAKE workers orders from=latest").1.is_empty());
        });
        let report = repair_from(0, &dir, &backup);
        session(&dir, |client| {
            assert_eq!(run_resets(&report, client), 1, "{report}");
            let (_, rows) = client.list("TAKE workers orders");
            assert_eq!(column(&rows, 3), ["3"], "{report}");
        });
    }
}

#[test]
fn readers_that_are_past_restored_records_are_named() {
    let dir = Dir::new();
    session(&dir, |client| {
        put(client, "orders", 0..5, "order");
        ok(client, "COMMIT ahead orders/0 5");
        ok(client, "COMMIT waiting orders/0 0");
    });
    let backup = made_by("backup", &dir);
    zero(&dir.log(0), 45..50);
    let report = repair_from(0, &dir, &backup);
    assert!(report.contains("group ahead is at offset 5"), "{report}");
    assert!(!report.contains("waiting"), "{report}");
}
