//! What the configs take, and whose value counts.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test may panic"
)]

use super::value::Kind;
use super::*;
use crate::storage::data_dir::{DEFAULTS, Found, IGNORABLE_DEFAULTS};

fn topic(name: &str, value: &str) -> Result<Overrides, RequestError> {
    Overrides::of_topic([(name, value)])
}

fn broker(name: &str, value: &str) -> Result<Overrides, RequestError> {
    Overrides::of_broker([(name, value)])
}

#[test]
fn the_table_is_sorted_and_allows_its_defaults() {
    for entry in TABLE {
        if let Kind::Number { min, max } = entry.kind {
            assert!((min..=max).contains(&entry.default), "{}", entry.name);
        }
    }
    for scope in [Scope::Topic, Scope::Broker] {
        let names = TABLE
            .iter()
            .filter(|entry| entry.scope == scope)
            .map(|entry| entry.name);
        assert!(names.is_sorted(), "{scope:?}");
    }
}

#[test]
fn the_manual_lists_each_setting_with_its_default() {
    let manual = include_str!("../../docs/reference/configuration.md");
    let rows: Vec<Vec<&str>> = manual
        .lines()
        .filter_map(|line| Some(line.strip_prefix("| `")?.split(" | ").collect()))
        .collect();
    for entry in TABLE.iter().filter(|it| it.scope != Scope::TopicOnly) {
        let names = |row: &&Vec<&str>| row[0].split('`').any(|name| name == entry.name);
        let row = rows.iter().rfind(names).expect(entry.name);
        // The other rows are for several settings, or for those without effect.
        if row.len() == 3 && row[0].strip_suffix('`') == Some(entry.name) {
            let value = Value::Number(entry.default);
            let word = row[1].split(' ').next().unwrap().trim_matches(['`', ',']);
            let expected = match word {
                "none" => Some(Value::Number(i64::MAX)),
                "empty" => entry.kind.show(&value).is_empty().then(|| value.clone()),
                _ => entry.parse(word),
            };
            assert_eq!(expected, Some(value), "{}", entry.name);
        }
    }
}

#[test]
fn each_number_is_taken_at_its_ends_and_refused_beyond_them() {
    for entry in TABLE {
        let Kind::Number { min, max } = entry.kind else {
            continue;
        };
        for good in [min, max] {
            let overrides = broker(entry.name, &good.to_string()).expect("in range");
            assert_eq!(overrides.values[entry.name], Value::Number(good));
        }
        for bad in [i128::from(min) - 1, i128::from(max) + 1] {
            let error = broker(entry.name, &bad.to_string()).expect_err("out of range");
            assert_eq!(error.code, ErrorCode::InvalidConfig);
            assert!(
                error.message.contains(&format!("from {min} to {max}")),
                "{error}"
            );
        }
    }
}

#[test]
fn a_time_and_a_size_may_have_a_unit() {
    for (name, text, value) in [
        ("retention.ms", "7d", 7 * 24 * 3_600_000),
        ("retention.ms", "1500ms", 1500),
        ("segment.ms", "90m", 90 * 60_000),
        ("segment.bytes", "1GiB", 1 << 30),
        ("retention.bytes", "2TiB", 2_i64 << 40),
        ("offsets.retention.minutes", "7d", 7 * 24 * 60),
        ("log.cleaner.dedupe.buffer.size", "64MiB", 64 << 20),
    ] {
        let overrides = broker(name, text).expect(text);
        let kept: Vec<_> = overrides.iter().collect();
        assert_eq!(kept, [(name, value.to_string())], "a file has the number");
    }
    for (name, text) in [
        ("retention.ms", "7w"),
        ("retention.ms", "-1d"),
        ("retention.ms", "d"),
        ("retention.ms", "1.5h"),
        ("retention.ms", "9223372036854775807s"),
        ("retention.ms", "1GiB"),
        ("segment.bytes", "2GiB"),
        ("segment.bytes", "7d"),
        ("flush.messages", "7d"),
    ] {
        assert!(broker(name, text).is_err(), "{name}={text}");
    }
    let error = topic("retention.ms", "soon").expect_err("no time");
    assert!(error.message.contains("(ms, s, m, h, d)"), "{error}");
}

