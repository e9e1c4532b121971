//! Transactions that belong to a connection of the text protocol.

use std::rc::Rc;
use std::time::Duration;

use super::Transactions;
use super::transaction::Transaction;
use crate::api::{ConnectionId, ErrorCode, Now, RequestError, TxnError};
use crate::auth::GENERATED_ID_PREFIX;
use crate::record::{ProducerEpoch, TxnOutcome};

/// The id of a transaction that has no name.
pub(in crate::broker) fn generated_id(producer: ProducerEpoch) -> Rc<str> {
    format!("{GENERATED_ID_PREFIX}{:x}-{}", producer.id, producer.epoch).into()
}

impl Transactions {
    /// Opens the transaction of a connection. The id is settled, and has no open transaction.
    pub(in crate::broker) fn begin_text(
        &mut self,
        connection: ConnectionId,
        id: Rc<str>,
        mut txn: Transaction,
        now: Now,
    ) {
        txn.begin(now.wall_ms);
        (txn.is_transient, txn.connection) = (true, Some(connection));
        self.insert(&id, txn, now.wall_ms, now);
        self.by_connection.insert(connection, Ok(id));
    }

    /// The id and producer of a connection's open transaction.
    pub(in crate::broker) fn of_connection(
        &self,
        connection: ConnectionId,
    ) -> Result<(Rc<str>, ProducerEpoch), RequestError> {
        let open = match self.by_connection.get(&connection) {
            Some(Err(why)) => {
                return Err(
                    TxnError::Aborted.with(format!("the transaction was aborted because {why}"))
                );
            }
            Some(Ok(id)) => self.get(id).map(|txn| (Rc::clone(id), txn.producer)),
            None => None,
        };
        open.ok_or_else(|| {
            RequestError::new(
                ErrorCode::BadArgument,
                "this connection has no transaction; TXN BEGIN starts one",
            )
        })
    }

    /// The id of a connection's open transaction, unless the broker generated it.
    pub(in crate::broker) fn chosen_id(&self, connection: ConnectionId) -> Option<Rc<str>> {
        let (id, producer) = self.of_connection(connection).ok()?;
        (id != generated_id(producer)).then_some(id)
    }

    /// Aborts a connection's transaction. Its writes are refused until it ends the transaction itself.
    pub(in crate::broker) fn fail_text(&mut self, connection: ConnectionId, why: &str, now: Now) {
        let entry = self
            .by_connection
            .entry(connection)
            .or_insert_with(|| Err(why.to_owned()));
        if let Ok(id) = entry.clone() {
            self.abort(&id, why, now);
        }
    }

    /// Ends a connection's transaction and returns its id; fails if it had none, or it was aborted before.
    pub(in crate::broker) fn end_text(
        &mut self,
        connection: ConnectionId,
        outcome: TxnOutcome,
        now: Now,
    ) -> Result<Rc<str>, RequestError> {
        let open = self.of_connection(connection);
        self.by_connection.remove(&connection);
        let (id, _) = open?;
        self.update(&id, now, |txn| txn.decide(outcome));
        Ok(id)
    }

    /// Aborts the transaction of a closed connection.
    pub(in crate::broker) fn disconnect(&mut self, connection: ConnectionId, mono: Duration) {
        if let Some(Ok(id)) = self.by_connection.remove(&connection) {
            // An abort records no wall-clock time.
            let now = Now { mono, wall_ms: 0 };
            self.update(&id, now, |txn| txn.decide(TxnOutcome::Abort));
        }
    }
}
