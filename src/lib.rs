//! A client for mini-broker, a single-node log broker, and a real broker that runs inside your tests.
//!
//! - [`client`] produces, consumes and administers over blocking sockets, without an async runtime.
//! - [`testing`] starts a broker in milliseconds on a free port. Kafka clients can connect to it too.
//!
//! ```
//! use mini_broker::client::{Message, Producer};
//!
//! let broker = mini_broker::testing::Broker::start();
//! let producer = Producer::connect(broker.addr())?;
//! let stored = producer.send(&Message::to("orders").value("shoes"))?.wait()?;
//! assert_eq!(stored.offset, 0);
//! # Ok::<(), mini_broker::client::Error>(())
//! ```
//!
//! | Feature | Provides |
//! |---|---|
//! | `client` | [`client`] |
//! | `tls` | TLS for the client |
//! | `broker` | [`testing`] |
//! | `schemas` | the schema registry in that broker |
//! | `cli` (default) | all of these, and the program `mini-broker` |

// The hidden modules are the program's own parts. Their released items stay public: see tests/api.

#![deny(unsafe_code)]
#![cfg_attr(
    not(feature = "cli"),
    allow(
        dead_code,
        unused_imports,
        reason = "the command line uses more of the inner modules than a program"
    )
)]

#[cfg(not(target_os = "linux"))]
compile_error!(
    "mini-broker needs Linux: it is built on epoll, sendfile and sync_file_range; in a container or a virtual machine with Linux it runs anywhere"
);

#[cfg(target_os = "linux")]
#[doc(hidden)]
pub mod addr;
#[cfg(target_os = "linux")]
#[doc(hidden)]
pub mod api;
#[cfg(target_os = "linux")]
mod auth;
#[cfg(all(target_os = "linux", feature = "broker"))]
#[doc(hidden)]
pub mod broker;
#[cfg(all(target_os = "linux", feature = "cli"))]
#[doc(hidden)]
pub mod cli;
#[cfg(all(target_os = "linux", feature = "client"))]
pub mod client;
#[cfg(all(target_os = "linux", feature = "broker"))]
#[doc(hidden)]
pub mod clock;
#[cfg(all(target_os = "linux", feature = "broker"))]
mod compat;
#[cfg(all(target_os = "linux", feature = "broker"))]
#[doc(hidden)]
pub mod config;
#[cfg(all(target_os = "linux", feature = "cli"))]
#[doc(hidden)]
pub mod dump;
#[cfg(target_os = "linux")]
mod entropy;
#[cfg(target_os = "linux")]
#[doc(hidden)]
pub mod format;
#[cfg(target_os = "linux")]
#[doc(hidden)]
pub mod fs;
#[cfg(target_os = "linux")]
#[doc(hidden)]
pub mod json;
#[cfg(all(target_os = "linux", feature = "cli"))]
mod mirror;
#[cfg(target_os = "linux")]
#[doc(hidden)]
pub mod murmur2;
#[cfg(all(target_os = "linux", feature = "broker"))]
#[doc(hidden)]
pub mod net;
#[cfg(all(target_os = "linux", feature = "broker"))]
#[doc(hidden)]
pub mod outbox;
#[cfg(target_os = "linux")]
mod properties;
#[cfg(all(target_os = "linux", feature = "broker"))]
#[doc(hidden)]
pub mod protocol;
#[cfg(target_os = "linux")]
#[doc(hidden)]
pub mod record;
#[cfg(all(target_os = "linux", feature = "schemas"))]
#[allow(dead_code, unused_imports, reason = "the registry is its only user")]
mod schema;
#[cfg(all(target_os = "linux", feature = "broker"))]
mod session;
#[cfg(all(target_os = "linux", feature = "broker", test))]
mod sim;
#[cfg(all(target_os = "linux", feature = "broker"))]
#[doc(hidden)]
pub mod storage;
#[cfg(all(target_os = "linux", feature = "broker"))]
#[expect(
    unsafe_code,
    reason = "the one module that talks to the kernel in its own words"
)]
#[doc(hidden)]
pub mod sys;
#[cfg(all(target_os = "linux", feature = "broker"))]
pub mod testing;
#[cfg(target_os = "linux")]
mod text;
#[cfg(target_os = "linux")]
mod tls;
#[cfg(target_os = "linux")]
mod work;

#[cfg(all(target_os = "linux", feature = "broker"))]
#[doc(hidden)]
pub use auth::fuzz::fuzz_security;

/// The examples of docs/rust.md, run with those of the code.
#[cfg(doctest)]
#[doc = include_str!("../docs/rust.md")]
pub struct ClientPage;
