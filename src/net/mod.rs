//! The edge: sockets, the event loop, and the time as a value.
//!
//! [`EventLoop`] polls and accepts; `server` owns the connections, the clock and the broker, and runs turns of fixed phases. What a connection says is the
//! business of its session, which sees bytes and the broker but no socket; the socket around it is in
//! `connection`. Everything below this module is handed `now`.

#![forbid(unsafe_code)]

mod bind;
mod connection;
pub(crate) mod control;
mod delivery;
mod event_loop;
mod heap;
mod listener;
mod memory;
mod options;
mod queues;
mod readiness;
mod refused;
pub(crate) mod rules;
pub(crate) mod server;
pub(crate) mod socket;
mod stall;
mod table;
pub(crate) mod tls;
pub(crate) mod transport;

use crate::session::input;

pub use crate::session::http::HttpSettings;
pub(crate) use crate::session::kafka::PublishedPorts;
pub use bind::{Bound, bind, bind_all};
pub use event_loop::EventLoop;
pub use listener::LISTENERS_MAX;
pub(crate) use options::ServerOptions;
pub use server::Limits;

/// How many bytes a connection reads in one turn, about: a millisecond of work, so that other connections wait little, and as many records of 100
/// bytes as one write takes. Smaller turns cost more for each record; larger ones save nothing.
pub const READ_BUDGET: usize = 3 * input::READ_BYTES;

/// The same where every turn ends with an fdatasync: the more bytes share it, the less each pays.
pub const READ_BUDGET_SYNCED: usize = 8 * input::READ_BYTES;
