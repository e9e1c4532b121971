//! Topics that the configuration asks for.

use crate::api::{ApiError, ErrorCode, Now};
use crate::broker::Broker;
use crate::fs::Fs;

impl<F: Fs> Broker<F> {
    /// Creates a topic at startup, however long that takes. One that exists is left alone, also if it is offline.
    pub(crate) fn create_if_missing(
        &mut self,
        name: &str,
        partitions: Option<u32>,
        configs: &[(&str, &str)],
        now: Now,
    ) -> Result<(), ApiError> {
        let name = name.as_bytes();
        if self.store.partition_count(name).is_some() || self.store.check_served(name).is_err() {
            return Ok(());
        }
        self.coordinator()
            .create_topic(None, name, partitions, configs, now)?;
        self.store.complete_making(name, now);
        let created = self.store.partition_count(name).map(drop);
        created.ok_or_else(|| ApiError::new(ErrorCode::Storage, "the log has the reason"))
    }
}
