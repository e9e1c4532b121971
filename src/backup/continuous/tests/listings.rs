//! A store that seems empty, or leaves something out of a listing.

use std::time::Duration;

use super::memory::Fate;
use super::site::{DAY_MS, NOW, Site, assert_fails, checkpoint, copy_name, last_time, upkeep};
use crate::backup::continuous::format::point;
use crate::backup::continuous::format::snapshot::Snapshot;
use crate::backup::continuous::identity::State;
use crate::backup::continuous::writing::upkeep::Keep;
use crate::backup::continuous::{Catalog, Selection};

/// Brokers whose stores have one copy, or the last of several. The third one was restored.
fn sites_with_copies() -> [Site; 3] {
    let [young, old, moved] = [1, 4, 4].map(|copies| {
        let site = Site::new();
        for _ in 0..copies {
            site.back_up().round(NOW).unwrap();
        }
        if copies > 1 {
            site.store.remove_all("copies/000001");
            site.store.remove_all("copies/000002");
        }
        site
    });
    let mut moved = moved.restore(None, None).unwrap();
    moved.start();
    forget_restored_point(&moved);
    [young, old, moved]
}

/// As after `--allow-damage`. Otherwise a GET of that point reveals an empty listing at once.
fn forget_restored_point(site: &Site) {
    State::update(&site.data, &|state| state.restored = None).unwrap();
}

/// Empties the listing with this index, counted from now.
pub(super) fn empty_one_listing(site: &Site, index: usize) {
    let mut listings = 0;
    site.store.state().requests.clear();
    site.store.on_request(move |line| {
        listings += usize::from(line.starts_with("LIST"));
        if line.starts_with("LIST") && listings == index + 1 {
            Fate::Empty
        } else {
            Fate::Done
        }
    });
}

#[test]
fn a_share_that_is_mounted_late_gets_the_newest_copy_and_only_the_new_records() {
    for site in sites_with_copies() {
        site.put("orders", 200_000);
        site.back_up();
        site.store.fail("", Fate::Empty);
        let mut writer = site.writer().unwrap();
        assert_fails(writer.round(NOW), "down");
        site.store.recover();
        site.store.state().uploaded_bytes = 0;
        site.ask("PUT orders later");
        writer.last_round(NOW, Duration::MAX).unwrap();
        assert!(site.store.state().uploaded_bytes < 20_000);
        site.assert_restorable();
    }
}

#[test]
fn a_copy_that_the_store_does_not_list_is_not_reported_and_the_next_one_replaces_it() {
    for is_restarted in [false, true] {
        for site in sites_with_copies() {
            site.ask("PUT orders later");
            site.store.fail("LIST", Fate::Empty);
            let mut writer = site.writer().unwrap();
            assert_fails(writer.round(NOW), "does not list");
            assert_eq!(writer.good_ms(), None);
            site.store.recover();
            assert_fails(site.restore(None, None), "has forked");
            if is_restarted {
                writer = site.writer().unwrap();
            }
            writer.round(NOW).unwrap();
            assert_eq!(upkeep(&mut writer, Keep::Days(7)), "");
            site.assert_restorable();
        }
    }
}

#[test]
fn a_restored_broker_continues_a_single_point_and_not_its_own_unlisted_copy() {
    let original = Site::new();
    original.back_up();
    let mut site = original.restore(None, None).unwrap();
    site.start();
    // The first attempt raises the sequence above the original's.
    site.store.fail("PUT copies", Fate::Refused);
    assert_fails(site.writer().unwrap().round(NOW), "down");
    forget_restored_point(&site);
    site.store.fail("LIST", Fate::Empty);
    assert_fails(site.writer().unwrap().round(NOW), "does not list");
    site.store.recover();
    assert_eq!(site.back_up().problem(), None);
    site.assert_restorable();
}

#[test]
fn a_copy_that_turns_out_not_to_be_the_newest_is_followed_by_another() {
    for site in sites_with_copies() {
        site.ask("PUT orders later");
        let mut is_stored = false;
        site.store.on_request(move |line| {
            is_stored |= line.starts_with("PUT copies");
            if line.starts_with("LIST") && !is_stored {
                Fate::Empty
            } else {
                Fate::Done
            }
        });
        assert_eq!(site.back_up().problem(), None);
        site.assert_restorable();
    }
}

#[test]
fn a_hidden_copy_is_a_fork_and_is_never_pruned() {
    for site in sites_with_copies() {
        let kept = std::mem::take(&mut site.store.state().objects);
        let mut hidden = site.back_up();
        site.ask("PUT orders later");
        hidden.round(NOW).unwrap();
        site.store.state().objects.extend(kept);
        let name = copy_name(&hidden);
        assert_fails(site.restore(None, None), &name);
        for _ in 0..2 {
            site.store.pass_days(9);
            assert!(upkeep(&mut site.back_up(), Keep::Days(1)).contains("has forked"));
        }
        assert_eq!(site.store.count_requests("DELETE"), 0);
        assert_eq!(site.restore(Some(&name), None).unwrap().logs(), site.logs());
    }
}

