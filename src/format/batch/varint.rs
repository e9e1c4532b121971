//! Zig-zag varints: seven bits a byte, the lowest first, small negative numbers as short as small positive ones.

#![forbid(unsafe_code)]

/// The most bytes that a number of 64 bits takes.
pub(super) const BYTES_MAX: usize = 10;

/// Takes a number of up to 64 bits off the front; `None` where the bytes end first or hold more than 64 bits.
#[inline]
pub(super) fn take_long(bytes: &mut &[u8]) -> Option<i64> {
    take_folded(bytes, split_many).map(unfold)
}

/// Returns a number and the bytes after it.
type Split = fn(&[u8]) -> Option<(u64, &[u8])>;

/// Takes a number as it is stored, with its sign in the lowest bit. `split` gets those of more than two bytes.
#[expect(
    clippy::inline_always,
    reason = "validation calls it six times a record"
)]
#[inline(always)]
fn take_folded(bytes: &mut &[u8], split: Split) -> Option<u64> {
    let (folded, rest) = match *bytes {
        [first @ ..0x80, rest @ ..] => (u64::from(*first), rest),
        [first, second @ ..0x80, rest @ ..] => {
            (u64::from(first & 0x7f) | u64::from(*second) << 7, rest)
        }
        longer => split(longer)?,
    };
    *bytes = rest;
    Some(folded)
}

/// Takes the slice by value, so that callers can keep theirs in registers.
#[cold]
fn split_many(mut rest: &[u8]) -> Option<(u64, &[u8])> {
    let mut folded = 0u64;
    for shift in (0..64).step_by(7) {
        let (&byte, tail) = rest.split_first()?;
        rest = tail;
        let bits = u64::from(byte & 0x7f);
        // The tenth byte has room for one bit.
        if shift == 63 && bits > 1 {
            return None;
        }
        folded |= bits << shift;
        if byte < 0x80 {
            return Some((folded, rest));
        }
    }
    None
}

/// As [`split_many`], for a number that must fit 32 bits, in the five bytes that Java reads at most.
#[cold]
fn split_int(bytes: &[u8]) -> Option<(u64, &[u8])> {
    split_many(bytes).filter(|(folded, rest)| folded >> 32 == 0 && bytes.len() - rest.len() <= 5)
}

/// As [`take_long`], for a number of 32 bits.
#[inline]
pub(super) fn take_int(bytes: &mut &[u8]) -> Option<i32> {
    i32::try_from(unfold(take_folded(bytes, split_int)?)).ok()
}

/// As [`take_int`], for a length; `Some(None)` for -1, and `None` below that.
#[expect(clippy::option_option, reason = "null is a value")]
#[inline]
pub(super) fn take_len(bytes: &mut &[u8]) -> Option<Option<usize>> {
    match take_folded(bytes, split_int)? {
        folded if folded & 1 == 0 => usize::try_from(folded >> 1).ok().map(Some),
        folded => (folded == 1).then_some(None),
    }
}

/// Bytes that the number takes.
#[inline]
pub(super) fn len(number: i64) -> usize {
    let bits = 64 - (fold(number) | 1).leading_zeros() as usize;
    bits.div_ceil(7)
}

/// Appends the number.
#[inline]
pub(super) fn put(number: i64, out: &mut Vec<u8>) {
    let mut folded = fold(number);
    if folded < 0x80 {
        out.push(folded.to_le_bytes()[0]);
        return;
    }
    let mut bytes = [0; BYTES_MAX];
    let mut used = 0;
    for byte in &mut bytes {
        let low = folded.to_le_bytes()[0] & 0x7f;
        folded >>= 7;
        used += 1;
        if folded == 0 {
            *byte = low;
            break;
        }
        *byte = low | 0x80;
    }
    out.extend_from_slice(bytes.get(..used).unwrap_or_default());
}

/// Replaces the varint that fills `field` with a smaller number, padded to the same length.
#[cfg(feature = "broker")]
pub(super) fn overwrite(field: &mut [u8], number: usize) {
    let mut folded = number << 1;
    for byte in field {
        *byte = *byte & 0x80 | folded.to_le_bytes()[0] & 0x7f;
        folded >>= 7;
    }
}

#[inline]
fn fold(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)).cast_unsigned()
}

#[inline]
fn unfold(folded: u64) -> i64 {
    (folded >> 1).cast_signed() ^ -((folded & 1).cast_signed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_come_back_and_take_the_bytes_that_len_says() {
        let edges = (0..64).flat_map(|bit| {
            let power = 1i64 << bit;
            [power, power.wrapping_sub(1), power.wrapping_neg()]
        });
        for number in edges.chain([0, -1, i64::MIN, i64::MAX]) {
            let mut bytes = Vec::new();
            put(number, &mut bytes);
            assert_eq!(bytes.len(), len(number), "{number}");
            let mut rest = bytes.as_slice();
            assert_eq!(take_long(&mut rest), Some(number));
            assert!(rest.is_empty());
            let cut = bytes.len() - 1;
            assert_eq!(take_long(&mut bytes.get(..cut).unwrap_or_default()), None);
        }
    }

    #[test]
    fn more_than_64_bits_are_refused() {
        let mut bytes = [0xff; 9].to_vec();
        bytes.push(2);
        assert_eq!(take_long(&mut bytes.as_slice()), None);
        assert_eq!(take_long(&mut [0x80; 20].as_slice()), None);
        // 2^31 does not fit 32 bits.
        let mut bytes = Vec::new();
        put(1 << 31, &mut bytes);
        assert_eq!(take_int(&mut bytes.as_slice()), None);
    }
}
