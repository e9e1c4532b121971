//! Scripts for what a log must remember, and must not, when a restart or free space opens it again.

use std::path::Path;

use crate::fs::Fs;
use crate::fs::fault::FaultKind;
use crate::sim::batch::{self, Message};
use crate::sim::disk::Burst;
use crate::sim::machine::Machine;
use crate::sim::world::{Crash, Sim};
use crate::storage::FsyncPolicy;

const SNAPSHOT: &str = "/data/a-0/producers";

fn run(sim: &Sim, script: impl AsyncFnOnce(Sim) + 'static) {
    sim.spawn("script", script);
    let mut machine = Machine::new(sim);
    machine.run_clients();
    machine.finish();
}

/// The first batch of a new producer.
async fn first_batch(sim: &Sim) -> Vec<u8> {
    let id = sim.connect("producer").await.init_producer_id().await;
    let message = Message {
        key: None,
        value: Some("value".to_owned()),
    };
    let mut bytes = batch::encode(sim, &[message]);
    batch::set_producer(&mut bytes, id.unwrap(), 0, 0);
    bytes
}

async fn produce(sim: &Sim, partition: i32, batch: &[u8]) -> i64 {
    let mut client = sim.connect("producer").await;
    client.send_produce("a", partition, batch);
    client.read_produce().await.unwrap()
}

#[test]
fn a_retry_is_stored_once_after_record_version_was_lowered_and_the_snapshot_is_missing() {
    run(&Sim::new(0), async |sim| {
        let mut admin = sim.connect("admin").await;
        admin.must("CREATE a record.version=3").await;
        let batch = first_batch(&sim).await;
        assert_eq!(produce(&sim, 0, &batch).await, 0);
        admin.must("ALTER a record.version=2").await;
        admin.must("PUT a text").await;
        // The recovery point moves past the batch.
        sim.sleep(2000).await;
        sim.crash(Crash::Kill);
        let files = sim.disk.borrow().files.clone();
        files.remove_file(Path::new(SNAPSHOT)).unwrap();
        let mut admin = sim.connect("admin").await;
        admin.must("ALTER a record.version=3").await;
        assert_eq!(produce(&sim, 0, &batch).await, 0);
    });
}

#[test]
fn retention_on_a_full_disk_frees_space_and_forgets_no_producer() {
    for has_spare in [true, false] {
        let sim = Sim::new(0);
        sim.settings.borrow_mut().min_free_bytes = 0;
        sim.configure("log.initial.task.delay.ms", "100");
        sim.configure("log.retention.check.interval.ms", "900");
        sim.configure("index.interval.bytes", "1");
        run(&sim, async move |sim| {
            let mut admin = sim.connect("admin").await;
            admin
                .must("CREATE a record.version=3 retention.ms=5000")
                .await;
            let batches = [first_batch(&sim).await, first_batch(&sim).await];
            for batch in &batches {
                produce(&sim, 0, batch).await;
            }
            sim.sleep(2000).await;
            let files = sim.disk.borrow().files.clone();
            if !has_spare {
                files.remove_file(Path::new("/data/spare")).unwrap();
            }
            files.set_capacity(Some(files.used_bytes()));
            sim.sleep(10_000).await;
            let segment = Path::new("/data/a-0/00000000000000000000.log");
            assert!(!files.exists(segment).unwrap(), "has_spare={has_spare}");
            sim.crash(Crash::PowerCut(0));
            for (offset, batch) in (0..).zip(&batches) {
                assert_eq!(produce(&sim, 0, batch).await, offset);
            }
        });
    }
}

/// Kills the broker, and returns the bytes that its next start reads.
async fn restart(sim: &Sim) -> u64 {
    sim.crash(Crash::Kill);
    sim.connect("admin").await.must("OFFSETS a").await;
    let bytes = sim.disk.borrow().files.bytes_read();
    sim.sleep(3000).await;
    bytes
}

