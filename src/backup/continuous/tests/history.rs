//! Which directory may continue which copy.

use std::fs;
use std::time::Duration;

use super::memory::Fate;
use super::site::{DAY_MS, NOW, Site, assert_fails, copy_name, last_time, upkeep};
use crate::backup::continuous::format::point::{self, Point};
use crate::backup::continuous::writing::upkeep::Keep;
use crate::backup::objects::ObjectStore;

#[test]
fn an_empty_broker_with_the_same_cluster_id_cannot_bury_a_backup() {
    let site = Site::new();
    site.back_up();
    let mut empty = Site::empty(&site.store);
    fs::create_dir(&empty.data).unwrap();
    fs::copy(
        site.data.join("broker.properties"),
        empty.data.join("broker.properties"),
    )
    .unwrap();
    empty.start();
    assert_fails(empty.writer(), "another data directory");
    empty.ask("PUT orders other");
    assert_fails(empty.prepare(), "another data directory");
    site.assert_restorable();
}

#[test]
fn a_rehearsal_forks_the_history_until_its_copies_are_deleted() {
    let site = Site::new();
    let mut original = site.back_up();
    let mut rehearsal = site.restore(None, None).unwrap();
    rehearsal.start();
    assert_eq!(upkeep(&mut rehearsal.back_up(), Keep::Copies(1)), "");
    assert_eq!(site.catalog().fork(), None);
    site.ask("PUT orders late");
    original.round(NOW).unwrap();
    let mut second = rehearsal.back_up();
    for writer in [&mut original, &mut second] {
        assert!(upkeep(writer, Keep::Copies(1)).contains("has forked"));
        writer.round(NOW).unwrap();
    }
    assert_eq!(site.store.count_requests("DELETE"), 0);
    assert_fails(site.restore(None, None), "--copy");
    assert_fails(Site::empty(&site.store).prepare(), "has forked");
    assert_eq!(
        site.restore(Some(&copy_name(&original)), None)
            .unwrap()
            .logs(),
        site.logs()
    );
    site.store.remove_all("copies/000002");
    assert!(site.catalog().fork().is_some());
    site.store.remove_all("copies/000003");
    assert_eq!(upkeep(&mut original, Keep::Copies(1)), "");
    site.assert_restorable();
}

#[test]
fn an_old_machine_that_returns_without_a_fence_forks_the_history() {
    let old = Site::new();
    old.back_up();
    let mut new = old.restore(None, None).unwrap();
    new.start();
    assert_eq!(upkeep(&mut new.back_up(), Keep::Days(7)), "");
    assert!(upkeep(&mut old.back_up(), Keep::Copies(1)).contains("has forked"));
    assert_eq!(old.copy_numbers(), [1, 2, 3]);
}

#[test]
fn a_start_on_an_old_snapshot_is_a_fork() {
    let mut site = Site::new();
    let mut writer = site.back_up();
    site.stop();
    let mut snapshot = site.snapshot();
    site.start();
    site.ask("PUT orders later");
    writer.round(NOW).unwrap();
    snapshot.start();
    snapshot.put("orders", 1000);
    for _ in 0..2 {
        assert!(upkeep(&mut snapshot.back_up(), Keep::Copies(1)).contains("has forked"));
    }
}

#[test]
fn records_that_a_power_cut_took_are_no_fork() {
    let mut site = Site::new();
    site.stop();
    let synced = [site.first_log("orders"), site.data.join("recovery-point")]
        .map(|path| (fs::read(&path).unwrap(), path));
    site.start();
    site.ask("PUT orders unsynced");
    site.back_up();
    site.stop();
    fs::remove_file(site.data.join("clean-shutdown")).unwrap();
    for (content, path) in synced {
        fs::write(path, content).unwrap();
    }
    site.start();
    assert_eq!(upkeep(&mut site.back_up(), Keep::Days(7)), "");
    site.assert_restorable();
}

#[test]
fn going_back_in_time_twice_is_no_fork() {
    let site = Site::new();
    let mut writer = site.back_up();
    let (time, logs) = (last_time(&writer), site.logs());
    site.ask("DELETE orders");
    writer.round(NOW).unwrap();
    assert!(
        !site
            .restore(None, None)
            .unwrap()
            .first_log("orders")
            .exists()
    );
    for _ in 0..2 {
        let mut earlier = site.restore(None, Some(time)).unwrap();
        assert_eq!(earlier.logs(), logs);
        earlier.start();
        assert_eq!(upkeep(&mut earlier.back_up(), Keep::Days(7)), "");
        earlier.assert_restorable();
    }
}

#[test]
fn neither_a_late_first_point_nor_a_deleted_copy_is_a_fork() {
    let site = Site::new();
    site.back_up();
    site.store.fail("PUT copies", Fate::Delayed);
    assert_fails(site.writer().unwrap().round(NOW), "down");
    site.store.recover();
    site.ask("PUT orders second");
    site.back_up();
    site.store.deliver();
    assert_eq!(site.copy_numbers(), [1, 2, 2]);
    site.assert_restorable();
    site.back_up();
    site.assert_restorable();
    site.store.remove_all("copies/000002");
    site.assert_restorable();
}

#[test]
fn a_new_directory_is_restored_or_refused_but_never_served_empty() {
    let site = Site::new();
    site.back_up();
    let new = Site::empty(&site.store);
    for name in ["lost+found", "restore.partial"] {
        fs::create_dir_all(new.data.join(name)).unwrap();
    }
    fs::write(new.data.join("security"), "").unwrap();
    assert_fails(new.prepare(), "is not empty");
    fs::remove_file(new.data.join("security")).unwrap();
    assert!(new.prepare().unwrap());
    assert_eq!(new.logs(), site.logs());
    assert!(!new.prepare().unwrap());
}

