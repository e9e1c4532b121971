//! Finds a restore that the backup has overtaken, such as the leftovers of a rehearsal.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use crate::backup::continuous::format::blocks::if_usable;
use crate::backup::continuous::format::catalog::Catalog;
use crate::backup::continuous::format::manifest::top_directory;
use crate::backup::continuous::format::snapshot::{Limit, Snapshot};
use crate::backup::continuous::identity::{Identity, State};
use crate::backup::files::{if_found, log_base, partition_end};
use crate::backup::objects::ObjectStore;
use crate::storage::data_dir::last_backup::Kind;

/// Whether the directory was restored from what was then the newest point, and has not been
/// started with a backup since.
pub(crate) fn awaits_first_backup(dir: &Path) -> bool {
    let state = State::read(dir);
    state.replaces.is_some()
        && state.replaced_sequence != u64::MAX
        && state.sequence == 0
        && !dir.join(Kind::Continuous.file_name()).exists()
}

/// A partition of which the store has newer records than the restore had.
pub(crate) fn find_newer_records(
    store: &dyn ObjectStore,
    dir: &Path,
) -> io::Result<Option<String>> {
    let (state, catalog) = (State::read(dir), Catalog::read(store)?);
    // A backup process with only read access leaves no trace in the directory.
    let identity = Identity::read(dir)?;
    if catalog
        .copies
        .iter()
        .any(|copy| copy.is_written_by(&identity))
    {
        return Ok(None);
    }
    for copy in catalog
        .branches()
        .iter()
        .filter_map(|name| catalog.find(name))
    {
        if state.restored == Some((copy.name.clone(), copy.last())) {
            continue;
        }
        let newest = Snapshot::best(store, copy, Limit::number(copy.last()))?;
        let is_same_writer = state.replaces.as_ref() == Some(&newest.header.directory_id);
        let order = newest.header.sequence.cmp(&state.replaced_sequence);
        // A restore that has lost records names no point, and may end earlier than its point does.
        let is_accepted_loss = order.is_eq() && state.restored.is_none();
        if is_same_writer && (order.is_lt() || is_accepted_loss) {
            continue;
        }
        let restored = restored_ends(store, &catalog, &state)?;
        for (key, end) in ends(&newest) {
            let own_end = match &restored {
                Some(restored) => restored.get(&key).copied(),
                // This is less exact, because it counts the records of a rehearsal.
                None => if_found(partition_end(&dir.join(&key.0)))?,
            };
            if end > own_end.unwrap_or(0) {
                return Ok(Some(key.0));
            }
        }
    }
    Ok(None)
}

/// The warning for a directory from `--without-store` whose first copy supersedes newer records.
pub(crate) fn describe_superseded(
    store: &dyn ObjectStore,
    dir: &Path,
) -> io::Result<Option<String>> {
    if !State::read(dir).is_restored_without_store {
        return Ok(None);
    }
    let finding = match if_usable(find_newer_records(store, dir))? {
        Some(None) => return Ok(None),
        Some(Some(partition)) => format!(
            "has newer records than this broker serves, for example in {}",
            partition.escape_debug()
        ),
        None => "is damaged, and may have newer records than this broker serves".to_owned(),
    };
    Ok(Some(format!(
        "the data was restored with --without-store, and the store {finding}. New copies \
         supersede them. `{}` shows the earlier copies, which --copy \
         restores into another directory until they expire",
        store.list_command()
    )))
}

/// Log end offsets, by the partition's directory and the checksum of its topic id.
type EndOffsets = BTreeMap<(String, u64), i64>;

/// `None` if the store no longer has the restored point.
fn restored_ends(
    store: &dyn ObjectStore,
    catalog: &Catalog,
    state: &State,
) -> io::Result<Option<EndOffsets>> {
    if let Some((name, number)) = &state.restored
        && let Some(copy) = catalog.find(name).filter(|copy| !copy.is_format_1)
    {
        let snapshot = if_usable(Snapshot::seek(store, copy, Limit::number(*number), None))?;
        return Ok(snapshot.as_ref().map(ends));
    }
    Ok(None)
}

fn ends(snapshot: &Snapshot<'_>) -> EndOffsets {
    let mut ends = EndOffsets::new();
    // A partition's last segment comes last.
    for (path, entry) in &snapshot.manifest.entries {
        if let (Some(dir), Some(base), Some(log)) = (top_directory(path), log_base(path), entry.log)
        {
            ends.insert((dir.to_owned(), log.topic), log.next_offset.max(base));
        }
    }
    ends
}
