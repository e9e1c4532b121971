//! A replaced broker stays down, and no other is stopped.

use std::sync::Arc;
use std::time::Duration;

use super::files::job;
use super::memory::{Fate, Memory};
use super::site::{CONSOLE, NOW, Site, assert_fails, copy_name, last_time};
use crate::backup::continuous::format::point::{self, Point};
use crate::backup::continuous::prepare;
use crate::backup::continuous::writing::fence::Fence;
use crate::backup::continuous::writing::job::Follower;
use crate::backup::continuous::writing::writer::Writer;
use crate::backup::objects::{Location, ObjectStore};

const REPLACED: &str = "has been replaced";

/// So long that a slow test is no pause.
const INTERVAL_MS: i64 = 3_600_000;

fn fenced_writer(site: &Site) -> Writer {
    let location = Location::Path("memory".into());
    let mut writer = site.writer().unwrap();
    writer.fence =
        Some(Fence::new(&site.data, &location, site.store.clone(), INTERVAL_MS).unwrap());
    writer
}

fn original() -> (Site, Writer) {
    let site = Site::new();
    let mut writer = fenced_writer(&site);
    writer.round(NOW).unwrap();
    (site, writer)
}

fn take_over(old: &Site) -> (Site, Writer) {
    let mut new = Site::empty(&old.store);
    assert!(new.prepare().unwrap());
    new.start();
    let mut writer = fenced_writer(&new);
    writer.round(NOW).unwrap();
    (new, writer)
}

#[test]
fn an_old_machine_that_boots_is_refused_until_the_newest_copy_is_its_own() {
    let (old, _) = original();
    let (new, successor) = take_over(&old);
    old.ask("PUT orders unsent");
    let logs = old.logs();
    assert_fails(old.prepare(), &copy_name(&successor));
    old.store.fail("", Fate::Refused);
    assert_fails(old.prepare(), REPLACED);
    assert!(!new.prepare().unwrap());
    old.store.recover();
    assert_eq!(old.logs(), logs);
    new.assert_restorable();

    old.store.remove_all("copies/000002");
    assert!(!old.prepare().unwrap());
    old.store.fail("", Fate::Refused);
    assert!(!old.prepare().unwrap());
}

#[test]
fn the_note_survives_an_empty_listing_and_holds_for_its_location_alone() {
    let (old, _) = original();
    take_over(&old);
    assert_fails(old.prepare(), REPLACED);
    let other = Location::Path("other".into());
    let store: Arc<dyn ObjectStore> = Arc::new(Memory::default());
    prepare(&old.data, &other, &store, CONSOLE).unwrap();
    old.store.remove_all("");
    assert_fails(old.prepare(), REPLACED);
}

#[test]
fn a_fork_among_its_successors_leaves_a_directory_replaced() {
    let (old, _) = original();
    let (new, mut writer) = take_over(&old);
    take_over(&new);
    new.ask("PUT orders live");
    writer.round(NOW).unwrap();
    assert!(old.catalog().fork().is_some());
    assert_fails(old.prepare(), REPLACED);
    assert!(!new.prepare().unwrap());
}

#[test]
fn after_a_start_an_outage_or_a_pause_a_replaced_writer_stores_nothing() {
    for gap in ["start", "outage", "pause"] {
        let (old, mut writer) = original();
        old.ask("PUT orders unsent");
        match gap {
            "start" => writer = fenced_writer(&old),
            "pause" => writer.fence.as_mut().unwrap().deadline_ms -= INTERVAL_MS + 10_001,
            _ => {
                old.store.fail("", Fate::Refused);
                assert_fails(writer.round(NOW), "down");
                assert!(!old.prepare().unwrap());
                old.store.recover();
            }
        }
        let (new, _) = take_over(&old);
        let puts = old.store.count_requests("PUT");
        assert_fails(writer.round(NOW), REPLACED);
        assert_eq!(old.store.count_requests("PUT"), puts, "{gap}");
        new.assert_restorable();
    }
}

