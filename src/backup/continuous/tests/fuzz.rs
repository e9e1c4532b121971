//! The fuzz entry point for the objects of a backup.

use std::io;

use super::memory::Memory;
use crate::backup::continuous::format::blocks::{Block, Sha256};
use crate::backup::continuous::format::extent::{self, Reader};
use crate::backup::continuous::format::ledger::Needed;
use crate::backup::continuous::format::manifest::Manifest;
use crate::backup::continuous::format::point::{Checkpoint, Point, exact_time};
use crate::backup::objects::ObjectStore;
use crate::fuzz::{paragraphs, split, test_path};

/// Separates the objects of an input.
const SEPARATOR: u8 = 0x1e;

/// An object that starts with the line `1` or `2` is a point of that format, and any other is a
/// block. In later objects, `$block` stands for the hash and size of the last block.
pub(crate) fn run(input: &[u8]) {
    let (store, mut manifest) = (Memory::default(), Manifest::default());
    let mut block = Vec::new();
    for (number, object) in input.split(|&byte| byte == SEPARATOR).take(8).enumerate() {
        let mut object = object.to_vec();
        while let Some(at) = memchr::memmem::find(&object, b"$block") {
            object = [&object[..at], &block, &object[at + "$block".len()..]].concat();
        }
        if let ([format @ (b'1' | b'2')], body) = split(&object, b'\n') {
            let first = format!(
                "mini-broker-point {} {}\n",
                char::from(*format),
                Sha256::of(body)
            );
            let key = format!("copies/c/{number}");
            put(&store, &key, &[first.as_bytes(), body].concat());
            if read_point(&store, &key, &mut manifest).is_err() {
                return;
            }
        } else {
            let _ = Checkpoint::parse(&String::from_utf8_lossy(&object));
            let stored = Block::of(&object);
            put(&store, &stored.hash.block_key(), &object);
            let _ = Needed::of_ledger(Some(stored)).find_missing(&store, &mut |_| true);
            block = serde_json::to_vec(&stored).unwrap();
        }
    }
}

fn put(store: &Memory, key: &str, content: &[u8]) {
    store
        .put(key, &zstd::bulk::compress(content, -100).unwrap())
        .unwrap();
}

/// Each file stays inside the data directory, and its extents add up to its length.
fn read_point(store: &Memory, key: &str, manifest: &mut Manifest) -> io::Result<()> {
    let (point, _) = Point::read(store, key)?;
    let _ = exact_time(point.header.time_ms);
    manifest.apply(&point)?;
    let _ = (manifest.bytes(), manifest.all_ends());
    let reader = Reader::new(store);
    for (path, entry) in &manifest.entries {
        assert!(!path.starts_with('/') && path.split('/').all(|name| name != ".."));
        assert_eq!(
            extent::length(&extent::expand(store, &entry.extents)?),
            entry.length
        );
        let _ = reader.read(&entry.extents, 0..1000);
        let _ = reader.read(
            &entry.extents,
            entry.length.saturating_sub(1000)..entry.length,
        );
    }
    Ok(())
}

/// The objects that earlier releases wrote, and chains of small ones.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds: Vec<_> = paragraphs("backup.txt")
        .iter()
        .map(|seed| crate::fuzz::unescape(seed))
        .collect();
    let mut paths = vec![
        test_path("data/backup-objects-1"),
        test_path("data/backup-objects-2"),
    ];
    while let Some(path) = paths.pop() {
        if let Ok(entries) = path.read_dir() {
            paths.extend(entries.map(|entry| entry.unwrap().path()));
            paths.sort();
            continue;
        }
        let content = zstd::decode_all(&std::fs::read(path).unwrap()[..]).unwrap();
        match content.strip_prefix(b"mini-broker-point ") {
            Some(rest) => seeds.push([&rest[..1], split(rest, b'\n').1].join(&b'\n')),
            None if content.len() < 4096 => seeds.push(content),
            None => {}
        }
    }
    seeds
}