#[test]
fn startup_after_a_kill_reads_no_more_for_ten_times_the_synced_batches() {
    for fsync in [
        FsyncPolicy::Always,
        FsyncPolicy::EveryMs(50),
        FsyncPolicy::Never,
    ] {
        let sim = Sim::new(0);
        sim.settings.borrow_mut().fsync = fsync;
        sim.settings.borrow_mut().min_free_bytes = 0;
        sim.configure("segment.index.bytes", "10000");
        run(&sim, async move |sim| {
            let mut admin = sim.connect("admin").await;
            admin.must("CREATE a partitions=4 record.version=3").await;
            let batch = first_batch(&sim).await;
            assert_eq!(produce(&sim, 0, &batch).await, 0);
            let mut read = Vec::new();
            for records in [4, 36] {
                let mut client = sim.connect("producer").await;
                // No room for a journal, which startup reads whole and which delays the recovery point.
                sim.disk.borrow().files.set_capacity(Some(48 << 20));
                for number in 0..4 * records {
                    let value = "x".repeat(5000);
                    client.must(&format!("PUT a/{} {value}", number % 4)).await;
                }
                client.must("SYNC").await;
                sim.sleep(3000).await;
                read.push(restart(&sim).await);
            }
            // One start replays everything, and saves the next one that work.
            let files = sim.disk.borrow().files.clone();
            files.remove_file(Path::new(SNAPSHOT)).unwrap();
            assert!(restart(&sim).await > 200_000);
            read.push(restart(&sim).await);
            let limit = read[0] + 20_000;
            assert!(
                read.iter().all(|bytes| *bytes < limit),
                "{fsync:?}: {read:?}"
            );
            assert_eq!(produce(&sim, 0, &batch).await, 0);
        });
    }
}

fn fail_next_sync(sim: &Sim, kind: FaultKind, skip: u32) {
    sim.disk.borrow_mut().bursts.push_back(Burst {
        kind,
        includes_reads: false,
        skip,
        failures: 1,
    });
}

#[test]
fn a_retry_is_recognized_when_a_log_without_a_snapshot_reopens_with_the_clock_a_day_ahead() {
    run(&Sim::new(0), async |sim| {
        let mut admin = sim.connect("admin").await;
        admin
            .must("CREATE a record.version=3 segment.bytes=130")
            .await;
        let batch = first_batch(&sim).await;
        assert_eq!(produce(&sim, 0, &batch).await, 0);
        admin.must("PUT a text").await;
        sim.sleep(2000).await;
        let files = sim.disk.borrow().files.clone();
        files.remove_file(Path::new(SNAPSHOT)).unwrap();
        admin.must("ALTER a segment.bytes=default").await;
        sim.wall_clock_error.set(25 * 3_600_000);
        fail_next_sync(&sim, FaultKind::NoSpaceAtSync, 0);
        admin.command("PUT a refused").await.unwrap_err();
        sim.sleep(3000).await;
        assert_eq!(produce(&sim, 0, &batch).await, 0);
    });
}

#[test]
fn a_record_that_a_failed_sync_refused_is_not_served_under_a_weak_policy() {
    // With 150 bytes, the second record of the turn begins a segment.
    for (config, last) in [
        ("segment.bytes=9000", "TRIM a 1"),
        ("segment.bytes=150", "TRIM a 1"),
        ("flush.messages=3", "PING"),
    ] {
        for (kind, skip) in
            (0..12).flat_map(|n| [(FaultKind::NoSpaceAtSync, n), (FaultKind::Io, n)])
        {
            let sim = Sim::new(0);
            sim.settings.borrow_mut().fsync = FsyncPolicy::Never;
            run(&sim, async move |sim| {
                let mut client = sim.connect("script").await;
                client
                    .must(&format!("CREATE a record.version=2 {config}"))
                    .await;
                client.must("PUT a first").await;
                fail_next_sync(&sim, kind, skip);
                let put = format!("PUT a {}", "x".repeat(20));
                client.send_line(&format!("{put}\n{put}\n{last}"));
                let mut end = 1;
                for _ in 0..2 {
                    end += i64::from(client.read_ok().await.is_ok());
                }
                sim.disk.borrow_mut().end_faults();
                sim.sleep(3000).await;
                let mut reader = sim.connect("script").await;
                let row = reader.listing("OFFSETS a/0").await.unwrap().remove(0);
                let latest = row.split_whitespace().nth(2).unwrap();
                assert_eq!(latest, end.to_string(), "{config} {kind:?} {skip}");
            });
        }
    }
}

