//! The first start on a backup. `sim/workloads/restore.rs` adds clients and faults.

use super::retention::{rig, second};
use super::*;
use crate::groups::tests::consume::commit_at;

const HOUR: Duration = Duration::from_hours(1);

/// A first start on a copy, so many hours from now.
fn restored(rig: &Rig, hours: i64) -> Rig {
    rig.restored(rig.settings.clone(), rig.now().wall_ms + hours * 3_600_000)
}

#[test]
fn retention_waits_one_day_in_the_topics_that_it_would_empty() {
    let mut rig = rig(&[("retention.ms", "10h"), ("segment.bytes", "14")]);
    let topics = ["old", "released", "recreated", "limited", "recent"];
    for topic in topics {
        rig.put(topic, "x");
    }
    rig.later(HOUR * 8);
    rig.put("recent", "x");
    let mut rig = restored(&rig, 3);
    let counts = |rig: &mut Rig| topics.map(|topic| rig.values(topic).len());
    let warning = |rig: &Rig| rig.broker.store().retention_hold_warning(rig.now());
    rig.later(second() * 2);
    assert_eq!(counts(&mut rig), [1; 5]);
    assert!(
        warning(&rig)
            .unwrap()
            .contains("(limited, old, recreated, released)")
    );

    rig.alter("released", &[("retention.ms", "9h")]);
    rig.alter("limited", &[("retention.bytes", "0")]);
    rig.reply(&Request::Delete(b"recreated"));
    rig.settle();
    rig.put("recreated", "x");
    rig.later(HOUR * 12);
    let mut rig = Rig::start_at(rig.mem.kill(), rig.settings.clone(), rig.now().wall_ms).unwrap();
    rig.later(HOUR * 11);
    assert_eq!(counts(&mut rig), [1, 0, 0, 0, 0]);
    assert!(warning(&rig).unwrap().starts_with("in 1 h 0 min"));
    rig.later(HOUR);
    assert_eq!((counts(&mut rig), warning(&rig)), ([0; 5], None));
}

