//! `consume --group` and `--queue` into a pipe: a record is done when the reader reads the next.

use std::fs::File;
use std::io::{Read, pipe};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use mini_broker::client::Admin;
use mini_broker::testing::Broker;
use rustix::io::ioctl_fionread;

use crate::{BINARY, PATIENCE, ended, printed, process, run, run_with_input, spawn};

const KINDS: [&str; 2] = ["--group", "--queue"];
const LINE_BYTES: usize = 100;
/// A pause of the reader that `consume` notices even on a busy machine.
const LONG_JOB: Duration = Duration::from_millis(300);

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
    wait_until(|| unread_bytes(&child) > 0);
    child
}

fn unread_bytes(child: &Child) -> u64 {
    ioctl_fionread(child.stdout.as_ref().unwrap()).unwrap()
}

/// Reads as many lines as a reader that needs 30 ms for each.
fn read_slowly(output: &mut impl Read, count: usize) -> String {
    let mut text = vec![0; count * LINE_BYTES];
    for line in text.chunks_mut(LINE_BYTES) {
        std::thread::sleep(Duration::from_millis(30));
        output.read_exact(line).unwrap();
    }
    String::from_utf8(text).unwrap()
}

/// What the next consumer prints.
fn rest(broker: &Broker, kind: &str) -> String {
    run(broker, &["consume", "t", kind, "g"]).good()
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
            let message = head(consumer(&broker, kind, &[]), used);
            let rest = rest(&broker, kind);
            let done = count - rest.len() / LINE_BYTES;
            assert!(done <= used, "{kind}: {done} done, {used} used");
            assert!(done > 0 || used < 1000, "{kind} made no progress");
            assert!(rest == lines(done..count), "{kind} {used}");
            assert_eq!(message.contains("--count N"), used > 0, "{message}");
            let warning = format!(" {done} records; if the reader reads ahead");
            assert!(done < 2 || message.contains(&warning), "{message}");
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
fn the_rows_of_a_table_are_done_one_by_one() {
    for kind in KINDS {
        let broker = Broker::start();
        let records = r#"{"value":"a\n\"b"}"#.to_owned() + "\n{\"value\":\"c\"}\n";
        run_with_input(&broker, &["produce", "t", "--json"], records.as_bytes()).good();
        run_with_input(&broker, &["produce", "t"], b"d\n").good();
        let mut child = consumer(&broker, kind, &["--as", "csv"]);
        let mut text = printed(&mut child, 1);
        // It has no lookahead.
        std::thread::sleep(LONG_JOB);
        while !text.contains(",c") {
            text += &printed(&mut child, 1);
        }
        head(child, 0);
        assert_eq!(rest(&broker, kind), "c\nd\n", "{kind}: {text}");
    }
}

#[test]
fn a_signal_finishes_what_the_reader_has_taken_unless_that_has_gone_too() {
    for (reads_on, leaves) in [(true, false), (false, false), (false, true)] {
        for kind in KINDS {
            let broker = with_records(3000);
            if kind == "--queue" {
                // A delivery that counted would be the last.
                run(&broker, &["shell", "QUEUE g share.delivery.count.limit=1"]).good();
            }
            let mut child = consumer(&broker, kind, &[]);
            let mut stdout = child.stdout.take().unwrap();
            let mut text = String::new();
            for _ in 0..2 {
                text += &read_slowly(&mut stdout, 1);
                wait_until(|| ioctl_fionread(&stdout).unwrap() > 0);
                std::thread::sleep(LONG_JOB);
            }
            process::send_signal(child.id(), "TERM").unwrap();
            if reads_on {
                std::thread::sleep(LONG_JOB);
                text += &read_slowly(&mut stdout, 1);
                stdout.read_to_string(&mut text).unwrap();
                assert!(text.len() <= 5 * LINE_BYTES, "{kind}: {}", text.len());
            }
            let _stdout = (!leaves).then_some(stdout);
            assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGTERM));
            let done = text.len() / LINE_BYTES - usize::from(leaves);
            assert!(rest(&broker, kind) == lines(done..3000), "{kind} {done}");
        }
    }
}

#[test]
fn slow_workers_share_the_jobs() {
    let broker = with_records(20);
    let mut first = consumer(&broker, "--queue", &[]);
    let mut text = read_slowly(first.stdout.as_mut().unwrap(), 2);
    let others = rest(&broker, "--queue");
    assert!(others.lines().count() >= 10, "{others}");
    text += &ended(first).good();
    assert_eq!(text.lines().count() + others.lines().count(), 20);
}

