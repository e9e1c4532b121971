//! After a restore, retention by time waits in the topics that it would empty.

use crate::fs::Fs;
use crate::storage::Log;
use crate::storage::data_dir::restore::{HOLD_MARGIN_DIVISOR, RETENTION_HOLD_MS};

impl<F: Fs> Log<F> {
    /// When the hold on this log ends or ended, if there is one.
    pub(super) fn hold_end_ms(&self) -> Option<i64> {
        let restored = self.context.restored.borrow();
        let restored = restored.as_ref()?;
        restored.hold_end_ms(&self.topic, self.config.retention_ms, self.epochs.first())
    }

    /// How long retention by time still waits, if it does.
    pub(crate) fn hold_left_ms(&self, now_ms: i64) -> Option<i64> {
        let begin_ms = self.hold_end_ms()? - RETENTION_HOLD_MS;
        let age_ms = self.context.age_ms(begin_ms, now_ms, RETENTION_HOLD_MS);
        Some(RETENTION_HOLD_MS.saturating_sub(age_ms)).filter(|left| *left > 0)
    }

    /// Whether all records have reached nine tenths of `retention.ms`, or are being held. A segment that cannot be read counts as expired.
    pub(crate) fn is_about_to_expire(&mut self, now_ms: i64) -> bool {
        let soon_ms = now_ms.saturating_add(self.config.retention_ms / HOLD_MARGIN_DIVISOR);
        let sealed = self
            .segments
            .sealed()
            .range(..)
            .map(|(&base, segment)| (base, segment.bytes));
        let segments: Vec<_> = sealed
            .chain([(self.segments.active.base, self.segments.active.size())])
            .collect();
        let mut newest_first = segments.iter().rev().filter(|(_, bytes)| *bytes > 0);
        self.hold_left_ms(now_ms).is_some()
            || newest_first.all(|&(base, _)| match self.retention_at(base) {
                Ok(expiry) => expiry.is_some_and(|time| time <= soon_ms),
                Err(_) => true,
            })
    }
}
