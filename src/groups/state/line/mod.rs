//! Group members that use CONSUME: their positions and in-flight records.

mod drain;
mod handover;
pub(super) mod member;
pub(super) mod rebalance;
mod shown;
pub(super) mod unacked;
