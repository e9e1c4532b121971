//! Histories of producers, by hand and at random against a model that remembers everything.

use std::collections::BTreeMap;

use super::*;
use crate::format::batch::Attributes;

/// That of a batch with so many records.
fn sequence(producer: i64, epoch: i16, first: i32, count: i32) -> Sequence {
    let head = BatchHead {
        base_offset: 0,
        length: 0,
        leader_epoch: 0,
        crc: 0,
        attributes: Attributes::default(),
        last_offset_delta: count - 1,
        base_timestamp: 0,
        max_timestamp: 0,
        producer_id: producer,
        producer_epoch: epoch,
        base_sequence: first,
        count,
    };
    Sequence::of(&head).expect("an idempotent producer")
}

/// Notes batches of one record, with these sequences, at offsets equal to them.
fn noted(sequences: impl IntoIterator<Item = i32>) -> Producers {
    let mut producers = Producers::default();
    for first in sequences {
        producers.note(&sequence(7, 0, first, 1), i64::from(first), 100, 0);
    }
    producers.confirm();
    producers
}

fn duplicate(first_offset: i64) -> Admission {
    Admission::Duplicate {
        first_offset,
        timestamp: 100,
    }
}

#[test]
fn the_last_five_batches_are_known_again_and_older_ones_are_out_of_order() {
    let producers = noted(0..7);
    for first in 0..9 {
        let expected = match first {
            0 | 1 | 8 => Admission::OutOfOrder,
            7 => Admission::New,
            _ => duplicate(i64::from(first)),
        };
        let found = producers.admit(&sequence(7, 0, first, 1));
        assert_eq!(found, expected, "{first}");
    }
    let overlapping = sequence(7, 0, 5, 3);
    assert_eq!(producers.admit(&overlapping), Admission::OutOfOrder);
}

#[test]
fn an_unknown_producer_may_begin_anywhere_and_a_new_epoch_at_0() {
    let producers = noted([41]);
    for (id, epoch, first, expected) in [
        (8, 0, 1000, Admission::New),
        (7, 0, 42, Admission::New),
        (7, 0, 0, Admission::OutOfOrder),
        (7, 1, 0, Admission::New),
        (7, 1, 42, Admission::OutOfOrder),
        (7, -1, 42, Admission::Fenced),
    ] {
        let found = producers.admit(&sequence(id, epoch, first, 1));
        assert_eq!(found, expected, "{id} {epoch} {first}");
    }
}

#[test]
fn sequences_go_on_at_0_behind_the_largest() {
    let mut producers = noted([i32::MAX - 1]);
    assert_eq!(
        producers.admit(&sequence(7, 0, 0, 1)),
        Admission::OutOfOrder
    );
    let across = sequence(7, 0, i32::MAX, 3);
    assert_eq!(across.last, 1);
    assert_eq!(producers.admit(&across), Admission::New);
    producers.note(&across, 50, 100, 0);
    assert_eq!(producers.admit(&across), duplicate(50));
    assert_eq!(producers.admit(&sequence(7, 0, 2, 1)), Admission::New);
    let producers = noted([i32::MAX]);
    assert_eq!(producers.admit(&sequence(7, 0, 0, 1)), Admission::New);
}

#[test]
fn the_end_of_a_transaction_takes_no_sequence_and_may_raise_the_epoch() {
    let mut producers = noted([0, 1]);
    let marker = |epoch| Sequence {
        first: -1,
        last: -1,
        ..sequence(7, epoch, 0, 1)
    };
    producers.note(&marker(0), 2, 100, 0);
    assert_eq!(producers.admit(&sequence(7, 0, 1, 1)), duplicate(1));
    assert_eq!(producers.admit(&sequence(7, 0, 2, 1)), Admission::New);
    producers.note(&marker(1), 3, 100, 0);
    assert_eq!(producers.admit(&sequence(7, 0, 2, 1)), Admission::Fenced);
    assert_eq!(producers.admit(&sequence(7, 1, 0, 1)), Admission::New);
}

#[test]
fn a_producer_is_forgotten_after_an_idle_day() {
    let mut producers = noted([5]);
    let late = sequence(7, 0, 90, 1);
    producers.forget_idle(-1);
    assert_eq!(producers.admit(&late), Admission::OutOfOrder);
    producers.forget_idle(0);
    assert_eq!(producers.admit(&late), Admission::New);
}

