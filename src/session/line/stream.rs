//! TAIL and CONSUME, which push records while the client may send lines.
//!
//! What was encoded for one tail is given as it is to others that are at the same offset and print in the same form.

use std::collections::HashMap;
use std::rc::Rc;

use crate::api::{Consume, PartitionKey, Request, Response, TailEvent, TailFrom};
use crate::broker::{ConsumeId, Resumed};
use crate::protocol::line::LineCodec;
use crate::session::request::Event;

use super::reads::Source;
use super::{Client, Context, Step};

#[derive(Debug)]
pub(super) struct Stream {
    pub(super) source: Source,
    /// Changes of a consumer's partitions, held back until it has read some of its backlog.
    news: Option<Box<News>>,
}

/// Records of an `ack=auto` consumer. They are committed once the peer's machine has received them.
#[derive(Debug)]
pub(super) struct Receipt {
    /// Where they end, counted in bytes of everything sent on the connection.
    at: u64,
    consume: ConsumeId,
    end: End,
}

/// Where the records of an event end.
#[derive(Debug, Clone, Copy)]
struct End {
    partition: u32,
    next_offset: i64,
    payload_bytes: u64,
}

/// Partition, first offset and form.
type LinesKey = (PartitionKey, i64, u8);

/// The lines that were encoded for tails in this turn.
#[derive(Debug, Default)]
pub(crate) struct TailLines {
    encoded: HashMap<LinesKey, (Rc<[u8]>, End)>,
    buffer: Vec<u8>,
}

impl TailLines {
    /// Partition keys and offsets mean the same only within a turn.
    pub(crate) fn end_turn(&mut self) {
        self.encoded.clear();
    }
}

impl Client {
    pub(in crate::session) fn has_receipts(&self) -> bool {
        !self.receipts.is_empty()
    }

    /// CONSUME, partition and next offset of the next `ack=auto` records within the first `taken` bytes of the connection.
    pub(crate) fn next_receipt(&mut self, taken: u64) -> Option<(ConsumeId, u32, i64)> {
        let Receipt { consume, end, .. } =
            self.receipts.pop_front_if(|receipt| receipt.at <= taken)?;
        Some((consume, end.partition, end.next_offset))
    }
}

pub(super) fn start(request: &Request<'_>, response: &Response, context: &mut Context<'_>) -> Step {
    let step = context.respond(response);
    if let Request::Tail(TailFrom::All(topic, _)) | Request::Consume(Consume { topic, .. }) =
        request
    {
        for partition in context.caller.offline_partitions(topic) {
            context.write_line(&format!("# offline {partition}"));
        }
    }
    context.client.stream = Some(Box::new(Stream {
        source: Source::of(request),
        news: None,
    }));
    step
}

