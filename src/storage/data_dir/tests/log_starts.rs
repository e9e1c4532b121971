//! Changes that are appended to log-start-offset.

use super::*;
use crate::work::{self, Budget};

const FILE: &str = "log-start-offset";

/// A directory whose partitions 0 to 4 of `t` start at offset 1.
fn trimmed<F: Fs>(fs: F) -> DataDir<F> {
    let (dir, ..) = start(fs);
    dir.checkpoints()
        .move_log_starts((0..5).map(|partition| ("t", partition, 1)))
        .unwrap();
    dir
}

#[test]
fn single_trims_rarely_rewrite_the_file_and_keep_it_short() {
    let fs = MemFs::new();
    let dir = trimmed(fs.clone());
    assert!(text(&fs, PROPERTIES).starts_with("format=3\n"));
    let work = Budget::new(0);
    for offset in 2..1002 {
        dir.checkpoints()
            .move_log_start("t", offset % 100, offset.into())
            .unwrap();
    }
    // An append takes one sync, and a rewrite two.
    assert!(work.used() < 1100 * work::SYNC);
    assert!(text(&fs, FILE).len() < 4000);
    let (dir, ..) = start(fs.crash(&mut |_| 0));
    assert_eq!(
        [1, 99].map(|partition| dir.checkpoints().log_start("t", partition)),
        [1001, 999]
    );
}

#[test]
fn a_disk_error_and_a_power_cut_lose_no_acknowledged_trim() {
    for (at, from_then_on) in (0..30).flat_map(|at| [(at, false), (at, true)]) {
        let fs = FaultFs::new(MemFs::new());
        let dir = trimmed(fs.clone());
        fs.arm(Fault {
            at,
            from_then_on,
            kind: FaultKind::Io,
            reads: false,
        });
        let stored = (2..14)
            .filter(|&offset| dir.checkpoints().move_log_start("t", 0, offset).is_ok())
            .max();
        for seed in 0..10 {
            let (dir, ..) = start(fs.inner().crash(&mut chooser(seed)));
            assert!(
                dir.checkpoints().log_start("t", 0) >= stored.unwrap_or(1),
                "fault {at}, seed {seed}"
            );
            assert_eq!(
                dir.checkpoints().log_start("t", 4),
                1,
                "fault {at}, seed {seed}"
            );
        }
    }
}

#[test]
fn only_the_last_change_may_be_torn() {
    let fs = MemFs::new();
    let dir = trimmed(fs.clone());
    for offset in [20, 30] {
        dir.checkpoints().move_log_start("t", 0, offset).unwrap();
    }
    let whole = text(&fs, FILE);
    for (changed, expected) in [("t 0 30", Some(20)), ("t 0 20", None)] {
        put(
            &fs,
            &path(FILE),
            whole.replace(changed, "t 0 90").as_bytes(),
        );
        assert_eq!(
            read_checkpoint(&fs, &path(FILE))
                .ok()
                .map(|offsets| offsets["t"][&0]),
            expected
        );
    }
}
