//! Restores that resume, and standbys.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use super::memory::Fate;
use super::site::{
    CONSOLE, DAY_MS, NOW, Site, assert_fails, checkpoint, copy_name, last_time, upkeep,
};
use crate::backup::continuous::format::point::{self, Point};
use crate::backup::continuous::restoring::outdated::describe_superseded;
use crate::backup::continuous::restoring::standby::{
    CATALOG_ROUNDS, IDLE_LISTING_ROUNDS, IDLE_ROUNDS, Standby,
};
use crate::backup::continuous::writing::upkeep::Keep;
use crate::backup::continuous::writing::writer::Writer;
use crate::backup::continuous::{Catalog, Selection, restore, restore_held};
use crate::backup::files::{list, tree};
use crate::backup::objects::{Location, ObjectStore};
use crate::backup::restore::Restore;
use crate::backup::verify::count_damage;
use crate::backup::{format_time, now_ms};

const LOG: &str = "orders-0/00000000000000000000.log";

impl Site {
    pub(super) fn partial(&self) -> PathBuf {
        self.data.join("restore.partial")
    }

    fn as_target(&self) -> Restore<'_> {
        Restore {
            dir: &self.data,
            allow_damage: false,
            is_at_startup: false,
            console: CONSOLE,
        }
    }

    pub(super) fn follow(&self) -> Standby<'_> {
        Standby::open(
            &*self.store,
            &Location::Path("memory".into()),
            &self.as_target(),
        )
        .unwrap()
    }

    fn restore_here(&self, selection: Selection<'_>) -> io::Result<u64> {
        restore(
            &*self.store,
            &Catalog::read(&*self.store)?,
            selection,
            &self.as_target(),
        )
    }

    pub(super) fn take_over_alone(&self) -> io::Result<u64> {
        restore_held(&self.as_target())
    }

    /// The path, mode and checksum of each file, including the indexes.
    pub(super) fn restored_files(&self) -> BTreeSet<String> {
        let mut files = tree(&self.data).unwrap();
        files.retain(|(path, found)| found.is_file() && !path.ends_with("backup-copy"));
        // Only a takeover raises the recovery points.
        files.retain(|(path, _)| !path.ends_with("recovery-point"));
        let describe = |(path, found): &(PathBuf, fs::Metadata)| {
            let crc = crc32fast::hash(&fs::read(self.data.join(path)).unwrap());
            format!("{} {:?} {crc}", path.display(), found.permissions())
        };
        files.iter().map(describe).collect()
    }

    /// Completes the restore, and compares it with a fresh one. Returns the downloaded blocks.
    #[track_caller]
    pub(super) fn assert_completes(&self, selection: Selection<'_>) -> usize {
        let before = self.block_downloads();
        assert_eq!(self.restore_here(selection).unwrap(), 0);
        let downloads = self.block_downloads() - before;
        let fresh = self
            .restore(selection.copy, selection.at_ms)
            .unwrap()
            .restored_files();
        let own = self.restored_files();
        let differences: Vec<_> = own.symmetric_difference(&fresh).collect();
        assert!(differences.is_empty(), "{differences:#?}");
        downloads
    }

    fn block_downloads(&self) -> usize {
        self.store.count_requests("GET blocks")
    }

    /// The time that a monitor sees.
    fn followed_ms(&self) -> i64 {
        let time = self
            .partial()
            .join("followed")
            .metadata()
            .unwrap()
            .modified()
            .unwrap();
        time.duration_since(UNIX_EPOCH)
            .unwrap()
            .as_millis()
            .try_into()
            .unwrap()
    }

    #[track_caller]
    fn assert_has_log_of(&self, primary: &Self) {
        assert!(
            fs::read(self.partial().join(LOG)).unwrap()
                == fs::read(primary.data.join(LOG)).unwrap()
        );
    }
}

/// More blocks than the metadata and a few small records need, and far fewer than [`pair`] stores.
const FEW_BLOCKS: usize = 15;

/// A primary whose backup has about 100 blocks, and an empty spare machine.
fn pair() -> (Site, Writer, Site) {
    let site = Site::new();
    for extra in 0..4 {
        site.put("orders", 400_000 + extra);
    }
    let (writer, spare) = (site.back_up(), Site::empty(&site.store));
    (site, writer, spare)
}

fn append(site: &Site, writer: &mut Writer, bytes: usize) {
    site.put("orders", bytes);
    writer.round(NOW).unwrap();
}

