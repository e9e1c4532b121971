//! Finds another point to restore, after the selected one has turned out to be unusable.

use std::collections::{HashMap, HashSet};
use std::io;

use crate::backup::continuous::format::blocks::{self, Block, Sha256, if_usable};
use crate::backup::continuous::format::catalog::{Catalog, DatedCopy};
use crate::backup::continuous::format::damage;
use crate::backup::continuous::format::extent::{Extent, Source, read_list};
use crate::backup::continuous::format::manifest::Manifest;
use crate::backup::continuous::format::point::{Header, exact_time};
use crate::backup::continuous::format::snapshot::{Limit, Snapshot};
use crate::backup::files::{is_index, log_base};
use crate::backup::objects::ObjectStore;

pub(crate) struct Advisor<'a> {
    store: &'a dyn ObjectStore,
    catalog: &'a Catalog,
    present: HashSet<Sha256>,
    /// Whether all blocks of a list are present.
    lists: HashMap<Block, bool>,
}

impl<'a> Advisor<'a> {
    pub(crate) fn new(
        store: &'a dyn ObjectStore,
        catalog: &'a Catalog,
        bad_blocks: &HashSet<Sha256>,
    ) -> io::Result<Self> {
        let mut present = blocks::list(store)?;
        present.retain(|hash| !bad_blocks.contains(hash));
        Ok(Self {
            store,
            catalog,
            present,
            lists: HashMap::new(),
        })
    }

    /// Names the newest point that restores, up to this copy and time.
    pub(crate) fn earlier(
        &mut self,
        selected: &DatedCopy,
        at_ms: i64,
        allow_damage: bool,
    ) -> io::Result<Option<String>> {
        let mut damaged = None;
        for copy in self
            .catalog
            .copies
            .iter()
            .rev()
            .skip_while(|copy| copy.name != selected.name)
        {
            let usable = self.usable_times(copy, at_ms)?;
            damaged = damaged.or(usable.advice(self.catalog, copy));
            if allow_damage && damaged.is_some() {
                break;
            }
            if let Some(time) = usable.intact_ms {
                return Ok(Some(advice(self.catalog, copy, time, "usable")));
            }
        }
        Ok(damaged)
    }

    /// The same from this copy on.
    pub(crate) fn later(&mut self, selected: &DatedCopy) -> io::Result<Option<String>> {
        for copy in self
            .catalog
            .copies
            .iter()
            .rev()
            .take_while(|copy| copy.number >= selected.number)
        {
            if let Some(advice) = self
                .usable_times(copy, i64::MAX)?
                .advice(self.catalog, copy)
            {
                return Ok(Some(format!("only later states are left; {advice}")));
            }
        }
        Ok(None)
    }

    fn usable_times(&mut self, copy: &DatedCopy, time_ms: i64) -> io::Result<UsableTimes> {
        let mut limit = Limit {
            number: copy.last(),
            time_ms,
        };
        let mut usable = UsableTimes::default();
        for start in limit.starts(copy) {
            let snapshot = if_usable(Snapshot::begin(self.store, copy, &[start]))?;
            let Some(mut snapshot) = snapshot.filter(|found| found.header.time_ms <= time_ms)
            else {
                continue;
            };
            let (first, mut incomplete) = (snapshot.header.number, HashSet::new());
            for path in snapshot.manifest.entries.keys() {
                self.update(&mut incomplete, &snapshot.manifest, path)?;
            }
            // An old block is missing from days of points, which are not worth reading.
            if usable.note(&snapshot.header, &incomplete) || limit.number == copy.last() {
                if_usable(snapshot.advance(copy, limit, &mut |point, manifest| {
                    for path in point
                        .changed
                        .iter()
                        .map(|change| &change.path)
                        .chain(&point.removed)
                    {
                        self.update(&mut incomplete, manifest, path)?;
                    }
                    usable.note(&point.header, &incomplete);
                    Ok(())
                }))?;
            }
            if usable.intact_ms.is_some() {
                break;
            }
            limit.number = first.saturating_sub(1);
        }
        Ok(usable)
    }

    fn update(
        &mut self,
        incomplete: &mut HashSet<String>,
        manifest: &Manifest,
        path: &str,
    ) -> io::Result<()> {
        incomplete.remove(path);
        for extent in manifest
            .entries
            .get(path)
            .iter()
            .flat_map(|entry| &entry.extents)
        {
            if !self.has(extent)? {
                incomplete.insert(path.to_owned());
            }
        }
        Ok(())
    }

    fn has(&mut self, extent: &Extent) -> io::Result<bool> {
        let is_present = |extent: &Extent| {
            extent
                .source
                .block()
                .is_none_or(|block| self.present.contains(&block.hash))
        };
        let Source::List(list) = extent.source else {
            return Ok(is_present(extent));
        };
        if let Some(&known) = self.lists.get(&list) {
            return Ok(known);
        }
        let extents = if_usable(read_list(self.store, list))?;
        let is_complete = extents.is_some_and(|extents| extents.iter().all(is_present));
        self.lists.insert(list, is_complete);
        Ok(is_complete)
    }
}

/// The newest points of a copy that restore without and with `--allow-damage`.
#[derive(Default, Clone, Copy, PartialEq)]
struct UsableTimes {
    intact_ms: Option<i64>,
    repairable_ms: Option<i64>,
}

impl UsableTimes {
    /// Returns whether this point is better than the known ones.
    fn note(&mut self, header: &Header, incomplete: &HashSet<String>) -> bool {
        let (before, time_ms) = (*self, header.time_ms);
        if incomplete.is_empty() && damage::is_intact(header) {
            self.intact_ms = self.intact_ms.max(Some(time_ms));
        }
        if incomplete.iter().all(|file| is_repairable(file)) {
            self.repairable_ms = self.repairable_ms.max(Some(time_ms));
        }
        *self != before
    }

    /// Names the newer of the two.
    fn advice(&self, catalog: &Catalog, copy: &DatedCopy) -> Option<String> {
        let is_intact = self.intact_ms == self.repairable_ms;
        let kind = if is_intact { "usable" } else { "partly usable" };
        Some(advice(catalog, copy, self.repairable_ms?, kind))
    }
}

fn advice(catalog: &Catalog, copy: &DatedCopy, time_ms: i64, kind: &str) -> String {
    format!(
        "the newest {kind} state is in the copy {} at {}, and lacks all later records; \
         `{}` shows the copies",
        copy.name,
        exact_time(time_ms),
        catalog.list_command
    )
}

pub(crate) fn is_repairable(file: &str) -> bool {
    log_base(file).is_some() || is_index(file)
}
