//! What retention would take, and what it must leave alone: the forecast beside the passes, and configs that cannot be read.

use super::retention::{rig, second};
use super::*;

const HOUR: Duration = Duration::from_hours(1);

#[test]
fn a_forecast_says_what_the_next_pass_takes() {
    let mut random = fastrand::Rng::with_seed(seed());
    let mut most = 0;
    for _ in 0..10 {
        let mut rig = rig(&[("segment.index.bytes", "24")]);
        rig.settings.retention_total_bytes = [0, 1000, 3000][random.usize(..3)];
        let mut rig = rig.restarted();
        fill_at_random(&mut rig, &mut random, 40);
        rig.pass(second());
        let expected = forecast_all(&rig, 40);
        let logs = |rig: &Rig, n| rig.files(&format!("/data/t{n}-0"), ".log");
        let before: Vec<_> = (0..40).map(|n| logs(&rig, n)).collect();
        rig.settle();
        for (n, expected) in expected.iter().enumerate() {
            let after = logs(&rig, n);
            let mut found = before[n].clone();
            found.retain(|name| !after.contains(name));
            assert_eq!(found, *expected, "t{n}");
            most = most.max(found.len());
        }
    }
    assert!(most > 1);
}

/// Topics t0, t1 ... with all kinds of limits and ages.
fn fill_at_random(rig: &mut Rig, random: &mut fastrand::Rng, topics: usize) {
    for n in 0..topics {
        let name = format!("t{n}");
        let (age, size) = (random.u32(0..3) * 1000, random.u32(0..400));
        let configs = [
            ("retention.ms", &*age.to_string()),
            ("retention.bytes", &*size.to_string()),
            ("segment.ms", ["1500", "100000"][random.usize(..2)]),
            ("segment.bytes", ["60", "100000"][random.usize(..2)]),
        ];
        rig.create(&name, 1, &configs[random.usize(..4)..]);
        rig.pass(Duration::from_millis(random.u64(..50)));
        let now = rig.now();
        for _ in 0..random.usize(..8) {
            rig.put_at(&name, now.wall_ms - random.i64(-2000..4000), b"v");
        }
    }
}

/// The logs of each topic that are forecast to be deleted.
fn forecast_all(rig: &Rig, topics: usize) -> Vec<Vec<String>> {
    let (mut expected, mut left, mut bytes) = (Vec::new(), Vec::new(), 0);
    let deleted = |base: i64| format!("{base:020}.log");
    for n in 0..topics {
        let name = format!("t{n}");
        let logs = rig.broker.store().logs();
        let log = logs.log(logs.partition_key(&name, 0).unwrap()).unwrap();
        let mut config = *log.config();
        let dir = Path::new("/data").join(format!("{name}-0"));
        let now_ms = rig.now().wall_ms;

        let limit = rig.settings.retention_total_bytes;
        let has_room = limit == 0 || logs.log_bytes() < limit / 5 * 4;
        config.has_automatic_segments &= has_room;
        let forecast = crate::storage::cleanup::forecast::forecast_with_active(
            &rig.mem.disk(),
            &dir,
            0,
            &config,
            crate::storage::Holds::default(),
            now_ms,
        );
        let (mut forecast, active) = forecast.unwrap();
        forecast.left.extend(active);
        expected.push(
            forecast
                .taken
                .iter()
                .map(|&(base, ..)| deleted(base))
                .collect(),
        );
        left.push(forecast.left);
        bytes += forecast.bytes;
    }
    let limit = rig.settings.retention_total_bytes;
    if limit > 0 {
        for (n, facts) in crate::storage::cleanup::forecast::forecast_total(&mut left, bytes, limit)
        {
            let of: &mut Vec<String> = &mut expected[n];
            of.push(deleted(facts.base));
        }
    }
    expected
}

/// A topic whose file holds these lines behind the number of partitions, beside one that is as it was; both have four records of one key.
fn start_with(lines: &str) -> Rig {
    let mut rig = rig(&[("segment.bytes", "14"), ("retention.ms", "1000")]);
    rig.settings.retention_total_bytes = 1;
    rig.create("a", 1, &[("cleanup.policy", "compact")]);
    rig.create("b", 1, &[]);
    for value in ["1", "2", "3", "4"] {
        rig.append("a", Some("key"), value).unwrap();
        rig.turn();
        rig.put("b", value);
    }
    rig.broker.close(&rig.clock).unwrap();
    let text = format!("partitions=1\ncleanup.policy=compact\n{lines}");
    let text = text.replace("cleanup.policy=compact\ncleanup", "cleanup");
    rig.write_file("/data/topics/a", text.as_bytes());

    rig.killed()
}

#[test]
fn a_topic_whose_configs_cannot_be_read_loses_nothing() {
    let bad_lines = [
        "retention.ms=1000O\n",
        "retention.ms\n",
        "retention.m=1000\n",
        "cleanup.policy=compct\n",
        "segment.bytes=14\nretention.ms=10000",
        "\0\0\0\0",
        "retention.ms=999999999\nretention.ms=1000\n",
    ];
    for lines in bad_lines {
        let mut rig = start_with(lines);
        rig.later_in_steps(2, HOUR);
        assert_eq!(rig.offsets("a"), [(0, 0, 4)], "{lines:?}");
        assert_eq!(rig.offsets("b"), [(0, 4, 4)], "{lines:?}: others expire");
        // A change of something else keeps the line, and so the records.
        rig.set_config("a", ("flush.ms", "50"));
        // With the end that it had: who corrects the value in the file finds it in force, and what was cut short stays so.
        let text = rig.text("/data/topics/a");
        let last = lines.split_inclusive('\n').next_back().unwrap();
        assert!(text.ends_with(last), "{text:?}");
        let mut rig = rig.restarted();
        rig.later(HOUR);
        assert_eq!(rig.offsets("a"), [(0, 0, 4)], "{lines:?}");
        assert!(
            matches!(
                rig.reply(&Request::Trim(target_of("a"), 1)),
                Response::Trimmed { .. }
            ),
            "{lines:?}"
        );
        let name = lines
            .lines()
            .last()
            .unwrap()
            .split_once('=')
            .map(|(name, _)| name);
        let Some(name) = name else { continue };
        // Set anew (or away, where there is no such name), it is mended.
        let value = if name == "cleanup.policy" {
            "delete"
        } else {
            "default"
        };
        rig.set_config("a", (name, value));
        rig.set_config("a", ("cleanup.policy", "delete"));
        let mut rig = rig.restarted();
        rig.later(HOUR);
        assert_eq!(rig.offsets("a"), [(0, 4, 4)], "{lines:?}");
    }
}