/// Runs until the standby has read the catalog, or fails.
fn catch_up(standby: &mut Standby<'_>) -> io::Result<i64> {
    for _ in 0..CATALOG_ROUNDS {
        standby.round()?;
    }
    standby.round()
}

fn flip(path: PathBuf, position: usize) {
    let mut content = fs::read(&path).unwrap();
    content[position] ^= 1;
    fs::write(path, content).unwrap();
}

#[test]
fn an_interrupted_restore_downloads_only_what_is_missing_or_wrong() {
    let (site, _writer, spare) = pair();
    let mut blocks = 0;
    site.store.on_request(move |line| {
        blocks += usize::from(line.starts_with("GET blocks"));
        if blocks > 95 {
            Fate::Refused
        } else {
            Fate::Done
        }
    });
    assert_fails(spare.prepare(), "the store is down");
    site.store.recover();
    flip(spare.partial().join(LOG), 50_000);
    fs::create_dir(spare.partial().join("stray-0")).unwrap();
    fs::write(spare.partial().join("topics/orders"), [b'x'; 5000]).unwrap();
    assert!(spare.assert_completes(Selection::default()) < FEW_BLOCKS);
}

#[test]
fn a_restore_that_was_killed_while_it_moved_its_files_resumes() {
    let (_site, _writer, spare) = pair();
    spare.prepare().unwrap();
    for unmoved in [0, 3, usize::MAX] {
        let names = list(&spare.data).unwrap();
        fs::create_dir(spare.partial()).unwrap();
        for name in names
            .keys()
            .rev()
            .filter(|name| *name != "backup-copy")
            .take(unmoved)
        {
            fs::rename(spare.data.join(name), spare.partial().join(name)).unwrap();
        }
        fs::write(spare.data.join("notes"), "").unwrap();
        assert_fails(spare.restore_here(Selection::default()), "is not empty");
        fs::remove_file(spare.data.join("notes")).unwrap();
        assert!(spare.assert_completes(Selection::default()) < FEW_BLOCKS);
    }
    assert_fails(spare.restore_here(Selection::default()), "is not empty");
}

#[test]
fn a_restore_includes_what_the_broker_stored_during_the_download() {
    let (site, mut writer, _) = pair();
    for has_restarted in [false, true] {
        let (mut spare, catalog) = (Site::empty(&site.store), site.catalog());
        if has_restarted {
            writer = site.back_up();
        }
        append(&site, &mut writer, 100);
        restore(
            &*site.store,
            &catalog,
            Selection::default(),
            &spare.as_target(),
        )
        .unwrap();
        assert_eq!(spare.logs(), site.logs());
        if has_restarted {
            spare.start();
            spare.back_up();
            assert_eq!(site.catalog().fork(), None);
        }
    }
}

#[test]
fn a_standby_only_reads_the_store_and_is_never_served() {
    let (site, writer, spare) = pair();
    site.store.state().requests.clear();
    let mut standby = spare.follow();
    assert_eq!(spare.followed_ms(), 0);
    catch_up(&mut standby).unwrap();
    assert_eq!(spare.followed_ms(), last_time(&writer));
    assert_fails(spare.restore_here(Selection::default()), "is in use");
    drop(standby);
    assert_fails(spare.prepare(), "is a standby");
    assert!(spare.assert_completes(Selection::default()) < FEW_BLOCKS);
    assert_eq!(
        site.store.count_requests("PUT") + site.store.count_requests("DELETE"),
        0
    );
}

#[test]
fn a_standby_is_not_behind_if_the_store_denies_the_download_of_a_missing_point() {
    let (site, mut writer, spare) = pair();
    site.store.state().hides_missing = true;
    let mut standby = spare.follow();
    catch_up(&mut standby).unwrap();
    append(&site, &mut writer, 100);
    assert_eq!(standby.round().unwrap(), last_time(&writer));
}

#[test]
fn a_takeover_that_is_denied_a_download_is_not_advised_to_do_without_the_store() {
    let (site, mut writer, spare) = pair();
    spare.follow().round().unwrap();
    append(&site, &mut writer, 30_000);
    site.store.fail("GET blocks", Fate::Denied);
    let error = spare.restore_here(Selection::default()).unwrap_err();
    assert!(!error.to_string().contains("--without-store"), "{error}");
}

