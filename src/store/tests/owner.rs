//! A data directory that somebody takes away from its broker.

use super::*;

const LOCK: &str = "/data/LOCK";

#[test]
fn a_removed_lock_lets_nobody_in_and_is_put_back() {
    let mut rig = Rig::with_record(FsyncPolicy::Always, "x");
    let before = rig.text(LOCK);
    assert!(before.starts_with("process "), "{before}");
    rig.mem.remove_file(Path::new(LOCK)).unwrap();
    let error = Rig::start(rig.mem.clone(), rig.settings.clone()).expect_err("it is owned");
    assert_contains(&error, "another broker owns /data");
    assert!(error.ends_with("directory with --data-dir"), "{error}");
    rig.pass(Duration::from_secs(2));
    rig.put("a", "y");
    assert_eq!(rig.text(LOCK), before);
}

#[test]
fn a_broker_whose_directory_is_taken_over_takes_no_more_appends() {
    let take_over = |mem: &MemFs| {
        let lock = mem.open(Path::new(LOCK), OpenMode::Write).unwrap();
        lock.write_all_at(b"process 7, start 0000000000000007\n", 0)
            .unwrap();
    };
    let remove = |mem: &MemFs| {
        for name in [LOCK, "/data/broker.properties"] {
            mem.remove_file(Path::new(name)).unwrap();
        }
    };
    for is_removed in [false, true] {
        let reason = if is_removed {
            "moved or removed"
        } else {
            "process 7"
        };
        let mut rig = Rig::with_topic(FsyncPolicy::Always, "a", 1);
        rig.put("a", "x");
        if is_removed {
            remove(&rig.mem);
        } else {
            take_over(&rig.mem);
        }
        rig.pass(Duration::from_secs(2));
        let error = rig.append("a", None, "y").expect_err("it is not its own");
        assert_eq!(error.code, ErrorCode::ReadOnly);
        assert!(error.message.contains(reason), "{error}");
        assert_eq!(rig.values("a"), ["x"], "readers are still served");
        rig.pass(Duration::from_hours(24));
        rig.turn_and_tick();
        assert_eq!(rig.broker.next_deadline(), None, "it does nothing there");
        let error = rig.broker.close(&rig.clock).expect_err("no marker of ours");
        assert!(error.contains(reason), "{error}");
        let marker = Path::new("/data/clean-shutdown");
        assert!(!rig.mem.exists(marker).unwrap());
    }
}

#[test]
fn health_does_not_reveal_the_control_password_of_the_new_owner() {
    let mut rig = Rig::new(FsyncPolicy::Always);
    let lock = rig.open(LOCK);
    lock.write_all_at(b"process 7, start 0123456789abcdef\n", 0)
        .unwrap();
    rig.pass(Duration::from_secs(2));
    let now = rig.now();
    let reason = rig.broker.store_mut().check_health(now).unwrap_err();
    assert_contains(&reason, "taken it over (process 7)");
    assert!(!reason.contains("0123456789abcdef"), "{reason}");
}
