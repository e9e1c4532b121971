//! The simulated disk: decides the outcome of each file operation, and tracks what `--fsync` allows to be lost.

use std::collections::VecDeque;
use std::ops::Range;

use super::damage::HiddenFile;
use super::world::{Crash, Sim, Step};
use crate::fs::fault::{FaultKind, Operation};
use crate::fs::mem::MemFs;
use crate::storage::FsyncPolicy;

/// Consecutive failures of file operations.
#[derive(Debug)]
pub(super) struct Burst {
    pub(super) kind: FaultKind,
    pub(super) includes_reads: bool,
    /// Operations that succeed first.
    pub(super) skip: u32,
    pub(super) failures: u32,
}

impl Burst {
    fn affects(&self, operation: Operation) -> bool {
        match self.kind {
            FaultKind::NoDescriptor => matches!(operation, Operation::Open | Operation::Create),
            FaultKind::NoSpaceAtSync => operation == Operation::Sync,
            FaultKind::Io if self.includes_reads => true,
            _ => !operation.is_read(),
        }
    }
}

/// A power cut or failed sync under a policy other than `always`.
pub(super) struct Loss {
    pub(super) at: Step,
    /// When the affected writes were acknowledged. It ends with the next fault-free start.
    pub(super) writes: Range<Step>,
}

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Disk {
    /// What the broker sees at its next start.
    pub(super) files: MemFs,
    pub(super) bursts: VecDeque<Burst>,
    /// A crash after this many more changes.
    pub(super) crash: Option<(u64, Crash)>,
    /// A power cut with this seed between the next early output and its flush.
    pub(super) early_power_cut: Option<u64>,
    pub(super) next_sync_ms: i64,
    /// After the next start, background work begins only when the broker has polled it this often.
    pub(super) background_polls: Option<u32>,
    /// A file that the broker misses until the faults end.
    pub(super) hidden_file: Option<HiddenFile>,
    /// A scenario has damaged a state log, which may keep it offline.
    pub(super) has_damaged_state: bool,
    pub(super) has_failed: bool,
    /// This process has met a fault other than a full disk, which may need a restart.
    pub(super) is_broken: bool,
    /// [`Self::has_failed`] was true for an earlier process.
    pub(super) had_failed: bool,
    /// A power cut or failed sync has happened since the last start without a fault.
    pub(super) may_have_holes: bool,
    pub(super) losses: Vec<Loss>,
    /// Writes acknowledged before this step are durable.
    durable_before: Step,
}

impl Sim {
    /// Called before each file operation of the broker.
    pub(super) fn file_operation(&self, operation: Operation) -> Option<FaultKind> {
        if !self.up.get() {
            return None;
        }
        let mut disk = self.disk.borrow_mut();
        if let Some((left, crash)) = disk.crash.filter(|_| !operation.is_read()) {
            disk.crash = left.checked_sub(1).map(|left| (left, crash));
            if left == 0 {
                drop(disk);
                self.crash(crash);
                return None;
            }
        }
        if operation == Operation::Sync {
            self.advance(std::mem::take(&mut disk.next_sync_ms));
        }
        let burst = disk
            .bursts
            .front_mut()
            .filter(|burst| burst.affects(operation))?;
        if burst.skip > 0 {
            burst.skip -= 1;
            return None;
        }
        let kind = burst.kind;
        burst.failures -= 1;
        disk.bursts.pop_front_if(|burst| burst.failures == 0);
        drop(disk);
        self.trace(format_args!("FAULT {operation:?} {kind:?}"));
        self.sometimes("failed read", operation.is_read());
        if !matches!(kind, FaultKind::Short(_)) {
            self.disk.borrow_mut().has_failed = true;
            self.disk.borrow_mut().is_broken |=
                !matches!(kind, FaultKind::NoSpace | FaultKind::NoSpaceAtSync);
            if self.sometimes("failed sync", operation == Operation::Sync) {
                self.allow_loss();
            }
        }
        Some(kind)
    }

    /// Ends the broker now; it restarts by itself. The rest of its turn reaches neither the disk nor a client.
    pub(super) fn crash(&self, crash: Crash) {
        self.trace(format_args!("CRASH {crash:?}"));
        self.up.set(false);
        if self.sometimes("power cut", crash != Crash::Kill) {
            self.allow_loss();
        }
        let files = &mut self.disk.borrow_mut().files;
        *files = match crash {
            Crash::Kill => files.kill(),
            Crash::PowerCut(seed) => {
                let mut rng = fastrand::Rng::with_seed(seed);
                files.crash(&mut |n| rng.u64(..n))
            }
        };
    }

    pub(super) fn allow_loss(&self) {
        self.disk.borrow_mut().may_have_holes = true;
        if self.settings.borrow().fsync != FsyncPolicy::Always {
            let mut disk = self.disk.borrow_mut();
            let writes = disk.durable_before..Step::MAX;
            if disk
                .losses
                .last()
                .is_none_or(|last| last.writes.end != Step::MAX)
            {
                disk.losses.push(Loss {
                    at: self.step(),
                    writes,
                });
            }
        }
    }

    /// The broker has promised that writes acknowledged before `step` are durable.
    pub(super) fn mark_durable(&self, step: Step) {
        let mut disk = self.disk.borrow_mut();
        disk.durable_before = disk.durable_before.max(step);
    }

    /// A start without faults makes everything durable that it finds.
    pub(super) fn mark_recovered(&self) {
        let next = self.step() + 1;
        self.mark_durable(next);
        self.disk.borrow_mut().may_have_holes = false;
        if let Some(loss) = self.disk.borrow_mut().losses.last_mut() {
            loss.writes.end = loss.writes.end.min(next);
        }
    }
}

impl Disk {
    pub(super) fn end_faults(&mut self) {
        self.bursts.clear();
        self.early_power_cut = None;
        (self.crash, self.next_sync_ms) = (None, 0);
        if let Some(file) = self.hidden_file.take() {
            file.restore(&self.files);
        }
    }
}
