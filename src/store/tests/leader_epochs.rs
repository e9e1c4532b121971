//! Leader epochs across starts, losses and disk errors.

use super::recovery::{hide_log, restore_log};
use super::*;
use crate::api::Piece;
use crate::format::batch::BatchHead;
use crate::storage::BatchLimits;

impl Rig {
    fn end_of_epoch(&mut self, target: &str, epoch: i32) -> Option<(i32, i64)> {
        self.broker
            .store_mut()
            .end_of_epoch(target_of(target), epoch)
            .unwrap()
    }

    /// The leader epoch of each offset, as a Kafka consumer gets it.
    fn fetched_epochs(&mut self, target: &str) -> Vec<i32> {
        let log = self.log(target);
        let limits = BatchLimits {
            max_bytes: 1 << 20,
            made_bytes: 1 << 20,
            has_to: true,
        };
        let bytes = match log
            .read_uncommitted_batches(0, limits)
            .unwrap()
            .pieces
            .remove(0)
        {
            Piece::Bytes(bytes) => bytes,
            Piece::File(range) => {
                let mut bytes = vec![0; usize::try_from(range.len).unwrap()];
                range.file.read_at(&mut bytes, range.position).unwrap();
                bytes
            }
        };
        let (mut rest, mut epochs) = (bytes.as_slice(), Vec::new());
        while let Ok(head) = BatchHead::parse(rest) {
            epochs.extend((0..=head.last_offset_delta).map(|_| head.leader_epoch));
            rest = &rest[head.length as usize..];
        }
        epochs
    }
}

#[test]
fn an_epoch_ends_where_a_power_cut_truncated_the_log_in_every_record_version() {
    for version in ["1", "2", "3"] {
        let mut rig = Rig::with_configs(FsyncPolicy::Never, "a", &[("record.version", version)]);
        rig.put("a", "synced");
        rig.sync();
        rig.put("a", "lost");
        assert_eq!(rig.fetched_epochs("a"), [1, 1]);
        let mut rig = rig.crashed();
        rig.put_each("a", &["new", "new"]);
        let mut rig = rig.restarted().restarted();
        rig.put("a", "newer");
        assert_eq!(rig.fetched_epochs("a"), [1, 2, 2, 4], "version {version}");
        let ends = [1, 2, 3, 4].map(|epoch| rig.end_of_epoch("a", epoch));
        assert_eq!(ends, [(1, 1), (2, 3), (2, 3), (4, 4)].map(Some));
    }
}

#[test]
fn the_epochs_after_a_backup_end_where_the_restored_log_does() {
    const MS_2027: i64 = 1_798_761_600_000;
    let start = |mem, seconds: i64| {
        Rig::start_at(mem, settings(FsyncPolicy::Always), MS_2027 + seconds * 1000).unwrap()
    };
    let mut rig = start(MemFs::new(), 0);
    rig.put("a", "copied");
    let backup = rig.mem.kill();
    let mut rig = start(rig.mem.kill(), 10);
    rig.put("a", "lost");
    let lost = rig.broker.store().logs().leader_epoch();
    let mut rig = start(backup, 20);
    rig.put("a", "new");
    assert!(rig.broker.store().logs().leader_epoch() > lost);
    assert_eq!(rig.end_of_epoch("a", lost).unwrap().1, 1);
}

#[test]
fn a_recreated_topic_does_not_inherit_epochs() {
    let mut rig = Rig::new(FsyncPolicy::Always);
    rig.put("a", "old");
    let mut rig = rig.restarted();
    rig.reply(&Request::Delete(b"a"));
    rig.settle();
    rig.put_each("a", &["new", "new"]);
    assert_eq!(rig.killed().fetched_epochs("a"), [2, 2]);
}

#[test]
fn a_partition_that_was_offline_keeps_its_epochs() {
    // With one partition, the whole topic is not served.
    for partitions in [1, 2] {
        let mut rig = Rig::with_topic(FsyncPolicy::Always, "a", partitions);
        rig.put("a/0", "x");
        let mut rig = rig.restarted();
        rig.put("a/0", "y");
        let mem = rig.mem.kill();
        hide_log(&mem);
        let mut rig = Rig::start(mem, rig.settings.clone()).unwrap();
        assert!(
            rig.broker
                .store_mut()
                .end_of_epoch(target_of("a/0"), 2)
                .is_err()
        );
        restore_log(&rig.mem);
        let mut rig = rig.killed();
        assert_eq!(rig.fetched_epochs("a/0"), [1, 2]);
        assert_eq!(rig.end_of_epoch("a/0", 3), Some((2, 2)));
    }
}

#[test]
fn a_full_disk_serves_the_new_epoch_and_stores_it_before_the_first_record() {
    let mut rig = Rig::new(FsyncPolicy::Always);
    rig.put("a", "old");
    let mem = rig.restarted().mem.kill();
    mem.set_capacity(Some(mem.used_bytes()));
    let mut rig = Rig::start(mem, settings(FsyncPolicy::Always)).unwrap();
    assert_eq!(rig.end_of_epoch("a", 3), Some((3, 1)));
    // It would fit into the last block of its segment.
    let run = rig.append("a", None, "refused").unwrap();
    rig.flush();
    let error = rig.broker.verdict(&run).error.clone().unwrap();
    assert_eq!(error.code, ErrorCode::DiskFull);
    rig.broker.end_turn();
    rig.mem.set_capacity(None);
    rig.put("a", "new");
    assert_eq!(rig.crashed().fetched_epochs("a"), [1, 3]);
}

#[test]
fn a_damaged_file_is_reported_and_replaced() {
    let mut rig = Rig::new(FsyncPolicy::Always);
    rig.put("a", "x");
    let rig = rig.restarted();
    let findings = |rig: &Rig| {
        let (root, no_faults) = (Path::new("/data"), |_: &_| Vec::new());
        crate::dump::directory::check_files(&rig.mem.disk(), root, &no_faults, &mut |_| Ok(()))
            .unwrap()
    };
    let file = rig.open("/data/leader-epochs");
    file.write_all_at(b"0", file.len().unwrap() - 2).unwrap();
    assert_eq!(findings(&rig), 1);
    let mut rig = rig.killed();
    assert_eq!(findings(&rig), 0);
    assert_eq!(rig.end_of_epoch("a", 0), Some((0, 1)));
}

#[test]
fn a_truncation_is_remembered_through_a_crash_loop() {
    let mut rig = Rig::new(FsyncPolicy::Always);
    rig.put("a", "kept");
    for _ in 0..20 {
        rig = rig.killed();
        rig.put("a", "new");
    }
    assert_eq!(rig.end_of_epoch("a", 1), Some((1, 1)));
    rig.trim("a", 5);
    assert_eq!(rig.end_of_epoch("a", 1), Some((1, 5)));
    assert_eq!(rig.killed().end_of_epoch("a", 1), Some((1, 5)));
}
