//! Released items that the broker itself no longer uses. `kafka/` is declared in `protocol::kafka`, whose macros generate it.

#![forbid(unsafe_code)]

mod v0_1;
