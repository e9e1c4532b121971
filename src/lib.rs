//! mini-broker: a single-node log broker.
//!
//! The library is everything but `main`. Read it from the inside out:
//!
//! 1. [`record`]: the values; [`mod@format`]: their bytes on disk; [`addr`]: where a broker is reached.
//! 2. [`fs`]: the file seam, with a real, an in-memory and a failing implementation.
//! 3. [`storage`]: the log engine: segments, sparse indexes, recovery.
//! 4. [`api`]: the vocabulary that protocols and the broker share.
//! 5. [`broker`]: topics, durability, waiting readers.
//! 6. [`protocol`]: codecs from bytes to requests and back; [`outbox`]: what is owed to a peer.
//! 7. [`net`]: the event loop at the edge, and [`clock`], the only place that reads the time.
//! 8. [`client`]: the other end of a connection, for programs; [`testing`]: a broker for their tests.
//!
//! An arrow between modules only points down this list; `tests/tidy.rs` checks it.
//!
//! The feature `client` has [`client`], `broker` has [`testing`] and everything below it, `tls` adds TLS to the client, and `cli`, the default, has all.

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
pub mod addr;
#[cfg(target_os = "linux")]
pub mod api;
#[cfg(all(target_os = "linux", feature = "broker"))]
mod auth;
#[cfg(all(target_os = "linux", feature = "broker"))]
pub mod broker;
#[cfg(all(target_os = "linux", feature = "cli"))]
pub mod cli;
#[cfg(all(target_os = "linux", feature = "client"))]
pub mod client;
#[cfg(all(target_os = "linux", feature = "broker"))]
pub mod clock;
#[cfg(all(target_os = "linux", feature = "broker"))]
mod compat;
#[cfg(all(target_os = "linux", feature = "broker"))]
pub mod config;
#[cfg(all(target_os = "linux", feature = "cli"))]
pub mod dump;
#[cfg(all(target_os = "linux", feature = "broker"))]
mod entropy;
#[cfg(target_os = "linux")]
pub mod format;
#[cfg(target_os = "linux")]
pub mod fs;
#[cfg(target_os = "linux")]
pub mod json;
#[cfg(all(target_os = "linux", feature = "cli"))]
mod mirror;
#[cfg(target_os = "linux")]
pub mod murmur2;
#[cfg(all(target_os = "linux", feature = "broker"))]
pub mod net;
#[cfg(all(target_os = "linux", feature = "broker"))]
pub mod outbox;
#[cfg(target_os = "linux")]
mod properties;
#[cfg(all(target_os = "linux", feature = "broker"))]
pub mod protocol;
#[cfg(target_os = "linux")]
pub mod record;
#[cfg(all(target_os = "linux", feature = "broker"))]
mod session;
#[cfg(all(target_os = "linux", feature = "broker", test))]
mod sim;
#[cfg(all(target_os = "linux", feature = "broker"))]
pub mod storage;
#[cfg(all(target_os = "linux", feature = "broker"))]
#[expect(
    unsafe_code,
    reason = "the one module that talks to the kernel in its own words"
)]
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

/// The examples of docs/client.md, run with those of the code.
#[cfg(doctest)]
#[doc = include_str!("../docs/client.md")]
pub struct ClientPage;
