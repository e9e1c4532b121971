//! `/metrics` as Prometheus reads it, and what is built on its names.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use serde_json::json as value;

use super::browser::{get, json};
use crate::harness::Server;

/// A scrape: the kind of each metric, and the value of each series.
struct Scrape {
    kinds: BTreeMap<String, String>,
    series: BTreeMap<String, f64>,
}

impl Scrape {
    /// Reads the text, and refuses what Prometheus or its linter would.
    fn parse(text: &str) -> Self {
        let mut scrape = Self {
            kinds: BTreeMap::new(),
            series: BTreeMap::new(),
        };
        let (mut named, mut current) = (String::new(), String::new());
        assert!(text.ends_with('\n'));
        for line in text.lines() {
            if let Some(rest) = line.strip_prefix("# HELP ") {
                let (name, help) = rest.split_once(' ').unwrap();
                assert!(help.ends_with('.'), "{line}");
                name.clone_into(&mut named);
            } else if let Some(rest) = line.strip_prefix("# TYPE ") {
                let (name, kind) = rest.split_once(' ').unwrap();
                assert_eq!(name, named, "a metric has its help before its type");
                assert_eq!(kind == "counter", name.ends_with("_total"), "{line}");
                let before = scrape.kinds.insert(name.to_owned(), kind.to_owned());
                assert_eq!(before, None, "{name} is there twice");
                name.clone_into(&mut current);
            } else {
                let (series, value) = line.rsplit_once(' ').unwrap();
                let name = series.split('{').next().unwrap();
                let suffix = name
                    .strip_prefix(&current)
                    .unwrap_or_else(|| panic!("{line}"));
                let is_histogram = scrape.kinds[&current] == "histogram";
                let suffixes: &[&str] = if is_histogram {
                    &["_bucket", "_sum", "_count"]
                } else {
                    &[""]
                };
                assert!(suffixes.contains(&suffix), "{line}");
                let before = scrape
                    .series
                    .insert(series.to_owned(), value.parse().unwrap());
                assert_eq!(before, None, "{series} is there twice");
            }
        }
        scrape
    }

    fn of(server: &Server) -> Self {
        let answer = get(server.address, "/metrics");
        assert_eq!(answer.status, 200);
        let kind = answer.field("Content-Type").unwrap();
        assert_eq!(kind, "text/plain; version=0.0.4; charset=utf-8");
        Self::parse(&answer.text())
    }

    fn value(&self, series: &str) -> f64 {
        let value = self.series.get(series);
        *value.unwrap_or_else(|| panic!("no {series}"))
    }

    fn count(&self, series: &str) -> u64 {
        let value = self.value(series);
        assert!(value >= 0.0 && value.fract() == 0.0, "{series} {value}");
        value.to_string().parse().unwrap()
    }
}

