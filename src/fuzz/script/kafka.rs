//! Encodes a line such as `Fetch 12 partitions#=2 partition=0 partition=1` as a Kafka request.
//!
//! Each field takes the next unused word with its name, or else its default. `name#` is the length
//! of a list, `~` is null, and `$name` is the value of that field in the latest response with one.
//! Lengths and checksums are always right; the entry point `kafka` covers wrong ones.

use std::collections::HashMap;
use std::sync::LazyLock;

use crate::auth::Mechanism;
use crate::auth::sasl::ScramClient;
use crate::format::batch::BatchBuilder;
use crate::format::batch::message_set::fuzz::message;
use crate::format::compression::Codec;
use crate::fuzz::{number, seal_entries, split, unescape};
use crate::protocol::wire::client::split_frame;
use crate::protocol::wire::fuzz::Shape;
use crate::protocol::wire::{APIS, Api, Call, Request};
use crate::record::Record;

/// Other numbers are 0, other strings `t` or null, and lists have one element.
const DEFAULTS: &str = r"client_id=c group_id=g groups=g group_ids=g groups_names=g acks=-1
    topic_id=$topic_id member_id=$member_id member_epoch=$member_epoch generation_id=$generation_id
    generation_id_or_member_epoch=-1 producer_id=$producer_id producer_epoch=$producer_epoch
    v3_and_below_producer_id=$producer_id v3_and_below_producer_epoch=$producer_epoch name=t
    timeout_ms=1000 session_timeout_ms=10000 rebalance_timeout_ms=5000 transaction_timeout_ms=9000
    max_bytes=9999 partition_max_bytes=9999 min_bytes=1 max_records=9 replica_id=-1 session_epoch=-1
    current_leader_epoch=-1 last_fetched_epoch=-1 forgotten_topics_data#=0 resource_type=2
    protocol_type=consumer metadata=\x00\x00\x00\x00\x00\x01\x00\x01t\xff\xff\xff\xff
    assignment=\x00\x00\x00\x00\x00\x01\x00\x01t\x00\x00\x00\x01\x00\x00\x00\x00\xff\xff\xff\xff
    records=a,b record_key=k record_time=1767225600000 response_partition_limit=9 endpoint_type=1";

/// The fields of responses that later requests can name.
const REMEMBERED: [&str; 8] = [
    "session_id",
    "topic_id",
    "member_id",
    "member_epoch",
    "generation_id",
    "producer_id",
    "producer_epoch",
    "auth_bytes",
];

const ELEMENTS_MAX: usize = 4;

/// The value of each name in [`REMEMBERED`].
type Known = [Option<Vec<u8>>; REMEMBERED.len()];

#[derive(Default)]
pub(super) struct Client {
    pub(super) known: Known,
    /// The start of a response.
    pub(super) input: Vec<u8>,
    /// The API key and version for each correlation id.
    calls: Vec<(i16, i16)>,
}

impl Client {
    pub(super) fn request(&mut self, line: &[u8]) -> Vec<u8> {
        let correlation_id = i32::try_from(self.calls.len()).unwrap();
        let encoder = Encoder::run(line, correlation_id, &self.known).unwrap();
        self.calls.push((encoder.api.key, encoder.version));
        let size = u32::try_from(encoder.frame.len()).unwrap();
        [&size.to_be_bytes()[..], &encoder.frame].concat()
    }

    /// Decodes the responses that are complete, and appends them to the transcript.
    pub(super) fn receive(&mut self, bytes: &[u8], transcript: &mut Vec<u8>) {
        self.input.extend(bytes);
        while let Some((frame, rest)) = split_frame(&self.input) {
            let correlation_id = i32::from_be_bytes(*frame.first_chunk().unwrap());
            let (key, version) = self.calls[usize::try_from(correlation_id).unwrap()];
            let call = Call {
                version,
                correlation_id,
            };
            let text = Request::debug_response(key, frame, call);
            for (name, known) in REMEMBERED.iter().zip(&mut self.known) {
                *known = field_of(&text, name).or(known.take());
            }
            transcript.extend(text.as_bytes());
            transcript.push(b'\n');
            self.input = rest.to_vec();
        }
    }
}

