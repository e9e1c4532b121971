//! TLS on the broker's port, between a connection's transport and its session.

pub(crate) mod acceptor;
pub(crate) mod certificate;
pub(crate) mod expiry;
pub(crate) mod identity;
mod records;
pub(super) mod stream;
mod verifier;

#[cfg(test)]
#[expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test may panic"
)]
mod tests;
