//! Reads the files of one point: a checkpoint, and the points after it.

use std::collections::HashMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::blocks::{Block, is_unusable, unusable};
use super::catalog::{Catalog, DatedCopy};
use super::extent::{self, Extent, Reader};
use super::manifest::Manifest;
use super::point::{Checkpoint, Header, Link, Point, exact_time};
use crate::backup::continuous::parallel::{self, DOWNLOADS};
use crate::backup::continuous::progress;
use crate::backup::objects::ObjectStore;

/// The default is the newest point.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Selection<'a> {
    pub(crate) copy: Option<&'a str>,
    /// The last point up to this time.
    pub(crate) at_ms: Option<i64>,
}

impl Selection<'_> {
    pub(crate) fn find(self, catalog: &Catalog) -> io::Result<&DatedCopy> {
        let list = &catalog.list_command;
        if catalog.is_empty() {
            return Err(io::Error::other(
                "the backup is gone; check the mount, the endpoint and any lifecycle rule",
            ));
        }
        let copies = match (self.copy, catalog.fork()) {
            (Some(name), _) => std::slice::from_ref(catalog.find(name).ok_or_else(|| {
                io::Error::other(format!(
                    "there is no copy {name:?}; `{list}` shows the names"
                ))
            })?),
            (None, Some(fork)) => {
                return Err(io::Error::other(format!(
                    "{fork}. Choose one with restore's --copy NAME; `{list}` shows their times"
                )));
            }
            (None, None) => &catalog.copies,
        };
        let at_ms = self.at_ms.unwrap_or(i64::MAX);
        let copy = copies
            .iter()
            .rfind(|copy| self.at_ms.is_none() || copy.had_begun_at(at_ms));
        copy.ok_or_else(|| {
            io::Error::other(format!(
                "the backup begins after {}; `{list}` shows its times",
                exact_time(at_ms)
            ))
        })
    }
}

/// Selects the last point of a copy that exceeds neither value.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limit {
    pub(crate) number: u64,
    pub(crate) time_ms: i64,
}

impl Limit {
    pub(crate) fn number(number: u64) -> Self {
        Self {
            number,
            time_ms: i64::MAX,
        }
    }

    /// Where a reader may begin, newest first. `None` stands for point 0.
    pub(crate) fn starts(self, copy: &DatedCopy) -> Vec<Option<Checkpoint>> {
        let is_within =
            |found: &Checkpoint| found.number <= self.number && found.time_ms <= self.time_ms;
        let mut starts = vec![None];
        starts.extend(
            copy.checkpoints
                .iter()
                .copied()
                .take_while(is_within)
                .map(Some),
        );
        starts.reverse();
        starts
    }
}

/// Gets each point, and the files after it.
type Visit<'a> = &'a mut dyn FnMut(&Point, &Manifest) -> io::Result<()>;

pub(crate) struct Snapshot<'a> {
    store: &'a dyn ObjectStore,
    reader: Reader<'a>,
    pub(crate) header: Header,
    pub(crate) manifest: Manifest,
    link: Link,
    /// The newest checkpoint that was tried as its start.
    start: Option<Checkpoint>,
    /// Why newer checkpoints were unusable.
    pub(crate) skipped: Vec<io::Error>,
}

impl<'a> Snapshot<'a> {
    /// The newest point of a copy whose description can be read.
    pub(crate) fn open(
        store: &'a dyn ObjectStore,
        catalog: &Catalog,
        name: &str,
    ) -> io::Result<Self> {
        let copy = Selection {
            copy: Some(name),
            at_ms: None,
        }
        .find(catalog)?;
        Self::best(store, copy, Limit::number(copy.last()))
    }

    /// The point that a restore takes by default.
    pub(crate) fn newest(store: &'a dyn ObjectStore, catalog: &Catalog) -> io::Result<Self> {
        let copy = Selection::default().find(catalog)?;
        Self::seek(store, copy, Limit::number(catalog.last_known(copy)), None)
    }

    /// Reads the point at the limit. It continues from `earlier` unless there is a newer checkpoint,
    /// whose merged extents need less memory.
    pub(crate) fn seek(
        store: &'a dyn ObjectStore,
        copy: &DatedCopy,
        limit: Limit,
        earlier: Option<Self>,
    ) -> io::Result<Self> {
        let starts = limit.starts(copy);
        let earlier = earlier.filter(|earlier| {
            earlier.header.copy == copy.name
                && earlier.header.number <= limit.number
                && starts.first() == Some(&earlier.start)
        });
        let mut snapshot = earlier.map_or_else(|| Self::begin(store, copy, &starts), Ok)?;
        snapshot.advance(copy, limit, &mut |_, _| Ok(()))?;
        Ok(snapshot)
    }

