//! Requests that take several turns.
//!
//! Such a request stays in the input. Its handler runs twice: to hand over the items, and to respond when all have their results.
//! A handler may use one of the methods here, once.

use std::any::Any;
use std::ops::ControlFlow::{self, Break, Continue};

use crate::broker::Caller;
use crate::fs::Fs;
use crate::protocol::wire::{Call, Request, Response, encode_list};
use crate::session::listing::Listing;
use crate::work;

use super::{Context, Served};

/// The memory of an item and its result, if that is at most an error message.
pub(super) const ITEM_BYTES: usize = 256;

/// Handles items until the budget is spent. Continues with the memory that the request needs, or ends with its result.
type Step<F> = Box<dyn FnMut(&mut Context<'_, F>) -> ControlFlow<Box<dyn Any>, usize>>;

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
            context.work = context.work.renewed();
            match step(context) {
                Break(result) => self.state = result,
                Continue(bytes) => {
                    self.bytes = bytes;
                    return false;
                }
            }
        }
        true
    }
}

impl<F: Fs> Context<'_, F> {
    /// Calls `handle` once for each item, over as many turns as that takes. With `None` the handler must return `Served::Unfinished`.
    ///
    /// `item_bytes` estimates the memory of an item and its result.
    pub(super) fn each<I: 'static, T: 'static>(
        &mut self,
        items: impl Iterator<Item = I>,
        item_bytes: usize,
        handle: impl FnMut(I, &mut Context<'_, F>) -> T + 'static,
    ) -> Option<Vec<T>> {
        self.each_then(items, item_bytes, handle, |_, _| {})
    }

    /// As [`Self::each`]. `finish` gets the results of each turn together, so that they can share a sync.
    pub(super) fn each_then<I: 'static, T: 'static>(
        &mut self,
        items: impl Iterator<Item = I>,
        item_bytes: usize,
        mut handle: impl FnMut(I, &mut Context<'_, F>) -> T + 'static,
        finish: fn(&mut [T], &mut Context<'_, F>),
    ) -> Option<Vec<T>> {
        let mut items = self.collect_once(items);
        let (bytes, mut results) = (items.len() * item_bytes, Vec::new());
        self.run(Box::new(move |context| {
            let start = results.len();
            while !context.work.is_spent()
                && let Some(item) = items.next()
            {
                work::charge(work::CALL);
                results.push(handle(item, context));
            }
            finish(results.split_at_mut(start).1, context);
            if items.len() > 0 {
                return Continue(bytes);
            }
            Break(Box::new(std::mem::take(&mut results)))
        }))
    }

    /// Sends `response` with an element for each item in its last field. `write` encodes one with `encode_element`.
    pub(super) fn list_each<I: 'static>(
        &mut self,
        response: &impl Response,
        items: impl Iterator<Item = I>,
        write: impl Fn(I, &Context<'_, F>, &mut Vec<u8>) + 'static,
    ) -> Served {
        let mut items = self.collect_once(items);
        self.list(
            response,
            Listing::of_items(items.len(), ITEM_BYTES),
            move |listing, context| {
                while !context.work.is_spent()
                    && let Some(item) = items.next()
                {
                    listing.push(|out| write(item, context, out));
                }
                items.len() == 0
            },
        )
    }

    /// Sends `response` with the listing as its last field. `extend` is called in each turn until it returns true.
    pub(super) fn list(
        &mut self,
        response: &impl Response,
        mut listing: Listing,
        mut extend: impl FnMut(&mut Listing, &Context<'_, F>) -> bool + 'static,
    ) -> Served {
        let finished = self.run::<Listing>(Box::new(move |context| {
            if !extend(&mut listing, context) {
                return Continue(listing.bytes());
            }
            Break(Box::new(std::mem::take(&mut listing)))
        }));
        let Some(listing) = finished else {
            return Served::Unfinished;
        };
        encode_list(
            response,
            listing.count,
            &listing.encoded,
            self.call,
            self.out.tail_mut(),
        );
        Served::Answered
    }

    /// The items on the handler's first run, and none on its second.
    fn collect_once<I>(&self, items: impl Iterator<Item = I>) -> std::vec::IntoIter<I> {
        let items = self.progress.is_none().then(|| items.collect::<Vec<_>>());
        items.unwrap_or_default().into_iter()
    }

    /// Starts `step` on the handler's first run. Returns its result once there is one.
    fn run<T: 'static>(&mut self, step: Step<F>) -> Option<T> {
        let mut progress = self.progress.take().unwrap_or_else(|| Progress {
            state: Box::new(step),
            call: self.call,
            bytes: 0,
        });
        if !progress.advance(self) {
            self.progress = Some(progress);
            return None;
        }
        progress.state.downcast().ok().map(|result| *result)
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