/// The first value of a field in a printed response, unless it is empty or says "none".
fn field_of(response: &str, name: &str) -> Option<Vec<u8>> {
    let at = memchr::memmem::find(response.as_bytes(), name.as_bytes())?;
    let rest = response[at + name.len()..].strip_prefix(": ")?;
    let value: Vec<u8> = if let Some(list) = rest.strip_prefix('[') {
        let bytes = list.split(']').next()?.split(", ");
        bytes.filter_map(|byte| byte.parse().ok()).collect()
    } else {
        let word = rest
            .trim_start_matches("Some(")
            .split([',', ' ', ')'])
            .next()?;
        word.trim_matches('"').into()
    };
    let is_none = value == b"None" || value == b"-1" || value.iter().all(|&byte| byte == 0);
    (!is_none).then_some(value)
}

pub(super) fn api(name: &[u8]) -> Option<&'static Api> {
    APIS.iter().find(|api| api.name.as_bytes() == name)
}

/// Adds the defaults to a request's line, so that a fuzzer can change them.
pub(super) fn with_all_fields(line: &[u8]) -> Vec<u8> {
    let known = Known::default();
    Encoder::run(line, 0, &known).map_or(line.to_vec(), |encoder| encoder.spelled_out)
}

struct Encoder<'a> {
    api: &'static Api,
    version: i16,
    is_flexible: bool,
    unused: Vec<(&'a [u8], &'a [u8])>,
    known: &'a Known,
    frame: Vec<u8>,
    spelled_out: Vec<u8>,
}

impl<'a> Encoder<'a> {
    fn run(line: &'a [u8], correlation_id: i32, known: &'a Known) -> Option<Self> {
        let mut words = line.split(|&byte| byte == b' ');
        let api = api(words.next()?)?;
        let version = words.next().and_then(number).unwrap_or(i16::MAX);
        let version = version.clamp(api.served_from, *api.advertised.end());
        let mut encoder = Self {
            api,
            version,
            is_flexible: false,
            unused: words.map(|word| split(word, b'=')).collect(),
            known,
            frame: [api.key.to_be_bytes(), version.to_be_bytes()].concat(),
            spelled_out: format!("{} {version}", api.name).into(),
        };
        encoder.frame.extend(correlation_id.to_be_bytes());
        encoder.bytes("client_id", "", 2);
        encoder.is_flexible = version >= api.flexible_from;
        encoder.end_structure();
        encoder.field("", Request::shape(api.key));
        Some(encoder)
    }

    /// Takes the next value of a field; `None` is null.
    fn value(&mut self, name: &str, fallback: &'static str) -> Option<Vec<u8>> {
        static BY_NAME: LazyLock<HashMap<&str, &str>> = LazyLock::new(|| {
            let words = DEFAULTS.split_whitespace();
            words.filter_map(|word| word.split_once('=')).collect()
        });
        let word = match self
            .unused
            .iter()
            .position(|word| word.0 == name.as_bytes())
        {
            Some(at) => self.unused.remove(at).1,
            None => BY_NAME.get(name).unwrap_or(&fallback).as_bytes(),
        };
        for part in [b" ", name.as_bytes(), b"=", word] {
            self.spelled_out.extend_from_slice(part);
        }
        match word {
            b"~" => None,
            b"$proof" => {
                let mut scram = ScramClient::new(Mechanism::Sha256, "root", "C".to_owned());
                scram
                    .prove(&self.recall(b"auth_bytes"), super::PASSWORD)
                    .map(Vec::from)
            }
            [b'$', name @ ..] => Some(self.recall(name)),
            _ => Some(unescape(word)),
        }
    }

    fn recall(&self, name: &[u8]) -> Vec<u8> {
        let index = REMEMBERED.iter().position(|known| known.as_bytes() == name);
        index
            .and_then(|index| self.known[index].clone())
            .unwrap_or_default()
    }

    /// Takes an integer of `width` bytes. A value beyond its range becomes the nearest limit.
    fn integer(&mut self, name: &str, width: usize) -> i64 {
        let value: Option<i128> = self.value(name, "0").and_then(|word| number(&word));
        let max = i128::from(i64::MAX >> (64 - 8 * width));
        i64::try_from(value.unwrap_or(0).clamp(-max - 1, max)).unwrap()
    }

