//! `produce --transaction`: all input is stored or none, and a failure says which.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::place::Place;
use crate::cli::Failure;
use crate::cli::failure::with_cli_advice;
use crate::client::{Error, Message, Producer, Transaction, TransactionOptions};

/// Records whose place in the input is kept until the broker has accepted them.
const UNCONFIRMED_MAX: usize = 2048;

/// Whether the commit may have happened. Shared with the signal handler.
#[derive(Debug, Clone, Default)]
pub(super) struct Status(Arc<AtomicBool>);

impl Status {
    pub(super) fn describe(&self, failure: &str) -> String {
        if self.0.load(Ordering::SeqCst) {
            format!("{failure}; the outcome is unknown: either all records were stored or none")
        } else {
            format!("{failure}; nothing was stored")
        }
    }
}

#[derive(Debug)]
pub(super) struct Atomic<'p> {
    transaction: Transaction<'p>,
    status: Status,
    confirmed: u64,
    unconfirmed: Vec<Place>,
}

impl<'p> Atomic<'p> {
    pub(super) fn begin(producer: &'p mut Producer) -> Result<Self, Failure> {
        let status = Status::default();
        let transaction = producer
            .transaction_with(TransactionOptions::default().timeout(Duration::MAX))
            .map_err(|error| Failure::Failed(status.describe(&with_cli_advice(&error))))?;
        Ok(Self {
            transaction,
            status,
            confirmed: 0,
            unconfirmed: Vec::new(),
        })
    }

    pub(super) fn status(&self) -> Status {
        self.status.clone()
    }

    pub(super) fn send(&mut self, place: Place, message: &Message<'_>) -> Result<(), Failure> {
        self.unconfirmed.push(place);
        self.transaction
            .send(message)
            .map_err(|error| self.failure(&error))?;
        if self.unconfirmed.len() >= UNCONFIRMED_MAX {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), Failure> {
        self.transaction
            .flush()
            .map_err(|error| self.failure(&error))?;
        self.confirmed += self.unconfirmed.len() as u64;
        self.unconfirmed.clear();
        Ok(())
    }

    fn failure(&self, error: &Error) -> Failure {
        let refused = self.transaction.refused_request();
        let mut places = (self.confirmed + 1..).zip(&self.unconfirmed);
        Failure::Failed(match places.find(|(number, _)| Some(*number) == refused) {
            Some((_, place)) => format!("{place}: {}", with_cli_advice(error)),
            None => with_cli_advice(error),
        })
    }

    /// Commits if all input was read.
    pub(super) fn finish(mut self, read: Result<(), Failure>) -> Result<(), Failure> {
        read.and_then(|()| self.flush())
            .map_err(|failure| Failure::Failed(self.status.describe(&failure.message())))?;
        self.status.0.store(true, Ordering::SeqCst);
        self.transaction.commit().map_err(|error| {
            let is_unknown = matches!(error, Error::Lost { .. });
            self.status.0.store(is_unknown, Ordering::SeqCst);
            Failure::Failed(self.status.describe(&with_cli_advice(&error)))
        })
    }
}
