#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;

use rustix::io::ioctl_fionread;

use super::*;

/// A feed without a thread, its reader, and another writer.
fn open(is_socket: bool) -> (Feed, File, File) {
    let (reader, writer): (OwnedFd, OwnedFd) = if is_socket {
        let (reader, writer) = UnixStream::pair().unwrap();
        (reader.into(), writer.into())
    } else {
        let (reader, writer) = io::pipe().unwrap();
        (reader.into(), writer.into())
    };
    let feed = Feed::new(Outlet::of(writer.as_fd()).unwrap());
    (feed, reader.into(), writer.into())
}

fn push(feed: &mut Feed, records: &[&str]) {
    for record in records {
        let (end, is_alone) = (record.len() as u64, false);
        feed.push(record.as_bytes(), &[Entry { end, is_alone }]);
    }
    feed.advance().unwrap();
}

/// What one read gets.
fn read(feed: &mut Feed, reader: &mut File, bytes_max: usize) -> String {
    let mut buffer = vec![0; bytes_max];
    let count = reader.read(&mut buffer).unwrap();
    buffer.truncate(count);
    feed.advance().unwrap();
    feed.take_done();
    feed.note_acknowledged();
    feed.advance().unwrap();
    String::from_utf8(buffer).unwrap()
}

#[test]
fn a_record_is_done_at_the_next_read_or_if_it_is_the_last_available() {
    for is_socket in [false, true] {
        let (mut feed, mut reader, _) = open(is_socket);
        push(&mut feed, &["a\n", "b\n"]);
        for (expected, done) in [("a\n", 0), ("b\n", 1)] {
            let mut buffer = [0; 10];
            assert_eq!(reader.read(&mut buffer).unwrap(), 2);
            assert!(buffer.starts_with(expected.as_bytes()));
            feed.active_at -= pace::PAUSE_TARGET;
            feed.advance().unwrap();
            assert_eq!(feed.status().done, done, "{is_socket}");
        }
        feed.set_drained();
        assert_eq!(feed.status().done, 2);
    }
}

/// The number of done records after each read of a reader that pauses for this many milliseconds
/// before it. The clocks of the feed are set, so that the real time does not matter.
fn done_after_pauses(pauses: &[u64]) -> Vec<usize> {
    let (mut feed, mut reader, _) = open(false);
    for _ in 0..=pauses.len() {
        let (end, is_alone) = (2, true);
        feed.push(b"a\n", &[Entry { end, is_alone }]);
    }
    let (mut counts, mut done, mut elapsed) = (Vec::new(), 0, Duration::ZERO);
    for pause in pauses.iter().copied().map(Duration::from_millis) {
        while feed.is_chunk_read() {
            feed.note_acknowledged();
            feed.advance().unwrap();
        }
        reader.read_exact(&mut [0; 2]).unwrap();
        elapsed += pause;
        feed.active_at = feed.checked_at.checked_sub(pause).unwrap();
        feed.first_read_at = feed.checked_at.checked_sub(elapsed).unwrap();
        feed.advance().unwrap();
        done += feed.take_done();
        counts.push(done);
    }
    counts
}

#[test]
fn the_records_that_a_reader_passes_before_its_first_pause_stay_in_progress() {
    assert_eq!(done_after_pauses(&[0, 10, 10, 10]), [0, 1, 2, 3]);
    assert_eq!(done_after_pauses(&[0, 0, 10, 10]), [0, 0, 1, 2]);
    assert_eq!(done_after_pauses(&[0, 0, 0, 0, 50, 50]), [0, 0, 0, 0, 0, 1]);
}

#[test]
fn a_short_interruption_does_not_hide_a_lookahead() {
    let done = done_after_pauses(&[0, 0, 15, 0, 0, 500, 500, 500, 500]);
    assert_eq!(done, [0, 0, 1, 2, 2, 2, 2, 3, 4]);
}

#[test]
fn a_long_job_gives_a_slow_reader_no_lookahead() {
    assert_eq!(done_after_pauses(&[0, 15, 15, 500, 15]), [0, 1, 2, 3, 4]);
}

/// The number of done records after a reader with this buffer has taken at least `count` of them
/// without a pause, and has closed the pipe.
fn done_after_burst(entry: Entry, count: u64, buffer_bytes: usize) -> usize {
    let (mut feed, mut reader, _) = open(false);
    let record = "a".repeat(usize::try_from(entry.end).unwrap() - 1) + "\n";
    for _ in 0..count * 2 + 2 {
        feed.push(record.as_bytes(), &[entry]);
    }
    let (mut buffer, mut taken, mut done) = (vec![0; buffer_bytes], 0, 0);
    while taken < count * entry.end {
        loop {
            feed.active_at = feed.checked_at;
            feed.advance().unwrap();
            done += feed.take_done();
            feed.note_acknowledged();
            if ioctl_fionread(&reader).unwrap() > 0 {
                break;
            }
        }
        taken += reader.read(&mut buffer).unwrap() as u64;
    }
    drop(reader);
    // A process that another test is starting may hold the descriptor for a moment.
    while !feed.outlet.is_gone {
        feed.active_at = feed.checked_at;
        feed.advance().unwrap();
    }
    done + feed.take_done()
}

