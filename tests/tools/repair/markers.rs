//! Damage within transactions that no producer snapshot covers.

use std::fs;

use super::{duplicate, expect, files, made_by, ok, put, repair_from, session, transact, zero};
use crate::setup::{Dir, edit, str};

const BATCH: usize = 111;
const MARKER: usize = 78;

/// A plain record, two committed ones, an aborted one, and two plain ones. Returns a backup too.
fn orders(settings: &str) -> (Dir, Dir) {
    let dir = Dir::new();
    session(&dir, |client| {
        ok(
            client,
            &format!("CREATE orders record.version=3 index.interval.bytes=1 {settings}"),
        );
        put(client, "orders", 0..1, "plain");
        transact(client, "orders", 1..3, "COMMIT");
        transact(client, "orders", 3..4, "ABORT");
        put(client, "orders", 4..6, "plain");
    });
    let backup = made_by("backup", &dir);
    fs::remove_file(dir.file("producers")).unwrap();
    (dir, backup)
}

/// The first letter of each value that one read returns.
fn read(dir: &Dir, from: i64) -> String {
    let request = format!("READ orders {from} as=value");
    let values = session(dir, |client| client.list(&request).1);
    values.iter().map(|value| &value[..1]).collect()
}

#[test]
fn an_unknown_outcome_stops_readers_until_a_repair_or_a_trim() {
    for loses_segment in [false, true] {
        let (dir, backup) = orders(if loses_segment {
            "segment.bytes=150"
        } else {
            ""
        });
        if loses_segment {
            fs::remove_file(dir.log(3)).unwrap();
        } else {
            zero(&dir.log(0), 3 * BATCH..3 * BATCH + MARKER);
        }
        assert_eq!([read(&dir, 0), read(&dir, 4)], ["p", ""]);
        let (given_up, trimmed) = (duplicate(&dir), duplicate(&dir));

        repair_from(0, &dir, &backup);
        assert_eq!(read(&dir, 0), "pCCpp");

        let report = expect(0, &["repair", str(&given_up.data), "--yes"]);
        assert!(
            report.contains("offsets 1 to 2 has an unknown outcome"),
            "{report}"
        );
        assert_eq!(read(&given_up, 0), "ppp");
        expect(0, &["verify", str(&given_up.data)]);
        let kept = [files(&given_up.data, "damaged"), files(&given_up.data, "1")].concat();
        let dump = |path| crate::setup::tool(&["dump", "--payload", path]).1;
        let dumped: String = kept.iter().map(|path| dump(str(path))).collect();
        assert_eq!(dumped.matches("COMMIT..").count(), 2, "{dumped}");

        session(&trimmed, |client| {
            ok(client, "TRIM orders 4");
            assert_eq!(client.list("READ orders 4").1.len(), 2);
        });
        assert_eq!(read(&trimmed, 4), "pp");
    }
}

#[test]
fn a_batch_with_an_intact_header_hides_no_marker() {
    let (dir, _) = orders("");
    edit(&dir.log(0), |log| log[3 * BATCH - 10] ^= 1);
    assert_eq!([read(&dir, 0), read(&dir, 3)], ["pC", "pp"]);
}

#[test]
fn an_unfinished_repair_exposes_no_aborted_record_that_it_has_restored() {
    let (dir, backup) = orders("");
    zero(&dir.log(0), 3 * BATCH + MARKER..4 * BATCH + MARKER);
    // This snapshot lacks the aborted transaction.
    session(&dir, |client| put(client, "orders", 6..8, "newer"));
    let newer = fs::read(dir.log(0)).unwrap().len() - BATCH - 10;
    edit(&dir.log(0), |log| log[newer] ^= 1);
    repair_from(1, &dir, &backup);
    assert_eq!(read(&dir, 0), "pCCpp");
}

#[test]
fn a_partial_repair_keeps_the_proof_of_a_newer_commit() {
    let (dir, backup) = orders("");
    session(&dir, |client| {
        transact(client, "orders", 6..7, "COMMIT");
        put(client, "orders", 7..8, "newer");
    });
    let end = fs::read(dir.log(0)).unwrap().len() - BATCH;
    zero(&dir.log(0), end - MARKER..end);
    zero(&dir.log(0), BATCH..2 * BATCH);
    repair_from(1, &dir, &backup);
    expect(0, &["repair", str(&dir.data), "--yes"]);
    assert_eq!(read(&dir, 0), "pCCppCn");
}
