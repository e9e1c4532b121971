//! A start without a setting that kept more data.

use super::groups::commit_at;
use super::*;

const HOUR: Duration = Duration::from_hours(1);
const KIND: &str = "omitted_settings";
const FOREVER: (&str, &str) = ("retention.ms", "-1");

/// Restarts with only these settings, and runs for an hour.
fn restart(rig: &Rig, configs: &[(&str, &str)]) -> Rig {
    let settings = Settings {
        configs: configs
            .iter()
            .map(|&(name, value)| (name.into(), value.into()))
            .collect(),
        ..rig.settings.clone()
    };
    let mut rig = Rig::start_at(rig.mem.kill(), settings, rig.now().wall_ms).unwrap();
    rig.later(HOUR);
    rig
}

/// A broker that has kept a record and a commit for a month, and then lost this setting.
fn after_omitting(setting: (&str, &str)) -> Rig {
    let mut rig = restart(&Rig::new(FsyncPolicy::Always), &[setting]);
    rig.put_keyed("t", "key", Some("old"));
    commit_at(&mut rig, "g", 1);
    rig.later(30 * 24 * HOUR);
    restart(&rig, &[])
}

#[test]
fn the_records_stay_for_one_day_across_restarts() {
    for (name, value) in [FOREVER, ("cleanup.policy", "compact")] {
        let mut rig = restart(&after_omitting((name, value)), &[]);
        rig.put("new", "needs no key");
        rig.later(21 * HOUR);
        assert_eq!(rig.values("t"), ["old"]);
        let warning = rig.warning(KIND).unwrap();
        assert!(warning.contains(&format!("{name}={value}`")), "{warning}");
        assert!(warning.contains("in 1 h 0 min"), "{warning}");
        rig.later(HOUR);
        assert_eq!(rig.offsets("t"), [(0, 1, 1)]);
        assert_eq!(restart(&rig, &[]).warning(KIND), None);
    }
}

#[test]
fn an_explicit_value_applies_at_once() {
    for (value, earliest) in [("7d", 1), ("-1", 0)] {
        let mut rig = restart(&after_omitting(FOREVER), &[("retention.ms", value)]);
        assert_eq!(rig.offsets("t"), [(0, earliest, 1)]);
        assert_eq!(rig.warning(KIND), None);
    }
}

#[test]
fn appends_that_leave_the_disk_low_end_the_delay() {
    let mut rig = after_omitting(FOREVER);
    rig.create("new", 1, &[]);
    rig.mem.set_capacity(Some(rig.mem.used_bytes() + 2_200_000));
    rig.later(HOUR);
    assert_eq!(rig.values("t"), ["old"]);
    for _ in 0..2 {
        rig.put("new", &"x".repeat(1_040_000));
    }
    rig.broker.tick(&rig.clock);
    rig.turn();
    assert!(
        rig.broker.store.upkeep.retention.delays_appends(),
        "appends wait"
    );
    rig.settle();
    rig.later(Duration::from_secs(1));
    rig.turn();
    assert!(!rig.broker.store.upkeep.retention.delays_appends());
    assert_eq!(rig.offsets("t"), [(0, 1, 1)]);
}

#[test]
fn committed_offsets_get_the_same_day() {
    let mut rig = after_omitting(("offsets.retention.minutes", "525600"));
    assert!(rig.broker.groups.committed.used_ms(b"g").is_some());
    rig.later(24 * HOUR);
    rig.later(HOUR);
    assert_eq!(rig.broker.groups.committed.used_ms(b"g"), None);
}

#[test]
fn an_omitted_policy_does_not_suspend_the_total_limit() {
    let mut rig = after_omitting(("cleanup.policy", "compact"));
    rig.settings.retention_total_bytes = 500_000;
    let mut rig = restart(&rig, &[]);
    assert_eq!(rig.values("t"), ["old"]);
    for _ in 0..6 {
        rig.put("new", &"x".repeat(100_000));
        rig.later(Duration::from_secs(1));
    }
    assert_eq!(rig.offsets("new"), [(0, 2, 6)], "only the excess goes");
    assert_eq!(rig.warning(KIND), None);
}

#[test]
fn the_kept_records_go_before_the_total_limit_deletes_others() {
    for setting in [FOREVER, ("cleanup.policy", "compact")] {
        let mut rig = Rig::new(FsyncPolicy::Always);
        rig.settings.retention_total_bytes = 500_000;
        let mut rig = restart(&rig, &[setting]);
        let year = [("cleanup.policy", "delete"), ("retention.ms", "365d")];
        rig.create("other", 1, &year);
        rig.put("other", "oldest");
        rig.later(HOUR);
        rig.put_keyed("t", "key", Some(&"x".repeat(450_000)));
        rig.later(30 * 24 * HOUR);

        let mut rig = restart(&rig, &[]);
        assert_eq!(rig.offsets("t"), [(0, 0, 1)]);
        let warning = rig.warning(KIND).unwrap();
        assert!(warning.contains("--retention-total-bytes"), "{warning}");
        rig.put("new", &"x".repeat(100_000));
        rig.later(Duration::from_secs(1));
        assert_eq!(rig.values("other"), ["oldest"]);
        assert_eq!(rig.offsets("t"), [(0, 1, 1)]);
        assert_eq!(restart(&rig, &[]).warning(KIND), None);
    }
}

#[test]
fn the_total_limit_does_not_hasten_the_first_check() {
    let mut rig = after_omitting(FOREVER);
    rig.settings.retention_total_bytes = 500_000;
    let mut rig = Rig::start_at(rig.mem.kill(), rig.settings.clone(), rig.now().wall_ms).unwrap();
    rig.put("new", &"x".repeat(600_000));
    rig.later(Duration::from_secs(1));
    assert!(rig.warning(KIND).is_some());
}
