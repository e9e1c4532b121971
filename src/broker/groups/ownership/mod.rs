//! Which member of a group owns which partition, and how a partition moves.

mod assignment;
mod owners;
mod rebalance;
