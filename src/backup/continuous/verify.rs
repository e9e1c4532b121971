//! Downloads and checks every object that the newest point needs, without keeping any.

use std::io;

use super::blocks::{BLOCK_BYTES, Block, is_unusable, to_usize};
use super::catalog::Catalog;
use super::parallel::{self, DOWNLOADS};
use super::point::COPIES;
use super::progress;
use super::snapshot::Snapshot;
use crate::backup::objects::ObjectStore;
use crate::dump::directory::{Finding, What};
use crate::ordered::SharedSort;
use crate::storage::data_dir::parse_partition_dir;

/// Each download also holds the compressed form of its block.
const IN_FLIGHT_BYTES_MAX: u64 = 4 * BLOCK_BYTES;

#[derive(Default)]
pub(crate) struct Verification {
    /// The time of the point; `None` if it cannot be read.
    pub(crate) time_ms: Option<i64>,
    pub(crate) blocks: usize,
    pub(crate) bytes: u64,
    pub(crate) findings: Vec<Finding>,
}

/// Fails if the store does not respond, or the history has forked.
pub(crate) fn verify(
    store: &dyn ObjectStore,
    catalog: &Catalog,
    warn: fn(&str),
) -> io::Result<Verification> {
    store.wait_during_outages(warn);
    let mut result = Verification::default();
    let mut snapshot = match Snapshot::newest(store, catalog) {
        Err(error) if is_unusable(&error) => {
            result.findings.push(finding(COPIES, error.to_string()));
            return Ok(result);
        }
        snapshot => snapshot?,
    };
    result.time_ms = Some(snapshot.header.time_ms);
    for error in &snapshot.skipped {
        let text = format!("{error}; a restore reads the earlier points instead");
        result.findings.push(finding(COPIES, text));
    }
    if let Some(damage) = &snapshot.header.damage {
        let text = format!(
            "the point was stored with damage: {damage}; run `mini-broker verify` on the data directory"
        );
        result.findings.push(finding(COPIES, text));
    }
    let mut blocks = snapshot.blocks()?;
    blocks.order_by_key(|(block, _)| block.bytes);
    result.blocks = blocks.len();
    result.bytes = blocks
        .iter()
        .map(|(block, _)| block.bytes.min(BLOCK_BYTES))
        .sum();
    let bar = progress::bytes("verifying", result.bytes);
    for similar in blocks.chunk_by(|(one, _), (other, _)| threads(*one) == threads(*other)) {
        let count = similar.first().map_or(1, |(block, _)| threads(*block));
        let findings = parallel::map(similar, count, |(block, paths)| {
            check(store, *block, paths).inspect(|_| bar.inc(block.bytes))
        })?;
        result.findings.extend(findings.into_iter().flatten());
    }
    Ok(result)
}

/// How many blocks of about this size are downloaded at once.
fn threads(block: Block) -> usize {
    to_usize(IN_FLIGHT_BYTES_MAX / block.bytes.min(BLOCK_BYTES).next_power_of_two()).min(DOWNLOADS)
}

/// If the block is unusable, returns a finding for each file that needs it.
fn check(store: &dyn ObjectStore, block: Block, paths: &[&str]) -> io::Result<Vec<Finding>> {
    match block.read(store) {
        Err(error) if is_unusable(&error) => Ok(paths
            .iter()
            .map(|path| finding(path, error.to_string()))
            .collect()),
        content => content.map(|_| Vec::new()),
    }
}

fn finding(path: &str, text: String) -> Finding {
    let (dir, name) = path.split_once('/').unwrap_or_default();
    let (topic, partition) = parse_partition_dir(dir).unzip();
    Finding {
        topic: topic.map(str::to_owned),
        partition,
        file: if topic.is_some() { name } else { path }.to_owned(),
        what: What::File(text),
    }
}
