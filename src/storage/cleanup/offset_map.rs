//! The last offset of each key, in a bounded memory: what compaction decides by.
//!
//! Keys are held as bits of a keyed hash, as Kafka's `SkimpyOffsetMap` holds their MD5: 88 stored, and those that say where. Two keys that fall
//! together would cost a record, and do so about once in 10^16 runs of a billion keys. The hash key is random, so nobody can choose such keys.
//!
//! A slot is a quarter of a cache line: a key that is looked for is met, as a rule, in the one line that had to come from memory. Of the records
//! that the map was made from, a bit each says that a later one of its key came: the second pass need not look for those keys again.

#![forbid(unsafe_code)]

use std::io;

use siphasher::sip128::{Hash128, SipHasher13};

use crate::fs::memory::Memory;

/// Bytes of a slot: half of a key's hash, 24 bits of the other half, and how far its offset is from the first, plus one; 0 where it is free.
const SLOT_BYTES: usize = 16;
/// Bits of a slot that say how far an offset is from the first.
const DISTANCE_BITS: u32 = 40;
const DISTANCE_MASK: u64 = (1 << DISTANCE_BITS) - 1;

/// What the map knows a key by.
pub(in crate::storage) type KeyHash = Hash128;

/// Key to offset.
#[derive(Debug)]
pub(in crate::storage) struct OffsetMap {
    slots: Memory,
    used: usize,
    /// The first offset noted.
    first: Option<i64>,
    /// By distance from the first: whether a later record of the key was noted.
    superseded: Memory,
    hasher: SipHasher13,
}

impl OffsetMap {
    /// A map of at most `max_bytes`, and of no more than half as many slots again as there may be entries, so that probes stay short; the
    /// entries' offsets are less than `offsets` apart. The memory is touched only as it fills.
    ///
    /// # Errors
    /// Where there is no room for it.
    pub(in crate::storage) fn new(max_bytes: u64, entries: u64, offsets: u64) -> io::Result<Self> {
        let [most, entries, offsets] =
            [max_bytes, entries, offsets].map(|n| usize::try_from(n).unwrap_or(usize::MAX));
        let bit_bytes = (most / 8).min(offsets / 8 + 1).max(1);
        let wanted = entries.saturating_add(entries / 2 + 2);
        let slots = ((most - bit_bytes.min(most)) / SLOT_BYTES)
            .min(wanted)
            .max(2);
        let mut hash_key = [0; 16];
        crate::entropy::fill(&mut hash_key)?;
        Ok(Self {
            slots: Memory::zeroed(slots.saturating_mul(SLOT_BYTES))?,
            used: 0,
            first: None,
            superseded: Memory::zeroed(bit_bytes)?,
            hasher: SipHasher13::new_with_key(&hash_key),
        })
    }

    /// The hash under which the map knows the key.
    #[inline]
    pub(in crate::storage) fn hash(&self, key: &[u8]) -> KeyHash {
        self.hasher.hash(key)
    }

    /// Notes that the key's last record so far is at `offset`, which is higher than those before it; false where there is no room for that: the
    /// key is new and nine tenths of the slots are taken, or the offset is too far from the first.
    #[inline]
    pub(in crate::storage) fn note(&mut self, hash: KeyHash, offset: i64) -> bool {
        let distance = offset.abs_diff(*self.first.get_or_insert(offset));
        if distance >= DISTANCE_MASK || self.bit(distance).is_none() {
            return false;
        }
        let at = self.find(hash);
        let is_full = self.is_full();
        let (slots, _) = self.slots.bytes_mut().as_chunks_mut::<SLOT_BYTES>();
        let Some(slot) = slots.get_mut(at) else {
            return false;
        };
        let before = Slot::read(slot).distance();
        if before.is_none() && is_full {
            return false;
        }
        *slot = Slot::new(hash, distance + 1).0.to_ne_bytes();
        self.used += usize::from(before.is_none());
        if let Some((byte, bit)) = before.and_then(|before| self.bit(before))
            && let Some(byte) = self.superseded.bytes_mut().get_mut(byte)
        {
            *byte |= bit;
        }
        true
    }

    /// Whether a later record of the key was noted than the one noted at `offset`.
    #[inline]
    pub(in crate::storage) fn is_superseded(&self, offset: i64) -> bool {
        let distance = self.first.filter(|first| *first <= offset);
        let place = distance.and_then(|first| self.bit(offset.abs_diff(first)));
        place.is_some_and(|(byte, bit)| {
            let bits = self.superseded.bytes().get(byte);
            bits.is_some_and(|bits| bits & bit != 0)
        })
    }

    /// Where the bit of an offset stands, by its distance from the first: byte and bit, if there is one.
    #[inline]
    fn bit(&self, distance: u64) -> Option<(usize, u8)> {
        let byte = usize::try_from(distance / 8).ok()?;
        (byte < self.superseded.bytes().len()).then_some((byte, 1 << (distance % 8)))
    }

    /// The offset of the key's last record.
    #[inline]
    pub(in crate::storage) fn get(&self, hash: KeyHash) -> Option<i64> {
        let slot = Slot::read(self.slots().get(self.find(hash))?);
        self.first?.checked_add_unsigned(slot.distance()?)
    }

