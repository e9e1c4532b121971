//! Requests with work for each of many items, which may take several turns.

use std::ops::ControlFlow::{Break, Continue};

use crate::fs::Fs;
use crate::protocol::wire::{Response, encode_list};
use crate::session::listing::Listing;
use crate::work;

use super::{Context, Step};

/// The memory of an item and its result, if that is at most an error message.
const ITEM_BYTES: usize = 256;

impl<F: Fs> Context<'_, F> {
    /// Calls `handle` for each item, and then `respond` with all results.
    pub(super) fn each<I: 'static, T: 'static>(
        &mut self,
        items: impl Iterator<Item = I>,
        handle: impl FnMut(I, &mut Context<'_, F>) -> T + 'static,
        respond: impl Fn(Vec<T>, &mut Context<'_, F>) -> Step<F> + 'static,
    ) -> Step<F> {
        self.each_then(items, handle, |_, _| {}, respond)
    }

    /// As [`Self::each`]. `finish` gets the results of each turn together, so that they can share a sync.
    pub(super) fn each_then<I: 'static, T: 'static>(
        &mut self,
        items: impl Iterator<Item = I>,
        mut handle: impl FnMut(I, &mut Context<'_, F>) -> T + 'static,
        finish: fn(&mut [T], &mut Context<'_, F>),
        respond: impl Fn(Vec<T>, &mut Context<'_, F>) -> Step<F> + 'static,
    ) -> Step<F> {
        let mut items = items.collect::<Vec<_>>().into_iter();
        let (bytes, mut results) = (items.len() * ITEM_BYTES, Vec::new());
        self.in_slices(move |context| {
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
            Break(respond(std::mem::take(&mut results), context))
        })
    }

    /// Sends `response` with an element for each item in its last field. `write` encodes one with `encode_element`.
    pub(super) fn list_each<I: 'static>(
        &mut self,
        response: impl Response + 'static,
        items: impl Iterator<Item = I>,
        write: impl Fn(I, &Context<'_, F>, &mut Vec<u8>) + 'static,
    ) -> Step<F> {
        let mut items = items.collect::<Vec<_>>().into_iter();
        let mut listing = Listing::of_items(items.len(), ITEM_BYTES);
        self.in_slices(move |context| {
            while !context.work.is_spent()
                && let Some(item) = items.next()
            {
                listing.push(|out| write(item, context, out));
            }
            if items.len() > 0 {
                return Continue(listing.bytes());
            }
            Break(context.answer_list(&response, &listing))
        })
    }

    /// Sends `response` with the listing as its last field.
    pub(super) fn answer_list(&mut self, response: &impl Response, listing: &Listing) -> Step<F> {
        encode_list(
            response,
            listing.count,
            &listing.encoded,
            self.call,
            self.out.tail_mut(),
        );
        Step::Done
    }
}
