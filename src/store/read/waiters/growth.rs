//! Tells queues which of their drained partitions may have new records.
//!
//! A watch fires once, so only the first append to a drained partition costs anything.

use crate::api::PartitionKey;

#[derive(Debug, Default)]
pub(crate) struct Growth {
    /// Indexed by partition key.
    is_watched: Vec<bool>,
    grown: Vec<PartitionKey>,
}

impl Growth {
    /// Has [`Self::take_grown`] report the partition after the next rise of its high watermark. It
    /// may also be reported without one.
    pub(crate) fn watch(&mut self, key: PartitionKey) {
        let index = key.0 as usize;
        let len = self.is_watched.len().max(index + 1);
        self.is_watched.resize(len, false);
        if let Some(is_watched) = self.is_watched.get_mut(index) {
            *is_watched = true;
        }
    }

    #[inline]
    pub(super) fn note(&mut self, key: PartitionKey) {
        let is_watched = self.is_watched.get_mut(key.0 as usize);
        if is_watched.is_some_and(std::mem::take) {
            self.grown.push(key);
        }
    }

    /// The partitions whose watch has fired since the last call.
    pub(crate) fn take_grown(&mut self) -> Vec<PartitionKey> {
        std::mem::take(&mut self.grown)
    }

    #[cfg(test)]
    pub(crate) fn is_watched(&self, key: PartitionKey) -> bool {
        self.is_watched.get(key.0 as usize) == Some(&true)
    }

    #[cfg(test)]
    pub(crate) fn has_grown(&self, key: PartitionKey) -> bool {
        self.grown.contains(&key)
    }
}
