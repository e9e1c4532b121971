//! Requests that take several turns.
//!
//! Such a request stays in the input. Its handler runs twice: to hand over the items, and to respond when all have their results.

use std::any::Any;

use crate::broker::Caller;
use crate::fs::Fs;
use crate::protocol::wire::{Call, Request};
use crate::work;

use super::Context;

/// The memory of an item and its result, if that is at most an error message.
pub(super) const ITEM_BYTES: usize = 256;

/// Handles items until the budget is spent. Returns the `Vec` of all results after the last.
type Step<F> = Box<dyn FnMut(&mut Context<'_, F>) -> Option<Box<dyn Any>>>;

/// A request between two turns.
#[derive(Debug)]
pub(super) struct Progress {
    /// A [`Step`], and then its results.
    state: Box<dyn Any>,
    pub(super) call: Call,
    /// The estimated memory of all items and results.
    pub(super) bytes: usize,
}

impl Progress {
    /// Handles more items, and returns whether all are done.
    pub(super) fn advance<F: Fs>(&mut self, context: &mut Context<'_, F>) -> bool {
        if let Some(step) = self.state.downcast_mut::<Step<F>>() {
            let Some(results) = step(context) else {
                return false;
            };
            self.state = results;
        }
        true
    }
}

impl<F: Fs> Context<'_, F> {
    /// Calls `handle` once for each item, over as many turns as that takes. With `None` the handler must return `Served::Unfinished`.
    ///
    /// A handler may use this once. `item_bytes` estimates the memory of an item and its result.
    pub(super) fn each<I: 'static, T: 'static>(
        &mut self,
        items: impl Iterator<Item = I>,
        item_bytes: usize,
        mut handle: impl FnMut(I, &mut Context<'_, F>) -> T + 'static,
    ) -> Option<Vec<T>> {
        let mut progress = self.progress.take().unwrap_or_else(|| {
            let mut items = items.collect::<Vec<_>>().into_iter();
            let (bytes, mut results) = (items.len() * item_bytes, Vec::new());
            let step: Step<F> = Box::new(move |context| {
                let budget = context.work.renewed();
                while !budget.is_spent()
                    && let Some(item) = items.next()
                {
                    work::charge(work::CALL);
                    results.push(handle(item, context));
                }
                (items.len() == 0).then(|| Box::new(std::mem::take(&mut results)) as Box<dyn Any>)
            });
            Progress {
                state: Box::new(step),
                call: self.call,
                bytes,
            }
        });
        if !progress.advance(self) {
            self.progress = Some(progress);
            return None;
        }
        progress.state.downcast().ok().map(|results| *results)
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