/// A broker that has done something of each kind.
fn busy_server(directory: &tempfile::TempDir) -> Server {
    let server = Server::start(&directory.path().join("data"), &[]);
    let mut client = server.client();
    client.ask("CREATE orders partitions=2");
    for value in ["a", "b", "c"] {
        client.ask(&format!("PUT orders/1 {value}"));
    }
    client.list("READ orders/1 0");
    client.ask(r#"COMMIT a"b\c orders/1 1"#);
    client.ask("NONSENSE");
    server
}

#[test]
fn a_scrape_tells_of_partitions_groups_and_requests() {
    let directory = tempfile::tempdir().unwrap();
    let server = busy_server(&directory);
    let scrape = Scrape::of(&server);
    let of = |name: &str, partition: u32| {
        scrape.count(&format!(
            "mini_broker_partition_{name}{{topic=\"orders\",partition=\"{partition}\"}}"
        ))
    };
    assert_eq!(of("received_records_total", 1), 3);
    assert_eq!(of("received_records_total", 0), 0);
    assert_eq!(of("sent_records_total", 1), 3);
    assert_eq!(of("latest_offset", 1), 3);
    assert_eq!(of("read_only", 1), 0);
    let group = r#"{group="a\"b\\c",topic="orders",partition="1"}"#;
    assert_eq!(
        scrape.count(&format!("mini_broker_group_lag_records{group}")),
        2
    );
    assert_eq!(
        scrape.count(r#"mini_broker_group_members{group="a\"b\\c"}"#),
        0
    );
    let requests = |request: &str| {
        scrape.count(&format!(
            "mini_broker_request_duration_seconds_count{{protocol=\"line\",request=\"{request}\"}}"
        ))
    };
    assert_eq!(
        (requests("append"), requests("read"), requests("commit")),
        (3, 1, 1)
    );
    assert_eq!(
        requests("other"),
        2,
        "CREATE and the line that is no request"
    );
    assert_eq!(scrape.count("mini_broker_errors_total"), 1);
    assert!(scrape.count("mini_broker_fsync_duration_seconds_count") >= 3);
    assert!(scrape.value("process_resident_memory_bytes") > 1e6);
    assert!(scrape.value("process_open_fds") < scrape.value("process_max_fds"));

    let times = &json(server.address, "/api/broker")["times"];
    assert_eq!(times["line_append"]["count"], 3);
    assert!(times["fsync"]["total_us"].as_u64().unwrap() > 0);
    let next = Scrape::of(&server);
    let http = r#"mini_broker_request_duration_seconds_count{protocol="http",request="get"}"#;
    assert_eq!((scrape.count(http), next.count(http)), (0, 2));
    let started = "process_start_time_seconds";
    assert_eq!(
        scrape.value(started).to_bits(),
        next.value(started).to_bits()
    );
}

#[test]
fn a_broker_that_takes_no_records_says_so_and_why() {
    let directory = tempfile::tempdir().unwrap();
    let server = busy_server(&directory);
    assert_eq!(Scrape::of(&server).count("mini_broker_ready"), 1);
    server.stop();

    let more_than_there_is = (1_u64 << 60).to_string();
    let flags = ["--min-free-bytes", &more_than_there_is];
    let server = Server::start(&directory.path().join("data"), &flags);
    let health = get(server.address, "/health");
    let words = health.json();
    assert_eq!(
        (health.status, &words["live"], &words["ready"]),
        (503, &value!(true), &value!(false))
    );
    let reason = words["reason"].as_str().unwrap();
    assert!(reason.contains("--min-free-bytes"), "{reason}");
    assert!(
        server
            .client()
            .ask("PUT orders/1 x")
            .starts_with("ERR DISK_FULL ")
    );
    assert_eq!(Scrape::of(&server).count("mini_broker_ready"), 0);
}

/// The names of metrics in a text that holds queries.
fn names_in(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let is_metric = |word: &&str| {
        let own = word.strip_prefix("mini_broker_");
        own.or_else(|| word.strip_prefix("process_"))
            .is_some_and(|rest| !rest.is_empty())
    };
    words.filter(is_metric).collect()
}

#[test]
fn alerts_dashboard_and_manual_name_metrics_that_there_are() {
    let directory = tempfile::tempdir().unwrap();
    let scrape = Scrape::of(&busy_server(&directory));
    let mut known: BTreeSet<&str> = scrape.kinds.keys().map(String::as_str).collect();
    known.extend(
        scrape
            .series
            .keys()
            .filter_map(|series| series.split('{').next()),
    );
    let read = |path: &str| {
        let root = env!("CARGO_MANIFEST_DIR");
        fs::read_to_string(format!("{root}/docs/{path}")).unwrap()
    };
    for (path, least) in [
        ("deploy/monitoring/alerts.yml", 10),
        ("deploy/monitoring/dashboard.json", 20),
    ] {
        let text = read(path);
        let names = names_in(&text);
        assert!(names.len() >= least, "{path}: {names:?}");
        let unknown: Vec<_> = names.difference(&known).collect();
        assert!(
            unknown.is_empty(),
            "{path} names what no scrape has: {unknown:?}"
        );
    }
    // There a name may stand for all that begin with it.
    let manual = read("guides/monitoring.md") + &read("reference/monitoring.md");
    for name in names_in(&manual) {
        let is_known = known.iter().any(|known| known.starts_with(name));
        assert!(is_known, "monitoring.md names {name}, and no scrape has it");
    }
    let dashboard: serde_json::Value =
        serde_json::from_str(&read("deploy/monitoring/dashboard.json")).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let ids: BTreeSet<u64> = panels
        .iter()
        .map(|panel| panel["id"].as_u64().unwrap())
        .collect();
    assert_eq!(
        ids.len(),
        panels.len(),
        "each panel has a number of its own"
    );
}

#[test]
fn a_scrape_counts_the_records_of_every_queue_by_state() {
    let directory = tempfile::tempdir().unwrap();
    let server = busy_server(&directory);
    let mut client = server.client();
    client.ask("PARTITIONS orders 30");
    // More partitions than one piece of the response has.
    for queue in 0..20 {
        client.list(&format!("TAKE q{queue} orders lock=3600000"));
    }
    let scrape = Scrape::of(&server);
    assert_eq!(scrape.count("mini_broker_queue_delivered_total"), 20);
    assert_eq!(
        scrape.count(r#"mini_broker_group_info{group="q0",type="share",state="empty"}"#),
        1
    );
    let problem = r#"mini_broker_group_problem{group="q19",cause="catching_up"}"#;
    assert_eq!(scrape.count(problem), 0);
    for (queue, partition) in (0..600).map(|index| (index / 30, index % 30)) {
        let labels = format!(r#"group="q{queue}",topic="orders",partition="{partition}""#);
        let of = |state| {
            scrape.count(&format!(
                r#"mini_broker_queue_records{{{labels},state="{state}"}}"#
            ))
        };
        let lag = scrape.count(&format!("mini_broker_group_lag_records{{{labels}}}"));
        assert_eq!(
            [of("ready"), of("locked"), lag],
            if partition == 1 { [2, 1, 3] } else { [0; 3] }
        );
    }
}

#[test]
fn a_limit_has_its_series_and_raises_a_warning_from_80_percent_on() {
    let directory = tempfile::tempdir().unwrap();
    let flags = ["--max-topics=5", "--max-connections=70"];
    let server = Server::start(&directory.path().join("data"), &flags);
    let mut client = server.client();
    for topics in 1..=4 {
        client.ask(&format!("CREATE t{topics}"));
        let scrape = Scrape::of(&server);
        for (series, expected) in [
            (r#"mini_broker_limit_max{limit="connections"}"#, 70),
            (r#"mini_broker_limit_used{limit="topics"}"#, topics),
            (
                r#"mini_broker_warning{kind="limits"}"#,
                u64::from(topics == 4),
            ),
        ] {
            assert_eq!(scrape.count(series), expected, "{series}");
        }
    }
    let manual = include_str!("../../../docs/reference/limits.md");
    for series in Scrape::of(&server).series.keys() {
        if let Some(label) = series.strip_prefix("mini_broker_limit_max") {
            let name = label.split('"').nth(1).unwrap();
            assert!(manual.contains(&format!("`{name}`")), "limits.md: {name}");
        }
    }
}
