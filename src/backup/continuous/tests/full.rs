//! A store that has no room for the next point.

use std::fs;
use std::time::Duration;

use super::files::job;
use super::listings::{empty_one_listing, omit_from_one_listing};
use super::memory::Fate;
use super::site::{NOW, Site, assert_fails, checkpoint, copy_name, last_time, reclaim, wait_until};
use crate::backup::continuous::format::blocks::Block;
use crate::backup::continuous::writing::job::Follower;
use crate::backup::continuous::writing::uploader::Uploader;
use crate::backup::continuous::writing::writer::Writer;
use crate::backup::objects::{Location, ObjectStore};

/// Three copies, two days apart. Each has a topic that the others lack. Returns the last writer.
fn with_three_copies() -> (Site, Writer) {
    let site = Site::new();
    let [.., writer] = [0, 1, 2].map(|index| {
        site.store.pass_days(2);
        let mut writer = site.back_up();
        site.put("brief", 50_000 + index);
        writer.round(NOW).unwrap();
        checkpoint(&mut writer);
        site.ask("DELETE brief");
        writer.round(NOW).unwrap();
        writer
    });
    (site, writer)
}

/// Refuses uploads until a block is deleted.
fn fill(site: &Site) {
    let mut is_full = true;
    site.store.on_request(move |line| {
        is_full &= !line.starts_with("DELETE blocks");
        if is_full && line.starts_with("PUT") {
            Fate::Full
        } else {
            Fate::Done
        }
    });
}

#[test]
fn the_warning_names_the_old_copies_and_deleting_one_frees_its_blocks() {
    let (site, _) = with_three_copies();
    let names: Vec<_> = site.catalog().names().map(str::to_owned).collect();
    let location = Location::Path("memory".into());
    let job = job(&site, &location);
    let mut follower = Follower::new(&job, Duration::from_secs(10)).unwrap();
    fill(&site);
    site.ask("PUT orders later");
    let mut run_until = |is_done: &dyn Fn() -> bool| {
        wait_until(|| {
            follower.round().unwrap();
            while follower.writer.sweep() {}
            is_done()
        });
    };
    let folders = format!("from copies/{}/ to copies/{}/", names[0], names[1]);
    run_until(&|| site.warnings().contains(&folders));
    assert_eq!(site.store.count_requests("DELETE"), 0);
    site.store.remove_all("copies/000001");
    run_until(&|| site.copy_numbers() == [2, 3, 4]);
    assert_eq!(site.store.count_requests("DELETE copies"), 0);
    site.assert_restorable();
}

#[test]
fn a_single_backup_makes_room_and_tries_again() {
    let (site, _) = with_three_copies();
    let location = Location::Path("memory".into());
    let mut job = job(&site, &location);
    job.keep = None;
    fill(&site);
    site.ask("PUT orders later");
    assert_fails(
        job.once(false),
        "you may delete the folders from copies/000001",
    );
    site.store.remove_all("copies/000001");
    job.once(false).unwrap();
    site.assert_restorable();
}

#[test]
fn nothing_is_deleted_unless_the_newest_copy_is_this_directorys_and_whole() {
    for flaw in ["none", "takeover", "fork", "point", "blocks", "damage"] {
        let (site, mut writer) = with_three_copies();
        let newest = copy_name(&writer);
        match flaw {
            "takeover" | "fork" => {
                let mut other = site.restore(None, None).unwrap();
                other.start();
                other.back_up();
                if flaw == "fork" {
                    site.back_up();
                }
            }
            "point" => site
                .store
                .remove_all(&format!("copies/{newest}/0000000001")),
            "blocks" => {
                let mut state = site.store.state();
                let today = state.seconds;
                let is_large = |content: &[u8]| content.len() > 8000;
                state
                    .objects
                    .retain(|_, (content, time)| *time < today || !is_large(content));
            }
            "damage" => {
                fs::write(site.data.join("security"), "invalid").unwrap();
                site.back_up();
                fs::remove_file(site.data.join("security")).unwrap();
            }
            _ => {}
        }
        site.store.remove_all("copies/000001");
        writer = site.writer().unwrap();
        reclaim(&mut writer);
        let deleted = site.store.count_requests("DELETE");
        assert_eq!(deleted > 0, flaw == "none", "{flaw}");
    }
}

#[test]
fn no_empty_listing_makes_a_full_store_lose_a_needed_block() {
    let (site, _) = with_three_copies();
    for index in 0.. {
        site.store.recover();
        let mut writer = site.writer().unwrap();
        empty_one_listing(&site, index);
        reclaim(&mut writer);
        assert_eq!(site.store.count_requests("DELETE"), 0, "{index}");
        if site.store.count_requests("LIST") <= index {
            break;
        }
    }
}

