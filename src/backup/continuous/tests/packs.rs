//! Busy partitions share blocks, which must neither bloat the manifest nor keep deleted records.

use std::ops::Range;

use super::bases::flip;
use super::site::{NOW, Site, checkpoint, last_time, upkeep, wait_until};
use crate::backup::continuous::Snapshot;
use crate::backup::continuous::format::blocks::Block;
use crate::backup::continuous::writing::upkeep::Keep;
use crate::backup::continuous::writing::writer::Writer;

const PARTITIONS: usize = 12;

/// Enough for lists. It is also the end offset of each partition.
const POINTS: usize = 16;

/// Each append is a little above `LARGE_BYTES`.
fn store_point(site: &Site, writer: &mut Writer) {
    for partition in 0..PARTITIONS {
        site.put(&format!("busy/{partition}"), 600 + partition);
    }
    writer.round(NOW).unwrap();
}

fn busy(points: usize) -> (Site, Writer) {
    let site = Site::with_cleanup();
    site.ask(&format!("CREATE busy partitions={PARTITIONS}"));
    let mut writer = site.back_up();
    checkpoint(&mut writer);
    for _ in 0..points {
        store_point(&site, &mut writer);
        checkpoint(&mut writer);
    }
    (site, writer)
}

fn trim(site: &Site, partitions: Range<usize>) {
    for partition in partitions {
        site.ask(&format!("TRIM busy/{partition} {POINTS}"));
        let log = site.data.join(format!("busy-{partition}/{:020}.log", 0));
        wait_until(|| !log.exists());
    }
}

/// The blocks that a restore downloads for the topic's records.
fn blocks(site: &Site) -> Vec<Block> {
    let mut snapshot = Snapshot::newest(&*site.store, &site.catalog()).unwrap();
    let mut blocks = snapshot.blocks().unwrap();
    blocks.retain(|(_, paths)| paths[0].starts_with("busy-") && paths[0].contains(".log"));
    blocks.into_iter().map(|(block, _)| block).collect()
}

fn settle(writer: &mut Writer) {
    for _ in 0..3 {
        writer.round(NOW).unwrap();
        checkpoint(writer);
    }
}

#[test]
fn the_appends_of_a_point_share_a_block_and_move_into_lists() {
    let (site, _writer) = busy(POINTS);
    assert_eq!(blocks(&site).len(), POINTS);
    let snapshot = Snapshot::newest(&*site.store, &site.catalog()).unwrap();
    for (path, entry) in &snapshot.manifest.entries {
        assert!(entry.extents.len() < POINTS * 2 / 3, "{path}");
    }
    site.assert_restorable();
}

#[test]
fn small_appends_between_large_ones_get_no_block_each() {
    let (site, mut writer) = busy(1);
    for partition in 0..PARTITIONS {
        site.put(&format!("busy/{partition}"), 100 + partition);
    }
    writer.round(NOW).unwrap();
    store_point(&site, &mut writer);
    settle(&mut writer);
    assert_eq!(blocks(&site).len(), 3);
    site.assert_restorable();
}

#[test]
fn trimmed_partitions_leave_the_download_and_then_the_store() {
    for restarts in [false, true] {
        let (mut site, mut writer) = busy(POINTS);
        let packs = blocks(&site);
        trim(&site, 2..PARTITIONS);
        site.stop();
        if restarts {
            writer.round(NOW).unwrap();
            writer = site.back_up();
        }
        let logs = site.logs();
        // The move must take these bytes from the store.
        flip(&site.first_log("busy"), 100, true);
        settle(&mut writer);
        flip(&site.first_log("busy"), 100, true);
        let live = 2 * site.first_log("busy").metadata().unwrap().len() + POINTS as u64;
        assert_eq!(
            blocks(&site).iter().map(|block| block.bytes).sum::<u64>(),
            live
        );
        for _ in 0..2 {
            site.store.pass_days(2);
            assert_eq!(upkeep(&mut site.back_up(), Keep::Days(1)), "");
        }
        for pack in packs {
            assert!(pack.read(&*site.store).is_err());
        }
        assert_eq!(site.restore(None, None).unwrap().logs(), logs);
    }
}

#[test]
fn a_topic_with_more_records_than_waste_is_not_uploaded_again() {
    let (site, mut writer) = busy(POINTS);
    site.put("busy/0", 150_000);
    writer.round(NOW).unwrap();
    let before = blocks(&site);
    trim(&site, 2..PARTITIONS);
    settle(&mut site.back_up());
    assert!(blocks(&site).iter().all(|block| before.contains(block)));
}

#[test]
fn uploading_a_lost_pack_again_repairs_the_earlier_points() {
    let (site, mut writer) = busy(2);
    let (time, logs) = (last_time(&writer), site.logs());
    for pack in blocks(&site) {
        site.store.remove_all(&pack.hash.block_key());
    }
    assert!(upkeep(&mut writer, Keep::Days(7)).contains("have disappeared"));
    store_point(&site, &mut writer);
    site.assert_restorable();
    assert_eq!(site.restore(None, Some(time)).unwrap().logs(), logs);
}
