//! `restore --follow`: applies each new point to a restore that is never published.

use std::convert::Infallible;
use std::fs::File;
use std::io;
use std::thread;
use std::time::{Duration, Instant};

use super::followed::location_name;
use super::stage::Stage;
use crate::backup::continuous::format::blocks::if_usable;
use crate::backup::continuous::format::catalog::{self, Catalog};
use crate::backup::continuous::format::damage;
use crate::backup::continuous::format::snapshot::{Limit, Selection, Snapshot};
use crate::backup::objects::store::may_be_missing;
use crate::backup::objects::{Location, ObjectStore};
use crate::backup::partial::Partial;
use crate::backup::restore::Restore;
use crate::backup::{Console, format_time, now_ms};

const ROUND: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(15);

/// Stores charge far more for a listing than for a download. So a round requests the next point by
/// its name, and only one in so many looks for a new copy.
const LISTING_ROUNDS: u32 = 2;

/// One round in so many reads the catalog, which shows forks, checkpoints and lost points.
pub(crate) const CATALOG_ROUNDS: u32 = 60;

/// The broker counts as idle once its points have changed no size for so many rounds. The standby
/// then still requests the next point in each round, but lists less often.
pub(crate) const IDLE_ROUNDS: u32 = 180;
pub(crate) const IDLE_LISTING_ROUNDS: u32 = 10;
const IDLE_CATALOG_ROUNDS: u32 = 1800;

/// After so many points in one round, the rest are listed and downloaded in parallel.
const SERIAL_POINTS_MAX: usize = 16;

/// Even an idle broker stores a point every minute, unless its interval is longer.
const SILENCE_MAX_MS: i64 = 3 * 60_000;

/// Runs until the process ends. Only an unusable directory at the start is an error.
pub(crate) fn follow(
    store: &dyn ObjectStore,
    location: &Location,
    target: &Restore<'_>,
) -> io::Result<Infallible> {
    let Console { print, warn, .. } = target.console;
    let mut standby = Standby::open(store, location, target)?;
    print(&format!(
        "{} is a standby of {location}",
        target.dir.display()
    ));
    let (mut delay, mut is_ready, mut last_warning) = (ROUND, false, String::new());
    loop {
        let start = Instant::now();
        let result = standby.round();
        delay = match standby.position {
            Some(_) => ROUND,
            None => RETRY_DELAY_MAX.min(delay * 2),
        };
        let warning = match result {
            Ok(time_ms) if now_ms().saturating_sub(time_ms) > SILENCE_MAX_MS => format!(
                "the standby has the newest point, but that is from {}; check the broker and its backup",
                format_time(time_ms)
            ),
            Ok(time_ms) if !is_ready => {
                print(&format!(
                    "the standby is up to date, at {}",
                    format_time(time_ms)
                ));
                String::new()
            }
            Ok(_) => String::new(),
            Err(error) => format!("the standby is behind, and keeps trying: {error}"),
        };
        is_ready = warning.is_empty();
        if !is_ready && warning != last_warning {
            warn(&warning);
        }
        last_warning = warning;
        thread::sleep(delay.saturating_sub(start.elapsed()));
    }
}

pub(crate) struct Standby<'a> {
    store: &'a dyn ObjectStore,
    stage: Stage,
    /// `None` at first, and after a failure.
    position: Option<Position<'a>>,
    /// The damage of the newest point.
    damage: Option<String>,
    /// The copy, number of files and bytes of the newest point, and the rounds since they changed.
    size: (String, usize, u64),
    quiet_rounds: u32,
    _locks: (File, Partial),
}

/// The newest known point.
struct Position<'a> {
    catalog: Catalog,
    snapshot: Snapshot<'a>,
    /// The rounds since the catalog was read.
    rounds: u32,
    is_applied: bool,
}

impl<'a> Standby<'a> {
    pub(crate) fn open(
        store: &'a dyn ObjectStore,
        location: &Location,
        target: &Restore<'_>,
    ) -> io::Result<Self> {
        let (lock, partial) = target.open_standby()?;
        let mut stage = Stage::open(partial.path(), target.console.warn)?;
        stage.become_standby(location_name(location))?;
        Ok(Self {
            store,
            stage,
            position: None,
            damage: None,
            size: (String::new(), 0, 0),
            quiet_rounds: 0,
            _locks: (lock, partial),
        })
    }

