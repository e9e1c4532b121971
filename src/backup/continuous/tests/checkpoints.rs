//! What checkpoints save a restore, and what happens if they fail.

use std::sync::mpsc;

use super::bases::flip;
use super::memory::Fate;
use super::site::{DAY_MS, NOW, Site, checkpoint, copy_name, last_time, upkeep};
use crate::backup::continuous::Snapshot;
use crate::backup::continuous::format::blocks::{self, BLOCK_BYTES};
use crate::backup::continuous::writing::upkeep::Keep;
use crate::backup::continuous::writing::writer::Writer;

/// Stores so many points with a small record each, and their checkpoints.
fn trickle(site: &Site, writer: &mut Writer, points: usize) {
    for index in 0..points {
        site.put("orders", 20 + index);
        writer.round(NOW).unwrap();
        checkpoint(writer);
    }
}

#[test]
fn a_restore_reads_only_the_points_after_the_newest_usable_checkpoint() {
    let site = Site::new();
    let mut writer = site.writer().unwrap();
    trickle(&site, &mut writer, 10);
    let (copy, checkpoints) = (
        copy_name(&writer),
        site.catalog().copies.remove(0).checkpoints,
    );
    assert!(checkpoints.len() >= 3);
    for checkpoint in checkpoints.iter().rev() {
        site.store.state().requests.clear();
        site.assert_restorable();
        let read = site.store.count_requests(&format!("GET copies/{copy}/00"));
        // The restore reads the catalog twice, which also requests the point after the last.
        assert_eq!(read as u64, 9 - checkpoint.number + 2);
        site.store
            .state()
            .objects
            .get_mut(&checkpoint.key(&copy))
            .unwrap()
            .0[100] ^= 1;
    }
    site.assert_restorable();
}

#[test]
fn a_restore_does_without_the_packs_and_lists_of_an_earlier_checkpoint() {
    let site = Site::new();
    site.put("large", 150_000);
    let mut writer = site.back_up();
    let before = blocks::list(&*site.store).unwrap();
    checkpoint(&mut writer);
    let after = blocks::list(&*site.store).unwrap();
    trickle(&site, &mut writer, 5);
    for hash in after.difference(&before) {
        site.store.remove_all(&hash.block_key());
    }
    site.assert_restorable();
}

#[test]
fn a_checkpoint_merges_the_stored_bytes_where_the_local_ones_have_rotted() {
    let mut site = Site::new();
    site.ask("CREATE pair partitions=2");
    let mut writer = site.writer().unwrap();
    for bytes in [300, 301] {
        site.put("pair/0", bytes);
        site.put("pair/1", bytes);
        writer.round(NOW).unwrap();
    }
    site.stop();
    let logs = site.logs();
    flip(&site.first_log("pair"), 100, true);
    checkpoint(&mut writer);
    let snapshot = Snapshot::newest(&*site.store, &site.catalog()).unwrap();
    assert_eq!(
        snapshot.manifest.entries["pair-0/00000000000000000000.log"]
            .extents
            .len(),
        1
    );
    assert_eq!(site.restore(None, None).unwrap().logs(), logs);
}

#[test]
fn packs_of_deleted_records_are_not_downloaded() {
    let site = Site::new();
    let topics: Vec<_> = (0..60).map(|index| format!("quiet{index}")).collect();
    let mut writer = site.writer().unwrap();
    for topic in &topics {
        site.put(topic, 400);
    }
    writer.round(NOW).unwrap();
    checkpoint(&mut writer);
    for topic in topics.iter().filter(|topic| *topic != "quiet9") {
        site.ask(&format!("DELETE {topic}"));
    }
    writer.round(NOW).unwrap();
    checkpoint(&mut writer);
    let mut snapshot = Snapshot::newest(&*site.store, &site.catalog()).unwrap();
    let download: u64 = snapshot
        .blocks()
        .unwrap()
        .iter()
        .map(|(block, _)| block.bytes)
        .sum();
    assert!(
        download <= 2 * snapshot.header.bytes + BLOCK_BYTES / 2,
        "{download}"
    );
    site.assert_restorable();
}

#[test]
fn listed_blocks_outlive_the_copy_that_uploaded_them_and_can_be_read_by_range() {
    const LOG: &str = "orders-0/00000000000000000000.log";
    let site = Site::new();
    site.put("orders", 200_000);
    checkpoint(&mut site.back_up());
    site.store.pass_days(3);
    let mut writer = site.back_up();
    assert_eq!(upkeep(&mut writer, Keep::Days(1)), "");
    assert_eq!(site.copy_numbers(), [2]);
    assert!(
        !site
            .store
            .state()
            .objects
            .keys()
            .any(|key| key.starts_with("checkpoints"))
    );
    site.assert_restorable();
    let snapshot = Snapshot::open(&*site.store, &site.catalog(), &copy_name(&writer)).unwrap();
    assert_eq!(snapshot.manifest.entries[LOG].extents.len(), 1);
    let log = std::fs::read(site.data.join(LOG)).unwrap();
    assert!(snapshot.files().any(|file| file == (LOG, log.len() as u64)));
    assert_eq!(
        snapshot.read(LOG, 10_000..50_000).unwrap(),
        log[10_000..50_000]
    );
}

#[test]
fn pruning_spares_what_only_an_unconfirmed_checkpoint_or_an_early_point_needs() {
    let site = Site::new();
    let mut writer = site.back_up();
    site.put("brief", 5000);
    writer.round(NOW).unwrap();
    let (time, logs) = (last_time(&writer), site.logs());
    site.store.fail("PUT checkpoints", Fate::Unconfirmed);
    checkpoint(&mut writer);
    site.ask("DELETE brief");
    trickle(&site, &mut writer, 3);
    assert!(
        writer
            .problem()
            .unwrap()
            .contains("checkpoints are not stored")
    );
    site.store.recover();
    site.store.pass_days(3);
    assert_eq!(upkeep(&mut site.back_up(), Keep::Days(2)), "");
    assert_eq!(site.store.count_requests("DELETE"), 0);
    assert_eq!(site.restore(None, Some(time)).unwrap().logs(), logs);
}

#[test]
fn points_are_stored_while_a_checkpoint_hangs() {
    let site = Site::new();
    let mut writer = site.back_up();
    let (release, gate) = mpsc::channel();
    site.store.state().checkpoint_gate = Some(gate);
    writer.start_checkpoint();
    site.put("orders", 5000);
    writer.round(NOW).unwrap();
    site.assert_restorable();
    release.send(()).unwrap();
    writer.wait_for_background();
    assert_eq!(site.catalog().copies[0].checkpoints.len(), 1);
    site.put("orders", 10);
    for now in [NOW, DAY_MS] {
        writer.round(now).unwrap();
        site.assert_restorable();
    }
}