#[test]
fn an_unused_directory_is_restored_unless_it_is_locked_or_holds_anything_else() {
    let site = Site::new();
    site.back_up();
    let mut unused = Site::empty(&site.store);
    unused.start();
    assert_fails(unused.prepare(), "is in use");
    unused.stop();
    for name in [
        "topics/t",
        "t-0/0.log",
        "security",
        "tls/key.pem",
        "defaults",
        "last-backup",
        "notes",
        "tmp/notes",
    ] {
        let used = unused.snapshot();
        let path = used.data.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, "").unwrap();
        assert_fails(used.prepare(), "is not empty");
        assert!(
            path.exists() && used.data.join("directory-id").exists(),
            "{name}"
        );
    }
    assert!(unused.prepare().unwrap());
    assert_eq!(unused.logs(), site.logs());
}

#[test]
fn only_a_broker_with_data_starts_while_the_store_is_unreachable() {
    let site = Site::new();
    let new = Site::empty(&site.store);
    assert!(!new.prepare().unwrap());
    site.store.fail("", Fate::Refused);
    assert_fails(new.prepare(), "the store is down");
    fs::create_dir_all(new.data.join("tls")).unwrap();
    assert_fails(new.prepare(), "the store is down");
    assert!(!site.prepare().unwrap());
}

#[test]
fn a_start_on_an_old_copy_or_an_outdated_restore_is_a_fork() {
    let site = Site::new();
    let mut writer = site.back_up();
    let outdated = site.restore(None, None).unwrap();
    let plain_copy = outdated.snapshot();
    fs::remove_file(plain_copy.data.join("backup-state")).unwrap();
    for _ in 0..2 {
        site.ask("PUT orders later");
        writer.round(NOW).unwrap();
    }
    for mut old in [outdated, plain_copy] {
        old.start();
        assert!(upkeep(&mut old.back_up(), Keep::Days(7)).contains("has forked"));
        site.store.remove_all("copies/000002");
    }
}

#[test]
fn a_single_point_that_a_move_would_bury_is_a_fork() {
    for arrives_late in [false, true] {
        let old = Site::new();
        let mut writer = old.back_up();
        let mut new = old.restore(None, None).unwrap();
        old.ask("PUT orders last");
        old.store.fail("PUT copies", Fate::Delayed);
        assert_fails(writer.last_round(NOW, Duration::MAX), "down");
        old.store.recover();
        if !arrives_late {
            old.store.deliver();
        }
        new.start();
        assert_eq!(new.back_up().fork.is_none(), arrives_late);
        old.store.deliver();
        assert_fails(new.restore(None, None), "has forked");
    }
}

#[test]
fn a_late_point_of_the_same_directory_is_no_fork() {
    let site = Site::new();
    let mut killed = site.back_up();
    site.ask("PUT orders last");
    site.store.fail("PUT copies", Fate::Delayed);
    assert_fails(killed.round(NOW), "down");
    site.store.recover();
    site.back_up();
    site.store.deliver();
    site.assert_restorable();
}

/// The store in memory panics if an object changes.
#[test]
fn a_writer_whose_next_point_is_taken_begins_a_branch() {
    for (now_ms, hides_missing) in [(NOW, false), (NOW + DAY_MS, false), (NOW, true)] {
        let site = Site::new();
        site.store.state().hides_missing = hides_missing;
        let mut writer = site.back_up();
        writer.round(NOW).unwrap();
        let first = copy_name(&writer);
        let mut later = Point {
            header: writer.stored.clone().unwrap(),
            ..Point::default()
        };
        later.header.number = 2;
        let object = later.encode().unwrap().0;
        site.store.put(&point::key(&first, 2), &object).unwrap();

        site.ask("PUT orders resumed");
        writer.round(now_ms).unwrap();
        assert!(writer.problem().unwrap().contains("has forked"));
        assert_fails(site.restore(None, None), "has forked");
        assert!(!site.prepare().unwrap());
        site.store.remove_all(&format!("copies/{first}"));
        writer.round(now_ms + DAY_MS).unwrap();
        site.assert_restorable();
    }
}

#[test]
fn a_point_whose_response_was_lost_is_no_fork() {
    let site = Site::new();
    let mut writer = site.back_up();
    site.ask("PUT orders second");
    site.store.fail("PUT copies", Fate::Unconfirmed);
    assert_fails(writer.round(NOW), "down");
    site.store.recover();
    writer.round(NOW).unwrap();
    assert_eq!(site.copy_numbers(), [1]);
    site.assert_restorable();
}

#[test]
fn a_standby_continues_a_copy_that_has_lost_its_first_point() {
    let site = Site::new();
    let mut writer = site.back_up();
    writer.round(NOW).unwrap();
    let mut spare = Site::empty(&site.store);
    spare.follow().round().unwrap();
    let first = point::key(&copy_name(&writer), 0);
    site.store.delete(&first).unwrap();
    spare.take_over_alone().unwrap();
    assert!(!spare.prepare().unwrap());
    spare.start();
    spare.back_up();
    spare.assert_restorable();
    assert!(site.prepare().is_err());
}

#[test]
fn a_point_that_arrived_in_part_is_completed() {
    let site = Site::new();
    let mut writer = site.back_up();
    site.ask("PUT orders second");
    site.store.fail("PUT copies", Fate::Unconfirmed);
    assert_fails(writer.round(NOW), "down");
    let key = point::key(&copy_name(&writer), 1);
    let whole = site.store.get(&key).unwrap().unwrap();
    site.store.recover();
    site.store.delete(&key).unwrap();
    site.store.put(&key, &whole[..whole.len() / 2]).unwrap();
    writer.round(NOW).unwrap();
    assert_eq!(site.copy_numbers(), [1]);
    site.assert_restorable();
}