    /// Applies the newest point, and returns its time.
    pub(crate) fn round(&mut self) -> io::Result<i64> {
        let mut position = match self.position.take() {
            Some(position) => position.poll(self.store, self.quiet_rounds >= IDLE_ROUNDS)?,
            None => Position::read(self.store, None)?,
        };
        self.quiet_rounds = self.quiet_rounds.saturating_add(1);
        if !position.is_applied {
            self.apply(&position)?;
            position.is_applied = true;
        }
        self.position = Some(position);
        match &self.damage {
            Some(damage) => Err(io::Error::other(format!(
                "the newest point has damage ({}); run `mini-broker verify` on the broker's data directory",
                damage.escape_debug()
            ))),
            None => Ok(self.stage.fresh_ms()),
        }
    }

    fn apply(&mut self, position: &Position<'_>) -> io::Result<()> {
        let copy = Selection::default().find(&position.catalog)?;
        let header = &position.snapshot.header;
        self.stage
            .check_newest(header, &position.catalog.list_command)?;
        let files = position.snapshot.manifest.entries.len();
        let size = (header.copy.clone(), files, header.bytes);
        if size != self.size {
            (self.size, self.quiet_rounds) = (size, 0);
        }
        if let Some(loss) = damage::loss(header) {
            // Applying the point would delete the records that the broker has lost.
            self.damage = Some(loss.to_owned());
            return Ok(());
        }
        if let Some(hole) = self
            .stage
            .update(self.store, copy, &position.snapshot)?
            .pop()
        {
            return Err(io::Error::other(hole.reason));
        }
        let damage = header.damage.as_deref().or(self.stage.damaged_log());
        self.damage = damage.map(str::to_owned);
        self.stage.commit(header, self.damage.is_none())
    }
}

impl<'a> Position<'a> {
    fn read(store: &'a dyn ObjectStore, earlier: Option<Snapshot<'a>>) -> io::Result<Self> {
        let catalog = Catalog::read(store)?;
        let copy = Selection::default().find(&catalog)?;
        if copy.is_format_1 {
            return Err(io::Error::other(
                "the backup is written by version 0.6.0; upgrade that broker",
            ));
        }
        let limit = Limit::number(catalog.last_known(copy));
        Ok(Self {
            snapshot: Snapshot::seek(store, copy, limit, earlier)?,
            catalog,
            rounds: 0,
            is_applied: false,
        })
    }

    fn poll(mut self, store: &'a dyn ObjectStore, is_idle: bool) -> io::Result<Self> {
        self.rounds += 1;
        let (listing_rounds, catalog_rounds) = if is_idle {
            (IDLE_LISTING_ROUNDS, IDLE_CATALOG_ROUNDS)
        } else {
            (LISTING_ROUNDS, CATALOG_ROUNDS)
        };
        let is_catalog_due = self.rounds >= catalog_rounds
            || self.rounds.is_multiple_of(listing_rounds) && self.has_other_copies(store)?;
        if !is_catalog_due {
            let copy = Selection::default().find(&self.catalog)?;
            for _ in 0..SERIAL_POINTS_MAX {
                let next = match copy.point(store, self.snapshot.header.number + 1) {
                    // Some stores deny the download of a missing object. If the key has lost its
                    // permission, the next reading of the catalog fails.
                    Err(error) if may_be_missing(&error) => None,
                    next => if_usable(next)?,
                };
                let Some((point, link)) = next else {
                    return Ok(self);
                };
                self.snapshot.apply(copy, &point, link)?;
                self.is_applied = false;
            }
        }
        Self::read(store, Some(self.snapshot))
    }

    /// Whether there is a new copy, or the followed one is gone.
    fn has_other_copies(&self, store: &dyn ObjectStore) -> io::Result<bool> {
        let names = catalog::names(store)?;
        match names.last() {
            // Some stores also list empty folders.
            Some(name) if self.catalog.find(name).is_none() => {
                Ok(catalog::first_header(store, name)?.is_some())
            }
            _ => Ok(!names.contains(&self.snapshot.header.copy)),
        }
    }
}