#[test]
fn an_empty_listing_does_not_let_a_replaced_writer_continue() {
    let (old, mut writer) = original();
    old.store.fail("", Fate::Refused);
    assert_fails(writer.round(NOW), "down");
    old.store.recover();
    let (new, _) = take_over(&old);
    old.ask("PUT orders unsent");
    old.store.fail("LIST", Fate::Empty);
    assert_fails(writer.round(NOW), "does not list");
    old.store.recover();
    assert_fails(writer.round(NOW), REPLACED);
    new.assert_restorable();
}

#[test]
fn an_original_that_keeps_storing_points_forks_the_history_and_can_restart() {
    let (site, mut writer) = original();
    let (rehearsal, _) = take_over(&site);
    site.ask("PUT orders live");
    writer.round(NOW).unwrap();
    for site in [&site, &rehearsal, &site] {
        assert!(site.catalog().fork().is_some());
        assert!(!site.prepare().unwrap());
        fenced_writer(site).round(NOW).unwrap();
    }
}

#[test]
fn one_empty_point_is_a_fork_only_if_it_is_over_30_seconds_late() {
    let (site, writer) = original();
    let (_, successor) = take_over(&site);
    let key = point::key(&copy_name(&writer), 1);
    for (delay_ms, is_fork) in [(30_001, true), (30_000, false)] {
        let mut idle = Point {
            header: writer.stored.clone().unwrap(),
            ..Point::default()
        };
        idle.header.number = 1;
        idle.header.time_ms = last_time(&successor) + delay_ms;
        site.store.delete(&key).unwrap();
        site.store.put(&key, &idle.encode().unwrap().0).unwrap();
        assert_eq!(site.catalog().fork().is_some(), is_fork);
        assert_eq!(site.prepare().is_ok(), is_fork);
    }
}

#[test]
fn a_rehearsal_without_a_backup_stops_nobody() {
    let (site, _) = original();
    let mut rehearsal = site.restore(None, None).unwrap();
    rehearsal.start();
    rehearsal.ask("PUT orders test");
    assert!(!site.prepare().unwrap());
    fenced_writer(&site).round(NOW).unwrap();
    site.assert_restorable();
}

#[test]
fn restarting_a_replaced_broker_takes_one_download_also_after_pruning() {
    let (old, _) = original();
    let (new, _) = take_over(&old);
    new.back_up();
    for _ in 0..2 {
        assert_fails(old.prepare(), REPLACED);
        old.store.state().requests.clear();
        assert_fails(old.prepare(), REPLACED);
        assert_eq!(old.store.count_requests("GET"), 1);
        assert_eq!(old.store.count_requests("LIST"), 0);
        old.store.remove_all("copies/000001");
        old.store.remove_all("copies/000002");
    }
}

#[test]
fn a_rehearsal_beside_a_copy_that_followed_a_missing_one_stops_nobody() {
    let (site, location) = (Site::new(), Location::Path("memory".into()));
    let job = job(&site, &location);
    job.once(false).unwrap();
    site.store.remove_all("");
    let mut follower = Follower::new(&job, Duration::from_hours(1)).unwrap();
    follower.round().unwrap();
    assert!(site.warnings().contains("not mounted"));
    take_over(&site);
    site.ask("PUT orders live");
    follower.round().unwrap();
    assert!(site.catalog().fork().is_some());
}

#[test]
fn a_bucket_that_seemed_empty_and_then_shows_a_successor_gets_no_point() {
    let (old, location) = (Site::new(), Location::parse("s3://b".as_ref()).unwrap());
    let job = job(&old, &location);
    job.once(false).unwrap();
    let (new, _) = take_over(&old);
    let history = std::mem::take(&mut old.store.state().objects);
    let mut follower = Follower::new(&job, Duration::from_hours(1)).unwrap();
    follower.round().unwrap();
    follower.writer.wait_for_background();
    old.store.state().objects = history;
    old.ask("PUT orders stale");
    assert_fails(follower.round(), REPLACED);
    new.assert_restorable();
}

#[test]
fn no_new_history_begins_while_the_recorded_copy_exists_unlisted() {
    let (site, location) = (Site::new(), Location::Path("memory".into()));
    let job = job(&site, &location);
    job.once(false).unwrap();
    site.store.state().requests.clear();
    site.store.fail("LIST", Fate::Empty);
    assert_fails(job.once(false), "does not list");
    assert_eq!(site.store.count_requests("PUT"), 0);
}