#[test]
fn where_there_are_too_many_those_idle_for_longest_go() {
    let mut producers = Producers::default();
    let max = i64::try_from(PRODUCERS_MAX).expect("small");
    for id in 0..max {
        // The later the id, the longer it has been idle.
        producers.note(&sequence(id, 0, 0, 1), id, 0, max - id);
    }
    producers.confirm();
    assert_eq!(producers.by_id.len(), PRODUCERS_MAX);
    let full = producers.text(max);
    assert!(full.len() <= SNAPSHOT_BYTES_MAX);
    producers.note(&sequence(max, 0, 0, 1), max, 0, max);
    let left = PRODUCERS_MAX - PRODUCERS_MAX / 8;
    assert_eq!(producers.by_id.len(), left + 1);
    let gone = producers.by_id.keys().rev().nth(1).map(|id| id + 1);
    assert_eq!(gone, i64::try_from(left).ok());
    producers.revert();
    assert!(producers.text(max) == full, "a failed write forgets nobody");
}

#[test]
fn a_damaged_text_is_not_believed() {
    let mut producers = noted(0..6);
    producers.note(&sequence(9, 3, i32::MAX, 2), 6, i64::MIN, i64::MAX);
    producers.confirm();
    let text = producers.text(8);
    let (end, read) = Producers::parse(&text).expect("whole");
    assert_eq!((end, &read.by_id), (8, &producers.by_id));
    for len in 0..text.len() {
        assert!(Producers::parse(&text[..len]).is_err(), "{len}");
    }
    for at in 0..text.len() {
        let mut bytes = text.clone().into_bytes();
        if let Some(byte) = bytes.get_mut(at) {
            *byte ^= 1;
        }
        let text = String::from_utf8(bytes).expect("ASCII");
        assert!(Producers::parse(&text).is_err(), "{at}");
    }
    let words = |body: &str| {
        let crc = crc32fast::hash(body.as_bytes());
        Producers::parse(&format!("{body}crc32 {crc:08x}\n")).map(|(end, _)| end)
    };
    assert_eq!(words("offset 3\n"), Ok(3));
    for body in [
        "offset -1\n",
        "offset 3\n1 0\n",
        "offset 3\n1 0 0 1,1,1\n",
        "offset 3\n1 0 0 0,0,0,0 1,1,1,0 2,2,2,0 3,3,3,0 4,4,4,0 5,5,5,0\n",
    ] {
        assert_eq!(words(body), Err("it has a malformed line"), "{body}");
    }
}

#[test]
fn a_lost_first_batch_comes_before_any_later_one() {
    for first in [0, 90] {
        let (lost, later) = (sequence(7, 0, first, 5), sequence(7, 0, first + 5, 1));
        let now = IDLE_MS + 3;
        let mut cases = [Producers::default(), noted([5]), Producers::default()];
        cases[1].forget_idle(now - IDLE_MS);
        cases[1].confirm();
        for producers in cases.iter_mut().take(2) {
            producers.note(&lost, 50, 100, now);
            producers.note(&later, 55, 100, now);
            producers.revert();
        }
        // It did not even come to the write buffer.
        cases[2].await_again(&lost, now);
        for mut producers in cases {
            assert_eq!(producers.admit(&later), Admission::OutOfOrder);
            producers.await_again(&later, now);
            assert_eq!(producers.admit(&lost), Admission::New);
            producers.note(&lost, 50, 100, now);
            producers.confirm();
            assert_eq!(producers.admit(&lost), duplicate(50));
            assert_eq!(producers.admit(&later), Admission::New);
        }
    }
}

/// All batches of a producer's newest epoch, in order.
#[derive(Debug, Clone, Default, PartialEq)]
struct Model {
    epoch: i16,
    /// Where there are none: what the first begins with.
    begins: i32,
    /// Each with its first offset.
    batches: Vec<(Sequence, i64)>,
    seen_ms: i64,
}

