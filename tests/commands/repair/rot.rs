//! Random rot in every kind of topic, repaired from a current backup.

use std::fs;
use std::path::Path;

use super::{
    COMPACTED, duplicate, expect, files, logs, made_by, ok, put, repair_from, session, stored,
    transact, wait_for_compaction, zero,
};
use crate::harness::{rounds, seed};
use crate::setup::{Dir, edit, str};

const SECTOR: usize = 512;

/// The last character of a name is the topic's record version.
const TOPICS: [&str; 6] = ["plain1", "plain2", "plain3", "table2", "table3", "txn3"];

fn original(random: &mut fastrand::Rng) -> Dir {
    let dir = Dir::new();
    session(&dir, |client| {
        for topic in TOPICS {
            let (kind, version) = topic.split_at(topic.len() - 1);
            let policy = if kind == "table" {
                COMPACTED
            } else {
                "cleanup.policy=delete"
            };
            let sizes = "segment.bytes=2500 index.interval.bytes=400";
            ok(
                client,
                &format!("CREATE {topic} record.version={version} {sizes} {policy}"),
            );
        }
    });
    for _ in 0..2 {
        session(&dir, |client| {
            for number in 0..15 {
                let key = random.u32(..40);
                for topic in &TOPICS[..5] {
                    put(
                        client,
                        topic,
                        key..key + 3,
                        &"x".repeat(random.usize(40..80)),
                    );
                }
                let outcome = if random.bool() { "COMMIT" } else { "ABORT" };
                transact(client, "txn3", key..key + 2, outcome);
                ok(client, &format!("COMMIT group{key} plain2/0 {number}"));
            }
            wait_for_compaction(&dir, "table2");
            wait_for_compaction(&dir, "table3");
        });
    }
    dir
}

/// Whether nothing may reveal a flip in this byte of a segment: the limits in reliability.md.
fn is_unprotected(path: &Path, intact: &[u8], position: usize) -> bool {
    let partition = path.parent().unwrap();
    if !str(partition).ends_with("3-0") {
        return partition.ends_with("plain1-0");
    }
    let mut start = 0;
    loop {
        let length = u32::from_be_bytes(*intact[start + 8..].first_chunk().unwrap());
        if position < start + 12 + length as usize {
            // A neighboring leader epoch, or an offset in a gap that compaction has left.
            return position == start + 15
                || position == start + 7 && partition.ends_with("table3-0");
        }
        start += 12 + length as usize;
    }
}

fn rot(path: &Path, random: &mut fastrand::Rng) {
    let intact = fs::read(path).unwrap();
    let is_log = path.extension().unwrap() == "log";
    for _ in 0..random.usize(..4).min(intact.len()) {
        let position = random.usize(..intact.len());
        if random.bool() && !(is_log && is_unprotected(path, &intact, position)) {
            let mask = 1_u8 << random.u8(..8);
            println!("{}: byte {position} ^ {mask}", path.display());
            edit(path, |bytes| bytes[position] ^= mask);
            continue;
        }
        let start = position / SECTOR * SECTOR;
        // In version 1, only a destroyed header shows.
        if !str(path).contains("plain1-0") || start + 120 < intact.len() {
            println!("{}: zeros from {start}", path.display());
            zero(path, start..start + SECTOR);
        }
    }
}

fn records(dir: &Dir) -> [Vec<String>; 6] {
    session(dir, |client| {
        TOPICS.map(|topic| client.list(&format!("READ {topic} 0 max=999")).1)
    })
}

#[test]
fn after_flipped_bits_and_zeroed_sectors_every_log_gets_its_bytes_back() {
    let mut random = fastrand::Rng::with_seed(seed());
    let original = original(&mut random);
    let expected = records(&original);
    let backups = [made_by("backup", &original), stored(&original)];
    let intact = logs(&original);
    for internal in ["__consumer_offsets-0", "__transaction_state-0"] {
        assert!(intact.keys().any(|path| path.starts_with(internal)));
    }
    for (round, backup) in (0..rounds(100)).zip(backups.iter().cycle()) {
        println!("round {round}");
        let dir = duplicate(&original);
        for suffix in ["log", "index", "timeindex", "txnindex"] {
            for path in files(&dir.data, suffix) {
                rot(&path, &mut random);
            }
        }
        // A start cuts damaged ends off, and may append markers and state.
        let has_started = round % 4 >= 2;
        if has_started {
            session(&dir, |_| {});
        }
        let report = repair_from(0, &dir, backup);
        let repaired = logs(&dir);
        for (path, bytes) in &intact {
            assert!(repaired[path].starts_with(bytes), "{path:?}: {report}");
        }
        expect(0, &["verify", str(&dir.data)]);
        let found = records(&dir);
        if has_started {
            // The cut has sealed the active segments, which compaction may now reach.
            assert_eq!((&found[..3], &found[5]), (&expected[..3], &expected[5]));
        } else {
            assert!(repaired == intact && found == expected);
        }
    }
}
