//! A session's appends and commits, which are answered after the flush of their turn.

#![forbid(unsafe_code)]

use crate::api::{Asked, ConnectionId, Payload, RequestError, Run, Target};
use crate::broker::Ticket;
use crate::fs::Fs;
use crate::protocol::line::LineCodec;

use super::{REPLY_BYTES_MAX, Session, Turn};
use crate::session::kafka::{Committing, Producing};

/// An append of this turn that is not answered yet.
#[derive(Debug)]
pub(crate) struct Undecided {
    pub(crate) connection: ConnectionId,
    pub(crate) append: Append,
}

/// An append or a commit, and its result so far.
#[derive(Debug)]
pub(crate) enum Append {
    /// The flush decides.
    Run(Run),
    /// It was refused, but others before it are undecided.
    Refused(RequestError),
    /// An ACK or COMMIT.
    Commit(Result<Ticket, RequestError>),
    /// Kafka's Produce.
    Produce(Box<Producing>),
    /// The first partitions of a Produce that continues in the next turn.
    ProducePart,
    /// Kafka's `OffsetCommit`.
    Offsets(Box<Committing>),
    /// A request that changes a transaction, or waits for one to end.
    Transaction(Option<Box<super::settlement::Settlement>>),
}

impl Append {
    /// What was asked, and by how many requests.
    pub(super) fn asked(&self) -> (Asked, u32) {
        match self {
            Self::Run(run) if !run.is_batch => (Asked::LineAppend, run.count),
            Self::Run(_) | Self::Refused(_) => (Asked::LineAppend, 1),
            Self::Commit(_) => (Asked::LineCommit, 1),
            Self::ProducePart => (Asked::KafkaAppend, 0),
            Self::Produce(_) => (Asked::KafkaAppend, 1),
            Self::Transaction(settlement) => settlement
                .as_ref()
                .and_then(|settlement| settlement.asked)
                .map_or((Asked::LineOther, 0), |asked| (asked, 1)),
            Self::Offsets(_) => (Asked::KafkaCommit, 1),
        }
    }
}

impl Session {
    /// Executes an append, and the plain ones to the same target that follow it. `before` begins with the first, `following` with the bytes
    /// behind it. Returns how many bytes of `following` were used.
    pub(super) fn append<F: Fs>(
        &mut self,
        target: Target<'_>,
        first: Payload<'_>,
        (before, following): (&[u8], &[u8]),
        turn: &mut Turn<'_, F>,
    ) -> usize {
        let may_come = self.outbox.len() + self.undecided_records * REPLY_BYTES_MAX;
        let mut room = self.append_backlog_max().saturating_sub(may_come) / REPLY_BYTES_MAX;
        let (codec, work) = (&self.codec, turn.work);
        let mut done = 0;
        let mut rest = following;
        let more = std::iter::from_fn(|| {
            room = room.checked_sub(1).filter(|_| !work.is_spent())?;
            let (record, used) = codec.again(before, rest)?;
            rest = rest.get(used..)?;
            done += used;
            Some(record)
        });
        if self.in_transaction {
            let mut requests = 1;
            let more = more.inspect(|_| requests += 1);
            let mut caller = turn.gate.caller(&self.identity);
            match caller.append_in_transaction(target, &first, more) {
                Ok(run) => self.appended(run, turn.undecided),
                Err(error) => self.refuse_in_transaction(error, requests, turn),
            }
            return done;
        }
        let (run, error) = turn
            .gate
            .caller(&self.identity)
            .append_many(target, &first, more);
        if let Some(run) = run {
            self.appended(run, turn.undecided);
        }
        if let Some(error) = error {
            self.refused(error, turn);
        }
        done
    }

    fn appended(&mut self, run: Run, undecided: &mut Vec<Undecided>) {
        self.undecided_records += if run.is_batch {
            1
        } else {
            u64::from(run.count)
        };
        if let Some(Undecided {
            connection,
            append: Append::Run(last),
        }) = undecided.last_mut()
            && *connection == self.id
            && continues(last, &run)
            && let Some(count) = last.count.checked_add(run.count)
        {
            last.count = count;
            return;
        }
        self.undecided += 1;
        undecided.push(Undecided {
            connection: self.id,
            append: Append::Run(run),
        });
    }

    pub(super) fn refused<F: Fs>(&mut self, error: RequestError, turn: &mut Turn<'_, F>) {
        if self.undecided == 0 {
            turn.gate.count_answers(Asked::LineAppend, 1);
            LineCodec::write_error(&error, &mut self.outbox);
            self.note_owed();
            return;
        }
        self.undecided += 1;
        self.undecided_records += 1;
        turn.undecided.push(Undecided {
            connection: self.id,
            append: Append::Refused(error),
        });
    }

    /// Whether the session's last request was a commit or acknowledgement of this turn, whose sync the next one can share.
    pub(super) fn follows_commit<F: Fs>(&self, turn: &Turn<'_, F>) -> bool {
        turn.undecided.last().is_some_and(|last| {
            last.connection == self.id && matches!(last.append, Append::Commit(_))
        })
    }

    pub(super) fn committing(
        &mut self,
        commit: Result<Ticket, RequestError>,
        undecided: &mut Vec<Undecided>,
    ) {
        self.undecided += 1;
        self.undecided_records += 1;
        undecided.push(Undecided {
            connection: self.id,
            append: Append::Commit(commit),
        });
    }
}

/// Whether `run` continues `last`, so that one run can stand for both.
fn continues(last: &Run, run: &Run) -> bool {
    last.key == run.key
        && !last.is_batch
        && !run.is_batch
        && last.first_offset.checked_add(i64::from(last.count)) == Some(run.first_offset)
}
