//! Released items that the broker itself no longer uses. `kafka/` and `line/` are declared in `protocol`, and `broker.rs` in `broker`, whose private items they use.

#![forbid(unsafe_code)]

mod log;
mod v0_1;
mod walk;
