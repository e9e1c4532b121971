//! Finds the offline partitions of a topic.

use super::{Admin, Description};
use crate::api::PartitionHealth;
use crate::client::Error;

impl Admin {
    /// Their numbers, ascending; none if the broker refuses to describe the topic.
    #[cfg(feature = "cli")]
    pub(crate) fn offline_partitions(&mut self, topic: &str) -> Result<Vec<u32>, Error> {
        match self.describe(topic) {
            Err(error @ Error::Refused(_)) if !error.is_retryable() => Ok(Vec::new()),
            described => self.offline_in(topic, &described?),
        }
    }

    /// A description shows them as damaged, like partitions that are still served.
    pub(in crate::client) fn offline_in(
        &mut self,
        topic: &str,
        described: &Description,
    ) -> Result<Vec<u32>, Error> {
        let mut offline = Vec::new();
        for info in described
            .partitions
            .iter()
            .filter(|info| info.health == PartitionHealth::Damaged)
        {
            let line = format!("OFFSETS {topic}/{}", info.partition);
            match self.with(|connection| connection.list(&line, |_| Some(()))) {
                Err(error) if error.is_offline() => offline.push(info.partition),
                result => drop(result?),
            }
        }
        Ok(offline)
    }
}