/// Restarts a worker whose reader takes this long for a job and crashes at `poison`, until no job
/// is left. Returns the jobs that it has processed, and those that the queue has kept.
fn crash_at(poison: usize, count: usize, job_time: Duration, is_socket: bool) -> (String, String) {
    let broker = with_records(count);
    let (poison, mut processed) = (lines(poison..poison + 1), String::new());
    for crashes in 0.. {
        assert!(crashes <= 6, "{is_socket}: the job blocks the queue");
        let (reader, writer): (OwnedFd, OwnedFd) = if is_socket {
            let (reader, writer) = UnixStream::pair().unwrap();
            (reader.into(), writer.into())
        } else {
            let (reader, writer) = pipe().unwrap();
            (reader.into(), writer.into())
        };
        let child = Command::new(BINARY)
            .args(["consume", "t", "--queue", "g", "--connect", broker.addr()])
            .stdout(writer)
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let (mut reader, mut line) = (File::from(reader), [0; LINE_BYTES]);
        while reader.read_exact(&mut line).is_ok() && line != poison.as_bytes() {
            processed += std::str::from_utf8(&line).unwrap();
            std::thread::sleep(job_time);
        }
        drop(reader);
        let message = ended(child).err;
        if line != poison.as_bytes() {
            break;
        }
        assert!(message.contains("delivery counts"), "{message}");
    }
    run(&broker, &["queues", "replay", "g"]).good();
    (processed, rest(&broker, "--queue"))
}

#[test]
fn a_job_that_crashes_a_slow_reader_is_kept_and_no_other() {
    for is_socket in [false, true] {
        let (processed, kept) = crash_at(2, 4, LONG_JOB, is_socket);
        assert_eq!(processed, lines(0..2) + &lines(3..4), "{is_socket}");
        assert_eq!(kept, lines(2..3), "{is_socket}");
    }
}

#[test]
fn a_job_that_crashes_a_fast_reader_is_kept_and_the_later_ones_run() {
    for is_socket in [false, true] {
        let (processed, kept) = crash_at(20, 60, Duration::ZERO, is_socket);
        assert!((0..60).all(|n| n == 20 || processed.contains(&lines(n..n + 1))));
        assert!(lines(0..21).ends_with(&kept), "{is_socket}: {kept}");
        assert!(kept.ends_with(&lines(20..21)), "{is_socket}: {kept}");
    }
}

#[test]
fn a_restart_of_the_broker_drops_the_unwritten_records_without_counting_them() {
    for kind in KINDS {
        let dir = tempfile::tempdir().unwrap();
        let listen = format!("unix:{}", dir.path().join("s").display());
        let start = || {
            let builder = Broker::builder().directory(dir.path().join("data"));
            builder.start_on(&listen).unwrap()
        };
        let broker = start();
        run_with_input(&broker, &["produce", "t"], lines(0..30).as_bytes()).good();
        let mut child = consumer(&broker, kind, &["--count", "20"]);
        let mut text = read_slowly(child.stdout.as_mut().unwrap(), 2);
        // If the broker stops before the third record is written, that is dropped too.
        wait_until(|| unread_bytes(&child) > 0);
        broker.stop().unwrap();
        text += &read_slowly(child.stdout.as_mut().unwrap(), 1);
        assert!(crate::told(&mut child).contains("trying again"));
        assert!(unread_bytes(&child) <= 2 * LINE_BYTES as u64, "{kind}");
        let broker = start();
        assert!(text + &ended(child).text() == lines(0..20), "{kind}");
        assert!(rest(&broker, kind) == lines(20..30), "{kind}");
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
fn a_member_that_joins_waits_only_for_the_records_in_progress() {
    for reader_leaves in [false, true] {
        let broker = Broker::start();
        run(&broker, &["topics", "create", "t", "-p", "2"]).good();
        run_with_input(&broker, &["produce", "t/0"], lines(0..500).as_bytes()).good();
        run_with_input(&broker, &["produce", "t/1"], lines(500..1000).as_bytes()).good();
        let mut first = consumer(&broker, "--group", &[]);
        let second = spawn(&broker, &["consume", "t", "-g", "g"]);
        let mut output = String::new();
        if reader_leaves {
            let mut admin = Admin::connect(broker.addr()).unwrap();
            wait_until(|| admin.groups().unwrap()[0].members == 2);
            head(first, 0);
            output += &ended(second).text();
        } else {
            while unread_bytes(&second) == 0 {
                output += &read_slowly(first.stdout.as_mut().unwrap(), 1);
                assert!(output.len() < 400 * LINE_BYTES, "the second still waits");
            }
            output += &ended(second).text();
            output += &ended(first).text();
        }
        output += &rest(&broker, "--group");
        let mut sorted: Vec<_> = output.split_inclusive('\n').collect();
        sorted.sort_unstable();
        assert!(sorted.concat() == lines(0..1000), "{reader_leaves}");
    }
}

#[test]
fn the_last_record_of_a_batch_window_is_not_taken_for_the_last_available() {
    const BYTES: usize = 900_000;
    let broker = Broker::start();
    let records = format!("{}\n", "v".repeat(BYTES - 1)).repeat(14);
    run_with_input(&broker, &["produce", "t"], records.as_bytes()).good();
    let mut admin = Admin::connect(broker.addr()).unwrap();
    let mut child = consumer(&broker, "--group", &[]);
    for read in 0..13 {
        printed(&mut child, BYTES);
        wait_until(|| unread_bytes(&child) > 0);
        std::thread::sleep(Duration::from_millis(100));
        let committed = admin.committed("g", "t").unwrap()[0].offset;
        assert!(
            committed <= Some(read),
            "{committed:?} during record {read}"
        );
    }
    assert_eq!(ended(child).good().len(), BYTES);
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