fn entry(end: u64, is_alone: bool) -> Entry {
    Entry { end, is_alone }
}

#[test]
fn a_reader_finishes_no_record_of_a_burst() {
    for (is_alone, buffer_bytes) in [(false, 8192), (true, 8192), (false, 10), (false, 64)] {
        for count in [2, 5, 20, 100] {
            let done = done_after_burst(entry(10, is_alone), count, buffer_bytes);
            assert_eq!(done, 0, "{is_alone} {buffer_bytes} {count}");
        }
    }
}

#[test]
fn a_burst_keeps_a_limited_number_of_records_and_bytes_unfinished() {
    // Each also keeps the record of the last read.
    assert_eq!(done_after_burst(entry(2, true), 502, 8192), 1);
    assert_eq!(done_after_burst(entry(2, true), 501, 8192), 0);
    assert_eq!(done_after_burst(entry(1024, true), 100, 8192), 35);
    assert_eq!(done_after_burst(entry(8192, true), 100, 8192), 91);
}

#[test]
fn a_close_does_not_count_as_a_read_and_hides_none() {
    for is_socket in [false, true] {
        for bytes_read in 0..=2 {
            let (mut feed, mut reader, _) = open(is_socket);
            push(&mut feed, &["a\n"]);
            feed.set_drained();
            reader.read_exact(&mut vec![0; bytes_read]).unwrap();
            drop(reader);
            // A process that another test is starting may hold the descriptor for a moment.
            while !feed.outlet.is_gone {
                feed.advance().unwrap();
            }
            let expected = usize::from(bytes_read == 2);
            assert_eq!(feed.status().done, expected, "{is_socket} {bytes_read}");
        }
    }
}

#[test]
fn only_unwritten_records_are_dropped() {
    let (mut feed, mut reader, _) = open(false);
    let mut records = VecDeque::from(["lost 1\n", "lost 2\n", "a\n", "lost 3\n", "b\n"]);
    push(&mut feed, records.make_contiguous());
    let dropped = feed.drop_unwritten(&mut records, |record| record.starts_with("lost"));
    assert_eq!(dropped, ["lost 2\n", "lost 3\n"]);
    assert_eq!(records, ["lost 1\n", "a\n", "b\n"]);
    for record in records {
        assert_eq!(read(&mut feed, &mut reader, 100), record);
    }
    assert_eq!(feed.status().unread_bytes, 0);
}

#[test]
fn the_bytes_of_another_writer_do_not_count_as_read() {
    let (mut feed, mut reader, mut other) = open(false);
    other.write_all(b"before").unwrap();
    push(&mut feed, &["a\n", "b\n"]);
    other.write_all(b"after").unwrap();
    feed.advance().unwrap();
    for (count, unread) in [(6, 4), (2, 2), (5, 2), (2, 0)] {
        read(&mut feed, &mut reader, count);
        assert_eq!(feed.status().unread_bytes, unread);
    }
}

#[test]
fn a_fast_reader_gets_large_chunks_and_every_byte_in_order() {
    for is_socket in [false, true] {
        let (mut feed, mut reader, _) = open(is_socket);
        let mut lines: Vec<_> = (0..50_000).map(|number| format!("{number}\n")).collect();
        lines.insert(30_000, "long".repeat(100_000) + "\n");
        let records: Vec<_> = lines.iter().map(String::as_str).collect();
        push(&mut feed, &records);
        let (mut received, mut reads) = (String::new(), 0);
        while feed.status().unread_bytes > 0 {
            received += &read(&mut feed, &mut reader, 10_000);
            reads += 1;
        }
        assert!(received == lines.concat());
        assert!(reads < 2000, "{reads}");
    }
}

#[test]
fn the_first_read_may_take_five_minutes_and_only_a_timeout_limits_later_pauses() {
    for (has_read, timeout, pause, message) in [
        (false, None, 299, None),
        (false, None, 300, Some("nothing has read stdout")),
        (true, None, 100_000, None),
        (true, Some(1), 299, None),
        (true, Some(1), 300, Some("omit --timeout")),
        (true, Some(400), 399, None),
        (true, Some(400), 400, Some("omit --timeout")),
    ] {
        let (_reader, writer) = io::pipe().unwrap();
        let pipe = Pipe::of(writer.as_fd(), timeout.map(Duration::from_secs));
        let pipe = pipe.unwrap().unwrap();
        let result = pipe.check_patience(has_read, Duration::from_secs(pause));
        match (result, message) {
            (Err(Stop::Failed(failure)), Some(part)) => assert!(failure.message().contains(part)),
            (result, _) => assert!(result.is_ok() && message.is_none(), "{timeout:?} {pause}"),
        }
        pipe.close();
    }
}