#[test]
fn a_standby_ages_while_the_store_is_unreachable_and_survives_a_failed_takeover() {
    let (site, mut writer, spare) = pair();
    let mut standby = spare.follow();
    let time_ms = standby.round().unwrap();
    append(&site, &mut writer, 30_000);
    for requests in ["GET blocks", ""] {
        site.store.fail(requests, Fate::Refused);
        assert_fails(standby.round(), "the store is down");
        assert_eq!(spare.followed_ms(), time_ms);
    }
    site.store.recover();
    standby.round().unwrap();
    assert_eq!(spare.followed_ms(), last_time(&writer));
    drop(standby);
    append(&site, &mut writer, 30_001);
    site.store.fail("GET blocks", Fate::Refused);
    assert_fails(
        spare.restore_here(Selection::default()),
        "the store is down",
    );
    site.store.recover();
    assert_fails(spare.prepare(), "is a standby");
    assert!(spare.assert_completes(Selection::default()) < FEW_BLOCKS);
}

#[test]
fn midnight_a_restart_and_a_pruned_copy_cost_a_standby_only_the_differences() {
    let (mut site, mut writer, spare) = pair();
    let mut standby = spare.follow();
    standby.round().unwrap();
    for event in ["midnight", "restart", "pruning"] {
        let followed = copy_name(&writer);
        checkpoint(&mut writer);
        site.put("orders", 100);
        if event == "midnight" {
            writer.round(NOW + DAY_MS).unwrap();
        } else {
            site.stop();
            site.start();
            writer = site.back_up();
        }
        assert_ne!(copy_name(&writer), followed);
        if event == "pruning" {
            site.store.remove_all(&format!("copies/{followed}"));
        }
        let before = spare.block_downloads();
        standby.round().unwrap();
        assert_eq!(standby.round().unwrap(), last_time(&writer), "{event}");
        assert!(spare.block_downloads() - before < FEW_BLOCKS, "{event}");
        spare.assert_has_log_of(&site);
    }
}

#[test]
fn a_standby_follows_a_primary_that_goes_back_and_writes_other_records_of_the_same_size() {
    let (site, mut writer, spare) = pair();
    let earlier_ms = last_time(&writer);
    site.ask("PUT orders wrong");
    writer.round(NOW).unwrap();
    let mut standby = spare.follow();
    catch_up(&mut standby).unwrap();
    let mut back = site.restore(None, Some(earlier_ms)).unwrap();
    back.start();
    back.ask("PUT orders right");
    back.back_up();
    standby.round().unwrap();
    standby.round().unwrap();
    spare.assert_has_log_of(&back);
    // After this kill, the saved state must not vouch for the overwritten record.
    drop(standby);
    let first = Selection {
        copy: Some(&copy_name(&writer)),
        at_ms: None,
    };
    assert!(spare.assert_completes(first) < FEW_BLOCKS);
    assert!(spare.holds("orders", "wrong"));
}

#[test]
fn a_standby_keeps_its_files_during_a_fork_and_a_chosen_copy_reuses_them() {
    let (site, mut writer, spare) = pair();
    let mut standby = spare.follow();
    standby.round().unwrap();
    let mut second = site.restore(None, None).unwrap();
    append(&site, &mut writer, 100);
    second.start();
    second.back_up();
    assert_fails(catch_up(&mut standby), "has forked");
    drop(standby);
    assert_fails(spare.restore_here(Selection::default()), "has forked");
    let original = Selection {
        copy: Some(&copy_name(&writer)),
        at_ms: None,
    };
    assert!(spare.assert_completes(original) < FEW_BLOCKS);
}

#[test]
fn a_standby_reports_lost_objects_and_a_newer_format_and_an_earlier_time_reuses_its_files() {
    let (site, mut writer, spare) = pair();
    let time_ms = spare.follow().round().unwrap();
    let earlier = site.store.state().objects.clone();
    append(&site, &mut writer, 40_000);
    writer.round(NOW).unwrap();
    let key = point::key(&copy_name(&writer), 1);
    let block = Point::read(&*site.store, &key)
        .unwrap()
        .0
        .blocks()
        .next()
        .unwrap();
    let later = site.store.state().objects.clone();
    let newer_format = zstd::bulk::compress(b"mini-broker-point 3 x\n", 1).unwrap();
    for (key, content, words) in [
        (key.clone(), None, "is missing"),
        (key, Some(newer_format), "use a newer version"),
        (block.hash.block_key(), Some(vec![1]), "is damaged"),
    ] {
        site.store.state().objects.clone_from(&earlier);
        let mut standby = spare.follow();
        standby.round().unwrap();
        site.store.state().objects.clone_from(&later);
        site.store.remove_all(&key);
        site.store
            .state()
            .objects
            .extend(content.map(|content| (key, (content, 0))));
        assert_fails(catch_up(&mut standby), words);
        drop(standby);
        assert_fails(spare.restore_here(Selection::default()), words);
        assert_eq!(spare.followed_ms(), time_ms);
    }
    let usable = Selection {
        copy: None,
        at_ms: Some(time_ms),
    };
    assert!(spare.assert_completes(usable) < FEW_BLOCKS);
}