#[test]
fn a_batch_across_segments_is_refused_whole_if_only_the_first_is_synced() {
    for skip in 0..8 {
        let sim = Sim::new(0);
        sim.settings.borrow_mut().fsync = FsyncPolicy::Never;
        run(&sim, async move |sim| {
            let mut client = sim.connect("script").await;
            client
                .must("CREATE a record.version=2 segment.bytes=150 flush.messages=1")
                .await;
            client.must("PUT a first").await;
            fail_next_sync(&sim, FaultKind::NoSpaceAtSync, skip);
            let message = Message {
                key: None,
                value: Some("x".repeat(40)),
            };
            super::producers::send_unencoded(&client, "a/0", &[message.clone(), message]);
            let end = if client.read_ok().await.is_ok() { 3 } else { 1 };
            sim.disk.borrow_mut().end_faults();
            sim.sleep(3000).await;
            assert_eq!(
                client.command("PUT a last").await.unwrap()[1],
                end,
                "{skip}"
            );
        });
    }
}

#[test]
fn a_log_reopens_after_retention_has_taken_the_segment_of_its_last_record() {
    let sim = Sim::new(0);
    sim.settings.borrow_mut().fsync = FsyncPolicy::Never;
    sim.configure("log.initial.task.delay.ms", "100");
    sim.configure("log.retention.check.interval.ms", "900");
    run(&sim, async |sim| {
        let mut client = sim.connect("script").await;
        client
            .must("CREATE a record.version=2 retention.ms=2000")
            .await;
        client.must("PUT a first").await;
        client.must("SYNC").await;
        sim.sleep(5000).await;
        let segment = Path::new("/data/a-0/00000000000000000000.log");
        assert!(!sim.disk.borrow().files.exists(segment).unwrap());
        client.must("ALTER a flush.messages=1").await;
        fail_next_sync(&sim, FaultKind::NoSpaceAtSync, 0);
        client.command("PUT a refused").await.unwrap_err();
        sim.sleep(3000).await;
        assert_eq!(client.command("PUT a last").await.unwrap()[1], 1);
    });
}

#[test]
fn acknowledged_records_are_readable_while_a_log_that_rolled_cannot_reopen() {
    for (skip, later_skip) in (0..6).flat_map(|skip| [(skip, 0), (skip, 1), (skip, 2)]) {
        let sim = Sim::new(0);
        sim.settings.borrow_mut().fsync = FsyncPolicy::Never;
        run(&sim, async move |sim| {
            let mut client = sim.connect("script").await;
            client
                .must("CREATE a record.version=2 segment.bytes=150 flush.messages=1")
                .await;
            client.must("PUT a first").await;
            fail_next_sync(&sim, FaultKind::NoSpaceAtSync, skip);
            client.send_line(&["PUT a later"; 6].join("\n"));
            let mut count = 1;
            for _ in 0..6 {
                count += usize::from(client.read_ok().await.is_ok());
            }
            sim.disk.borrow_mut().end_faults();
            fail_next_sync(&sim, FaultKind::NoSpaceAtSync, later_skip);
            sim.disk.borrow_mut().bursts[0].failures = 100;
            sim.sleep(1500).await;
            assert_eq!(client.listing("READ a 0").await.unwrap().len(), count);
            sim.disk.borrow_mut().end_faults();
            sim.sleep(2000).await;
        });
    }
}