    fn field(&mut self, name: &str, shape: &Shape) {
        match shape {
            Shape::Integer(width) => {
                let bytes = self.integer(name, *width).to_be_bytes();
                self.frame.extend(&bytes[8 - width..]);
            }
            Shape::Float => {
                let value = self.value(name, "1").and_then(|word| number(&word));
                self.frame.extend(value.unwrap_or(f64::NAN).to_be_bytes());
            }
            Shape::Id => {
                let mut id = self.value(name, "~").unwrap_or_default();
                id.resize(16, 0);
                self.frame.extend(id);
            }
            Shape::Text => self.bytes(name, "t", 2),
            Shape::Nullable(Shape::Text) => self.bytes(name, "~", 2),
            Shape::Bytes => self.bytes(name, "t", 4),
            Shape::Nullable(inner @ Shape::Structure(_)) => {
                if self.value(name, "1").is_some() {
                    self.frame.push(1);
                    self.field(name, inner);
                } else {
                    self.frame.push(0xff);
                }
            }
            Shape::Nullable(inner) => self.field(name, inner),
            Shape::List(element) => {
                let count = self.value(&format!("{name}#"), "1");
                let count = count.map(|word| number(&word).unwrap_or(1).min(ELEMENTS_MAX));
                self.length(count, 4);
                for _ in 0..count.unwrap_or(0) {
                    self.field(name, element);
                }
            }
            Shape::Structure(fields) => {
                for (name, shape, is_present) in fields(self.version) {
                    if is_present {
                        self.field(name, shape);
                    }
                }
                self.end_structure();
            }
        }
    }

    fn end_structure(&mut self) {
        if self.is_flexible {
            self.frame.push(0);
        }
    }

    fn bytes(&mut self, name: &str, fallback: &'static str, length_width: usize) {
        let mut value = self.value(name, fallback);
        if name == "records" {
            value = value.map(|values| self.records(&values));
        }
        self.length(value.as_ref().map(Vec::len), length_width);
        self.frame.extend(value.unwrap_or_default());
    }

    fn length(&mut self, length: Option<usize>, width: usize) {
        if !self.is_flexible {
            let length = length.map_or(u64::MAX, |length| length as u64);
            self.frame.extend(&length.to_be_bytes()[8 - width..]);
            return;
        }
        let mut rest = length.map_or(0, |length| length + 1);
        while rest >= 0x80 {
            self.frame.push(rest.to_le_bytes()[0] | 0x80);
            rest >>= 7;
        }
        self.frame.push(rest.to_le_bytes()[0]);
    }

    /// Encodes values that commas separate. `patch` overwrites the batch from byte `patch_at` on.
    fn records(&mut self, values: &[u8]) -> Vec<u8> {
        let (key, timestamp) = (
            self.value("record_key", "~"),
            self.integer("record_time", 8),
        );
        let records = values.split(|&byte| byte == b',').map(|value| Record {
            timestamp,
            key: key.as_deref(),
            value: Some(value).filter(|value| !value.is_empty()),
            headers: &[],
        });
        if self.version < 3 {
            let magic = u8::from(self.version == 2);
            return records
                .flat_map(|record| message(magic, Codec::None, &record))
                .collect();
        }
        let mut batch = Vec::new();
        let mut builder = BatchBuilder::new(0, timestamp, &mut batch);
        for (offset, record) in (0..).zip(records) {
            assert!(builder.push(offset, &record, &mut batch));
        }
        let attributes = self.integer("attributes", 1).to_le_bytes()[0];
        let codec = Codec::from_number(attributes & 7).unwrap_or(Codec::None);
        builder.finish(codec, &mut Vec::new(), &mut batch);
        batch[22] |= attributes & !7;
        if self.integer("idempotent", 1) != 0 {
            for (name, at, width) in [
                ("producer_id", 43, 8),
                ("producer_epoch", 51, 2),
                ("sequence", 53, 4),
            ] {
                let bytes = self.integer(name, width).to_be_bytes();
                batch[at..at + width].copy_from_slice(&bytes[8 - width..]);
            }
        }
        let at = usize::try_from(self.integer("patch_at", 2)).unwrap_or(0);
        let patch = self.value("patch", "~").unwrap_or_default();
        for (old, new) in batch.iter_mut().skip(at).zip(patch) {
            *old = new;
        }
        seal_entries(&mut batch);
        batch
    }
}
