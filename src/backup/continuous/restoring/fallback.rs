//! Recovers what a lost block held, if a checkpoint made that block: the points before the
//! checkpoint have the same bytes elsewhere.

use std::io;
use std::path::Path;

use super::replay::{self, Hole};
use crate::backup::continuous::format::blocks::{BLOCK_BYTES, if_usable, to_usize};
use crate::backup::continuous::format::catalog::DatedCopy;
use crate::backup::continuous::format::extent::{self, Extent, positioned};
use crate::backup::continuous::format::snapshot::{Limit, Snapshot};
use crate::backup::objects::ObjectStore;

/// Fills holes in the files of the point at `limit`, and returns those that remain.
pub(crate) fn fill(
    store: &dyn ObjectStore,
    copy: &DatedCopy,
    limit: Limit,
    dir: &Path,
    mut holes: Vec<Hole>,
) -> io::Result<Vec<Hole>> {
    let (mut remaining, mut newer) = (Vec::new(), None);
    if !holes.is_empty()
        && let Some(first) = if_usable(Snapshot::begin(store, copy, &[None]))?
    {
        (remaining, holes) = split(store, &first, holes)?;
    }
    for start in limit.starts(copy) {
        if holes.is_empty() {
            break;
        }
        let Some(mut snapshot) = if_usable(Snapshot::begin(store, copy, &[start]))? else {
            continue;
        };
        let (older, added) = split(store, &snapshot, holes)?;
        holes = older;
        // The next newer start had these extents. This reaches its point without it.
        let is_at_newer = match newer.replace(snapshot.header.number) {
            Some(number) if !added.is_empty() => {
                if_usable(snapshot.advance(copy, Limit::number(number), &mut |_, _| Ok(())))?
                    .is_some()
            }
            _ => false,
        };
        for hole in added {
            if !is_at_newer || if_usable(copy_range(&snapshot, &hole, dir))?.is_none() {
                remaining.push(hole);
            }
        }
    }
    remaining.append(&mut holes);
    Ok(remaining)
}

/// The holes whose extent the snapshot has in the same place, and the others.
fn split(
    store: &dyn ObjectStore,
    snapshot: &Snapshot<'_>,
    holes: Vec<Hole>,
) -> io::Result<(Vec<Hole>, Vec<Hole>)> {
    let (mut shared, mut others) = (Vec::new(), Vec::new());
    let (mut path, mut extents) = (String::new(), Vec::<Extent>::new());
    for hole in holes {
        if path != hole.path {
            path.clone_from(&hole.path);
            let stored = snapshot
                .manifest
                .entries
                .get(&path)
                .map(|entry| entry.extents.as_slice());
            extents = extent::expand(store, stored.unwrap_or_default())?;
        }
        if positioned(&extents).any(|found| found == (hole.position, &hole.extent)) {
            shared.push(hole);
        } else {
            others.push(hole);
        }
    }
    Ok((shared, others))
}

fn copy_range(snapshot: &Snapshot<'_>, hole: &Hole, dir: &Path) -> io::Result<()> {
    let end = hole.position + hole.extent.bytes;
    for start in (hole.position..end).step_by(to_usize(BLOCK_BYTES)) {
        let content = snapshot.read(&hole.path, start..end.min(start + BLOCK_BYTES))?;
        replay::write(&dir.join(&hole.path), &content, start)?;
    }
    Ok(())
}
