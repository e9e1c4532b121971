//! Two brokers on one data directory would give the same offsets twice: one that has lost its directory takes no more appends and deletes nothing.
//! Nor does one whose directory is on a read-only file system.

#![forbid(unsafe_code)]

use std::time::Duration;

use crate::api::{ErrorCode, Now, RequestError};
use crate::broker::store::Store;
use crate::fs::Fs;

/// Interval between looks at the directory, while there is something to do.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Whether the data directory is this broker's.
#[derive(Debug, Default)]
pub(in crate::broker) struct Ownership {
    /// When it is looked at next, by the monotonic clock.
    due: Duration,
    /// Why nothing may be written there any more.
    refusal: Option<RequestError>,
}

impl Ownership {
    /// Nothing is written any more, for that reason.
    pub(in crate::broker) fn refuse(&mut self, refusal: RequestError) {
        self.refusal = Some(refusal);
    }

    /// Whether nothing may be written.
    pub(in crate::broker) fn is_refused(&self) -> bool {
        self.refusal.is_some()
    }
}

impl<F: Fs> Store<F> {
    /// Whether the data directory is still this broker's, as far as a look of the last second tells, and can be written to.
    ///
    /// # Errors
    /// `READ_ONLY` with the reason, until a restart.
    #[inline]
    pub(in crate::broker) fn check_owner(&mut self, now: Now) -> Result<(), RequestError> {
        if self.ownership.refusal.is_none() && now.mono < self.ownership.due {
            return Ok(());
        }
        self.look_at_owner(now)
    }

    /// As [`Self::check_owner`], but never from the last second's result. For changes that open files by path, which would reach a new owner's files.
    #[cold]
    pub(in crate::broker) fn look_at_owner(&mut self, now: Now) -> Result<(), RequestError> {
        self.ownership.due = now.mono.saturating_add(LOOK_INTERVAL);
        let root = self.settings.data_dir.display();
        if self.ownership.refusal.is_none()
            && let Err(reason) = self.data_dir.check_owner()
        {
            log::error!(
                "{root} no longer belongs to this broker: {reason}. It refuses appends until a restart"
            );
            self.ownership.refusal = Some(RequestError::new(
                ErrorCode::ReadOnly,
                format!(
                    "{root} no longer belongs to this broker: {reason}; nothing was stored. Stop this broker, and write to the one that has the directory"
                ),
            ));
        }
        self.ownership.refusal.clone().map_or(Ok(()), Err)
    }
}
