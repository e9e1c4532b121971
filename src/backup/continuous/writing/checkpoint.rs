//! Writes checkpoints in the background. A restore begins at one, and skips all earlier points.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::merge;
use super::packing::Packer;
use super::uploader::{Priority, Uploader};
use super::waste::Waste;
use crate::backup::continuous::format::blocks::{BLOCK_BYTES, Block};
use crate::backup::continuous::format::ledger::Needed;
use crate::backup::continuous::format::manifest::Manifest;
use crate::backup::continuous::format::point::{Checkpoint, Header, Point};
use crate::backup::continuous::parallel::Task;

/// A checkpoint is due after so many points, or so many bytes of them.
const POINTS_MAX: u64 = if cfg!(test) { 4 } else { 256 };
const POINT_BYTES_MAX: u64 = BLOCK_BYTES / 4;

/// About what a change adds to a compressed point.
const CHANGE_BYTES: u64 = 64;

/// A failure is reported if it repeats so often.
const FAILURES_REPORTED: u32 = 3;

/// The checkpoints of the copy that is being written.
#[derive(Default)]
pub(crate) struct Checkpoints {
    /// What the copy needs, apart from the uploads of a running checkpoint.
    pub(crate) needed: Needed,
    /// The latest one that the store has confirmed.
    pub(crate) stored: Option<Checkpoint>,
    running: Option<Task<io::Result<Outcome>>>,
    /// The points after that of the running checkpoint.
    later: Vec<Point>,
    /// These two describe the points since the latest attempt began.
    points: u64,
    bytes: u64,
    waste: Waste,
    failures: u32,
    error: Option<io::Error>,
}

struct Outcome {
    ledger: Option<Block>,
    /// After an error, the checkpoint may still arrive, so its ledger counts in any case.
    stored: io::Result<(Checkpoint, Manifest, Waste)>,
}

impl Checkpoints {
    pub(crate) fn note(&mut self, point: Point) {
        self.needed.add_point(&point);
        let inline = point.extents().filter(|extent| extent.is_inline());
        self.points += 1;
        self.bytes += inline.map(|extent| extent.bytes).sum::<u64>();
        self.bytes += CHANGE_BYTES * point.changed.len() as u64;
        self.waste.download_max += named_bytes(&point);
        if self.running.is_some() {
            self.later.push(point);
        }
    }

    /// `header` and `manifest` are those of the latest point, which the store must have confirmed.
    pub(crate) fn start_if_due(
        &mut self,
        root: &Path,
        uploader: &Arc<Uploader>,
        header: Header,
        manifest: &Manifest,
    ) {
        // Each attempt needs a point of its own, because no other bytes may get its name.
        if self.running.is_some() || self.points == 0 {
            return;
        }
        let is_due = if self.failures > 0 {
            self.points >= POINTS_MAX.min(2_u64.saturating_pow(self.failures - 1))
        } else {
            self.stored.is_none()
                || self.points >= POINTS_MAX
                || self.bytes >= POINT_BYTES_MAX
                || self.waste.needs_checkpoint(manifest)
        };
        if !is_due {
            return;
        }
        (self.points, self.bytes) = (0, 0);
        let attempt = Attempt {
            root: root.to_owned(),
            uploader: Arc::clone(uploader),
            header,
            manifest: manifest.clone(),
            needed: self.needed.clone(),
            waste: self.waste.clone(),
            is_first: self.stored.is_none(),
        };
        match Task::spawn(|is_cancelled| attempt.run(Priority::Background(is_cancelled))) {
            Ok(task) => self.running = Some(task),
            Err(error) => self.fail(error),
        }
    }

    /// If a checkpoint has ended, or `waits` is set, gives `manifest` the extents that a restore
    /// now finds.
    pub(crate) fn collect(&mut self, manifest: &mut Manifest, waits: bool) {
        if let Some(task) = self.running.take_if(|task| waits || task.is_finished()) {
            let later = std::mem::take(&mut self.later);
            match task.join().and_then(|outcome| self.adopt(outcome, &later)) {
                Ok(merged) => (*manifest, self.failures) = (merged, 0),
                Err(error) => self.fail(error),
            }
        }
    }

    fn adopt(&mut self, outcome: Outcome, later: &[Point]) -> io::Result<Manifest> {
        self.needed = Needed::of_ledger(outcome.ledger);
        for point in later {
            self.needed.add_point(point);
        }
        let (checkpoint, mut manifest, waste) = outcome.stored?;
        later.iter().try_for_each(|point| manifest.apply(point))?;
        self.stored = Some(checkpoint);
        self.waste = waste;
        self.waste.download_max += later.iter().map(named_bytes).sum::<u64>();
        Ok(manifest)
    }

    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// No later checkpoint may follow in this copy, because the running one may still arrive.
    pub(crate) fn cancel(&mut self) {
        self.running = None;
    }

    fn fail(&mut self, error: io::Error) {
        self.failures += 1;
        self.error = Some(error);
    }

    pub(crate) fn lasting_error(&self) -> Option<&io::Error> {
        self.error
            .as_ref()
            .filter(|_| self.failures >= FAILURES_REPORTED)
    }
}

fn named_bytes(point: &Point) -> u64 {
    point.extents().map(|extent| extent.bytes).sum()
}

struct Attempt {
    root: PathBuf,
    uploader: Arc<Uploader>,
    header: Header,
    manifest: Manifest,
    needed: Needed,
    waste: Waste,
    is_first: bool,
}

impl Attempt {
    fn run(self, priority: Priority<'_>) -> io::Result<Outcome> {
        let (uploader, mut needed, mut waste) = (&*self.uploader, self.needed, self.waste);
        let packer = Packer {
            uploader,
            priority,
            inline_bytes_max: 0,
        };
        let (mut manifest, merged_bytes) = merge::merge_extents(
            &self.manifest,
            &self.root,
            self.is_first,
            packer,
            &mut needed,
        )?;
        drop(self.manifest);
        waste.download_max += merged_bytes;
        if self.is_first || waste.exceeds_limit(&manifest) {
            waste = Waste::count(&manifest, packer)?;
        }
        waste.reduce(&mut manifest, &self.root, packer, &mut needed)?;
        manifest = merge::make_lists(&manifest, packer, &mut needed)?;
        let ledger = needed.store(uploader)?;
        let checkpoint = Checkpoint {
            number: self.header.number,
            time_ms: self.header.time_ms,
        };
        let key = checkpoint.key(&self.header.copy);
        let (object, _) = manifest
            .describe(Header {
                ledger,
                ..self.header
            })
            .encode()?;
        let put = |_| {
            // The machine may have been resumed from a snapshot.
            if uploader.store.has_other(&key, &object)? {
                return Err(io::Error::other(format!("{key} already exists")));
            }
            uploader.store.put(&key, &object)
        };
        let stored = uploader.schedule(&[object.len() as u64], priority, &put);
        Ok(Outcome {
            ledger,
            stored: stored.map(|()| (checkpoint, manifest, waste)),
        })
    }
}
