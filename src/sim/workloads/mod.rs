//! The clients and their checkers. Each workload uses its own topics and groups.

mod backup;
mod counter;
mod defaults;
mod expiry;
mod fault_rules;
mod health;
mod membership;
mod migration;
mod queue;
mod replay;
#[cfg(feature = "schemas")]
mod restore;
mod rollback;
mod rot;
#[cfg(feature = "schemas")]
mod schemas;
mod security;
mod segments;
mod topics;
mod transactions;

use super::world::Sim;

/// Starts the workloads of a random run, before the broker's first start.
pub(super) fn start(sim: &Sim) {
    backup::start(sim);
    counter::start(sim);
    defaults::start(sim);
    health::start(sim);
    membership::start(sim);
    migration::start(sim);
    queue::start(sim);
    rot::expect_no_findings(sim);
    topics::start(sim);
    transactions::start(sim);
    #[cfg(feature = "schemas")]
    schemas::start(sim);
}