impl Model {
    fn admit(&self, sequence: &Sequence) -> Admission {
        let window = self.batches.iter().rev().take(5);
        let mut same = window.filter(|(known, _)| known == sequence);
        let newest = self.batches.last().filter(|_| self.epoch == sequence.epoch);
        let begins = if self.epoch == sequence.epoch {
            self.begins
        } else {
            0
        };
        let next = newest.map_or(i64::from(begins), |(newest, _)| {
            (i64::from(newest.last) + 1) % (1 << 31)
        });
        match same.next() {
            Some((_, offset)) => duplicate(*offset),
            None if sequence.epoch < self.epoch => Admission::Fenced,
            None if i64::from(sequence.first) == next => Admission::New,
            None => Admission::OutOfOrder,
        }
    }
}

#[test]
fn random_histories_agree_with_a_model_that_remembers_everything() {
    let seed = crate::long::seed();
    let mut random = fastrand::Rng::with_seed(seed);
    for history in 0..200 {
        let (mut producers, mut model) = (Producers::default(), BTreeMap::<i64, Model>::new());
        // What a failed write leads back to.
        let mut written = model.clone();
        let (mut offset, mut now_ms, mut written_offset) = (0, 0, 0);
        for step in 0..200 {
            let place = format!("SEED={seed}: history {history}, step {step}");
            match random.u32(..20) {
                0 => {
                    producers.confirm();
                    (written, written_offset) = (model.clone(), offset);
                }
                1 => {
                    producers.revert();
                    (model, offset) = (written.clone(), written_offset);
                }
                2 => {
                    producers.confirm();
                    written_offset = offset;
                    let (end, read) = Producers::parse(&producers.text(offset)).expect(&place);
                    assert_eq!(end, offset, "{place}");
                    producers = read;
                    model.retain(|_, known| known.begins == 0 || !known.batches.is_empty());
                    written = model.clone();
                }
                3 => now_ms += random.i64(0..IDLE_MS / 2),
                4 => {
                    producers.forget_idle(now_ms - IDLE_MS);
                    model.retain(|_, known| now_ms - known.seen_ms < IDLE_MS);
                }
                _ => {
                    let id = random.i64(0..4);
                    let known = model.get(&id).cloned();
                    let sequence = choose(&mut random, id, known.as_ref());
                    let expected = known
                        .as_ref()
                        .map_or(Admission::New, |known| known.admit(&sequence));
                    let found = producers.admit(&sequence);
                    assert_eq!(found, expected, "{place}: {sequence:?} after {known:?}");
                    if found == Admission::New {
                        if known.is_none() {
                            await_first(&mut written, &sequence, now_ms);
                        }
                        producers.note(&sequence, offset, 100, now_ms);
                        let mut known = known
                            .filter(|known| known.epoch == sequence.epoch)
                            .unwrap_or_default();
                        known.epoch = sequence.epoch;
                        known.seen_ms = now_ms;
                        known.batches.push((sequence, offset));
                        model.insert(id, known);
                        offset += 10;
                    }
                }
            }
        }
    }
}

/// A producer that was not known sent this: should the write fail, it begins with the same.
fn await_first(written: &mut BTreeMap<i64, Model>, sequence: &Sequence, now_ms: i64) {
    let awaited = Model {
        epoch: sequence.epoch,
        begins: sequence.first,
        batches: Vec::new(),
        seen_ms: now_ms,
    };
    written.entry(sequence.producer).or_insert(awaited);
}

/// The next batch of a producer, one that it sent before, or one that makes no sense.
fn choose(random: &mut fastrand::Rng, id: i64, known: Option<&Model>) -> Sequence {
    let count = random.i32(1..10);
    let Some(known) = known else {
        let near_the_end = i32::MAX - random.i32(0..20);
        let first = if random.bool() { 0 } else { near_the_end };
        return sequence(id, 0, first, count);
    };
    let Some((newest, _)) = known.batches.last().copied() else {
        let first = known.begins.saturating_add(random.i32(..3));
        return sequence(id, known.epoch, first, count);
    };
    match random.u32(..10) {
        0 => sequence(id, known.epoch + 1, random.i32(..2), count),
        1 => sequence(id, known.epoch - 1, 0, count),
        2 => sequence(id, known.epoch, random.i32(0..), count),
        3..6 => random.choice(&known.batches).expect("it sent a batch").0,
        _ => sequence(
            id,
            known.epoch,
            newest.last.checked_add(1).unwrap_or(0),
            count,
        ),
    }
}
