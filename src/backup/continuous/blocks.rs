//! Blocks: compressed bytes, named by the SHA-256 of their content.

use std::collections::HashSet;
use std::fmt;
use std::io::{self, ErrorKind};

use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use crate::backup::objects::ObjectStore;
use crate::backup::objects::store::Object;

/// The largest block. Unit tests use small ones, to cross many boundaries.
pub(super) const BLOCK_BYTES: u64 = if cfg!(test) { 16 << 10 } else { 8 << 20 };

/// The backup shares its processors with the broker.
pub(super) const ZSTD_LEVEL: i32 = 1;

const FOLDER: &str = "blocks";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(super) struct Sha256([u8; 32]);

impl Sha256 {
    pub(super) fn of(bytes: &[u8]) -> Self {
        let mut hash = [0; 32];
        hash.copy_from_slice(digest(&SHA256, bytes).as_ref());
        Self(hash)
    }

    pub(super) fn prefix(self) -> u64 {
        self.0
            .first_chunk()
            .map_or(0, |&bytes| u64::from_be_bytes(bytes))
    }

    pub(super) fn block_key(self) -> String {
        format!("{FOLDER}/{self}")
    }
}

impl fmt::Display for Sha256 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl From<Sha256> for String {
    fn from(hash: Sha256) -> Self {
        hash.to_string()
    }
}

impl TryFrom<String> for Sha256 {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let byte = |index: usize| u8::from_str_radix(text.get(2 * index..2 * index + 2)?, 16).ok();
        let hash = Self(std::array::from_fn(|index| byte(index).unwrap_or(0)));
        (hash.to_string() == text)
            .then_some(hash)
            .ok_or("invalid hash")
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Block {
    pub(super) hash: Sha256,
    /// Before compression.
    pub(super) bytes: u64,
}

impl Block {
    pub(super) fn read(self, store: &dyn ObjectStore) -> io::Result<Vec<u8>> {
        let key = self.hash.block_key();
        let object = get(store, &key)?;
        match zstd::bulk::decompress(&object, to_usize(self.bytes.min(BLOCK_BYTES))) {
            Ok(content) if Self::of(&content) == self => Ok(content),
            _ => Err(damaged(&key)),
        }
    }

    pub(super) fn of(content: &[u8]) -> Self {
        Self {
            hash: Sha256::of(content),
            bytes: content.len() as u64,
        }
    }
}

pub(super) fn to_usize(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// The error for an object that is missing or damaged, in a store that works.
pub(super) fn unusable(key: &str, reason: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("the object {key} {reason}"))
}

pub(super) fn damaged(key: &str) -> io::Error {
    unusable(key, "is damaged")
}

pub(super) fn get(store: &dyn ObjectStore, key: &str) -> io::Result<Vec<u8>> {
    store.get(key)?.ok_or_else(|| unusable(key, "is missing"))
}

pub(super) fn is_unusable(error: &io::Error) -> bool {
    error.kind() == ErrorKind::InvalidData
}

pub(super) fn if_usable<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if is_unusable(&error) => Ok(None),
        result => result.map(Some),
    }
}

fn list_where(
    store: &dyn ObjectStore,
    is_wanted: &dyn Fn(&Object) -> bool,
) -> io::Result<HashSet<Sha256>> {
    let objects = store.list(FOLDER)?.objects.into_iter().filter(is_wanted);
    Ok(objects
        .filter_map(|object| object.name.try_into().ok())
        .collect())
}

/// The blocks that were stored before `time`, in seconds by the store's clock.
pub(super) fn list_before(store: &dyn ObjectStore, time: i64) -> io::Result<HashSet<Sha256>> {
    list_where(store, &|object| object.stored_at < time)
}

pub(super) fn is_readable(object: &Object) -> bool {
    !object.is_empty && !object.is_archived
}

/// The readable blocks.
pub(super) fn list(store: &dyn ObjectStore) -> io::Result<HashSet<Sha256>> {
    list_where(store, &is_readable)
}
