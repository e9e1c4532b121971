//! Rules that hold between turns. Tests check them, so that a broken one fails near its cause.

use super::Broker;
use crate::api::ConnectionId;

/// A recount after every turn would add a tenth to the time of a random run.
const RECOUNT_INTERVAL_TURNS: u64 = 8;

impl Broker {
    pub(crate) fn check_invariants(&self) {
        self.store.check_invariants();
        self.groups.check_skipped_partitions(&self.store);
        if self.store.turn().is_multiple_of(RECOUNT_INTERVAL_TURNS) {
            self.store.check_totals();
            self.check_coordinators();
        }
    }

    fn check_coordinators(&self) {
        self.groups.check_invariants();
        self.transactions.check_invariants();
        // Suspended coordinators may lack any state. Their reload adopts the open transactions.
        if !self.is_suspended() {
            self.check_open_transactions();
        }
    }

    /// A transaction that the coordinator does not know would block committed reads forever.
    fn check_open_transactions(&self) {
        for key in self.store.partitions().keys() {
            let Some(log) = self.store.logs().log(key) else {
                continue;
            };
            for open in log.open_transactions() {
                let (topic, number) = self.store.logs().place(key);
                let partition = (topic.into(), number);
                assert!(
                    self.transactions.will_end(open.producer, &partition),
                    "{topic}/{number} has {open:?}, which the coordinator does not know"
                );
            }
        }
    }

    /// Whether anything can wake the connection.
    pub(crate) fn has_waiter(&self, connection: ConnectionId) -> bool {
        self.store.waiters().get(connection).is_some()
    }
}