#[test]
fn records_that_were_stored_with_damage_age_the_standby_and_fail_the_takeover() {
    let (site, mut writer, spare) = pair();
    let mut standby = spare.follow();
    let time_ms = standby.round().unwrap();
    let end = fs::read(site.data.join(LOG)).unwrap().len();
    site.put("orders", 1000);
    flip(site.data.join(LOG), end + 500);
    append(&site, &mut writer, 100);
    assert_fails(catch_up(&mut standby), "has damage");
    drop(standby);
    assert_fails(spare.restore_here(Selection::default()), "is damaged");
    assert_eq!(spare.followed_ms(), time_ms);
    let usable = Selection {
        copy: None,
        at_ms: Some(time_ms),
    };
    assert!(spare.assert_completes(usable) < FEW_BLOCKS);
}

#[test]
fn a_standby_keeps_a_segment_that_the_broker_has_lost() {
    let site = Site::new();
    site.ask("CREATE small segment.bytes=4096");
    for _ in 0..4 {
        site.put("small", 3000);
    }
    let (mut writer, spare) = (site.back_up(), Site::empty(&site.store));
    let mut standby = spare.follow();
    standby.round().unwrap();
    let segment = "small-0/00000000000000000001.log";
    fs::remove_file(site.data.join(segment)).unwrap();
    append(&site, &mut writer, 100);
    assert_fails(catch_up(&mut standby), "lacks records");
    assert!(spare.partial().join(segment).exists());
}

#[test]
fn a_takeover_corrects_a_wrong_leader_epoch_as_a_fresh_restore_does() {
    let mut site = Site::new();
    site.ask("CREATE batches record.version=3");
    site.stop();
    site.start();
    site.put("batches", 100);
    flip(site.first_log("batches"), 13);
    site.back_up();
    let spare = Site::empty(&site.store);
    spare.follow().round().unwrap();
    spare.assert_completes(Selection::default());
    assert_ne!(spare.logs(), site.logs());
}

#[test]
fn a_standby_keeps_its_records_if_the_store_is_lost_and_another_cluster_fills_it() {
    let (site, _writer, spare) = pair();
    let mut standby = spare.follow();
    standby.round().unwrap();
    site.store.remove_all("");
    assert_fails(catch_up(&mut standby), "the backup is gone");
    let mut other = Site::empty(&site.store);
    other.start();
    other.back_up();
    assert_fails(standby.round(), "now belongs to the cluster");
    spare.assert_has_log_of(&site);
}

#[test]
fn a_standby_keeps_its_records_if_the_store_loses_its_newest_points() {
    let (site, mut writer, spare) = pair();
    let (earlier, earlier_ms) = (site.store.state().objects.clone(), last_time(&writer));
    while last_time(&writer) <= earlier_ms {
        append(&site, &mut writer, 100);
    }
    let mut standby = spare.follow();
    catch_up(&mut standby).unwrap();
    site.store.state().objects.clone_from(&earlier);
    assert_fails(catch_up(&mut standby), "now ends at");
    drop(standby);
    assert_fails(spare.restore_here(Selection::default()), "now ends at");
    spare.assert_has_log_of(&site);
    spare.assert_completes(Selection {
        copy: Some(&copy_name(&writer)),
        at_ms: None,
    });
}

/// Starts a standby whose last record has rotted, and appends another.
fn take_over_with_rotten_end(is_checkpointed: bool) -> Site {
    let mut site = Site::new();
    site.put_keyed("orders", "key", "precious", 2000);
    site.stop();
    if !is_checkpointed {
        fs::remove_file(site.data.join("clean-shutdown")).unwrap();
        fs::write(site.data.join("recovery-point"), "orders 0 1\n").unwrap();
    }
    site.back_up();
    let mut spare = Site::empty(&site.store);
    spare.follow().round().unwrap();
    flip(spare.partial().join(LOG), 1000);
    spare.restore_here(Selection::default()).unwrap();
    spare.start();
    spare.ask("PUT orders newer");
    spare
}

