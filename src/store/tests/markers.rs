//! Starting after a crash with a damaged transaction marker that no producer snapshot covers.

use super::*;
use crate::record::TxnOutcome::{Abort, Commit};
use crate::record::{ProducerEpoch, Record, Records, TxnOutcome};
use crate::storage::Error;

/// A batch has 69 bytes here, and a marker 78.
const MARKER: u64 = 69;
/// Everything after the marker's magic byte.
const WHOLE: (u64, usize) = (MARKER + 17, 61);

/// Transactions of one producer, as epoch and outcome, with the values 0, 1 and so on. After a kill, a range of their bytes is overwritten.
fn damaged(transactions: &[(i16, TxnOutcome)], (position, len): (u64, usize)) -> Rig {
    let configs = &[("record.version", "3"), ("index.interval.bytes", "1")];
    let mut rig = Rig::with_configs(FsyncPolicy::Always, "a", configs);
    let now_ms = rig.now().wall_ms;
    for (value, &(epoch, outcome)) in (b'0'..).zip(transactions) {
        let producer = ProducerEpoch { id: 7, epoch };
        let record = Record {
            timestamp: now_ms,
            key: None,
            value: Some(&[value]),
            headers: &[],
        };
        rig.log("a")
            .append_transactional(producer, [record].into_iter(), now_ms)
            .unwrap();
        rig.log("a")
            .append_marker(producer, outcome, now_ms)
            .unwrap();
    }
    // The damage is below the recovery point, so only the replay of the producers reads it.
    rig.put_each("a", &["x", "y"]);
    rig.later(Duration::from_secs(2));
    let mem = rig.mem.kill();
    let file = mem.open(
        Path::new("/data/a-0/00000000000000000000.log"),
        OpenMode::Write,
    );
    file.unwrap()
        .write_all_at(&vec![0x55; len], position)
        .unwrap();
    Rig::start(mem, rig.settings.clone()).unwrap()
}

/// What a reader of committed records gets if it continues after damage; `?` where it stops early.
fn committed(rig: &mut Rig) -> String {
    let (log, mut records, mut offset) = (rig.log("a"), Records::new(), 0);
    while offset < log.last_stable_offset() {
        let next = match log.read(offset, 100, 1 << 20, CrcMode::Check, &mut records) {
            Err(Error::Corrupt(damage)) => damage.next,
            read => read.unwrap().next_offset,
        };
        assert!(next > offset, "a transaction is open at {offset}");
        offset = next;
    }
    let values = records
        .iter()
        .map(|stored| char::from(stored.record.value.unwrap()[0]));
    values
        .chain((offset < log.high_watermark()).then_some('?'))
        .collect()
}

#[test]
fn a_marker_keeps_its_outcome_if_its_checksum_or_its_contents_survive() {
    // The CRC, each timestamp, the producer id and the outcome.
    for position in [17, 30, 38, 45, 69] {
        for (first, second, expected) in [(Abort, Commit, "1xy"), (Commit, Abort, "0xy")] {
            let mut rig = damaged(&[(0, first), (0, second)], (MARKER + position, 1));
            assert_eq!(committed(&mut rig), expected, "byte {position}");
            assert_eq!(committed(&mut rig.restarted()), expected, "byte {position}");
        }
    }
}

#[test]
fn committed_readers_stop_before_an_unknown_outcome_at_every_start() {
    for transactions in [
        &[(0, Abort), (0, Commit)][..],
        &[(0, Commit), (0, Abort)],
        &[(0, Commit), (1, Commit)],
        &[(0, Commit)],
    ] {
        let mut rig = damaged(transactions, WHOLE);
        for _ in 0..3 {
            rig.later(Duration::from_secs(2));
            assert!(rig.log("a").is_damaged());
            assert_eq!(committed(&mut rig), "?", "{transactions:?}");
            rig = rig.restarted();
        }
    }
}

#[test]
fn the_transaction_index_proves_the_abort_of_a_destroyed_marker() {
    let mut rig = damaged(&[(0, Abort), (0, Commit), (0, Abort)], WHOLE);
    assert_eq!(committed(&mut rig), "1xy");
}

#[test]
fn a_destroyed_batch_between_transactions_stops_no_reader() {
    let mut rig = damaged(&[(0, Commit), (0, Commit)], (147 + 17, 52));
    assert_eq!(committed(&mut rig), "0xy");
}

#[test]
fn a_damaged_batch_does_not_change_the_outcomes_around_it() {
    let mut rig = damaged(&[(0, Commit), (0, Commit), (0, Abort)], (147 + 67, 1));
    assert_eq!(committed(&mut rig), "0xy");
}
