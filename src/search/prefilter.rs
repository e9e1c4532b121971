//! Rejects most records without normalizing or parsing them.
//!
//! A match must contain the words of the wanted text, in any case and with any of JSON's escapes.

use std::cmp::Reverse;

use memchr::memmem::Finder;
use memchr::{memchr, memchr_iter};

use crate::util::ordered::SharedSort;
use crate::util::work;

use super::characters::{code_unit, fold_case, unescape};

/// Only the longest words of each kind are checked.
const WORDS_MAX: usize = 3;

/// Each of these has a third form, such as the final sigma or the sign for ohm.
const LETTERS_WITH_THIRD_FORM: [char; 4] = ['σ', 'θ', 'ω', 'å'];

#[derive(Debug)]
pub(super) struct Prefilter {
    /// In lower case.
    ascii_words: Vec<Finder<'static>>,
    /// Runs of characters outside ASCII, [blurred](blur).
    other_words: Vec<Finder<'static>>,
}

impl Prefilter {
    pub(super) fn new(text: &[u8]) -> Self {
        let lower = text.to_ascii_lowercase();
        let ascii_words = lower.split(|byte| !byte.is_ascii_alphanumeric());
        let text = String::from_utf8_lossy(text);
        let other_words = text.split(|character| !is_blurred_alike(character));
        Self {
            ascii_words: longest(ascii_words.map(<[u8]>::to_vec).collect()),
            other_words: longest(other_words.map(blurred).collect()),
        }
    }

    pub(super) fn may_match(&self, bytes: &[u8], scratch: &mut Vec<u8>) -> bool {
        (self.ascii_words.is_empty() || self.may_have_ascii_words(bytes, scratch))
            && (self.other_words.is_empty() || self.may_have_other_words(bytes, scratch))
    }

    fn may_have_ascii_words(&self, bytes: &[u8], scratch: &mut Vec<u8>) -> bool {
        work::charge(work::ITEM + bytes.len() / 4);
        scratch.clear();
        scratch.extend(bytes.iter().map(u8::to_ascii_lowercase));
        let escapes_ascii = |at| {
            matches!(
                bytes.get(at..),
                Some([_, b'u', b'0', b'0', b'3'..=b'7', ..])
            )
        };
        has_all(&self.ascii_words, scratch) || memchr_iter(b'\\', bytes).any(escapes_ascii)
    }

    fn may_have_other_words(&self, bytes: &[u8], scratch: &mut Vec<u8>) -> bool {
        work::charge(work::ITEM + bytes.len() / 4);
        scratch.clear();
        let mut rest = bytes;
        loop {
            rest = blur_two_byte_escapes(rest, scratch);
            work::charge(work::ITEM / 4);
            if !matches!(rest, [] | [b'\\', ..]) {
                let (plain, tail) = rest.split_at(memchr(b'\\', rest).unwrap_or(rest.len()));
                scratch.extend(plain.iter().map(|byte| blur(*byte)));
                rest = tail;
                continue;
            }
            let (character, length) = match rest {
                [] => return has_all(&self.other_words, scratch),
                // JSON inside a string has its escapes escaped again.
                [_, b'\\', b'u', ..] | [_, b'u', b'0', b'0', b'5', b'c' | b'C', ..] => return true,
                [_, b'u', ..] => unescape(rest).unwrap_or(('\\', 1)),
                _ => ('\\', 1),
            };
            for byte in character.encode_utf8(&mut [0; 4]).as_bytes() {
                scratch.push(blur(*byte));
            }
            rest = rest.get(length..).unwrap_or_default();
        }
    }
}

/// Blurs the escapes of two-byte characters at the start, and single bytes between them. That is
/// nearly all of an escaped Cyrillic or Greek text. Returns the rest.
fn blur_two_byte_escapes<'b>(bytes: &'b [u8], out: &mut Vec<u8>) -> &'b [u8] {
    let mut rest = bytes;
    loop {
        let character = code_unit(rest).and_then(|unit| char::from_u32(unit.into()));
        rest = match (character, rest) {
            (Some(character @ '\u{80}'..'\u{800}'), [_, _, _, _, _, _, tail @ ..]) => {
                let mut utf8 = [0; 2];
                character.encode_utf8(&mut utf8);
                out.extend_from_slice(&utf8.map(blur));
                tail
            }
            (_, [byte, tail @ ..]) if *byte != b'\\' && tail.starts_with(b"\\") => {
                out.push(blur(*byte));
                tail
            }
            _ => break,
        };
    }
    work::charge((bytes.len() - rest.len()) / 2);
    rest
}

fn longest(mut words: Vec<Vec<u8>>) -> Vec<Finder<'static>> {
    words.retain(|word| !word.is_empty());
    words.order_by_key(|word| Reverse(word.len()));
    let longest = words.iter().take(WORDS_MAX);
    longest.map(|word| Finder::new(word).into_owned()).collect()
}

fn has_all(words: &[Finder<'_>], text: &[u8]) -> bool {
    words.iter().all(|word| word.find(text).is_some())
}

/// Drops the bits of UTF-8 in which the cases of most Cyrillic, Greek and accented letters differ.
/// It keeps the low four bits of each byte after a character's first, and needs no decoding.
fn blur(byte: u8) -> u8 {
    if byte >= 0xc0 { 0xf0 } else { byte | 0x30 }
}

fn blurred(text: &str) -> Vec<u8> {
    text.bytes().map(blur).collect()
}

/// Whether the character is outside ASCII, and all that it matches is blurred to the same bytes.
fn is_blurred_alike(character: char) -> bool {
    // Normalizing changes whitespace, and replaces invalid bytes.
    if character.is_ascii() || character.is_whitespace() || character == char::REPLACEMENT_CHARACTER
    {
        return false;
    }
    let lower = fold_case(character);
    !LETTERS_WITH_THIRD_FORM.contains(&lower)
        && blurred(&lower.to_string()) == blurred(&lower.to_uppercase().to_string())
}

#[cfg(test)]
mod tests {
    use super::{Prefilter, blurred, fold_case, is_blurred_alike};

    #[test]
    fn every_case_of_a_letter_in_a_word_is_blurred_alike() {
        for character in ('\u{80}'..=char::MAX).filter(|it| fold_case(*it) != *it) {
            let lower = fold_case(character);
            assert_eq!(fold_case(lower), lower);
            if is_blurred_alike(character) {
                let [one, other] = [character, lower].map(|it| blurred(&it.to_string()));
                assert_eq!(one, other, "{character}");
            }
        }
    }

    #[test]
    fn a_record_without_a_word_outside_ascii_is_rejected() {
        for (word, with, without) in [
            ("ксилофон", "мой КСИЛОФОН", "мой телефон"),
            ("Ёж", r"\u0451\u0416", r"\u0451\u043b"),
            ("玄関", r"玄\u95a2", r"荷物\n配達"),
            ("καλημέρα", "ΚΑΛΗΜΈΡΑ", "καλό βράδυ"),
        ] {
            let prefilter = Prefilter::new(word.as_bytes());
            let passes = |text: &str| prefilter.may_match(text.as_bytes(), &mut Vec::new());
            assert!(passes(with) && !passes(without), "{word}");
        }
    }
}