#[test]
fn the_sync_interval_of_a_record_begins_after_a_slow_sync_in_its_turn() {
    for (wait_ms, may_be_lost) in [(0, true), (100, false)] {
        let sim = Sim::new(0);
        sim.settings.borrow_mut().fsync = FsyncPolicy::EveryMs(50);
        run(&sim, async move |sim| {
            let mut client = sim.connect("script").await;
            client.must("CREATE a").await;
            sim.disk.borrow_mut().next_sync_ms = 1500;
            let sent = sim.time();
            client.send_line("ALTER a retention.bytes=9000\nPUT a value");
            client.read_ok().await.unwrap();
            client.read_ok().await.unwrap();
            let acknowledged = client.written_at;
            assert!(sim.time_of(acknowledged) < sent + 50 && sim.time() >= sent + 1500);
            sim.sleep(wait_ms).await;
            client.must("PING").await;
            sim.crash(Crash::PowerCut(0));
            assert_eq!(sim.may_be_lost(acknowledged, sim.step()), may_be_lost);
        });
    }
}

#[test]
fn a_record_that_a_failed_sync_refused_has_left_the_files_before_the_response() {
    let segments = |sim: &Sim| {
        let entries = sim.disk.borrow().files.read_dir(Path::new("/data/a-0"));
        crate::storage::names::log_sizes(&entries.unwrap())
    };
    // The first operation of an append is its write. With 150 bytes, the record begins a segment.
    for (policy, size, kind, skip) in [
        (FsyncPolicy::Always, 9000, FaultKind::Io, 1),
        (FsyncPolicy::Always, 9000, FaultKind::NoSpaceAtSync, 0),
        (FsyncPolicy::Never, 9000, FaultKind::Io, 1),
        (FsyncPolicy::Never, 150, FaultKind::NoSpaceAtSync, 1),
    ] {
        let sim = Sim::new(0);
        sim.settings.borrow_mut().fsync = policy;
        run(&sim, async move |sim| {
            let mut client = sim.connect("script").await;
            let configs = format!("record.version=2 flush.messages=1 segment.bytes={size}");
            client.must(&format!("CREATE a {configs}")).await;
            let put = format!("PUT a {}", "x".repeat(80));
            client.must(&put).await;
            let before: u64 = segments(&sim).values().sum();
            fail_next_sync(&sim, kind, skip);
            if size == 9000 {
                // The truncation must not wait for the directory's sync, which fails too.
                fail_next_sync(&sim, FaultKind::Io, 1);
            }
            client.command(&put).await.unwrap_err();
            sim.disk.borrow_mut().end_faults();
            let after: u64 = segments(&sim).values().sum();
            assert_eq!(after, before, "{policy} {size} {kind:?}");
            let described = client.listing("DESCRIBE a").await.unwrap();
            let reported = described.last().unwrap().split('\t').nth(4).unwrap();
            assert_eq!(reported, before.to_string(), "{policy} {size} {kind:?}");
            assert_eq!(client.listing("READ a 0").await.unwrap().len(), 1);
            sim.crash(Crash::Kill);
            let mut client = sim.connect("script").await;
            assert_eq!(client.command(&put).await.unwrap()[1], 1);
        });
    }
}

#[test]
fn a_log_reopens_after_a_failed_rollback_has_removed_its_active_segment() {
    for policy in [FsyncPolicy::Never, FsyncPolicy::Always] {
        for skip in 0..16 {
            let sim = Sim::new(0);
            sim.settings.borrow_mut().fsync = policy;
            run(&sim, async move |sim| {
                let mut client = sim.connect("script").await;
                client
                    .must("CREATE a record.version=2 segment.bytes=150")
                    .await;
                let value = "x".repeat(80);
                client.must(&format!("PUT a {value}")).await;
                // The batch begins with a roll. Its write fails, and then the sync of its rollback.
                fail_next_sync(&sim, FaultKind::NoSpace, skip);
                fail_next_sync(&sim, FaultKind::NoSpaceAtSync, 0);
                let record = [
                    &(-1_i32).to_be_bytes(),
                    &80_i32.to_be_bytes(),
                    value.as_bytes(),
                ]
                .concat();
                client.send(&[b"BATCH a 2 176\n", &record[..], &record[..], b"\n"].concat());
                let next = if client.read_ok().await.is_ok() { 3 } else { 1 };
                sim.disk.borrow_mut().bursts.clear();
                sim.sleep(3000).await;
                let put = client.command("PUT a last").await.unwrap();
                assert_eq!(put[1], next, "{policy} {skip}");
            });
        }
    }
}
