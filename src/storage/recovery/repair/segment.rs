//! Scans one segment for a repair.

use std::io;
use std::ops::Range;
use std::path::Path;

use super::{INTERVAL_BYTES, SegmentPlan};
use crate::format::{DecodeError, LAYOUT_BYTES, Layout};
use crate::fs::{Fs, OpenMode};
use crate::storage::names::segment_file;
use crate::storage::segment::SealedName;
use crate::storage::segment::index_rows::{SCAN_CHUNK_BYTES, read_rows};
use crate::storage::segment::log_end::LogEnd;
use crate::storage::segment::offset_index::OffsetRows;
use crate::storage::segment::sealed::SealedFiles;
use crate::storage::segment::walk::{Bounds, Step, Stretch, Walk, detect_bounds};
use crate::storage::segment::window::Window;
use crate::storage::verify::{Depth, Verdict, Verifier};

impl SegmentPlan {
    /// Reads the segment that may hold `offsets`. The log's offsets below `floor` were durable.
    pub(super) fn scan<F: Fs>(
        fs: &F,
        dir: &Path,
        offsets: Range<i64>,
        size: u64,
        floor: i64,
    ) -> io::Result<Self> {
        let (base, upper) = (offsets.start, offsets.end);
        let rows = read_rows::<F>(fs, &segment_file(dir, base, "index"))?;
        let log = fs.open(&segment_file(dir, base, "log"), OpenMode::Read)?;
        let mut window = Window::new(&log, size, SCAN_CHUNK_BYTES, Vec::new());
        let mut plan = Self {
            base,
            upper,
            size,
            end: base,
            ..Self::default()
        };
        let log_end = (upper == i64::MAX).then(|| LogEnd::read(fs, dir, base, floor));
        let bounds = detect_bounds(&mut window, base, upper, &rows)?;
        match bounds {
            Some(bounds) => plan.find_damage(&mut window, &rows, bounds, log_end.flatten())?,
            None if size == 0 => {}
            // Nothing in the file looks like an entry.
            None => plan.damaged.push(Stretch {
                position: 0,
                offset: base,
                next_offset: upper,
                next_position: size,
                error: DecodeError::Incomplete(LAYOUT_BYTES as u64),
            }),
        }
        // Kafka leaves the index of a short segment empty, and the broker fills it silently.
        let may_lack_index = rows.is_empty() && bounds.is_some_and(|it| it.layout == Layout::V3);
        // The last segment becomes sealed if the log continues at `floor`.
        let is_sealed = upper < i64::MAX || plan.end < floor;
        plan.indexes_are_wrong = is_sealed
            && size > 0
            && !may_lack_index
            // The whole log has just been read, so an error comes from an index.
            && !matches!(SealedFiles::open_checked(fs, &plan.name(dir)), Ok(Some(_)));
        Ok(plan)
    }

    /// Walks the whole segment, and sets `damaged`, `end` and `overlaps`. A wrong leader epoch is
    /// not damage here, because it loses no record: `backup/repair` corrects it in place.
    fn find_damage(
        &mut self,
        window: &mut Window<'_>,
        rows: &dyn OffsetRows,
        bounds: Bounds,
        log_end: Option<LogEnd>,
    ) -> io::Result<()> {
        let mut walk = Walk::new(bounds, 0, self.base).with_log_end(log_end);
        let mut verifier = Verifier::new(bounds.layout, Depth::Records);
        loop {
            match walk.step(window, rows)? {
                Step::Entry { position, head } => match verifier.check(window, position, &head)? {
                    Verdict::Record | Verdict::Batch(_) => self.end = head.last_offset + 1,
                    Verdict::Undecodable(bad) => self.damaged.push(bad),
                },
                Step::Damage(bad) => {
                    // Only the end of a segment can overlap the next. Bytes that an intact entry
                    // follows are a stray write, whatever offsets they have.
                    if bad.next_position == window.limit() && self.upper < i64::MAX {
                        self.overlaps = reaches_next_segment(window, rows, bounds, &bad)?;
                    }
                    self.damaged.push(bad);
                }
                Step::End => return Ok(()),
            }
        }
    }

    /// The offsets between the segment's last intact or damaged entry and the next segment, as an
    /// element of [`PartitionPlan::gaps`](super::PartitionPlan::gaps).
    pub(super) fn gap_after(&self) -> Option<(i64, i64, i64)> {
        let damage_end = self.damaged.last().map_or(self.base, |bad| bad.next_offset);
        let end = self.end.max(damage_end);
        (self.upper < i64::MAX && end < self.upper).then_some((self.base, end, self.upper))
    }

    pub(super) fn name<'n>(&self, dir: &'n Path) -> SealedName<'n> {
        SealedName {
            dir,
            base: self.base,
            upper: self.upper,
            size: self.size,
            interval: INTERVAL_BYTES,
        }
    }
}

/// Whether `bad` holds entries that are rejected only because their offsets belong to the next
/// segment. It walks them again without the upper bound. The offset of a damaged entry is ignored.
fn reaches_next_segment(
    window: &mut Window<'_>,
    rows: &dyn OffsetRows,
    bounds: Bounds,
    bad: &Stretch,
) -> io::Result<bool> {
    let unbounded = Bounds::open_ended(bounds.base, bounds.layout);
    let mut walk = Walk::new(unbounded, bad.position, bad.offset);
    let mut follows_intact = true;
    loop {
        let expected = walk.expected();
        match walk.step(window, rows)? {
            Step::Entry { head, .. } => {
                let is_offset_credible = match bounds.layout {
                    // No checksum covers the offset, so it must continue an intact entry's.
                    Layout::V1 | Layout::V3 => follows_intact && head.first_offset == expected,
                    Layout::V2 => true,
                };
                if is_offset_credible && head.first_offset >= bounds.upper {
                    return Ok(true);
                }
                follows_intact = true;
            }
            Step::Damage(_) => follows_intact = false,
            Step::End => return Ok(false),
        }
    }
}
