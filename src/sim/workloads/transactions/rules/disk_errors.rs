//! Scenarios in which each sync in turn fails.

use super::super::client::{FIRST, SECOND, committed};
use super::{Scene, run};
use crate::fs::fault::FaultKind;
use crate::record::TxnOutcome::Commit;
use crate::sim::disk::Burst;
use crate::sim::world::Crash;
use crate::storage::FsyncPolicy;

impl Scene {
    fn fail_sync_after(&self, skip: u32) {
        self.sim.disk.borrow_mut().bursts.push_back(Burst {
            kind: FaultKind::NoSpaceAtSync,
            includes_reads: false,
            skip,
            failures: 1,
        });
    }

    /// Returns whether the sync has failed; otherwise it no longer will.
    fn end_failure(&self) -> bool {
        self.sim.disk.borrow_mut().bursts.pop_front().is_none()
    }
}

#[test]
fn an_acknowledged_commit_or_deletion_survives_a_failed_write_of_the_transaction_state() {
    for (line, expected) in [("COMMIT a txn/0 0", Some(0)), ("FORGET a", None)] {
        for is_before_commit in [true, false] {
            run(async move |s| {
                for skip in 0.. {
                    s.send(FIRST, "x").await;
                    s.pipeline("COMMIT a txn/0 1").await;
                    s.producer.stage(&mut s.kafka, 1).await.unwrap();
                    s.fail_sync_after(skip);
                    let is_ended = !is_before_commit && s.end(Commit).await.is_ok();
                    let is_acknowledged = s.pipeline(line).await == "OK";
                    let has_failed = s.end_failure();
                    s.restart(None).await;
                    if !is_ended {
                        s.end(Commit).await.unwrap();
                    }
                    if is_acknowledged {
                        assert_eq!(
                            committed(&mut s.text, "a").await,
                            expected,
                            "{line}, sync {skip}"
                        );
                    }
                    if !has_failed {
                        assert!(is_acknowledged && skip > 1);
                        break;
                    }
                }
            });
        }
    }
}

#[test]
fn a_failed_sync_at_startup_does_not_tear_the_open_transaction() {
    run(async |s| {
        for skip in 0.. {
            s.send(FIRST, "").await;
            s.end(Commit).await.unwrap();
            // In protocol 2 the batch is stored, while the last durable state is still the previous decision.
            s.fail_sync_after(0);
            let is_sent = s.producer.send(&mut s.kafka, SECOND, "x").await.is_ok();
            s.sim.crash(Crash::PowerCut(1));
            s.fail_sync_after(skip);
            s.sim.connect("text").await.command("PING").await.unwrap();
            let has_failed = s.end_failure();
            s.restart(None).await;
            if !is_sent {
                s.send(SECOND, "x").await;
            }
            s.send(FIRST, "x").await;
            s.end(Commit).await.unwrap();
            for partition in [FIRST, SECOND] {
                assert_eq!(
                    s.values(partition).await.len(),
                    skip as usize + 1,
                    "sync {skip}"
                );
            }
            if !has_failed {
                break;
            }
        }
    });
}

#[test]
fn a_commit_under_never_stays_whole_if_the_syncs_of_flush_messages_fail() {
    for (skip, failures) in (0..6).flat_map(|skip| [(skip, 1), (skip, 2), (skip, 4)]) {
        for own in ["1", "1000"] {
            run(async move |s| {
                s.sim.settings.borrow_mut().fsync = FsyncPolicy::Never;
                s.sim.configure("flush.messages", "1");
                s.restart(None).await;
                s.pipeline(&format!("ALTER txn flush.messages={own}\nCOMMIT a txn/0 0"))
                    .await;
                s.send(FIRST, "x").await;
                s.send(SECOND, "x").await;
                s.producer.stage(&mut s.kafka, 1).await.unwrap();
                s.fail_sync_after(skip);
                s.sim.disk.borrow_mut().bursts[0].failures = failures;
                let is_committed = s.end(Commit).await.is_ok();
                s.end_failure();
                s.sim.sleep(10_000).await;
                let outputs = [s.values(FIRST).await.len(), s.values(SECOND).await.len()];
                let input = usize::from(committed(&mut s.text, "a").await == Some(1));
                let case = format!("sync {skip}, {failures} failures, flush.messages={own}");
                assert_eq!(outputs, [input; 2], "{case}");
                assert!(input == 1 || !is_committed, "{case}");
            });
        }
    }
}

#[test]
fn a_commit_under_never_reports_its_outcome_if_a_roll_of_the_state_log_fails() {
    for skip in 0..20 {
        run(async move |s| {
            s.sim.settings.borrow_mut().fsync = FsyncPolicy::Never;
            s.sim.disk.borrow_mut().background_polls = Some(1000);
            s.sim.configure("log.roll.ms", "1");
            s.restart(None).await;
            let lines = "ALTER txn segment.ms=1000000\nCOMMIT a txn/0 0";
            assert_eq!(s.pipeline(lines).await, "OK OK");
            // So many sealed segments wait for their sync that each further roll syncs the oldest.
            for _ in 0..6 {
                s.send(FIRST, "").await;
                s.sim.advance(2);
                s.end(Commit).await.unwrap();
            }
            s.send(FIRST, "x").await;
            s.send(SECOND, "x").await;
            s.producer.stage(&mut s.kafka, 1).await.unwrap();
            s.sim.advance(2);
            s.fail_sync_after(skip);
            // On a full disk, the append itself would fail.
            s.sim.disk.borrow_mut().bursts[0].kind = FaultKind::Io;
            let is_committed = s.end(Commit).await.is_ok();
            assert!(s.end_failure(), "operation {skip} was not reached");
            s.sim.crash(Crash::Kill);
            (s.kafka, s.text) = (s.sim.connect("kafka").await, s.sim.connect("text").await);
            s.sim.sleep(2000).await;
            let outputs = [s.values(FIRST).await.len(), s.values(SECOND).await.len()];
            let input = usize::from(committed(&mut s.text, "a").await == Some(1));
            assert_eq!(outputs, [input; 2], "operation {skip}");
            let is_committed = is_committed || s.end(Commit).await.is_ok();
            assert_eq!(is_committed, input == 1, "operation {skip}");
        });
    }
}
