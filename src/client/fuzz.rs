//! The fuzz entry point for the responses that the client reads.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "a test may panic"
)]

use std::cell::RefCell;
use std::io::{self, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use super::{Admin, Consumer, Error, GroupOptions, OffsetSpec, Placed, Records};
use crate::fuzz::{script, seal_entries};

/// It is never opened: see [`connect`].
const ADDRESS: &str = "unix:/fuzzed-responses";

type Call = fn() -> Result<(), Error>;

/// Each call, with the requests whose responses are its seed.
const CALLS: [(Call, &str); 17] = [
    (|| admin()?.topics().map(drop), "TOPICS"),
    (|| admin()?.describe("t").map(drop), "DESCRIBE t"),
    (|| admin()?.offsets("t").map(drop), "OFFSETS t"),
    (|| admin()?.committed("g", "t").map(drop), "COMMITTED g t"),
    (|| admin()?.groups().map(drop), "GROUPS"),
    (|| admin()?.group_rows(true).map(drop), "LAG"),
    (|| admin()?.stats().map(drop), "STATS"),
    (|| admin()?.trim("t", 0, 1).map(drop), "TRIM t/0 1"),
    (preview_reset, "RESET g t/0 shift=1 dry_run=true"),
    (|| admin()?.diagnose(None).map(drop), "DIAGNOSE"),
    (|| admin()?.segment_sizes("t", 0).map(drop), "SEGMENTS t/0"),
    (|| admin()?.open_transactions().map(drop), "TXN LIST"),
    (|| admin()?.queue("q", "").map(drop), "QUEUE q"),
    (take, "TAKE q t max=2 as=binary"),
    (consume_in_group, "CONSUME h t as=json"),
    (consume_assigned, "EPOCH\nEPOCH t\nFETCH t/0 0\nFETCH t/0 9"),
    (consume_assigned, "EPOCH\nEPOCH t\nFETCH t/0 3 version=3"),
];

fn preview_reset() -> Result<(), Error> {
    let to = crate::api::reset::Destination::Shift(1);
    admin()?.reset("g", None, to, true, false).map(drop)
}

thread_local! {
    /// The client's end of a socket pair that holds the input.
    static SOCKET: RefCell<Option<UnixStream>> = const { RefCell::new(None) };
}

/// Replaces the connections to [`ADDRESS`]: the first reads the input, and later ones fail.
pub(super) fn connect(address: &super::Address) -> Option<io::Result<UnixStream>> {
    let refused = io::ErrorKind::ConnectionRefused;
    (address.to_string() == ADDRESS).then(|| SOCKET.take().ok_or(refused.into()))
}

/// The first byte selects a call, and the rest is what the broker sends.
pub(crate) fn run(input: &[u8]) {
    let Some((&selector, responses)) = input.split_first() else {
        return;
    };
    let _ = Placed::parse(responses);
    let _ = crate::protocol::http::client::body_of(responses);
    let mut responses = responses.to_vec();
    if let Some(at) = memchr::memmem::find(&responses, b"\n\0") {
        seal_entries(&mut responses[at + 1..]);
    }
    let (mut broker, client) = UnixStream::pair().unwrap();
    broker.set_nonblocking(true).unwrap();
    // What the socket's buffer cannot hold is cut off.
    let _ = broker.write_all(&responses);
    broker.shutdown(Shutdown::Write).unwrap();
    SOCKET.set(Some(client));
    let (call, _) = CALLS[usize::from(selector) % CALLS.len()];
    let _ = call().map_err(|error| error.to_string());
}

fn admin() -> Result<Admin, Error> {
    Admin::connect(ADDRESS)
}

fn take() -> Result<(), Error> {
    let buffers = &mut super::Pool::default();
    let (leases, records) = admin()?.take("q", "t", Duration::ZERO, "", buffers)?;
    assert_eq!(leases.len(), records.len());
    check(&records);
    Ok(())
}

fn consume_in_group() -> Result<(), Error> {
    poll(Consumer::in_group(
        ADDRESS,
        "h",
        "t",
        GroupOptions::default(),
    )?)
}

fn consume_assigned() -> Result<(), Error> {
    let mut consumer = Consumer::connect(ADDRESS)?;
    consumer.assign("t", &[0], OffsetSpec::Offset(0))?;
    poll(consumer)
}

fn poll(mut consumer: Consumer) -> Result<(), Error> {
    for _ in 0..6 {
        check(&consumer.poll(Duration::ZERO)?);
    }
    consumer.commit()
}

fn check(records: &Records) {
    assert_eq!(records.iter().count(), records.len());
    for record in records.iter() {
        record.headers().for_each(drop);
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let setup =
        "Produce 9 record_key=\\xff\nCOMMIT g t/0 1\nTAKE q t\nTXN BEGIN\nPUT t/1 x\nclient 1";
    let skipped = script::responses(setup).len();
    let seed = |(selector, (_, requests))| {
        let responses = script::responses(&format!("{setup}\n{requests}"));
        [&[selector], &responses[skipped..]].concat()
    };
    (0..).zip(CALLS).map(seed).collect()
}
