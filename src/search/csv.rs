//! Quotes one cell of CSV, for a file or for a JSON string.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::util::json;

use super::decimal::Decimal;
use super::path::unquote;

/// Readers end a cell at a NUL, or drop it and run what follows.
const NUL: u8 = 1;
const QUOTE: u8 = 2;
/// It could end a cell. Spreadsheets may also split at semicolons and tabs.
const SEPARATOR: u8 = 4;
/// JSON may need an escape for it, and it is no quote.
const ESCAPED: u8 = 8;

/// Which of the above each byte is, so that one pass over a text finds them all.
static CLASSES: [u8; 256] = {
    let mut classes = [0; 256];
    let (mut rest, mut byte) = (classes.as_mut_slice(), 0_u8);
    while let [class, tail @ ..] = rest {
        *class = match byte {
            0 => NUL,
            b'"' => QUOTE,
            b',' | b'\n' | b'\r' | b';' | b'\t' => SEPARATOR,
            _ => 0,
        };
        if byte != b'"' && !json::is_verbatim(byte) {
            *class |= ESCAPED;
        }
        (rest, byte) = (tail, byte.wrapping_add(1));
    }
    classes
};

/// What a JSON value becomes.
enum Cell<'j> {
    /// It needs no quotes and no escapes. Null is empty, and numbers keep their digits.
    Literal(&'j [u8]),
    Text(Cow<'j, [u8]>),
}

impl<'j> Cell<'j> {
    fn of(json: &'j [u8]) -> Self {
        match json {
            b"null" => Self::Literal(b""),
            [b'"' | b'[' | b'{', ..] => Self::Text(unquote(json)),
            _ => Self::Literal(json),
        }
    }
}

/// Appends a JSON value. Returns whether the cell got an apostrophe.
#[cfg(feature = "cli")]
pub(super) fn write_cell(json: &[u8], out: &mut Vec<u8>) -> bool {
    match Cell::of(json) {
        Cell::Literal(literal) => out.extend_from_slice(literal),
        Cell::Text(text) => return write_text(&text, out),
    }
    false
}

/// Appends text, with an apostrophe before a formula. Returns whether it got one.
pub(super) fn write_text(text: &[u8], out: &mut Vec<u8>) -> bool {
    write_with_quote(text, classes_in(text), *b"\"", out)
}

/// Appends the cell of a JSON value as a JSON string.
pub(super) fn write_cell_as_string(json: &[u8], out: &mut Vec<u8>) {
    match Cell::of(json) {
        Cell::Literal(literal) => {
            out.push(b'"');
            out.extend_from_slice(literal);
            out.push(b'"');
        }
        Cell::Text(text) => write_text_as_string(&text, out),
    }
}

/// Appends what [`write_text`] would, as a JSON string. `text` is valid UTF-8.
pub(super) fn write_text_as_string(text: &[u8], out: &mut Vec<u8>) {
    let classes = classes_in(text);
    if classes & ESCAPED == 0 {
        out.push(b'"');
        write_with_quote(text, classes, *b"\\\"", out);
        out.push(b'"');
        return;
    }
    let mut cell = Vec::with_capacity(2 * text.len());
    write_text(text, &mut cell);
    json::string(&String::from_utf8_lossy(&cell), out);
}

fn classes_in(text: &[u8]) -> u8 {
    let class = |byte: &u8| CLASSES.get(usize::from(*byte)).copied().unwrap_or(0);
    text.iter().fold(0, |classes, byte| classes | class(byte))
}

/// `quote` is how the output spells a quote.
fn write_with_quote<const N: usize>(
    text: &[u8],
    classes: u8,
    quote: [u8; N],
    out: &mut Vec<u8>,
) -> bool {
    if classes & NUL != 0 {
        out.extend_from_slice(binary(text).as_bytes());
        return false;
    }
    let is_formula = is_formula(text);
    if !(is_formula || text.is_empty() || classes & (QUOTE | SEPARATOR) != 0) {
        out.extend_from_slice(text);
        return false;
    }
    out.extend_from_slice(&quote);
    out.extend(is_formula.then_some(b'\''));
    if classes & QUOTE == 0 {
        out.extend_from_slice(text);
    } else {
        // Such a text is usually JSON, whose pieces between quotes are too short for a copy each.
        for &byte in text {
            if byte == b'"' {
                out.extend_from_slice([quote; 2].as_flattened());
            } else {
                out.push(byte);
            }
        }
    }
    out.extend_from_slice(&quote);
    is_formula
}

pub(super) fn binary(bytes: &[u8]) -> String {
    format!("base64:{}", STANDARD.encode(bytes))
}

fn is_formula(text: &[u8]) -> bool {
    match text.trim_ascii() {
        b"-" | b"+" | b"-Infinity" => false,
        // Protobuf's 64-bit integers are strings, as are all cells loaded without a schema.
        number @ [b'-', ..] => Decimal::parse(&String::from_utf8_lossy(number)).is_none(),
        other => matches!(other, [b'=' | b'+' | b'@', ..]),
    }
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;

    use super::{write_text, write_text_as_string};
    use crate::long::seed;
    use crate::util::json;

    #[test]
    fn a_cell_in_a_string_is_the_escaped_cell_of_a_file() {
        let mut random = Rng::with_seed(seed());
        let special: Vec<_> = "\"\\,;'=+-@ 1äя°€\u{61c}\u{9b}\u{202e}😀".chars().collect();
        for _ in 0..10_000 {
            let length = random.usize(0..=6);
            let character = |_| match random.choice(&special) {
                Some(special) if random.bool() => *special,
                _ => random.char('\0'..='\x7f'),
            };
            let text: String = (0..length).map(character).collect();
            let (mut cell, mut expected, mut found) = (Vec::new(), Vec::new(), Vec::new());
            write_text(text.as_bytes(), &mut cell);
            json::string(&String::from_utf8_lossy(&cell), &mut expected);
            write_text_as_string(text.as_bytes(), &mut found);
            assert_eq!(found, expected, "{text:?}");
        }
    }
}
