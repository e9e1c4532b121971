//! Mutations of whole words and numbers, which keep more inputs valid than those of bytes do.

use fastrand::Rng;

/// The limits of integer types, times and floats.
const NUMBERS: &str = "0 1 2 3 -1 -2 255 32767 65536 2147483647 2147483648 -2147483648 4294967295
    4294967296 253402300800000 9223372036854775 9223372036854775807 -9223372036854775808
    18446744073709551615 18446744073709551616 170141183460469231731687303715884105727
    0.1 1e999 1e-999 1e2147483647 1e9223372036854775807 1e-9223372036854775808";

const WORDS: &str = r##"null true [] {} "" "\u0000" "\ud800" "\xff\777" é € 𝄞 İ %C3%A9 %00 \ /* */
    // # < > ( ) . - ; max inf nan group extend extensions oneof stream public weak default packed
    map_entry message_set_wire_format json_name google.protobuf.Any google.protobuf.Value
    (confluent.field_meta) uninterpreted_option "$ref" "#" "$id" "if" "contains" "namespace"
    "aliases" "default" "error" "NaN" "@type""##;

/// Returns `input` with one change, which may take a part of `other`.
pub(super) fn mutate(input: &[u8], other: &[u8], random: &mut Rng) -> Vec<u8> {
    let changed = match random.u8(..4) {
        0 => with_other_lines(input, other, random),
        1 | 2 => with_other_value(input, other, random),
        _ => None,
    };
    changed.unwrap_or_else(|| with_other_line(input, other, random))
}

/// Changes the tokens of one line, so that a short line gets as many changes as a long one.
fn with_other_line(input: &[u8], other: &[u8], random: &mut Rng) -> Vec<u8> {
    let mut lines: Vec<_> = input.split(|&byte| byte == b'\n').collect();
    let at = random.usize(..lines.len());
    let changed = with_other_tokens(lines[at], other, random);
    lines[at] = &changed;
    lines.join(&b'\n')
}

/// Removes, repeats or inserts lines.
fn with_other_lines(input: &[u8], other: &[u8], random: &mut Rng) -> Option<Vec<u8>> {
    let mut own: Vec<_> = super::lines(input).collect();
    let source: Vec<_> = super::lines(random.choice([input, other])?).collect();
    if own.len() + source.len() == 2 {
        return None;
    }
    let at = random.usize(..=own.len());
    let removed = at..own.len().min(at + random.usize(..2));
    let rest = &source[random.usize(..source.len())..];
    own.splice(removed, rest[..random.usize(..=rest.len().min(3))].to_vec());
    Some(own.join(&b'\n'))
}

/// Replaces the value of a `name=value`.
fn with_other_value(input: &[u8], other: &[u8], random: &mut Rng) -> Option<Vec<u8>> {
    let old = any_value(input, random)?;
    let new = match random.u8(..4) {
        0 => &other[any_value(other, random)?],
        1 => word(
            "0 1 2 3 4 -1 -2 ~ t g q __consumer_offsets _schemas",
            random,
        ),
        _ => word(NUMBERS, random),
    };
    Some([&input[..old.start], new, &input[old.end..]].concat())
}

fn any_value(input: &[u8], random: &mut Rng) -> Option<std::ops::Range<usize>> {
    let signs: Vec<_> = memchr::memchr_iter(b'=', input).collect();
    Some(value_after(input, random.choice(signs)?))
}

/// The value that follows the `=` at position `sign`.
pub(super) fn value_after(input: &[u8], sign: usize) -> std::ops::Range<usize> {
    let start = sign + 1;
    let len = memchr::memchr3(b' ', b'&', b'\n', &input[start..]);
    start..len.map_or(input.len(), |len| start + len)
}

fn with_other_tokens(input: &[u8], other: &[u8], random: &mut Rng) -> Vec<u8> {
    let (mut own, other) = (tokens(input), tokens(other));
    let mut at = random.usize(..=own.len());
    let other = &other[random.usize(..=other.len())..];
    let byte = [random.u8(..)];
    let (removed, inserted) = match random.u8(..12) {
        0 => (random.usize(..12), Vec::new()),
        1 => (0, other[..random.usize(..=other.len().min(24))].to_vec()),
        2 => (random.usize(..2), vec![word(WORDS, random)]),
        3 => (random.usize(..2), vec![&byte[..]]),
        4 | 5 => return with_extreme_integer(input, random),
        6 | 7 => {
            let number = own[at..].iter().position(|token| token[0].is_ascii_digit());
            at += number.unwrap_or_default();
            (1, vec![word(NUMBERS, random)])
        }
        // The tokens from one up to its next occurrence are often a whole element of a list.
        8 | 9 => {
            let len = (1..own.len() - at).find(|&len| own[at + len] == own[at]);
            (0, own[at..at + len.unwrap_or(0)].to_vec())
        }
        _ => {
            let wanted = own.get(at).map(|token| class(token[0]));
            let similar = other.iter().find(|token| Some(class(token[0])) == wanted);
            (1, similar.into_iter().copied().collect())
        }
    };
    own.splice(at..own.len().min(at + removed), inserted);
    own.concat()
}

/// Splits the input into words and single other bytes.
fn tokens(input: &[u8]) -> Vec<&[u8]> {
    let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || b"_\"$".contains(byte);
    input.chunk_by(|a, b| is_word(a) && is_word(b)).collect()
}

fn class(byte: u8) -> [bool; 3] {
    [
        byte.is_ascii_alphabetic(),
        byte.is_ascii_digit(),
        byte == b'"',
    ]
}

fn word(list: &'static str, random: &mut Rng) -> &'static [u8] {
    let words: Vec<_> = list.split_ascii_whitespace().collect();
    random.choice(words).unwrap().as_bytes()
}

/// Overwrites some bytes with a big-endian integer at a limit of its type.
fn with_extreme_integer(input: &[u8], random: &mut Rng) -> Vec<u8> {
    let mut bytes = input.to_vec();
    let value = random.choice([0, -1, i64::MIN, i64::MAX]).unwrap();
    let (at, width) = (random.usize(..=bytes.len()), 1 << random.u8(..4));
    for (old, new) in bytes[at..].iter_mut().zip(&value.to_be_bytes()[..width]) {
        *old = *new;
    }
    bytes
}