#[test]
fn rot_on_a_standby_does_not_pass_for_a_torn_write() {
    let mut spare = take_over_with_rotten_end(false);
    spare.stop();
    assert_ne!(count_damage(&spare.data).unwrap(), 0);
}

#[test]
fn a_last_record_that_rots_on_a_standby_stays_in_the_backup() {
    let spare = take_over_with_rotten_end(true);
    for _ in 0..2 {
        spare.back_up().round(NOW).unwrap();
        let restored = spare.restore(None, None).unwrap();
        assert!(restored.holds("orders", "precious") && restored.holds("orders", "newer"));
    }
}

/// A flipped bit shows whether the bytes are read. The broker's background check finds such rot.
#[test]
fn a_takeover_reads_done_records_only_if_the_saved_state_does_not_apply() {
    let (site, mut writer, spare) = pair();
    append(&site, &mut writer, 50);
    spare.follow().round().unwrap();
    // This merges the last done extent with later ones.
    for _ in 0..8 {
        append(&site, &mut writer, 50);
    }
    checkpoint(&mut writer);
    flip(spare.partial().join(LOG), 50_000);
    for name in ["followed", "orders-0/00000000000000000000.index"] {
        let clone = spare.snapshot();
        fs::write(clone.partial().join(name), "x").unwrap();
        assert!(clone.assert_completes(Selection::default()) < FEW_BLOCKS);
    }
    spare.restore_here(Selection::default()).unwrap();
    assert_eq!(count_damage(&spare.data).unwrap(), 1);
}

#[test]
fn a_standby_takes_over_at_its_last_whole_point_and_backs_up_again() {
    for fate in ["outage", "lost blocks", "new store"] {
        let (site, mut writer, mut spare) = pair();
        site.ask("PUT gone record");
        writer.round(NOW).unwrap();
        let mut standby = spare.follow();
        let (time_ms, logs) = (standby.round().unwrap(), site.logs());
        site.ask("DELETE gone");
        site.ask("DELETE orders");
        append(&site, &mut writer, 30_000);
        match fate {
            "outage" => site.store.fail("GET blocks", Fate::Refused),
            _ => site.store.remove_all("blocks"),
        }
        standby.round().unwrap_err();
        drop(standby);
        let hint = format!("--without-store to take over at {}", format_time(time_ms));
        assert_fails(spare.restore_here(Selection::default()), &hint);

        site.store.fail("", Fate::Refused);
        assert_eq!(spare.take_over_alone().unwrap(), 0);
        assert_eq!(spare.logs(), logs, "{fate}");
        assert!(!spare.prepare().unwrap());
        spare.start();
        site.store.recover();
        if fate == "new store" {
            site.store.remove_all("");
        }
        let mut successor = spare.back_up();
        upkeep(&mut successor, Keep::Days(7));
        successor.round(NOW).unwrap();
        spare.assert_restorable();
        assert!(!spare.prepare().unwrap());
        assert!(site.prepare().is_err(), "{fate}");
    }
}

#[test]
fn a_takeover_without_the_store_reuses_only_the_blocks_of_its_own_copies() {
    let (site, _writer, mut spare) = pair();
    spare.follow().round().unwrap();
    spare.take_over_alone().unwrap();
    let (first, _) = site.catalog().copies[0].point(&*site.store, 0).unwrap();
    let body: Vec<_> = first
        .body
        .iter()
        .map(|block| block.hash.block_key())
        .collect();
    for (key, (content, _)) in &mut site.store.state().objects {
        if key.starts_with("blocks") && !body.contains(key) {
            content.truncate(1);
        }
    }
    assert_fails(site.restore(None, None), "is damaged");
    spare.start();
    // An interrupted attempt does not make the store trusted.
    site.store.fail("PUT copies", Fate::Refused);
    spare.writer().unwrap().round(NOW).unwrap_err();
    site.store.recover();
    spare.back_up();
    spare.assert_restorable();

    let uploads = site.store.count_requests("PUT blocks");
    spare.back_up();
    assert!(site.store.count_requests("PUT blocks") - uploads < FEW_BLOCKS);
    spare.assert_restorable();
}