    /// Brings the slots of keys that are asked for next into the processor's caches: these reads do not depend on each other and wait
    /// for memory together, where those of [`note`](Self::note) and [`get`](Self::get) wait one after the other.
    pub(in crate::storage) fn warm(&self, hashes: impl Iterator<Item = KeyHash>) {
        let slots = self.slots();
        let touched = hashes.fold(0, |touched, hash| {
            touched ^ slots.get(self.home(hash)).map_or(0, |slot| slot[0])
        });
        std::hint::black_box(touched);
    }

    /// Keys held.
    pub(in crate::storage) fn len(&self) -> usize {
        self.used
    }

    #[inline]
    fn slots(&self) -> &[[u8; SLOT_BYTES]] {
        self.slots.bytes().as_chunks().0
    }

    #[inline]
    fn is_full(&self) -> bool {
        let slots = self.slots().len();
        self.used + 1 > slots - slots.div_ceil(10)
    }

    /// The slot at which a key is looked for first.
    #[inline]
    fn home(&self, hash: KeyHash) -> usize {
        // The upper half of the product: below the number of slots, and as even as the hash.
        let product = u128::from(hash.h2) * self.slots().len() as u128;
        usize::try_from(product >> 64).unwrap_or(0)
    }

    /// The key's slot or the free one that it would take. There always is a free one.
    #[inline]
    fn find(&self, hash: KeyHash) -> usize {
        let slots = self.slots();
        let mut at = self.home(hash);
        let is_other = |slot: Slot| slot.distance().is_some() && !slot.holds(hash);
        while slots.get(at).map(Slot::read).is_some_and(is_other) {
            at = if at + 1 == slots.len() { 0 } else { at + 1 };
        }
        at
    }
}

/// What stands in a slot.
#[derive(Debug, Clone, Copy)]
struct Slot(u128);

impl Slot {
    #[inline]
    fn new(hash: KeyHash, stored: u64) -> Self {
        Self(u128::from(hash.h1) << 64 | u128::from(hash.h2 << DISTANCE_BITS | stored))
    }

    #[inline]
    fn read(bytes: &[u8; SLOT_BYTES]) -> Self {
        Self(u128::from_ne_bytes(*bytes))
    }

    /// How far the offset is from the first; `None` where the slot is free.
    #[inline]
    fn distance(self) -> Option<u64> {
        let stored = u64::try_from(self.0 & u128::from(DISTANCE_MASK));
        stored.ok()?.checked_sub(1)
    }

    #[inline]
    fn holds(self, hash: KeyHash) -> bool {
        (self.0 ^ Self::new(hash, 0).0) >> DISTANCE_BITS == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_offset_of_each_key_is_found() {
        let mut map = OffsetMap::new(1 << 20, 1000, 3000).expect("room");
        for offset in 0..3000_i64 {
            assert!(map.note(map.hash(&(offset % 700).to_be_bytes()), offset));
        }
        assert_eq!(map.len(), 700);
        for key in 0..700_i64 {
            let last = (0..3000).rev().find(|offset| offset % 700 == key);
            assert_eq!(map.get(map.hash(&key.to_be_bytes())), last);
        }
        for offset in 0..3000 {
            assert_eq!(map.is_superseded(offset), offset < 2300, "{offset}");
        }
        assert!(!map.is_superseded(-1) && !map.is_superseded(i64::MAX));
        assert_eq!(map.get(map.hash(b"never")), None);
    }

    #[test]
    fn it_says_full_in_time_and_stays_within_its_memory() {
        for slots in [2_u64, 3, 10, 11, 100] {
            let mut map =
                OffsetMap::new(slots * SLOT_BYTES as u64, u64::MAX / 100, 1000).expect("room");
            let mut keys = 0_i64;
            while map.note(map.hash(&keys.to_be_bytes()), keys) {
                keys += 1;
            }
            let held = keys.unsigned_abs();
            assert!(held >= 1 && held < slots, "{keys} keys in {slots} slots");
            assert_eq!(map.get(map.hash(b"another")), None, "a probe ends");
            let first = map.hash(&0_i64.to_be_bytes());
            assert!(map.note(first, keys), "a key that is held always fits");
            assert_eq!(map.get(first), Some(keys));
        }
    }

    #[test]
    fn offsets_count_from_the_first_and_one_too_far_does_not_fit() {
        let mut map = OffsetMap::new(1 << 10, 100, u64::MAX).expect("room");
        let first = i64::MAX / 2;
        // An eighth of the memory, a bit each.
        let farthest = first + (1 << 10) - 1;
        let [early, late] = [b"early", b"later"].map(|key| map.hash(key));
        assert!(map.note(early, first));
        assert!(map.note(late, farthest));
        assert!(!map.note(early, farthest + 1), "a round ends here");
        assert_eq!(
            (map.get(early), map.get(late)),
            (Some(first), Some(farthest))
        );
        assert!(!map.is_superseded(first) && !map.is_superseded(farthest));
        assert_eq!(map.len(), 2);
    }
}
