//! A share of a topic in a group: CONSUME with ACK, on a connection of its own.
//!
//! Records come as JSON, which alone carries headers, and are put into the stored layout again, so that a program sees one kind of
//! records. Answers to ACK come between them, in order. While nothing comes, a PING now and then tells whether the broker is still there.

#![forbid(unsafe_code)]

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::api::{ErrorCode, StartAt};
use crate::client::Endpoint;

use super::super::wire::{Connection, REPLY_TIMEOUT, SILENCE, after};
use super::super::words::group_line;
use super::super::{Error, Refusal};
use super::GroupOptions;
use super::lines::{Line, answers_an_ack, is_of_a_partition, read};
use super::records::{Chunk, Pool, Records};

/// A poll gives so many records at most: what is more stays in the socket and at the broker.
const POLL_RECORDS_MAX: usize = 10_000;

/// After so long without a line, the broker is asked for one.
const PING_AFTER: Duration = Duration::from_secs(10);

/// The last offset of each partition that something came of.
type Last = BTreeMap<u32, i64>;

/// An ACK: partition and offset.
type Ack = (u32, i64);

/// See the module.
#[derive(Debug)]
pub(super) struct Member {
    endpoint: Endpoint,
    group: String,
    topic: Arc<str>,
    options: GroupOptions,
    /// `None` after it was lost.
    connection: Option<Connection>,
    /// `None` until the broker said which, on this connection.
    assigned: Option<Vec<u32>>,
    /// What the polls gave and no ACK was sent for.
    given: Last,
    /// Those that were not answered yet.
    owed: VecDeque<Ack>,
    /// What came while a commit was waited for; the next polls give it.
    waiting: VecDeque<(Records, Last)>,
    /// What is to be told with the next polls.
    troubles: VecDeque<Error>,
    /// The next offset of each partition that something came of.
    positions: BTreeMap<u32, i64>,
    /// When something came last, or a PING went out because nothing did.
    heard: Instant,
    is_pinged: bool,
    pool: Pool,
}

impl Member {
    pub(super) fn join(
        endpoint: Endpoint,
        group: &str,
        topic: &str,
        options: GroupOptions,
    ) -> Result<Self, Error> {
        let mut member = Self {
            endpoint,
            group: group.to_owned(),
            topic: Arc::from(topic),
            options,
            connection: None,
            assigned: None,
            given: Last::new(),
            owed: VecDeque::new(),
            waiting: VecDeque::new(),
            troubles: VecDeque::new(),
            positions: BTreeMap::new(),
            heard: Instant::now(),
            is_pinged: false,
            pool: Pool::default(),
        };
        member.open()?;
        Ok(member)
    }

    fn open(&mut self) -> Result<(), Error> {
        if self.connection.is_some() {
            return Ok(());
        }
        let mut connection = Connection::open(&self.endpoint)?;
        let from = match self.options.start {
            StartAt::Earliest => "earliest",
            StartAt::Latest => "latest",
        };
        let mut rest = format!(
            " {} from={from} as=json max_inflight={}",
            self.topic, self.options.max_inflight
        );
        // One that no number holds is for ever, as is none.
        let ack_wait = self.options.ack_wait.map(|wait| wait.as_millis());
        if let Some(wait) = ack_wait.and_then(|ms| u64::try_from(ms).ok()) {
            rest += " ack_wait=";
            rest += &wait.max(1).to_string();
        }
        rest += self.endpoint.isolation_option();
        connection.ask(group_line("CONSUME", &self.group, &rest))?;
        self.connection = Some(connection);
        self.assigned = None;
        // Of what was not acknowledged, another may have it by now; it comes again.
        self.given.clear();
        self.owed.clear();
        self.positions.clear();
        self.heard = Instant::now();
        self.is_pinged = false;
        Ok(())
    }

    /// The connection is of no use any more, and the place in the group is gone with it: the next poll begins anew. What no poll gave yet comes
    /// again then.
    fn lose(&mut self) {
        self.connection = None;
        self.assigned = None;
        self.waiting.clear();
    }

    pub(super) fn topic(&self) -> &str {
        &self.topic
    }

    pub(super) fn assigned(&self) -> Option<&[u32]> {
        self.assigned.as_deref()
    }

    /// The next offset of a partition that a poll will give, as far as anything came of it. What no poll told yet lies before it.
    pub(super) fn position(&self, partition: u32) -> Option<i64> {
        let mut waiting = self.waiting.iter().flat_map(|(records, _)| records.iter());
        if let Some(first) = waiting.find(|record| record.partition == partition) {
            return Some(first.offset);
        }
        let untold = self.troubles.iter().find_map(|trouble| match trouble {
            Error::Corrupt {
                partition: of,
                offset,
                ..
            } if *of == partition => Some(*offset),
            Error::Reset {
                partition: of,
                from,
                to,
                ..
            } if *of == partition => Some(*from.min(to)),
            _ => None,
        });
        untold.or_else(|| self.positions.get(&partition).copied())
    }

