//! Finds a node's limit for the size of a request.
//!
//! A broker reports no error for a larger request, and reading the setting takes rights on the cluster. But it closes the
//! connection as soon as it has read the size, so a connection that sends nothing else shows whether a size is accepted.

use std::time::{Duration, Instant};

use super::cluster::{Cluster, Partition, RequestLimit};
use super::error::{Error, Result};
use crate::protocol::wire::messages::topics::MetadataRequest;

/// What a Produce request adds to a batch at most, apart from the topic's name.
const OVERHEAD_BYTES: usize = 72;
/// How long a node gets to close the connection, beyond the time that it needed to open it. A late close only delays the copy.
const CLOSE_WAIT: Duration = Duration::from_millis(200);
/// How often a limit is confirmed, so that a failing link is not taken for one.
const CONFIRMATIONS: usize = 3;

/// The size of a request for one batch.
pub(super) fn request_bytes(partition: &Partition, batch_bytes: usize) -> usize {
    OVERHEAD_BYTES + partition.topic.len() + batch_bytes
}

impl Cluster {
    /// The size of the largest request that a partition's leader accepts, if it has been measured.
    pub(super) fn request_bytes_max(&self, partition: &Partition) -> usize {
        match self
            .leader(partition)
            .map(|node| self.request_limits.get(&node))
        {
            Ok(Some(RequestLimit::Exactly(bytes))) => *bytes,
            _ => usize::MAX,
        }
    }

    /// Checks that a node accepts a request of `bytes`, unless that is at most `assumed`. Returns whether this found its limit.
    pub(super) fn find_request_limit(
        &mut self,
        node: i32,
        bytes: usize,
        assumed: usize,
    ) -> Result<bool> {
        let mut accepted = match self.request_limits.get(&node) {
            Some(RequestLimit::Exactly(_)) => return Ok(false),
            Some(RequestLimit::AtLeast(known)) => *known,
            None => 0,
        };
        if bytes <= accepted.max(assumed) {
            return Ok(false);
        }
        let mut refused = bytes.next_power_of_two();
        if !self.refuses_size(node, refused)? {
            self.request_limits
                .insert(node, RequestLimit::AtLeast(refused));
            return Ok(false);
        }
        while refused - accepted > 1 {
            let middle = accepted.midpoint(refused);
            if self.refuses_size(node, middle)? {
                refused = middle;
            } else {
                accepted = middle;
            }
        }
        let mut is_confirmed = !self.refuses_size(node, accepted)? && accepted > 0;
        for _ in 0..CONFIRMATIONS {
            is_confirmed &= self.refuses_size(node, refused)?;
        }
        if !is_confirmed {
            return Err(Error::Retriable(format!(
                "node {node} of {} closes connections",
                self.side
            )));
        }
        self.request_limits
            .insert(node, RequestLimit::Exactly(accepted));
        Ok(true)
    }

    fn refuses_size(&mut self, node: i32, bytes: usize) -> Result<bool> {
        self.node(node)?;
        let start = Instant::now();
        let connection = self.connect_to(node)?;
        let is_closed = connection.closes_for_size(bytes, CLOSE_WAIT + start.elapsed())?;
        // An outage would have ended the older connection too.
        self.node(node)?.call(&MetadataRequest {
            topics: Some(Vec::new()),
            ..Default::default()
        })?;
        Ok(is_closed)
    }
}
