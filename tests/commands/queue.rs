//! `consume --queue`, and queues in `groups`.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use mini_broker::client::{Message, Producer};
use mini_broker::testing::Broker;
use rustix::process::{Pid, Signal, kill_process_group};

use crate::{BINARY, ended, printed, run, run_with_input, told};

fn with_jobs(lines: &str) -> Broker {
    let broker = Broker::start();
    run_with_input(&broker, &["produce", "t"], lines.as_bytes()).good();
    broker
}

/// Starts a worker in a process group of its own, as a terminal's shell does.
fn worker(broker: &Broker, args: &[&str]) -> Child {
    Command::new(BINARY)
        .args(["consume", "t", "--queue", "q", "--connect", broker.addr()])
        .args(args)
        .env("MINI_BROKER_KEY", "inherited")
        .process_group(0)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

fn ask(broker: &Broker, line: &str) -> String {
    run(broker, &["shell", line]).good()
}

/// Ready, locked, delayed and failed records.
fn counts(broker: &Broker) -> String {
    ask(broker, "QUEUE q")
        .split_once("partition\tt\t0\t")
        .unwrap()
        .1
        .trim()
        .replace('\t', " ")
}

/// A job that prints a dot and runs until the directory is removed.
fn blocked_by(directory: &Path) -> String {
    format!(
        "printf .; while [ -d '{}' ]; do sleep 0.02; done",
        directory.display()
    )
}

fn interrupt(child: &Child) {
    kill_process_group(Pid::from_child(child), Signal::INT).unwrap();
}

#[test]
fn printed_records_are_accepted_and_the_group_commands_cover_the_queue() {
    let broker = with_jobs("a\nb\nc\n");
    let groups = |args: &[&str]| run(&broker, &[&["groups"], args].concat()).good();
    assert_eq!(ended(worker(&broker, &["--count", "2"])).good(), "a\nb\n");
    assert_eq!(groups(&["list", "--long"]), "q\t0\t1\tshare\tempty\t1\n");
    assert_eq!(groups(&["describe", "q"]), "t\t0\t2\t3\t1\t-\t1\t0\t0\t0\n");
    assert_eq!(ended(worker(&broker, &[])).good(), "c\n");
    assert_eq!(
        groups(&["reset", "q", "--all-topics", "--shift-by", "-2"]),
        "t\t0\t3\t1\n"
    );
    assert_eq!(
        ended(worker(&broker, &["--format", "%o %s,"])).good(),
        "1 b,2 c,"
    );
    groups(&["delete", "q"]);
    assert_eq!(groups(&["list"]), "");
    assert_eq!(ended(worker(&broker, &["--from", "latest"])).good(), "");
}

#[test]
fn any_key_and_value_reach_the_command_as_data() {
    let broker = Broker::start();
    let producer = Producer::connect(broker.addr()).unwrap();
    let (long_key, large) = (vec![b'k'; 200_000], vec![0xff; 500_000]);
    for message in [
        Message::to("t").key(b"$(exit)\xff\n").value(b"';\0\xfe\n"),
        Message::to("t").key(b"a\0b"),
        Message::to("t").value("x"),
        Message::to("t").key(&long_key).value(&large),
    ] {
        producer.send(&message).unwrap().wait().unwrap();
    }
    // The last job never reads its stdin.
    let script = r#"printf '[%s %s %s]' "$MINI_BROKER_TOPIC$MINI_BROKER_PARTITION$MINI_BROKER_OFFSET$MINI_BROKER_DELIVERY" \
        "${MINI_BROKER_KEY--}" "${MINI_BROKER_KEY_BASE64--}"; [ "$MINI_BROKER_OFFSET" = 3 ] || cat"#;
    let result = ended(worker(&broker, &["--exec", script]));
    assert_eq!(
        result.out,
        b"[t001 $(exit)\xff\n JChleGl0Kf8K]';\0\xfe\n[t011 - YQBi][t021 - -]x[t031 - -]"
    );
    assert!(
        result.code == 0 && result.err.contains("offset 3: MINI_BROKER_KEY is unset"),
        "{result:?}"
    );
    assert_eq!(counts(&broker), "0 0 0 0");
}

#[test]
fn failed_jobs_are_retried_and_then_become_dead_letters() {
    let broker = with_jobs("exit 65\nkill -9 $$\n[ $MINI_BROKER_DELIVERY = 2 ]\n");
    ask(&broker, "QUEUE q share.delivery.count.limit=2");
    let result = ended(worker(
        &broker,
        &["--exec", "exec sh", "--dead-letter", "dead"],
    ));
    for line in [
        "0: exit code 65; rejected",
        "1: signal 9 in delivery 2, the last; rejected",
        "2: exit code 1; retrying in 1 s",
    ] {
        assert!(result.code == 1 && result.err.contains(line), "{result:?}");
    }
    assert_eq!(
        run(&broker, &["consume", "dead"]).good(),
        "exit 65\nkill -9 $$\n"
    );
    assert_eq!(counts(&broker), "0 0 0 0");
}

#[test]
fn a_command_that_cannot_run_stops_the_worker_and_loses_nothing() {
    let broker = with_jobs("a\nb\n");
    ask(&broker, "QUEUE q share.delivery.count.limit=1");
    for script in ["/no/such/program", "/dev/null"] {
        let result = ended(worker(&broker, &["--exec", script, "--follow"]));
        assert!(
            result.code == 1 && result.err.contains("cannot run the command"),
            "{result:?}"
        );
        assert_eq!(counts(&broker), "2 0 0 0");
    }
}

#[test]
fn it_takes_only_what_it_can_start_and_an_interrupt_lets_that_finish() {
    let (broker, gate) = (with_jobs("a\nb\nc\n"), tempfile::tempdir().unwrap());
    let mut child = worker(
        &broker,
        &[
            "--exec",
            &blocked_by(gate.path()),
            "--jobs",
            "2",
            "--follow",
        ],
    );
    assert_eq!(printed(&mut child, 2), "..");
    assert_eq!(counts(&broker), "1 2 0 0");
    interrupt(&child);
    assert!(told(&mut child).contains("waiting for 2 running jobs"));
    drop(gate);
    assert_eq!(ended(child).good(), "");
    assert_eq!(counts(&broker), "1 0 0 0");
}

#[test]
fn a_repeated_interrupt_terminates_the_job_and_releases_its_record() {
    let (broker, gate) = (with_jobs("a\n"), tempfile::tempdir().unwrap());
    ask(&broker, "QUEUE q share.record.lock.duration.ms=3600000");
    let mut child = worker(&broker, &["--exec", &blocked_by(gate.path())]);
    printed(&mut child, 1);
    while child.try_wait().unwrap().is_none() {
        interrupt(&child);
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(ended(child).code, 1);
    assert!(ask(&broker, "TAKE q t wait=60000").ends_with("\ta\n"));
}

#[test]
fn the_lock_of_a_running_job_is_renewed() {
    let (broker, gate) = (with_jobs("a\n"), tempfile::tempdir().unwrap());
    ask(&broker, "QUEUE q share.record.lock.duration.ms=1000");
    // The answer shows that the request was sent, however late.
    let proxy = crate::lost::without("RENEW ", broker.addr(), Some("ERR DISK_FULL saw RENEW"));
    let mut child = crate::spawn_at(
        &proxy,
        &[
            "consume",
            "t",
            "--queue",
            "q",
            "--exec",
            &blocked_by(gate.path()),
        ],
    );
    assert!(told(&mut child).contains("saw RENEW"));
    drop(gate);
    assert_eq!(ended(child).text(), ".");
    assert_eq!(counts(&broker), "0 0 0 0");
}

#[test]
fn a_job_that_spans_a_broker_restart_runs_once() {
    for jobs in ["1", "2"] {
        let (directory, gate) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let listen = format!("unix:{}", directory.path().join("s").display());
        let start = || {
            Broker::builder()
                .directory(directory.path().join("data"))
                .start_on(&listen)
                .unwrap()
        };
        let broker = start();
        ask(&broker, "PUT t a");
        let mut child = worker(
            &broker,
            &["--exec", &blocked_by(gate.path()), "--jobs", jobs],
        );
        printed(&mut child, 1);
        broker.stop().unwrap();
        let broker = start();
        // With a free slot, the record comes back while its job runs.
        while jobs == "2" && counts(&broker) != "0 1 0 0" {
            assert!(child.try_wait().unwrap().is_none());
        }
        drop(gate);
        let result = ended(child);
        assert_eq!((result.code, result.text().as_str()), (0, ""), "{result:?}");
        assert_eq!(counts(&broker), "0 0 0 0");
    }
}

#[test]
fn contradictory_flags_are_usage_errors() {
    let broker = with_jobs("a\n");
    for args in [
        "--group g",
        "--jobs 2",
        "--exec cat --jobs 0",
        "--exec cat --json",
        "--exec=",
        "--from 3",
        "--dead-letter t",
    ] {
        assert_eq!(
            ended(worker(&broker, &args.split(' ').collect::<Vec<_>>())).code,
            2,
            "{args}"
        );
    }
    for args in [
        &["--exec", "cat"][..],
        &["--exec", "cat", "--group", "g"],
        &["--dead-letter", "d", "-n", "1"],
    ] {
        assert_eq!(
            run(&broker, &[&["consume", "t"], args].concat()).code,
            2,
            "{args:?}"
        );
    }
}

#[test]
fn no_job_starts_beside_one_on_its_last_delivery() {
    let (broker, gate) = (with_jobs("a\nb\n"), tempfile::tempdir().unwrap());
    ask(&broker, "QUEUE q share.delivery.count.limit=3");
    for _ in 0..2 {
        let taken = ask(&broker, "TAKE q t");
        ask(
            &broker,
            &format!("RELEASE {}", &taken.lines().last().unwrap()[..16]),
        );
    }
    let mut child = worker(
        &broker,
        &["--exec", &blocked_by(gate.path()), "--jobs", "2"],
    );
    printed(&mut child, 1);
    assert_eq!(counts(&broker), "1 1 0 0");
    drop(gate);
    assert_eq!(ended(child).good(), ".");
}

#[test]
fn a_closed_stdout_stops_the_worker_before_more_jobs_fail() {
    let broker = with_jobs("a\nb\nc\n");
    ask(&broker, "QUEUE q share.delivery.count.limit=1");
    let mut child = worker(&broker, &["--exec", "yes"]);
    printed(&mut child, 1);
    drop(child.stdout.take());
    ended(child);
    assert_eq!(counts(&broker), "2 0 0 0");
}