    /// A poll tells of what is not delivered: it goes on behind that, where nothing came of it yet.
    fn tell(&mut self, trouble: Error) -> Error {
        match trouble {
            Error::Corrupt {
                partition, next, ..
            } => {
                let position = self.positions.entry(partition).or_insert(next);
                *position = next.max(*position);
            }
            Error::Reset { partition, to, .. } => {
                self.positions.entry(partition).or_insert(to);
            }
            _ => {}
        }
        trouble
    }

    /// Acknowledges what the polls gave; the answers are read with the next poll.
    fn acknowledge(&mut self) -> Result<(), Error> {
        let given = std::mem::take(&mut self.given);
        self.send_acks(given)
    }

    fn send_acks(&mut self, acks: impl IntoIterator<Item = Ack>) -> Result<(), Error> {
        let mut lines = String::new();
        for (partition, offset) in acks {
            lines += "ACK ";
            lines += &partition.to_string();
            lines.push(' ');
            lines += &offset.to_string();
            lines.push('\n');
            self.owed.push_back((partition, offset));
        }
        let sent = match &mut self.connection {
            Some(connection) if !lines.is_empty() => connection.send(lines.as_bytes()),
            Some(_) | None => Ok(()),
        };
        if sent.is_err() {
            self.lose();
        }
        sent
    }

    /// Without a connection nothing can be acknowledged, neither what was polled nor what else is wanted: another consumer may be further by now.
    fn check_place(&self, is_more_wanted: bool) -> Result<(), Error> {
        let has_acks = is_more_wanted || !self.given.is_empty() || !self.owed.is_empty();
        if self.connection.is_some() || !has_acks {
            return Ok(());
        }
        Err(Error::Refused(Refusal {
            word: ErrorCode::NotAssigned.word().to_owned(),
            message: format!(
                "the connection was lost before the commit, and with it the membership of group {}: uncommitted records will be redelivered",
                self.group
            ),
        }))
    }

    /// Acknowledges, and waits until that is committed.
    pub(super) fn commit(&mut self) -> Result<(), Error> {
        self.check_place(false)?;
        self.acknowledge()?;
        let mut refused = self.wait_for_answers()?.into_iter();
        // A partition moved while its ACK was on the way: whoever has it now is given the records again.
        let refusal = refused.find(|(_, error)| !is_of_a_partition(error));
        refusal.map_or(Ok(()), |(_, error)| Err(error))
    }

    /// Acknowledges what is below `next`, and waits until that is committed.
    pub(super) fn commit_one(&mut self, partition: u32, next: i64) -> Result<(), Error> {
        if next < 0 {
            return Err(Error::Usage(format!(
                "{next} is not an offset: use 0 or more"
            )));
        }
        self.check_place(next > 0)?;
        let Some(last) = next.checked_sub(1).filter(|last| *last >= 0) else {
            // Nothing stands below the first offset.
            return Ok(());
        };
        self.send_acks([(partition, last)])?;
        let mut refused = self.wait_for_answers()?.into_iter();
        let is_told =
            |(ack, error): &(Ack, Error)| *ack == (partition, last) || !is_of_a_partition(error);
        if let Some((_, error)) = refused.find(is_told) {
            return Err(error);
        }
        // What is committed needs no second ACK.
        self.given
            .retain(|of, given| *of != partition || *given > last);
        Ok(())
    }

    /// Waits until every ACK is answered; those that were refused. Records that come meanwhile wait for the next polls.
    fn wait_for_answers(&mut self) -> Result<Vec<(Ack, Error)>, Error> {
        let (mut chunk, mut last) = (self.pool.take(), Last::new());
        let mut refused = Vec::new();
        while !self.owed.is_empty() {
            // Records may stand before the answers for as long as they come.
            match self.next_line(None, &mut chunk)? {
                Came::Record(partition, offset) => {
                    last.insert(partition, offset);
                }
                Came::Refused(ack, error) => refused.push((ack, error)),
                Came::Other => {}
                Came::Nothing => {
                    self.lose();
                    return Err(Error::TimedOut {
                        after: REPLY_TIMEOUT,
                        last: None,
                    });
                }
            }
        }
        if last.is_empty() {
            self.pool.give_back(chunk);
        } else {
            let records = self.pool.share(&self.topic, chunk);
            self.waiting.push_back((records, last));
        }
        Ok(refused)
    }

