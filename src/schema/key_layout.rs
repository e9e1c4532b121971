//! How a producer spelled the JSON of a key, without any of its names or values.
//!
//! Compaction compares bytes, so `{"id": 1}` must not come back as `{"id":1}`. Its layout,
//! `{_: _}`, restores the space, and reveals nothing of a key that a script removes from the line.

use std::fmt::Write as _;
use std::iter;

/// Stands for a string, a number or a literal in its compact form.
const PLAIN: &str = "_";

/// Stands for a string that escapes all characters after `~`, as Python's `json.dumps` does.
const ESCAPED: &str = "u";

fn is_space(character: char) -> bool {
    matches!(character, ' ' | '\t' | '\n' | '\r')
}

fn is_separator(character: char) -> bool {
    is_space(character) || matches!(character, '{' | '}' | '[' | ']' | ':' | ',')
}

/// The length of the string that begins `json`, with its quotes.
fn string_length(json: &str) -> usize {
    let mut is_escaped = true;
    let end = json.bytes().position(|byte| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    });
    end.map_or(json.len(), |at| at + 1)
}

/// Splits valid JSON into strings, numbers, literals and single separators.
fn tokens(mut json: &str) -> impl Iterator<Item = &str> {
    iter::from_fn(move || {
        let length = match json.chars().next()? {
            '"' => string_length(json),
            first if is_separator(first) => 1,
            _ => json.find(is_separator).unwrap_or(json.len()),
        };
        let token;
        (token, json) = json.split_at(length);
        Some(token)
    })
}

/// The layout of valid JSON.
pub(super) fn of(json: &str) -> String {
    let marks = tokens(json).map(|token| match token {
        _ if token.starts_with(is_separator) => token,
        _ if token.is_ascii() && token.contains("\\u") => ESCAPED,
        _ => PLAIN,
    });
    marks.collect()
}

/// Spells compact JSON in a layout. `None` if it has another structure.
pub(super) fn apply(layout: &str, compact: &str) -> Option<String> {
    let (mut given, mut out) = (tokens(compact), String::new());
    for mark in tokens(layout) {
        if mark.starts_with(is_space) {
            out += mark;
            continue;
        }
        let token = given.next()?;
        match (mark, token.starts_with(is_separator)) {
            (_, true) if mark == token => out += token,
            (PLAIN, false) => out += token,
            (ESCAPED, false) => write_escaped(token, &mut out),
            _ => return None,
        }
    }
    given.next().is_none().then_some(out)
}

fn write_escaped(token: &str, out: &mut String) {
    for unit in token.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ ..=b'~') => out.push(char::from(byte)),
            _ => _ = write!(out, "\\u{unit:04x}"),
        }
    }
}