#[test]
fn a_running_backup_continues_its_history_after_the_share_was_away() {
    let [_, site, _] = sites_with_copies();
    let mut writer = site.back_up();
    site.store.fail("", Fate::Empty);
    assert!(upkeep(&mut writer, Keep::Days(7)).contains("have disappeared"));
    assert_fails(writer.round(DAY_MS), "down");
    site.store.recover();
    site.ask("PUT orders later");
    writer.round(DAY_MS).unwrap();
    assert!(!writer.has_lost_history);
    site.assert_restorable();
}

#[test]
fn no_empty_listing_makes_a_restore_pick_an_earlier_point() {
    let [_, site, _] = sites_with_copies();
    let mut writer = site.back_up();
    writer.round(NOW).unwrap();
    for index in 0..7 {
        empty_one_listing(&site, index);
        let catalog = Catalog::read(&*site.store).unwrap();
        match Snapshot::newest(&*site.store, &catalog) {
            Ok(picked) => assert_eq!(picked.header.time_ms, last_time(&writer)),
            Err(error) => assert_eq!(index, 0, "{error}"),
        }
    }
}

#[test]
fn blocks_do_not_count_as_lost_if_their_listing_is_empty_and_cannot_be_confirmed() {
    let site = Site::new();
    let writer = site.back_up();
    site.store.on_request(|line| match line {
        "LIST blocks" => Fate::Empty,
        _ if line.starts_with("GET blocks") => Fate::Refused,
        _ => Fate::Done,
    });
    assert_fails(writer.inspection(None).unwrap().run(), "down");
}

#[test]
fn no_empty_listing_makes_an_inspection_delete_or_miss_anything() {
    let site = Site::new();
    for day in 0..3 {
        let mut writer = site.back_up();
        for bytes in [300, 301] {
            site.put("brief", bytes + 10 * day);
            writer.round(NOW).unwrap();
        }
        checkpoint(&mut writer);
        site.ask("DELETE brief");
        site.store.pass_days(2);
    }
    let mut writer = site.back_up();
    checkpoint(&mut writer);
    for index in 0.. {
        empty_one_listing(&site, index);
        if let Ok(findings) = writer.inspection(Some(Keep::Days(4))).unwrap().run() {
            assert_eq!((findings.lost, findings.fork), (None, None), "{index}");
            let garbage = findings.pruned.and_then(Result::ok).unwrap_or_default();
            assert_eq!(garbage, [], "{index}");
        }
        assert_eq!(site.store.count_requests("DELETE"), 0, "{index}");
        if site.store.count_requests("LIST") <= index {
            break;
        }
    }
}

/// Has the listing of the copies with this index, counted from now, leave out one of them.
pub(super) fn omit_from_one_listing(site: &Site, index: usize, copy: u64) {
    let mut listings = 0;
    site.store.on_request(move |line| {
        listings += usize::from(line == "LIST copies");
        if line == "LIST copies" && listings == index + 1 {
            Fate::Omits(copy)
        } else {
            Fate::Done
        }
    });
}

#[test]
fn a_restore_does_not_go_back_if_its_second_listing_lacks_the_newest_copy() {
    let [_, site, _] = sites_with_copies();
    omit_from_one_listing(&site, 1, 4);
    let result = Site::empty(&site.store).download(Selection::default(), false);
    assert_fails(result, "does not list");
}

/// Runs `write` while the store seems empty, and then brings the earlier objects back.
fn write_beside_history(site: &Site, write: impl FnOnce() -> String) -> String {
    let kept = std::mem::take(&mut site.store.state().objects);
    let name = write();
    site.store.state().objects.extend(kept);
    name
}

#[test]
fn a_hidden_chain_of_copies_is_a_fork() {
    let [_, site, _] = sites_with_copies();
    // Copy 4 then names a deleted one, as after pruning.
    site.back_up();
    site.store.remove_all("copies/000003");
    let name = write_beside_history(&site, || {
        site.back_up();
        site.ask("PUT orders later");
        copy_name(&site.back_up())
    });
    assert_fails(site.restore(None, None), &name);
    assert!(upkeep(&mut site.back_up(), Keep::Days(1)).contains("has forked"));
}

#[test]
fn points_whose_first_is_below_a_mount_are_a_fork_until_the_next_copy() {
    let [young, old, _] = sites_with_copies();
    young.back_up();
    for site in [young, old] {
        let name = write_beside_history(&site, || {
            let mut writer = site.back_up();
            site.ask("PUT orders later");
            writer.round(NOW).unwrap();
            copy_name(&writer)
        });
        site.store.state().objects.remove(&point::key(&name, 0));
        assert_fails(site.restore(None, None), &name);
        assert_eq!(site.back_up().problem(), None);
        site.assert_restorable();
    }
}
