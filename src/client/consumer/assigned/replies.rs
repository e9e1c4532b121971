//! What a reply to a FETCH means: records, or where to go on.

#![forbid(unsafe_code)]

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use crate::api::{ErrorCode, OffsetSpec};
use crate::client::Error;
use crate::client::words::{corrupt_range, numbers};

use super::super::Reset;
use super::super::records::{Chunk, Records};
use super::epochs::NO_EPOCHS;
use super::{Asked, Assigned};

impl Assigned {
    /// Whether a reply is of no use any more.
    pub(super) fn is_stale(&self, asked: &Asked) -> bool {
        asked.generation != self.generation
            || self
                .slots
                .get(asked.slot)
                .is_none_or(|slot| slot.is_paused || slot.position != asked.from)
    }

    /// Reads the reply to a request; `None` where nothing is there, or nobody wants it any more.
    pub(super) fn reply(&mut self, asked: &Asked) -> Result<Option<Records>, Error> {
        let Some(connection) = &mut self.connection else {
            return Ok(None);
        };
        let head = match connection.reply() {
            Ok(head) if asked.is_epoch => return self.validate(asked, &head).map(|()| None),
            Ok(head) => head,
            Err(error) if error.is_refusal(ErrorCode::UnknownVerb) && asked.is_epoch => {
                return self.validate(asked, NO_EPOCHS).map(|()| None);
            }
            Err(error @ Error::Refused(_)) if self.is_stale(asked) => {
                log::debug!("a fetch that is no longer needed was refused: {error}");
                return Ok(None);
            }
            Err(error)
                if error.is_refusal(ErrorCode::BadArgument) && self.stop_taking_batches(asked) =>
            {
                return Ok(None);
            }
            Err(error) if error.is_offline() && self.slots.len() > 1 => {
                return self.skip_offline(asked).map_or(Ok(None), Err);
            }
            Err(error @ Error::Refused(_)) => return Err(self.refused(asked, error)),
            Err(error) => return Err(error),
        };
        let [bytes, first, next, latest] = numbers(&head)?;
        let len = usize::try_from(bytes).map_err(|_| Error::unexpected(&head))?;
        let is_stale = self.is_stale(asked);
        if !is_stale && let Some(slot) = self.slots.get_mut(asked.slot) {
            slot.offline_at = None;
            slot.epoch = self.epoch;
            slot.is_idle = next >= latest;
            if len == 0 {
                slot.position = OffsetSpec::Offset(next);
            } else {
                self.ask_ahead(asked.slot, next)?;
            }
        }
        if len == 0 {
            return Ok(None);
        }
        let mut chunk = self.pool.take();
        if let Some(connection) = &mut self.connection {
            connection.body(len, chunk.buffer())?;
        }
        if is_stale {
            self.pool.give_back(chunk);
            return Ok(None);
        }
        let has_records = self.take(asked, first..next, len, &mut chunk)?;
        let Some(slot) = self.slots.get(asked.slot).filter(|_| has_records) else {
            self.pool.give_back(chunk);
            return Ok(None);
        };
        let topic = Arc::clone(&slot.topic);
        Ok(Some(self.pool.share(&topic, chunk)))
    }

    /// Checks what came, and moves the slot behind what is good of it. Returns whether that has records.
    fn take(
        &mut self,
        asked: &Asked,
        offsets: Range<i64>,
        len: usize,
        chunk: &mut Chunk,
    ) -> Result<bool, Error> {
        let Some(slot) = self.slots.get_mut(asked.slot) else {
            return Ok(false);
        };
        let Range { start: first, end } = offsets;
        let (last, wrong) = chunk.check(slot.partition, len, first, self.options.check_crcs);
        match (last, wrong) {
            (Some(_), None) => slot.position = OffsetSpec::Offset(end),
            // The next fetch begins at the bad one, and the broker says how far the damage goes.
            (Some(last), Some(_)) => {
                slot.position = OffsetSpec::Offset(last + 1);
                slot.is_idle = false;
            }
            (None, Some(_)) if slot.takes_batches => {
                slot.takes_batches = false;
                slot.position = OffsetSpec::Offset(first);
                slot.is_idle = false;
            }
            (None, wrong) => {
                return Err(Error::Protocol(format!(
                    "the record at offset {first} of {}/{} arrived damaged: {}",
                    slot.topic,
                    slot.partition,
                    wrong.unwrap_or_default()
                )));
            }
        }
        // Compaction may have left nothing in these batches.
        Ok(!chunk.is_empty())
    }

    /// From here on, the partition is asked for single records; false where it was already.
    fn stop_taking_batches(&mut self, asked: &Asked) -> bool {
        let slot = self.slots.get_mut(asked.slot);
        slot.is_some_and(|slot| std::mem::take(&mut slot.takes_batches))
    }

    /// Returns the error to report, unless the partition was offline before.
    fn skip_offline(&mut self, asked: &Asked) -> Option<Error> {
        let slot = self.slots.get_mut(asked.slot)?;
        slot.is_idle = false;
        let is_new = slot.offline_at.replace(Instant::now()).is_none();
        is_new.then(|| Error::skipped_offline(&slot.topic, slot.partition))
    }

    /// What a refusal of a FETCH means for a consumer.
    fn refused(&mut self, asked: &Asked, error: Error) -> Error {
        let Some(slot) = self.slots.get_mut(asked.slot) else {
            return error;
        };
        if error.is_refusal(ErrorCode::Corrupt)
            && let Some((offset, next)) = corrupt_range(&error)
        {
            slot.position = OffsetSpec::Offset(next);
            return Error::Corrupt {
                topic: slot.topic.to_string(),
                partition: slot.partition,
                offset,
                next,
            };
        }
        if let OffsetSpec::Offset(from) = slot.position
            && error.is_refusal(ErrorCode::OffsetOutOfRange)
            && self.options.reset == Reset::Nearest
        {
            return match self.reset(asked.slot, from) {
                Ok(reset) => reset,
                Err(error) => error,
            };
        }
        // The others have their turn before this one is refused again.
        slot.is_idle = true;
        error
    }

    /// Moves a slot to the end of the partition that is nearer, and says so.
    fn reset(&mut self, at: usize, from: i64) -> Result<Error, Error> {
        let Some(slot) = self.slots.get_mut(at) else {
            return Err(Error::Closed);
        };
        let offsets = self.admin.offsets(&slot.topic)?;
        let ends = offsets.iter().find(|ends| ends.partition == slot.partition);
        let ends = ends.ok_or_else(|| {
            Error::Usage(format!("{}/{} was deleted", slot.topic, slot.partition))
        })?;
        let to = from.clamp(ends.earliest, ends.latest.max(ends.earliest));
        slot.position = OffsetSpec::Offset(to);
        slot.is_idle = false;
        Ok(Error::Reset {
            topic: slot.topic.to_string(),
            partition: slot.partition,
            from,
            to,
        })
    }
}
