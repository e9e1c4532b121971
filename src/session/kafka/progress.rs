//! Requests that take several turns.
//!
//! Such a request stays in the input, and its handler runs again in each turn. Only the results so far are kept in between.

use std::any::Any;

use crate::broker::Caller;
use crate::fs::Fs;
use crate::protocol::wire::Request;
use crate::work;

use super::Context;

/// The results of the items that earlier turns handled.
pub(super) type Progress = Option<Box<dyn Any>>;

impl<F: Fs> Context<'_, F> {
    /// Calls `handle` once for each item, over as many turns as that takes. With `None` the handler must return `Served::Unfinished`.
    ///
    /// A handler may use this once, with the same items in every turn.
    pub(super) fn each<I, T: 'static>(
        &mut self,
        items: &[I],
        mut handle: impl FnMut(&I, &mut Self) -> T,
    ) -> Option<Vec<T>> {
        let earlier = self
            .progress
            .take()
            .and_then(|results| results.downcast().ok());
        let mut results: Box<Vec<T>> = earlier.unwrap_or_default();
        // Longer requests get longer slices, so that decoding them again stays a small part of the cost.
        let budget = self
            .work
            .renewed((items.len() * work::CALL).min(2 * work::PHASE));
        for item in items.iter().skip(results.len()) {
            if budget.is_spent() {
                self.progress = Some(results);
                return None;
            }
            results.push(handle(item, self));
        }
        Some(*results)
    }
}

/// Whether the request changes a topic whose files are still being created or removed.
pub(super) fn awaits_topic<F: Fs>(request: &Request<'_>, caller: &Caller<'_, F>) -> bool {
    let is_busy = |name: &str| caller.is_topic_busy(name.as_bytes());
    match request {
        // A topic that is being created is reported as existing at once.
        Request::CreateTopics(request) => request
            .topics
            .iter()
            .any(|topic| is_busy(topic.name) && !caller.is_being_made(topic.name.as_bytes())),
        Request::CreatePartitions(request) => {
            request.topics.iter().any(|topic| is_busy(topic.name))
        }
        Request::DeleteTopics(request) => request
            .topics
            .iter()
            .filter_map(|topic| topic.name)
            .any(is_busy),
        Request::AlterConfigs(request) => request
            .resources
            .iter()
            .any(|one| is_busy(one.resource_name)),
        Request::IncrementalAlterConfigs(request) => request
            .resources
            .iter()
            .any(|one| is_busy(one.resource_name)),
        _ => false,
    }
}
