//! Responses that wait until the flush has stored a transaction's change.

use std::rc::Rc;

use super::{Append, Session, Undecided};
use crate::api::Asked;
use crate::broker::Gate;
use crate::fs::Fs;

/// A response in any protocol, encoded for both results of the flush.
#[derive(Debug)]
pub(crate) struct Settlement {
    pub(super) id: Rc<str>,
    /// How the request is counted, unless it was already.
    pub(super) asked: Option<Asked>,
    pub(super) if_stored: Vec<u8>,
    pub(super) if_pending: Vec<u8>,
}

impl Settlement {
    pub(super) fn response<F: Fs>(&self, gate: &Gate<'_, F>) -> &[u8] {
        if gate.is_txn_settled(&self.id) {
            &self.if_stored
        } else {
            &self.if_pending
        }
    }
}

impl Append {
    /// Whether its response must wait for a later flush.
    pub(crate) fn awaits_markers<F: Fs>(&self, gate: &Gate<'_, F>) -> bool {
        matches!(self, Self::Transaction(Some(settlement)) if gate.is_txn_completing(&settlement.id))
    }
}

impl Session {
    /// Sends a response after the flush. With `None` the session only waits for the flush.
    pub(super) fn await_settlement(
        &mut self,
        settlement: Option<Settlement>,
        undecided: &mut Vec<Undecided>,
    ) {
        self.is_settling |= settlement.is_some();
        self.undecided += 1;
        self.undecided_records += 1;
        undecided.push(Undecided {
            connection: self.id,
            append: Append::Transaction(settlement.map(Box::new)),
        });
    }
}