#[test]
fn the_blocks_of_a_pending_point_stay_although_they_are_old() {
    let site = Site::new();
    let (path, content) = (site.data.join("notes"), "text ".repeat(20_000));
    fs::write(&path, &content).unwrap();
    site.back_up();
    // This writer takes its base from a copy that is then deleted.
    let mut writer = site.writer().unwrap();
    fs::rename(&path, site.data.with_file_name("notes")).unwrap();
    site.store.pass_days(2);
    let mut other = site.back_up();
    other.round(NOW).unwrap();
    fs::rename(site.data.with_file_name("notes"), &path).unwrap();
    site.store.fail("PUT copies", Fate::Full);
    assert_fails(writer.round(NOW), "full");
    site.store.remove_all("copies/000001");
    reclaim(&mut writer);
    assert!(site.store.count_requests("DELETE blocks") > 0);
    site.store.recover();
    writer.round(NOW).unwrap();
    let restored = site.restore(None, Some(last_time(&writer))).unwrap();
    assert_eq!(
        fs::read_to_string(restored.data.join("notes")).unwrap(),
        content
    );
}

#[test]
fn a_deleted_block_is_uploaded_again() {
    let site = Site::empty(&std::sync::Arc::default());
    let (uploader, block) = (Uploader::new(site.store.clone()), Block::of(b"content"));
    site.store.put(&block.hash.block_key(), b"x").unwrap();
    uploader.set_present([block.hash].into());
    uploader.delete(vec![block.hash]).unwrap();
    uploader.put(b"content").unwrap();
    assert_eq!(block.read(&*site.store).unwrap(), b"content");
}

#[test]
fn a_short_listing_deletes_no_blocks_of_a_copy_whose_successor_is_gone() {
    let (site, _) = with_three_copies();
    site.store.remove_all("copies/000002");
    let first = site.catalog().names().next().unwrap().to_owned();
    let mut writer = site.writer().unwrap();
    // The first listing only decides whether a search is due.
    omit_from_one_listing(&site, 1, 1);
    reclaim(&mut writer);
    assert_eq!(site.store.count_requests("DELETE"), 0);
    site.restore(Some(&first), None).unwrap();
}

#[test]
fn a_fork_that_the_operator_has_ended_no_longer_keeps_a_store_full() {
    let (site, mut writer) = with_three_copies();
    writer.fork = Some("the history has forked".to_owned());
    site.store.remove_all("copies/000001");
    reclaim(&mut writer);
    assert!(site.store.count_requests("DELETE blocks") > 0);
    site.assert_restorable();
}

/// A writer whose upload of the topic `backfill` has failed after three blocks.
fn with_failed_upload() -> (Site, Writer) {
    let site = Site::new();
    let mut writer = site.back_up();
    site.put("backfill", 200_000);
    let mut room = 3;
    site.store.on_request(move |line| {
        room -= i32::from(line.starts_with("PUT"));
        if room < 0 && line.starts_with("PUT") {
            Fate::Full
        } else {
            Fate::Done
        }
    });
    assert_fails(writer.round(NOW), "full");
    (site, writer)
}

#[test]
fn the_blocks_of_an_abandoned_upload_go_after_a_day_with_or_without_a_restart() {
    for (days, is_restarted, deleted) in [(1, false, 0), (2, false, 3), (2, true, 3)] {
        let (site, mut writer) = with_failed_upload();
        site.ask("DELETE backfill");
        site.store.pass_days(days);
        if is_restarted {
            writer = site.writer().unwrap();
        }
        reclaim(&mut writer);
        assert_eq!(site.store.count_requests("DELETE blocks"), deleted);
        site.store.recover();
        writer.round(NOW).unwrap();
        site.assert_restorable();
    }
}

#[test]
fn blocks_that_a_point_reuses_during_the_search_stay() {
    let (site, mut writer) = with_failed_upload();
    site.store.pass_days(2);
    site.store.state().requests.clear();
    writer.start_reclaiming();
    // The third listing follows the decision that the blocks are unused.
    wait_until(|| site.store.count_requests("LIST blocks") == 3);
    site.store.recover();
    writer.round(NOW).unwrap();
    assert!(writer.collect_reclaimed(true));
    while writer.sweep() {}
    assert_eq!(site.store.count_requests("DELETE"), 0);
    site.assert_restorable();
}

#[test]
fn a_file_that_was_uploaded_for_no_point_keeps_its_blocks_until_it_is_deleted() {
    for is_deleted in [false, true] {
        let site = Site::new();
        let mut writer = site.back_up();
        let (notes, other) = (site.data.join("notes"), site.data.join("other"));
        fs::write(&notes, "text ".repeat(20_000)).unwrap();
        // A truncated file repeats the cut, and this directory fails the next one.
        let partial = site.data.join("restore.partial");
        fs::write(&other, "more ".repeat(200_000)).unwrap();
        let mark = partial.clone();
        site.store.on_request(move |line| {
            if line.starts_with("PUT blocks") && fs::create_dir(&mark).is_ok() {
                fs::write(&other, "").unwrap();
            }
            Fate::Done
        });
        assert_fails(writer.round(NOW), "is being restored");
        site.store.recover();
        fs::remove_dir(partial).unwrap();
        if is_deleted {
            fs::remove_file(&notes).unwrap();
        }
        site.store.pass_days(2);
        reclaim(&mut writer);
        let start = Block::of(&"text ".repeat(20_000).as_bytes()[..16 << 10]);
        assert_eq!(start.read(&*site.store).is_err(), is_deleted);
    }
}