#[test]
fn a_takeover_without_the_store_warns_only_before_it_supersedes_records() {
    let (site, mut writer, mut spare) = pair();
    spare.follow().round().unwrap();
    spare.take_over_alone().unwrap();
    spare.start();
    spare.ask("PUT orders rehearsal");
    let warning = || describe_superseded(&*spare.store, &spare.data).unwrap();
    site.ask("CREATE empty");
    writer.round(NOW).unwrap();
    assert_eq!(warning(), None);
    append(&site, &mut writer, 50);
    assert!(warning().unwrap().contains("for example in orders-0"));
    let first = point::key(&copy_name(&writer), 0);
    site.store.state().objects.remove(&first);
    assert!(warning().unwrap().contains("may have newer records"));
    spare.back_up();
    assert_eq!(warning(), None);
}

#[test]
fn a_standby_without_a_whole_point_needs_its_store() {
    let (_site, _writer, spare) = pair();
    assert_fails(spare.take_over_alone(), "is not a standby");
    drop(spare.follow());
    assert_fails(spare.take_over_alone(), "no whole point");
    spare.follow().round().unwrap();
    flip(spare.partial().join("topics/orders"), 5);
    assert_fails(spare.take_over_alone(), "topics/orders is damaged");
    assert!(spare.assert_completes(Selection::default()) < FEW_BLOCKS);
}

#[test]
fn a_takeover_that_fails_while_it_finishes_the_files_can_be_repeated_without_the_store() {
    let (site, mut writer, spare) = pair();
    let end = fs::read(site.data.join(LOG)).unwrap().len();
    site.put("orders", 1000);
    flip(site.data.join(LOG), end + 500);
    append(&site, &mut writer, 100);
    assert_fails(spare.follow().round(), "has damage");
    assert_fails(spare.take_over_alone(), "add --allow-damage");
    let target = Restore {
        allow_damage: true,
        ..spare.as_target()
    };
    assert_eq!(restore_held(&target).unwrap(), 1);
    assert_eq!(spare.logs(), site.logs());
}

#[test]
fn a_takeover_that_was_killed_before_its_last_step_completes_without_the_store() {
    let (site, _writer, mut spare) = pair();
    spare.follow().round().unwrap();
    spare.take_over_alone().unwrap();
    fs::create_dir(spare.partial()).unwrap();
    spare.take_over_alone().unwrap();
    assert_fails(spare.take_over_alone(), "is not a standby");
    spare.start();
    assert_eq!(spare.logs(), site.logs());
}

#[test]
fn a_point_from_the_future_ages_from_its_arrival() {
    let (site, mut writer, spare) = pair();
    writer.round(NOW).unwrap();
    let key = point::key(&copy_name(&writer), 1);
    let (mut point, _) = Point::read(&*site.store, &key).unwrap();
    point.header.time_ms += DAY_MS;
    site.store.remove_all(&key);
    site.store.put(&key, &point.encode().unwrap().0).unwrap();
    let arrived_ms = spare.follow().round().unwrap();
    assert!(arrived_ms <= now_ms());
    assert_eq!(catch_up(&mut spare.follow()).unwrap(), arrived_ms);
    assert_eq!(spare.followed_ms(), arrived_ms);
}

#[test]
fn an_idle_standby_costs_under_three_dollars_a_month_and_stays_current() {
    let mut site = Site::new();
    site.stop();
    for _ in 0..6 {
        site.back_up();
    }
    let (mut writer, spare) = (site.back_up(), Site::empty(&site.store));
    let mut standby = spare.follow();
    for _ in 0..IDLE_ROUNDS {
        standby.round().unwrap();
    }
    site.store.state().requests.clear();
    for second in 0..3600 {
        if second % 600 == 0 {
            writer.round(NOW).unwrap();
        }
        assert_eq!(standby.round().unwrap(), last_time(&writer));
    }
    // Amazon's prices, in dollars for ten million requests.
    let hour = 50 * site.store.count_requests("LIST") + 4 * site.store.count_requests("GET");
    assert!(hour * 24 * 31 < 3 * 10_000_000, "{hour}");
    let restarted = site.back_up();
    for _ in 0..IDLE_LISTING_ROUNDS {
        standby.round().unwrap();
    }
    assert_eq!(spare.followed_ms(), last_time(&restarted));
}