    /// The next records; what the polls before gave is acknowledged first, where that is wanted.
    pub(super) fn poll(&mut self, timeout: Duration) -> Result<Records, Error> {
        self.open()?;
        if self.options.auto_commit {
            self.acknowledge()?;
        }
        if let Some((records, last)) = self.waiting.pop_front() {
            self.given.extend(last);
            return Ok(records);
        }
        let until = Instant::now().checked_add(timeout);
        let (mut chunk, mut last) = (self.pool.take(), Last::new());
        let mut count = 0;
        while count < POLL_RECORDS_MAX {
            if let Some(trouble) = self.troubles.pop_front() {
                if count == 0 {
                    self.pool.give_back(chunk);
                    return Err(self.tell(trouble));
                }
                self.troubles.push_front(trouble);
                break;
            }
            // With records at hand, only what came already joins them.
            let is_there = count == 0 || self.has_line_at_hand();
            if !is_there {
                break;
            }
            match self.next_line(until, &mut chunk) {
                Ok(Came::Record(partition, offset)) => {
                    last.insert(partition, offset);
                    count += 1;
                }
                Ok(Came::Refused(_, error)) if is_of_a_partition(&error) => {}
                Ok(Came::Refused(_, error)) => self.troubles.push_back(error),
                Ok(Came::Other) => {}
                Ok(Came::Nothing) => break,
                Err(error) => {
                    self.pool.give_back(chunk);
                    return Err(error);
                }
            }
        }
        self.given.extend(last);
        Ok(self.pool.share(&self.topic, chunk))
    }

    fn has_line_at_hand(&self) -> bool {
        self.connection
            .as_ref()
            .is_some_and(Connection::has_buffered_line)
    }

    /// Waits for a line; false where none came by then.
    fn wait_for_line(&mut self, until: Option<Instant>) -> Result<bool, Error> {
        loop {
            let Some(connection) = &mut self.connection else {
                return Ok(false);
            };
            let (quiet, slice) = if self.is_pinged {
                (REPLY_TIMEOUT, SILENCE / 5)
            } else {
                (PING_AFTER, PING_AFTER)
            };
            let end = after(self.heard, quiet);
            let slice = after(Instant::now(), slice).min(end);
            let before = connection.buffered_bytes();
            if connection.has_line(Some(until.map_or(slice, |until| until.min(slice))))? {
                self.heard = Instant::now();
                self.is_pinged = false;
                return Ok(true);
            }
            let now = Instant::now();
            if connection.buffered_bytes() > before {
                // A part of a long line.
                self.heard = now;
            } else if self.is_pinged {
                connection.note_silence(self.heard);
                if now >= end {
                    return Err(connection.silent(self.heard));
                }
            } else if now >= end {
                connection.send(b"PING\n")?;
                self.is_pinged = true;
                self.heard = now;
            }
            if until.is_some_and(|until| until <= now) {
                return Ok(false);
            }
        }
    }

    /// Takes the next line, where one comes in time. An error means that the place in the group is lost.
    fn next_line(&mut self, until: Option<Instant>, chunk: &mut Chunk) -> Result<Came, Error> {
        if !self.has_line_at_hand() {
            match self.wait_for_line(until) {
                Ok(true) => {}
                Ok(false) => return Ok(Came::Nothing),
                Err(error) => {
                    self.lose();
                    return Err(error);
                }
            }
        }
        let line = match self.connection.as_mut().and_then(Connection::buffered_line) {
            Some(line) => read(line, &self.topic, chunk),
            None => return Ok(Came::Nothing),
        };
        let line = match line {
            Ok(Line::Refused(error)) if self.owed.is_empty() || !answers_an_ack(&error) => {
                Err(error)
            }
            line => line,
        };
        if line.is_err() {
            self.lose();
        }
        Ok(self.take_line(line?))
    }

    fn take_line(&mut self, line: Line) -> Came {
        match line {
            Line::Record(partition, offset) => {
                self.positions.insert(partition, offset + 1);
                return Came::Record(partition, offset);
            }
            Line::Acknowledged => {
                self.owed.pop_front();
            }
            Line::Refused(error) => {
                let ack = self.owed.pop_front().unwrap_or_default();
                if error.is_retryable() {
                    // The next ACK is for it, too.
                    let given = self.given.entry(ack.0).or_insert(ack.1);
                    *given = ack.1.max(*given);
                }
                return Came::Refused(ack, error);
            }
            Line::Assigned(partitions) => {
                let is_ours = |partition: &u32| partitions.contains(partition);
                self.given.retain(|partition, _| is_ours(partition));
                self.positions.retain(|partition, _| is_ours(partition));
                self.assigned = Some(partitions);
            }
            Line::Skip(error) => {
                if let Error::Reset { partition, .. } = &error {
                    self.positions.remove(partition);
                }
                self.troubles.push_back(error);
            }
            Line::Other => {}
        }
        Came::Other
    }
}

/// What a wait for a line gave.
#[derive(Debug)]
enum Came {
    Record(u32, i64),
    /// An ACK was refused; the CONSUME goes on.
    Refused(Ack, Error),
    Other,
    /// The time was over.
    Nothing,
}
