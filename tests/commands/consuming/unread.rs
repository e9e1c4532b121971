//! `consume --group` and `--queue` into a pipe: a record is done only once it has been read.

use std::io::Read;
use std::process::Child;
use std::time::{Duration, Instant};

use mini_broker::client::Admin;
use mini_broker::testing::Broker;
use rustix::io::ioctl_fionread;

use crate::{PATIENCE, ended, printed, process, run, run_with_input, spawn, told};

const KINDS: [&str; 2] = ["--group", "--queue"];
const LINE_BYTES: usize = 100;

fn lines(numbers: std::ops::Range<usize>) -> String {
    let lines: Vec<_> = numbers.map(|number| format!("{number:099}\n")).collect();
    lines.concat()
}

fn with_records(count: usize) -> Broker {
    let broker = Broker::start();
    run_with_input(&broker, &["produce", "t"], lines(0..count).as_bytes()).good();
    broker
}

#[track_caller]
fn wait_until(mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition() {
        assert!(Instant::now() < deadline, "the condition never held");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Starts a consumer, and returns once its output is in the pipe.
fn consumer(broker: &Broker, kind: &str, flags: &[&str]) -> Child {
    let child = spawn(broker, &[&["consume", "t", kind, "g"], flags].concat());
    wait_until(|| ioctl_fionread(child.stdout.as_ref().unwrap()).unwrap() > 0);
    child
}

/// What the next consumer prints.
fn rest(broker: &Broker, kind: &str) -> String {
    run(broker, &["consume", "t", kind, "g"]).good()
}

fn has_committed(broker: &Broker, offset: usize) -> bool {
    let row = run(broker, &["groups", "describe", "g"]).text();
    row.starts_with(&format!("t\t0\t{offset}\t"))
}

/// Reads like `head`, with a buffer that can empty the pipe. Returns the consumer's stderr.
fn head(mut child: Child, count: usize) -> String {
    let mut stdout = child.stdout.take().unwrap();
    let (mut buffer, mut total) = (vec![0; 1 << 20], 0);
    while total < count * LINE_BYTES {
        let size = stdout.read(&mut buffer).unwrap();
        assert!(size > 0, "the output ended after {total} bytes");
        total += size;
    }
    drop(stdout);
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn a_reader_that_closes_the_pipe_early_finishes_no_record_that_it_has_not_used() {
    // The larger output does not fit into the pipe.
    for (count, used) in [(10, 0), (10, 3), (3000, 0), (3000, 5), (3000, 1700)] {
        for kind in KINDS {
            let broker = with_records(count);
            if kind == "--queue" {
                // A delivery that counted would be the last.
                run(&broker, &["shell", "QUEUE g share.delivery.count.limit=1"]).good();
            }
            let message = head(consumer(&broker, kind, &[]), used);
            let rest = rest(&broker, kind);
            let done = count - rest.len() / LINE_BYTES;
            assert!(done <= used, "{kind}: {done} done, {used} used");
            assert!(done > 0 || used < 1000, "{kind} made no progress");
            assert!(rest == lines(done..count), "{kind} {used}");
            assert_eq!(message.contains("--count N"), used > 0, "{message}");
        }
    }
}

#[test]
fn a_reader_that_uses_the_whole_output_finishes_it_without_reading_to_the_end() {
    for (count, used) in [(10, 1), (10, 5), (10, 10), (3000, 1700)] {
        for kind in KINDS {
            let broker = with_records(count);
            let limit = used.to_string();
            let flags = ["--count", limit.as_str()];
            let flags: &[&str] = if used < count { &flags } else { &[] };
            assert_eq!(head(consumer(&broker, kind, flags), used), "");
            assert!(rest(&broker, kind) == lines(used..count), "{kind} {used}");
        }
    }
}

#[test]
fn a_reader_that_leaves_within_the_count_gets_advice_that_works() {
    for kind in KINDS {
        let broker = Broker::start();
        let record = format!(r#"{{"value":"{}\nsecond line"}}"#, "v".repeat(LINE_BYTES));
        run_with_input(&broker, &["produce", "t", "--json"], record.as_bytes()).good();
        let message = head(consumer(&broker, kind, &["--count", "1"]), 1);
        assert!(message.contains("read all that --count"), "{message}");
        let child = consumer(&broker, kind, &["--count", "1", "--json"]);
        assert_eq!(head(child, 1), "");
        assert_eq!(rest(&broker, kind), "", "{kind}");
    }
}

#[test]
fn no_row_of_an_unread_table_is_done() {
    for kind in KINDS {
        let broker = with_records(10);
        let mut child = consumer(&broker, kind, &["--as", "csv"]);
        printed(&mut child, 1);
        head(child, 0);
        assert_eq!(rest(&broker, kind), lines(0..10), "{kind}");
    }
}

#[test]
fn a_signal_ends_the_wait_and_keeps_the_progress_of_a_slow_reader() {
    for kind in KINDS {
        let broker = with_records(3000);
        if kind == "--queue" {
            // A delivery that counted would be the last.
            run(&broker, &["shell", "QUEUE g share.delivery.count.limit=1"]).good();
        }
        let mut child = consumer(&broker, kind, &[]);
        printed(&mut child, 5 * LINE_BYTES);
        wait_until(|| {
            // Only a later read confirms those records.
            std::thread::sleep(Duration::from_millis(200));
            printed(&mut child, 1);
            has_committed(&broker, 5)
        });
        process::send_signal(child.id(), "TERM").unwrap();
        wait_until(|| child.try_wait().unwrap().is_some());
        assert!(rest(&broker, kind) == lines(5..3000), "{kind}");
    }
}

#[test]
fn a_reader_may_pause_for_longer_than_a_short_timeout() {
    for kind in KINDS {
        let broker = with_records(10);
        let mut child = consumer(&broker, kind, &["--timeout", "1s"]);
        printed(&mut child, LINE_BYTES);
        std::thread::sleep(Duration::from_secs(2));
        assert_eq!(ended(child).good(), lines(1..10), "{kind}");
        assert_eq!(rest(&broker, kind), "", "{kind}");
    }
}

#[test]
fn a_member_that_joins_gets_the_records_in_the_pipe_only_if_their_reader_leaves() {
    for reader_leaves in [false, true] {
        let broker = Broker::start();
        run(&broker, &["topics", "create", "t", "-p", "2"]).good();
        for target in ["t/0", "t/1"] {
            run_with_input(&broker, &["produce", target], lines(0..10).as_bytes()).good();
        }
        let first = consumer(&broker, "--group", &[]);
        let mut second = spawn(&broker, &["consume", "t", "-g", "g", "--timeout", "1s"]);
        assert!(told(&mut second).contains("waiting until another consumer"));
        std::thread::sleep(Duration::from_millis(1500));
        let mut admin = Admin::connect(broker.addr()).unwrap();
        let rows = admin.committed("g", "t").unwrap();
        assert_eq!(rows[0].owner, rows[1].owner, "the first has the records");
        let report = run(&broker, &["groups", "explain", "g"]).text();
        let owner = rows[0].owner.as_deref().unwrap();
        let is_of_first = |line: &&str| line.starts_with("t/") && line.ends_with(owner);
        assert_eq!(report.lines().filter(is_of_first).count(), 2, "{report}");
        let mut output = if reader_leaves {
            head(first, 0)
        } else {
            let first = ended(first);
            assert_eq!(first.err, "");
            first.good()
        };
        output += &ended(second).good();
        output += &rest(&broker, "--group");
        assert_eq!(output.lines().count(), 20, "{reader_leaves}");
    }
}

#[test]
fn the_locks_of_unread_records_are_renewed() {
    let broker = with_records(1500);
    let config = "QUEUE g share.record.lock.duration.ms=3000";
    run(&broker, &["shell", config]).good();
    let child = consumer(&broker, "--queue", &[]);
    // A TAKE of another queue waits for longer than the lock.
    run(&broker, &["shell", "TAKE idle t from=latest wait=4500"]).good();
    assert!(ended(child).good() == lines(0..1500));
    let stats = run(&broker, &["shell", "STATS"]).good();
    assert!(stats.contains("queue_delivered_total\t1500\n"), "{stats}");
}