#[test]
fn values_that_are_none_are_refused_by_name() {
    for (name, value) in [
        ("segment.bytes", ""),
        ("segment.bytes", "-1"),
        ("segment.bytes", "1e6"),
        ("segment.bytes", "0x10"),
        ("record.version", "4"),
        ("record.version", "0"),
        ("message.timestamp.type", "createtime"),
        ("message.timestamp.type", ""),
        ("cleanup.policy", "compact,"),
        ("remote.storage.enable", "TRUE"),
        ("leader.replication.throttled.replicas", "0:1\ndeleted=true"),
        ("segment.byte", "100"),
        ("", "1"),
        ("retention.ms", "-2"),
        ("retention.bytes", "-"),
        ("file.delete.delay.ms", "-1"),
        ("min.cleanable.dirty.ratio", "1.01"),
        ("min.cleanable.dirty.ratio", "-0.1"),
        ("min.cleanable.dirty.ratio", "NaN"),
        ("max.compaction.lag.ms", "0"),
        ("log.cleaner.backoff.ms", "5"),
        ("offsets.retention.minutes", "5"),
        ("num.partitions", "3"),
        ("auto.create.topics.enable", "true"),
    ] {
        let error = topic(name, value).expect_err(name);
        assert_eq!(error.code, ErrorCode::InvalidConfig, "{name}={value}");
        assert!(error.message.contains(name), "{error}");
    }
    let error = topic("segment.byte", "100").expect_err("unknown");
    assert!(
        error.message.contains("segment.bytes"),
        "names what is allowed: {error}"
    );
    let error = topic("offsets.retention.minutes", "1").expect_err("the broker's");
    assert!(
        error.message.contains("is a setting of the broker"),
        "{error}"
    );
    let twice = Overrides::of_broker([("flush.ms", "1"), ("flush.ms", "1")]);
    assert!(twice.expect_err("twice").message.contains("twice"));
}

#[test]
fn a_topic_comes_before_the_broker_and_the_broker_before_the_default() {
    let broker = Overrides::of_broker([
        ("segment.bytes", "1000"),
        ("record.version", "1"),
        ("num.partitions", "3"),
    ])
    .expect("good");
    let own = Overrides::of_topic([
        ("segment.bytes", "0500"),
        ("message.timestamp.type", "LogAppendTime"),
    ])
    .expect("good");
    let in_force = InForce {
        broker: &broker,
        topic: Some(&own),
    };
    let config = in_force.log_config();
    assert_eq!(config.segment_bytes, 500);
    assert_eq!(config.record_version, Layout::V1);
    assert_eq!(config.timestamp_type, TimestampType::LogAppendTime);
    assert_eq!(config.max_message_bytes, 1_048_588);
    assert_eq!(
        (in_force.partitions(), in_force.creates_topics()),
        (3, true)
    );
    let lines = in_force.describe();
    let line = |name| {
        lines
            .iter()
            .find(|line| line.0 == name)
            .map(|l| (l.1.as_str(), l.2))
    };
    assert_eq!(line("segment.bytes"), Some(("500", ConfigSource::Topic)));
    assert_eq!(line("record.version"), Some(("1", ConfigSource::Broker)));
    assert_eq!(
        line("segment.ms"),
        Some(("604800000", ConfigSource::Default))
    );
    assert_eq!(
        line("cleanup.policy"),
        Some(("delete", ConfigSource::Default))
    );
    assert_eq!(line("num.partitions"), None, "not a topic's");
    let back = Overrides::of_topic(own.iter().map(|(n, v)| (n, v.leak() as &str)));
    assert_eq!(
        back.map(|o| o.iter().count()),
        Ok(2),
        "what is written can be read"
    );
}

#[test]
fn cleanup_and_retention_mean_what_they_say() {
    let nothing = Overrides::default();
    let config = |name, value| {
        let own = topic(name, value).expect("good");
        InForce {
            broker: &nothing,
            topic: Some(&own),
        }
        .log_config()
    };
    let log_config = InForce {
        broker: &nothing,
        topic: None,
    }
    .log_config();
    let expected = LogConfig {
        has_automatic_segments: true,
        has_built_in_retention: true,
        ..LogConfig::default()
    };
    assert_eq!(log_config, expected, "one set of defaults");
    for (text, policy) in [
        ("delete", CleanupPolicy::Delete),
        ("compact", CleanupPolicy::Compact),
        ("compact,delete", CleanupPolicy::CompactDelete),
        ("delete,compact", CleanupPolicy::CompactDelete),
    ] {
        assert_eq!(config("cleanup.policy", text).cleanup, policy);
    }
    assert_eq!(config("retention.ms", "-1").retention_ms, -1);
    assert_eq!(config("retention.bytes", "7").retention_bytes, 7);
    for (text, ratio) in [("0", 0.0), ("1", 1.0), ("1.0", 1.0), ("0.25", 0.25)] {
        let config = config("min.cleanable.dirty.ratio", text);
        assert!((config.min_cleanable_dirty_ratio - ratio).abs() < 1e-12);
    }
}

#[test]
fn alter_sets_replaces_and_takes_away() {
    let own = Overrides::of_topic([("segment.bytes", "100"), ("flush.ms", "5")]).expect("good");
    let altered = own.altered(&[
        ("segment.bytes", "200"),
        ("flush.ms", "default"),
        ("retention.ms", "-1"),
    ]);
    let lines: Vec<_> = altered.expect("good").iter().collect();
    assert_eq!(
        lines,
        [
            ("retention.ms", "-1".to_owned()),
            ("segment.bytes", "200".to_owned())
        ]
    );
    for bad in [
        [("flush.ms", "1"), ("flush.ms", "default")].as_slice(),
        &[("flush.ms", "Default")],
        &[("flush.minutes", "default")],
        &[("num.partitions", "default")],
    ] {
        let error = own.altered(bad).expect_err("refused");
        assert_eq!(error.code, ErrorCode::InvalidConfig);
    }
}

