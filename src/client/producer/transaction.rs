//! Transactions. Each runs on one connection, without the producer's threads: nothing may be sent again on another.

use std::io;
use std::time::Duration;

use super::{Message, Producer};
use crate::api::ErrorCode;
use crate::api::word::escape;
use crate::client::Error;
use crate::client::wire::{Connection, time_of};
use crate::client::words::{group_line, topic_word};

/// Requests are sent when this many bytes or requests are buffered. Their responses fit into a socket's buffers.
const WINDOW_BYTES: usize = 1 << 20;
const WINDOW_REQUESTS: u32 = 2048;

/// The options of [`Producer::transaction_with`].
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct TransactionOptions {
    id: Option<String>,
    timeout: Option<Duration>,
}

impl TransactionOptions {
    /// Names the transaction. Beginning it aborts an open one with the same id, which fences an earlier instance of the program.
    pub fn id(mut self, id: &str) -> Self {
        self.id = Some(id.to_owned());
        self
    }

    /// The broker aborts the transaction after this time; 60 s by default. `Duration::MAX` asks for its `transaction.max.timeout.ms`.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    fn begin_line(&self) -> Vec<u8> {
        let mut line = match self.timeout {
            None => b"TXN BEGIN".to_vec(),
            Some(Duration::MAX) => b"TXN BEGIN timeout=max".to_vec(),
            Some(timeout) => format!("TXN BEGIN timeout={}", timeout.as_millis()).into_bytes(),
        };
        if let Some(id) = &self.id {
            line.extend_from_slice(b" id=");
            line.extend_from_slice(&escape(id.as_bytes()));
        }
        line
    }
}

/// Records and offsets that take effect together or not at all. Any error aborts the transaction, and so does dropping it.
///
/// ```
/// use mini_broker::client::{Message, Producer};
///
/// let broker = mini_broker::testing::Broker::start();
/// let mut producer = Producer::connect(broker.addr())?;
/// let mut txn = producer.transaction()?;
/// txn.send(&Message::to("debits").key("ann").value("30"))?;
/// txn.send(&Message::to("credits").key("bob").value("30"))?;
/// txn.commit()?;
/// # Ok::<(), mini_broker::client::Error>(())
/// ```
#[derive(Debug)]
#[must_use = "dropping a transaction aborts it"]
pub struct Transaction<'p> {
    producer: &'p mut Producer,
    /// Replaced by the first error. Closing it aborts.
    connection: Result<Connection, Error>,
    buffer: Vec<u8>,
    buffered: u32,
    /// Responses read so far.
    answered: u64,
}

impl Producer {
    /// Begins a transaction, after the records sent before it are stored.
    ///
    /// # Errors
    /// As [`Producer::flush`]; or the broker cannot be reached, or refuses.
    pub fn transaction(&mut self) -> Result<Transaction<'_>, Error> {
        self.transaction_with(TransactionOptions::default())
    }

    /// As [`Producer::transaction`], with options.
    ///
    /// # Errors
    /// As [`Producer::transaction`].
    #[expect(
        clippy::needless_pass_by_value,
        reason = "like all options of this library"
    )]
    pub fn transaction_with(
        &mut self,
        options: TransactionOptions,
    ) -> Result<Transaction<'_>, Error> {
        self.flush()?;
        let line = options.begin_line();
        let begin = |mut connection: Connection| connection.ask(&line).map(|_| connection);
        let connection = match self.idle.take().map(begin) {
            // The broker may have restarted since the last transaction.
            None | Some(Err(Error::Lost { .. })) => {
                begin(Connection::open(&self.shared.endpoint)?)?
            }
            Some(result) => result?,
        };
        Ok(Transaction {
            producer: self,
            connection: Ok(connection),
            buffer: Vec::new(),
            buffered: 0,
            answered: 0,
        })
    }
}

impl Transaction<'_> {
    /// Adds a record. It is buffered, so a later call may report its refusal.
    ///
    /// # Errors
    /// This or an earlier part of the transaction failed.
    pub fn send(&mut self, message: &Message<'_>) -> Result<(), Error> {
        self.add(|buffer| {
            message.check()?;
            topic_word(message.topic)?;
            message.put_request(&message.target(), buffer);
            Ok(())
        })
    }

    /// Adds a group's offset; `next` is the next offset to read.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub fn commit_offset(
        &mut self,
        group: &str,
        topic: &str,
        partition: u32,
        next: i64,
    ) -> Result<(), Error> {
        self.add(|buffer| {
            if next < 0 {
                return Err(Error::Usage(format!("offset {next} is negative")));
            }
            let rest = format!(" {}/{partition} {next}\n", topic_word(topic)?);
            buffer.extend(group_line("COMMIT", group, &rest));
            Ok(())
        })
    }

    fn add(&mut self, encode: impl FnOnce(&mut Vec<u8>) -> Result<(), Error>) -> Result<(), Error> {
        self.connection.as_ref().map_err(Error::clone)?;
        encode(&mut self.buffer).inspect_err(|error| self.connection = Err(error.clone()))?;
        self.buffered += 1;
        if self.buffered >= WINDOW_REQUESTS || self.buffer.len() >= WINDOW_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    /// Sends what is buffered, and waits until the broker has accepted it.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub fn flush(&mut self) -> Result<(), Error> {
        self.exchange()
            .inspect_err(|error| self.connection = Err(error.clone()))
    }

    fn exchange(&mut self) -> Result<(), Error> {
        let connection = self.connection.as_mut().map_err(|error| error.clone())?;
        connection.expect(time_of(self.buffer.len()));
        connection.send(&self.buffer)?;
        self.buffer.clear();
        let mut result = Ok(());
        for _ in 0..std::mem::take(&mut self.buffered) {
            self.answered += 1;
            match connection.reply() {
                // The response that names the cause may follow.
                Err(Error::Refused(refusal)) if refusal.word == "TXN_ABORTED" => {
                    result = Err(Error::Refused(refusal));
                }
                reply => drop(reply?),
            }
        }
        result
    }

    /// The number of the request that the broker refused, from 1.
    #[cfg(feature = "cli")]
    pub(crate) fn refused_request(&self) -> Option<u64> {
        matches!(&self.connection, Err(Error::Refused(refusal)) if refusal.word != "TXN_ABORTED")
            .then_some(self.answered)
    }

    /// Commits. On success, readers see all records and offsets.
    ///
    /// # Errors
    /// [`Error::Lost`] means that the outcome is unknown. After any other error, nothing took effect.
    pub fn commit(mut self) -> Result<(), Error> {
        self.flush()?;
        self.end("TXN COMMIT")
    }

    /// Aborts, and waits until the transaction holds back no reader.
    ///
    /// # Errors
    /// The broker cannot be reached. The transaction is aborted anyway.
    pub fn abort(self) -> Result<(), Error> {
        if self.connection.is_err() {
            return Ok(());
        }
        self.end("TXN ABORT")
    }

    fn end(self, line: &str) -> Result<(), Error> {
        let mut connection = self.connection?;
        connection.ask(line).map_err(|error| {
            let is_unknown =
                error.is_refusal(ErrorCode::Storage) || matches!(error, Error::Protocol(_));
            if is_unknown {
                connection.lost(io::Error::other(error))
            } else {
                error
            }
        })?;
        self.producer.idle = Some(connection);
        Ok(())
    }
}
