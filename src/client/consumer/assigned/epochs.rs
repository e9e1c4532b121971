//! Validates positions by the leader epoch. A log that lost its end assigns those offsets again, so after a restart of the broker a position
//! is valid only up to the end of the epoch in which it was read.

#![forbid(unsafe_code)]

use crate::api::{ErrorCode, OffsetSpec};
use crate::client::admin::Position;
use crate::client::words::numbers;
use crate::client::{Error, Refusal};

use super::super::Reset;
use super::{Asked, Assigned, Slot};

/// Stands for the response of a broker without EPOCH. After an upgrade, its records are those of epoch 0.
pub(super) const NO_EPOCHS: &[u8] = b"OK 0 -1";

impl Slot {
    pub(super) fn epoch_line(&self) -> String {
        match self.epoch {
            Some(epoch) => format!("EPOCH {}/{} {epoch}", self.topic, self.partition),
            None => "EPOCH".to_owned(),
        }
    }

    /// Reads the response to [`Self::epoch_line`]: the current epoch, and the end of the slot's epoch if that is over.
    fn epoch_end(&self, response: &[u8]) -> Result<(i64, Option<i64>), Error> {
        let [current] = numbers(response)?;
        if self.epoch.is_none_or(|epoch| epoch == current) {
            return Ok((current, None));
        }
        let [_, end] = numbers(response)?;
        Ok((current, Some(end).filter(|end| *end >= 0)))
    }
}

impl Assigned {
    /// Takes the response to an EPOCH, and reports a position that the log has lost.
    pub(super) fn validate(&mut self, asked: &Asked, response: &[u8]) -> Result<(), Error> {
        let is_stale = self.is_stale(asked);
        let Some(slot) = self.slots.get_mut(asked.slot).filter(|_| !is_stale) else {
            return Ok(());
        };
        let (current, end) = slot.epoch_end(response)?;
        self.epoch = Some(current);
        let lost = slot.offset().zip(end).filter(|(from, to)| from > to);
        if let Some((from, to)) = lost
            && self.options.reset == Reset::Fail
        {
            slot.is_idle = true;
            return Err(Error::Refused(Refusal {
                word: ErrorCode::OffsetOutOfRange.word().to_owned(),
                message: format!(
                    "{}/{} lost its end, and with it offset {from}: seek to {to}, where new records begin",
                    slot.topic, slot.partition
                ),
            }));
        }
        slot.epoch = slot.epoch.and(self.epoch);
        slot.is_idle = false;
        // The slot keeps its turn for the FETCH.
        self.turn = asked.slot;
        let Some((from, to)) = lost else {
            return Ok(());
        };
        slot.position = OffsetSpec::Offset(to);
        Err(Error::Reset {
            topic: slot.topic.to_string(),
            partition: slot.partition,
            from,
            to,
        })
    }

    /// Lowers offsets that are about to be committed to what the log still has. A commit can reach a restarted broker before any poll does.
    pub(in crate::client::consumer) fn limit_to_log(
        &mut self,
        positions: &mut [Position],
    ) -> Result<(), Error> {
        // Nothing is requested for epoch 0 at first, because a broker without EPOCH would count each attempt as an error.
        let mut current = 0;
        for (topic, partition, offset) in positions {
            let slot = self
                .index(topic, *partition)
                .and_then(|at| self.slots.get(at));
            let Some(slot) = slot.filter(|slot| slot.epoch.is_some_and(|epoch| epoch != current))
            else {
                continue;
            };
            let response = match self
                .admin
                .with(|connection| connection.ask(slot.epoch_line()))
            {
                // The commit is refused for the same reason.
                Err(error @ Error::Refused(_)) if !error.is_retryable() => continue,
                response => response?,
            };
            let (epoch, end) = slot.epoch_end(&response)?;
            current = epoch;
            *offset = end.map_or(*offset, |end| end.min(*offset));
        }
        Ok(())
    }
}