#[test]
fn schema_ids_continue_above_imported_ones_even_if_the_file_is_damaged() {
    let mut rig = rig(&[]);
    for id in [500_000_000, i32::MAX] {
        rig.put_keyed("_schemas", "key", Some(&format!(r#"{{"id":{id}}}"#)));
    }
    let floor = |rig: &Rig| rig.broker.store().schema_id_floor();
    assert_eq!(floor(&rig.killed()), 0);
    let (rig, expected) = (restored(&rig, 0), 500_100_000..510_100_000);
    assert!(expected.contains(&floor(&rig)));
    assert_eq!(floor(&rig.crashed()), floor(&rig));
    rig.open("/data/restored").set_len(20).unwrap();
    assert!(expected.contains(&floor(&rig.killed())));
}

#[test]
fn a_group_that_was_about_to_expire_gets_its_whole_retention_again() {
    let mut rig = rig(&[("offsets.retention.minutes", "600")]);
    rig.put("t", "x");
    commit_at(&mut rig, "g", 1);
    let after = |rig: &mut Rig, hours| {
        (0..hours * 60).for_each(|_| rig.later(HOUR / 60));
        rig.broker.groups().committed().count()
    };
    assert_eq!(after(&mut rig, 9), 1);
    let mut rig = restored(&rig, 100);
    assert_eq!([after(&mut rig, 9), after(&mut rig, 2)], [1, 0]);
}

/// Replaces the value of a `--config` flag for the next start, or removes the flag.
fn configure(rig: &mut Rig, name: &str, value: Option<&str>) {
    let configs = &mut rig.settings.configs;
    configs.retain(|(other, _)| other != name);
    configs.extend(value.map(|value| (name.to_owned(), value.to_owned())));
}

fn restarted(rig: &Rig) -> Rig {
    Rig::start_at(rig.mem.kill(), rig.settings.clone(), rig.now().wall_ms).unwrap()
}

fn settings_warning(rig: &Rig) -> String {
    rig.warning("restored_settings").unwrap_or_default()
}

#[test]
fn a_forgotten_setting_keeps_protecting_across_restarts_and_restores_until_it_is_given() {
    for (name, original, default) in [
        ("retention.ms", "-1", "604800000"),
        ("cleanup.policy", "compact", "delete"),
    ] {
        let mut rig = rig(&[(name, original)]);
        rig.put_keyed("t", "key", Some("x"));
        configure(&mut rig, name, None);
        for is_restore in [true, false, true, false] {
            rig = if is_restore {
                restored(&rig, 0)
            } else {
                restarted(&rig)
            };
            rig.later(HOUR * 1000);
            assert_eq!(rig.values("t"), ["x"], "{name}");
            let warning = settings_warning(&rig);
            assert_contains(&warning, &format!("{name}={original}` stays"));
        }
        configure(&mut rig, name, Some(original));
        assert_eq!(settings_warning(&restarted(&rig)), "");
        configure(&mut rig, name, Some(default));
        let mut rig = restarted(&rig);
        rig.later(second() * 2);
        assert_eq!(
            (rig.values("t").len(), settings_warning(&rig)),
            (0, String::new())
        );
    }
}

#[test]
fn a_stricter_setting_applies_a_day_after_the_restore() {
    let changes: [fn(&mut Rig); 3] = [
        |rig| configure(rig, "retention.ms", Some("1h")),
        |rig| configure(rig, "retention.bytes", Some("0")),
        |rig| rig.settings.retention_total_bytes = 1,
    ];
    for change in changes {
        let mut rig = rig(&[]);
        rig.put("t", "x");
        change(&mut rig);
        let mut rig = restored(&rig, 0);
        rig.later(HOUR * 12);
        let mut rig = restarted(&rig);
        rig.later(HOUR * 11);
        assert_eq!(rig.values("t"), ["x"]);
        assert!(settings_warning(&rig).contains("applies in 1 h 0 min"));
        rig.later(HOUR);
        assert_eq!(
            (rig.values("t").len(), settings_warning(&rig)),
            (0, String::new())
        );
    }
}

#[test]
fn damaged_stored_settings_stop_only_a_restored_broker() {
    let original = rig(&[]);
    for (rig, starts) in [(&restored(&original, 0), false), (&original, true)] {
        rig.open("/data/startup-settings").set_len(20).unwrap();
        assert_eq!(
            Rig::start(rig.mem.kill(), rig.settings.clone()).is_ok(),
            starts
        );
    }
}

#[test]
fn a_first_copy_that_is_still_uploading_is_reported() {
    let rig = rig(&[]);
    let text = format!(r#"{{"due_ms":{}}}"#, rig.now().wall_ms + 1000);
    rig.write_file("/data/last-backup-continuous", text.as_bytes());
    let warning = rig.broker.store().logs().backup_warning(rig.now()).unwrap();
    assert_contains(&warning, "first copy is not complete");
}

#[test]
fn a_continuous_backup_hides_no_failed_copy_and_can_be_overdue() {
    let mut rig = rig(&[]);
    let warning = |rig: &Rig| rig.broker.store().logs().backup_warning(rig.now());
    assert_eq!((warning(&rig), rig.stat("last_backup_ms")), (None, 0));
    let continuous = format!(r#"{{"good_ms":7,"due_ms":{}}}"#, rig.now().wall_ms + 1000);
    for (path, text) in [
        (
            "/data/last-backup",
            r#"{"good_ms":5,"problem":"it\nfailed"}"#,
        ),
        ("/data/last-backup-continuous", &continuous),
    ] {
        rig.write_file(path, text.as_bytes());
    }
    assert_eq!(rig.stat("last_backup_ms"), 7);
    assert!(warning(&rig).unwrap().starts_with("it failed. If you"));
    rig.later(second() * 2);
    assert!(warning(&rig).unwrap().contains("is overdue"));
}

#[test]
fn each_continuous_backup_holds_back_compaction_until_it_is_overdue() {
    let mut rig = rig(&[]);
    let now_ms = rig.now().wall_ms;
    let result = |name: &str, good_ms: i64, due_in_ms: i64| {
        let due_ms = now_ms + due_in_ms;
        serde_json::json!({"name": name, "good_ms": good_ms, "due_ms": due_ms, "tried_ms": now_ms})
    };
    let locations = [("a", result("nas", 5, 1000)), ("b", result("usb", 7, 9000))];
    let text = serde_json::json!({"locations": serde_json::Value::from_iter(locations)});
    rig.write_file("/data/last-backup-continuous", text.to_string().as_bytes());
    assert_eq!(
        rig.broker.store().logs().running_backup_ms(rig.now()),
        Some(5)
    );
    rig.later(second() * 2);
    let logs = rig.broker.store().logs();
    assert_eq!(logs.running_backup_ms(rig.now()), Some(7));
    let warning = logs.backup_warning(rig.now()).unwrap();
    assert!(warning.contains("to nas is overdue") && !warning.contains("usb"));
}

/// Release 0.13.0 reads the stored value of that name as minutes.
#[test]
fn a_built_in_expiry_is_inherited_under_a_name_that_older_releases_ignore() {
    const NAME: &str = "offsets.retention.minutes";
    let mut original = rig(&[]);
    original.put("t", "x");
    configure(&mut original, NAME, Some("60"));
    let rig = restored(&original, 0);
    assert!(settings_warning(&rig).contains(&format!("{NAME}=default`")));
    let stored = rig.text("/data/startup-settings");
    assert!(!stored.contains(&format!("\"{NAME}\",-2")), "{stored}");
}
