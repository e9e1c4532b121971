//! The coordinator of groups and transactions: it connects their state (`state/`, `transactions/`) to the logs and waiters of the store.

mod consume;
mod expiry;

mod members;
pub(super) mod offsets_topic;
mod replay;
pub(super) mod share;
#[cfg(feature = "cli")]
pub(super) mod stored_holds;
pub(super) mod suspension;
mod topics;
pub(super) mod transactions;
mod unreplayed;

use super::queries::GroupQueries;
use super::state::Groups;
use super::transactions::Transactions;
use crate::auth::Policy;
use crate::store::Store;
use suspension::Suspension;

/// The parts of the broker that a change of a group or a transaction needs. Both share one type, because they fail and reload together.
#[derive(Debug)]
pub(crate) struct Coordinator<'a> {
    store: &'a mut Store,
    groups: &'a mut Groups,
    transactions: &'a mut Transactions,
    suspension: &'a mut Suspension,
    /// Dead letters are copied with the permissions of a user.
    policy: &'a Policy,
}

impl<'a> Coordinator<'a> {
    #[inline]
    pub(crate) fn new(
        store: &'a mut Store,
        groups: &'a mut Groups,
        transactions: &'a mut Transactions,
        suspension: &'a mut Suspension,
        policy: &'a Policy,
    ) -> Self {
        Self {
            store,
            groups,
            transactions,
            suspension,
            policy,
        }
    }

    fn queries(&self) -> GroupQueries<'_> {
        GroupQueries::new(self.store, self.groups)
    }
}
