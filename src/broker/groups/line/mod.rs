//! Group members that use CONSUME: their positions and in-flight records.

pub(super) mod member;
mod owners;
mod rebalance;
mod shown;
pub(super) mod unacked;
pub(super) mod underway;
