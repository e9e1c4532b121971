//! Stores the startup settings for backups, and keeps those of the original in force after a restore.
//! A setting that a start omits keeps its data for a day.

use super::configs::{Difference, Startup, omitted_flag};
use super::logs::Logs;
use super::store::Store;
use crate::api::Now;
use crate::fs::Fs;
use crate::storage::data_dir::restore::RETENTION_HOLD_MS;
use crate::storage::data_dir::settings::{ListenerProtection, Omitted, StoredSettings, flag};
use crate::storage::{Error, FsyncPolicy};

/// Why the data directory is opened.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) enum Purpose {
    #[default]
    Serve,
    /// As `Serve`, and records what the listeners require.
    ServeWith(ListenerProtection),
    /// The command does not know the broker's settings, so the stored ones stay.
    Import,
}

#[derive(Debug, Default)]
pub(super) struct SettingsState {
    purpose: Purpose,
    given: Startup,
    inherited: Vec<(String, i64)>,
    differences: Vec<Difference>,
    on_disk: Option<StoredSettings>,
    omitted: Vec<Omitted>,
}

impl SettingsState {
    pub(super) fn new(purpose: Purpose) -> Self {
        Self {
            purpose,
            ..Self::default()
        }
    }

    pub(super) fn has_omitted(&self) -> bool {
        !self.omitted.is_empty()
    }

    /// Call it whenever the broker's defaults or the omitted settings change.
    pub(super) fn update_deletion_defaults<F: Fs>(&self, logs: &mut Logs<F>) {
        logs.deletion_defaults = self
            .has_omitted()
            .then(|| logs.defaults.clone().with_omitted(&self.omitted));
    }
}

impl<F: Fs> Store<F> {
    /// Call it after [`Self::load_restored`], and before the logs are opened. Only a restored broker depends on the file.
    pub(super) fn load_settings(&mut self, now: Now) -> Result<(), String> {
        let on_disk = match StoredSettings::read(&self.logs.fs, &self.logs.settings.data_dir) {
            Err(error) if self.logs.context.restored.borrow().is_some() => return Err(error),
            read => read.unwrap_or_default(),
        };
        if self.is_restoring && on_disk.is_none() {
            log::warn!(
                "this backup does not record the settings of its broker; check that retention is set as it was there"
            );
        }
        self.stored_settings.inherited = match &on_disk {
            Some(stored) if self.is_restoring => Startup::inheritance(stored),
            Some(stored) => stored.inherited.clone(),
            None => Vec::new(),
        };
        self.stored_settings.on_disk = on_disk;
        self.stored_settings.given = self.startup_in_force();
        self.apply_inherited(
            self.is_restoring || self.logs.first_day_left_ms(now) > 0,
            now,
        );
        if let Some(stored) = &self.stored_settings.on_disk
            && self.stored_settings.purpose != Purpose::Import
        {
            let startup = self.startup_in_force();
            self.stored_settings.omitted = startup.omitted(stored, now.wall_ms);
            let retention = &mut self.upkeep.retention;
            retention.find_lowered_limits(&startup, &self.defaults_by_source, stored, now);
            self.stored_settings
                .update_deletion_defaults(&mut self.logs);
            if let Some(warning) = self.omitted_settings_warning(now) {
                log::warn!("{warning}");
            }
        }
        Ok(())
    }

    fn delay_left_ms(&self, omitted: &Omitted, now: Now) -> i64 {
        let age_ms = self
            .logs
            .context
            .age_ms(omitted.since_ms, now.wall_ms, RETENTION_HOLD_MS);
        RETENTION_HOLD_MS.saturating_sub(age_ms).max(0)
    }

    /// Drops the omitted settings whose day is over, or all of them when space runs out.
    fn expire_omitted(&mut self, now: Now) {
        let mut kept = self.stored_settings.omitted.clone();
        kept.retain(|omitted| {
            let reason = match self.delay_left_ms(omitted, now) {
                0 => "a day has passed",
                _ if self.logs.low_space().is_some() => "the disk is nearly full",
                _ if self.logs.exceeds_total() => "the topics exceed --retention-total-bytes",
                _ => return true,
            };
            let flag = omitted_flag(omitted);
            log::warn!("the omitted `{flag}` no longer keeps any data, because {reason}");
            false
        });
        if kept != self.stored_settings.omitted {
            self.complete_makings(now);
            self.stored_settings.omitted = kept;
            self.apply_defaults(now);
        }
    }