#[test]
fn the_least_lag_is_not_over_the_most() {
    let broker = broker("max.compaction.lag.ms", "10").expect("good");
    let check = |lag| {
        let own = topic("min.compaction.lag.ms", lag).expect("good");
        InForce {
            broker: &broker,
            topic: Some(&own),
        }
        .check()
    };
    assert_eq!(check("10"), Ok(()));
    let error = check("11").expect_err("over");
    assert!(
        error.message.contains("min.compaction.lag.ms=11"),
        "{error}"
    );
    assert!(
        error.message.contains("max.compaction.lag.ms=10"),
        "{error}"
    );
}

#[test]
fn kafkas_spellings_are_stored_in_canonical_form() {
    for (name, text, stored) in [
        ("segment.bytes", " +100\n", "100"),
        ("cleanup.policy", "compact, delete", "compact,delete"),
        ("cleanup.policy", "compact,compact", "compact"),
        ("preallocate", "False", "false"),
        ("min.cleanable.dirty.ratio", "1.0E-4", "0.0001"),
        ("min.cleanable.dirty.ratio", ".5d", "0.5"),
        ("local.retention.ms", "-2", "-2"),
        (
            "leader.replication.throttled.replicas",
            "0:1,\n1:1",
            "0:1,1:1",
        ),
        ("follower.replication.throttled.replicas", "", ""),
    ] {
        let found: Vec<_> = topic(name, text).unwrap().iter().collect();
        assert_eq!(found, [(name, stored.to_owned())]);
    }
    assert_eq!(broker("log.roll.ms", "5"), topic("segment.ms", "5"));
}

#[test]
fn an_empty_cleanup_policy_neither_deletes_nor_compacts() {
    let own = topic("cleanup.policy", "").unwrap();
    let broker = broker("retention.bytes", "1").unwrap();
    let config = InForce {
        broker: &broker,
        topic: Some(&own),
    }
    .log_config();
    assert_eq!((config.retention_ms, config.retention_bytes), (-1, -1));
    assert!(!config.cleanup.compacts());
}

#[test]
fn an_unknown_name_gets_a_suggestion() {
    for name in [
        "retension.ms",
        "RETENTION_MS",
        "retention",
        "log.retention.hours",
    ] {
        assert_eq!(
            topic(name, "1").unwrap_err().message,
            format!("unknown setting '{name}'; did you mean 'retention.ms'?")
        );
    }
    let message = topic("colour", "1").unwrap_err().message;
    assert!(message.contains("topics describe` lists the settings"));
}

#[test]
fn a_damaged_file_of_defaults_is_refused() {
    let parse = |text| Defaults::parse(text, DEFAULTS).map(|defaults| defaults.text(DEFAULTS));
    let whole = "broker cleanup.policy=\ncluster retention.ms=1000\n";
    assert_eq!(parse(whole).unwrap(), whole);
    for text in [
        "cluster retention.ms=10",
        "retention.ms=1\n",
        "cluster retention.ms=x\n",
    ] {
        assert!(parse(text).unwrap_err().contains("retention.ms"), "{text}");
    }
}

#[test]
fn a_default_that_0_9_0_lacks_is_stored_in_a_file_of_its_own() {
    let changes = [
        ("log.retention.ms", "5"),
        ("log.remote.copy.lag.ms", "7"),
        ("errors.deadletterqueue.topic.name.prefix", ""),
    ];
    let defaults = Defaults::default()
        .altered(Level::Cluster, &changes)
        .unwrap();
    assert_eq!(defaults.text(DEFAULTS), "cluster retention.ms=5\n");
    let text = "cluster remote.copy.lag.ms=7\ncluster errors.deadletterqueue.topic.name.prefix=\n";
    assert_eq!(defaults.text(IGNORABLE_DEFAULTS), text);
    let of_later_release = format!("{text}broker colour=red\n");
    let read = Defaults::parse(&of_later_release, IGNORABLE_DEFAULTS).unwrap();
    assert_eq!(read.text(IGNORABLE_DEFAULTS), text);
}

#[test]
fn a_topic_setting_that_0_12_0_stored_as_a_comment_is_read() {
    let own = Overrides::of_topic([("remote.copy.lag.ms", "7"), ("retention.ms", "5")]).unwrap();
    let text = "# ignorable: remote.copy.lag.ms=7\nretention.ms=5";
    let text = format!("partitions=1\n{text}\n# ignorable: colour=red\n# segment.ms=1\n");
    let Ok(Found::Topic(file)) = Found::parse("t", &text) else {
        panic!("{text}");
    };
    assert_eq!(Overrides::of_file(&file), (own, Vec::new()));
}

#[test]
fn schema_id_validation_has_no_broker_wide_value() {
    let error = broker("confluent.value.schema.validation", "true").expect_err("for topics");
    assert!(error.message.contains("on each topic"), "{error}");
    // Files and variables apply only these names.
    assert!(!super::broker_names().any(|name| name.starts_with("confluent.")));
}