/// Writes the next event. While the peer `is_behind`, changes of its partitions are held back.
pub(super) fn push(is_behind: bool, context: &mut Context<'_>) -> Step {
    let (caller, client, out) = (&mut context.caller, &mut *context.client, &mut *context.out);
    let (Some(stream), codec) = (&mut client.stream, &client.codec) else {
        return Step::Done;
    };
    let news = stream.news.take_if(|_| !is_behind);
    for event in news.into_iter().flat_map(|news| news.events()) {
        codec.encode_tail(&event, out.tail_mut());
    }
    caller.set_isolation(codec.isolation());
    if let Some(window_bytes) = codec.batch_window()
        && caller
            .own_read()
            .give_batches(window_bytes, &mut |partition, batch| {
                LineCodec::write_batch(partition, batch, out.tail_mut());
            })
    {
        return Step::Retry(Event::NextTurn);
    }
    let lines = &mut context.shared.tail_lines;
    let place = codec.tail_form().and_then(|form| {
        let at = caller.own_read().tail_position()?;
        Some(((at.key, at.offset, form), at.number))
    });
    if let Some((bytes, end)) = place.and_then(|(key, _)| lines.encoded.get(&key))
        && caller
            .own_read()
            .skip_tail(end.partition, end.next_offset, end.payload_bytes, bytes)
    {
        out.push_shared(Rc::clone(bytes));
        return Step::Retry(Event::NextTurn);
    }
    match (caller.own_read().resume(), place) {
        (Resumed::Waiting, _) => return Step::Retry(Event::Wakeup),
        (Resumed::Reply(response) | Resumed::Ended(response), _) => {
            return context.respond(&response);
        }
        (Resumed::Event(TailEvent::Assigned(numbers)), _) if is_behind => {
            News::replace(&mut stream.news, numbers);
        }
        (Resumed::Event(event), Some((key, partition))) => {
            lines.buffer.clear();
            codec.encode_tail(&event, &mut lines.buffer);
            let bytes: Rc<[u8]> = Rc::from(lines.buffer.as_slice());
            out.push_shared(Rc::clone(&bytes));
            // If that partition had only removed offsets left, the event is of the next one, in which other tails may be elsewhere.
            if let Some(end) = end_of(&event).filter(|end| end.partition == partition) {
                lines.encoded.insert(key, (bytes, end));
            }
        }
        (Resumed::Event(event), None) => {
            codec.encode_tail(&event, out.tail_mut());
            if let Some(consume) = caller.auto_committed_consume()
                && let Some(end) = end_of(&event)
            {
                let at = out.sent_total() + out.len();
                client.receipts.push_back(Receipt { at, consume, end });
            }
        }
    }
    Step::Retry(Event::NextTurn)
}

/// Where an event ends, if it is about a piece of a partition.
fn end_of(event: &TailEvent) -> Option<End> {
    match event {
        TailEvent::Records { partition, records } => Some(End {
            partition: *partition,
            next_offset: records
                .iter()
                .last()
                .map_or(0, |last| last.offset.saturating_add(1)),
            payload_bytes: records.payload_bytes() as u64,
        }),
        TailEvent::Corrupt {
            partition, next, ..
        } => Some(End {
            partition: *partition,
            next_offset: *next,
            payload_bytes: 0,
        }),
        TailEvent::Assigned(_)
        | TailEvent::Awaited(_)
        | TailEvent::Reset { .. }
        | TailEvent::Inflight(_) => None,
    }
}

/// News of a consumer's partitions that was not sent yet. Newer news replaces it, so it never grows.
#[derive(Debug)]
struct News {
    /// The partitions that the consumer had all the time.
    kept: Vec<u32>,
    /// Those that it has now.
    now: Vec<u32>,
}

impl News {
    /// Adds the partitions, in order, that the consumer has from here on.
    fn replace(news: &mut Option<Box<Self>>, now: Vec<u32>) {
        let kept = match news.take() {
            Some(mut before) => {
                before
                    .kept
                    .retain(|number| now.binary_search(number).is_ok());
                before.kept
            }
            None => now.clone(),
        };
        *news = Some(Box::new(Self { kept, now }));
    }

    /// What is to be sent. A partition that was revoked and reassigned starts again, so the consumer is notified of the revocation.
    fn events(self) -> impl Iterator<Item = TailEvent> {
        let gone = (self.kept != self.now).then_some(self.kept);
        gone.into_iter().chain([self.now]).map(TailEvent::Assigned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_many_changes_the_last_is_told_and_what_was_gone_meanwhile() {
        for (changes, told) in [
            (&[&[0, 1][..]][..], &[&[0, 1][..]][..]),
            (&[&[0, 1], &[0]], &[&[0]]),
            (&[&[0], &[0, 1]], &[&[0], &[0, 1]]),
            (&[&[0, 1, 2], &[2], &[], &[1, 2]], &[&[], &[1, 2]]),
        ] {
            let mut news = None;
            for change in changes {
                News::replace(&mut news, change.to_vec());
            }
            let events = news.into_iter().flat_map(|news| news.events());
            let numbers: Vec<Vec<u32>> = events
                .map(|event| match event {
                    TailEvent::Assigned(numbers) => numbers,
                    other => panic!("{other:?}"),
                })
                .collect();
            assert_eq!(numbers, told);
        }
    }
}