    pub(super) fn omitted_settings_warning(&self, now: Now) -> Option<String> {
        let omitted = self.stored_settings.omitted.iter();
        let omitted = omitted.filter(|it| !self.defaults_by_source.is_set_at_runtime(&it.name));
        let left_ms = omitted
            .clone()
            .map(|it| self.delay_left_ms(it, now))
            .min()?;
        let minutes = left_ms.unsigned_abs().div_ceil(60_000);
        let flags: Vec<_> = omitted.map(omitted_flag).collect();
        let or_total = match self.logs.settings.retention_total_bytes {
            0 => "",
            _ => " or the topics exceed --retention-total-bytes",
        };
        Some(format!(
            "this start omits `{}`, which kept more data than the default. The broker deletes that \
             data in {} h {} min, or as soon as the disk is nearly full{or_total}. To keep it, \
             restart with the earlier settings",
            flags.join(" "),
            minutes / 60,
            minutes % 60
        ))
    }

    /// Precedes each retention pass: ends the first day after a restore, and repeats a write that failed.
    pub(super) fn refresh_settings(&mut self, now: Now) {
        self.apply_inherited(self.logs.first_day_left_ms(now) > 0, now);
        self.expire_omitted(now);
        self.upkeep
            .retention
            .forecast_lowered_limits(&mut self.logs, now);
        self.try_store_settings();
    }

    /// The next retention pass repeats a write that fails.
    pub(super) fn try_store_settings(&mut self) {
        if !self.logs.ownership.is_refused()
            && let Err(error) = self.store_settings()
        {
            log::debug!("{error}");
        }
    }

    /// Writes the file if it has changed.
    pub(super) fn store_settings(&mut self) -> Result<(), Error> {
        let state = &self.stored_settings;
        let inherited = state.inherited.clone();
        let listeners = match &state.purpose {
            Purpose::ServeWith(listeners) => Some(listeners.clone()),
            Purpose::Serve | Purpose::Import => state.on_disk.as_ref().and_then(|stored| {
                let mut listeners = stored.listeners.clone()?;
                listeners.is_inherited |= self.is_restoring;
                Some(listeners)
            }),
        };
        let settings = match (&state.purpose, &state.on_disk) {
            (Purpose::Serve | Purpose::ServeWith(_), _) => StoredSettings {
                configs: self.startup_in_force().pairs(),
                syncs_always: self.logs.settings.fsync == FsyncPolicy::Always,
                inherited: self.upkeep.retention.with_lowered_limits(inherited),
                listeners,
                omitted: state.omitted.clone(),
            },
            (Purpose::Import, Some(stored)) => StoredSettings {
                inherited,
                listeners,
                ..stored.clone()
            },
            (Purpose::Import, None) => return Ok(()),
        };
        if state.on_disk.as_ref() != Some(&settings) {
            self.logs.data_dir.write_settings(&settings)?;
            self.stored_settings.on_disk = Some(settings);
        }
        Ok(())
    }

    fn startup_in_force(&self) -> Startup {
        Startup {
            configs: self.defaults_by_source.startup.clone(),
            total_bytes: self.logs.settings.retention_total_bytes,
        }
    }

    fn apply_inherited(&mut self, is_first_day: bool, now: Now) {
        let state = &mut self.stored_settings;
        if state.inherited.is_empty() {
            return;
        }
        let mut startup = state.given.clone();
        state.differences = startup.protect(&mut state.inherited, is_first_day);
        if startup != self.startup_in_force() {
            // Partitions that are being created have the old defaults.
            self.complete_makings(now);
            self.logs.settings.retention_total_bytes = startup.total_bytes;
            self.defaults_by_source.startup = startup.configs;
            self.apply_defaults(now);
        }
    }

    /// Names the settings that are not in force because the original kept more.
    pub(super) fn restored_settings_warning(&self, now: Now) -> Option<String> {
        let minutes = self
            .logs
            .first_day_left_ms(now)
            .unsigned_abs()
            .div_ceil(60_000);
        let describe = |difference: &Difference| {
            let original = flag(difference.name, &difference.original);
            let own = flag(difference.name, &difference.own);
            if difference.is_explicit {
                format!(
                    "`{own}` applies in {} h {} min; to keep the data, restart with `{original}`",
                    minutes / 60,
                    minutes % 60
                )
            } else {
                format!(
                    "`{original}` stays in force; to clear this warning, restart with that flag, or with the default `{own}`, which can delete more data"
                )
            }
        };
        let differences = self.stored_settings.differences.iter();
        let sentences: Vec<_> = differences
            .filter(|difference| !self.defaults_by_source.is_set_at_runtime(difference.name))
            .map(describe)
            .collect();
        (!sentences.is_empty()).then(|| {
            format!(
                "this broker was restored from one whose settings kept more data. {}",
                sentences.join(". ")
            )
        })
    }
}