    /// Ends before the limit if a point is unusable.
    pub(crate) fn best(
        store: &'a dyn ObjectStore,
        copy: &DatedCopy,
        limit: Limit,
    ) -> io::Result<Self> {
        let mut snapshot = Self::begin(store, copy, &limit.starts(copy))?;
        super::blocks::if_usable(snapshot.advance(copy, limit, &mut |_, _| Ok(())))?;
        Ok(snapshot)
    }

    /// Reads the first of these starts that is usable.
    pub(crate) fn begin(
        store: &'a dyn ObjectStore,
        copy: &DatedCopy,
        starts: &[Option<Checkpoint>],
    ) -> io::Result<Self> {
        let mut skipped = Vec::new();
        for &start in starts {
            let read = match start {
                Some(checkpoint) => copy.checkpoint(store, checkpoint),
                None => copy.point(store, 0),
            };
            match read {
                Ok((point, link)) => {
                    let mut manifest = Manifest::default();
                    manifest.apply(&point)?;
                    let (reader, header) = (Reader::new(store), point.header);
                    return Ok(Self {
                        store,
                        reader,
                        header,
                        manifest,
                        link,
                        start: starts.first().copied().flatten(),
                        skipped,
                    });
                }
                Err(error) if is_unusable(&error) => skipped.push(error),
                Err(error) => return Err(error),
            }
        }
        Err(skipped
            .pop()
            .unwrap_or_else(|| unusable(&copy.key(0), "is missing")))
    }

    /// Applies the following points up to the limit, and checks that they form a chain.
    pub(crate) fn advance(
        &mut self,
        copy: &DatedCopy,
        limit: Limit,
        visit: Visit<'_>,
    ) -> io::Result<()> {
        let bar = progress::count(
            "reading points",
            limit.number.saturating_sub(self.header.number),
        );
        for first in (self.header.number + 1..=limit.number).step_by(DOWNLOADS) {
            let numbers: Vec<_> = (first..=limit.number).take(DOWNLOADS).collect();
            // An error counts only if that point is needed.
            let read = |&number: &u64| Ok(copy.point(self.store, number));
            for result in parallel::map(&numbers, DOWNLOADS, read)? {
                if self.header.time_ms == limit.time_ms {
                    return Ok(());
                }
                let (point, link) = result?;
                if point.header.time_ms > limit.time_ms {
                    return Ok(());
                }
                self.apply(copy, &point, link)?;
                visit(&point, &self.manifest)?;
                bar.inc(1);
            }
        }
        Ok(())
    }

    /// Applies the next point.
    pub(crate) fn apply(&mut self, copy: &DatedCopy, point: &Point, link: Link) -> io::Result<()> {
        if point.header.previous.as_ref() != Some(&self.link) {
            return Err(unusable(
                &copy.key(link.number),
                "does not follow the previous point",
            ));
        }
        self.manifest.apply(point)?;
        (self.header, self.link) = (point.header.clone(), link);
        Ok(())
    }

    /// Replaces the usable lists with their content.
    pub(crate) fn expand(&mut self) -> io::Result<()> {
        let mut listed: Vec<_> = self.manifest.entries.iter_mut().collect();
        listed.retain(|(_, entry)| entry.extents.iter().any(Extent::is_list));
        let expanded = parallel::map(&listed, DOWNLOADS, |(_, entry)| {
            extent::expand(self.store, &entry.extents)
        })?;
        for ((_, entry), extents) in listed.into_iter().zip(expanded) {
            Arc::make_mut(entry).extents = extents;
        }
        Ok(())
    }

    /// The blocks that hold the files, each with the paths that need it.
    pub(crate) fn blocks(&mut self) -> io::Result<Vec<(Block, Vec<&str>)>> {
        self.expand()?;
        let mut blocks: HashMap<Block, Vec<&str>> = HashMap::new();
        for (path, entry) in &self.manifest.entries {
            for block in entry
                .extents
                .iter()
                .filter_map(|extent| extent.source.block())
            {
                let paths = blocks.entry(block).or_default();
                if paths.last() != Some(&path.as_str()) {
                    paths.push(path);
                }
            }
        }
        Ok(blocks.into_iter().collect())
    }

    /// The path and length of each file.
    pub(crate) fn files(&self) -> impl Iterator<Item = (&str, u64)> {
        let files = self
            .manifest
            .entries
            .iter()
            .filter(|(_, entry)| !entry.is_directory);
        files.map(|(path, entry)| (path.as_str(), entry.length))
    }

    /// Downloads a range of a file, or as much of it as the file has.
    pub(crate) fn read(&self, path: &str, range: Range<u64>) -> io::Result<Vec<u8>> {
        let entry = self
            .manifest
            .entries
            .get(path)
            .ok_or(io::ErrorKind::NotFound)?;
        self.reader.read(&entry.extents, range)
    }
}
