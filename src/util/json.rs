//! JSON text of bytes that may or may not be text: what READ, dump and verify have in common.
//!
//! Lines are put together by hand, because the order of their members is promised; strings go through `serde_json`.
#![forbid(unsafe_code)]

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::format::headers;
use crate::record::StoredRecord;
use crate::util::text::{is_harmless, is_plain};

/// Appends a number in decimal.
pub(crate) fn integer(number: impl itoa::Integer, out: &mut Vec<u8>) {
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

/// Appends `"<name>":` and the number.
pub(crate) fn number_member(name: &str, number: impl itoa::Integer, out: &mut Vec<u8>) {
    key(name, out);
    integer(number, out);
}

/// Appends `"<name>":` and the text as a string.
pub(crate) fn text_member(name: &str, text: &str, out: &mut Vec<u8>) {
    key(name, out);
    string(text, out);
}

/// Appends `"<name>":` and the bytes as a string or null, or `"<name>_base64":` and base64 where they are not UTF-8.
pub(crate) fn bytes_member(name: &str, bytes: Option<&[u8]>, out: &mut Vec<u8>) {
    if let Some(plain) = bytes.filter(|bytes| is_plain(bytes, *b"\"\\")) {
        key(name, out);
        out.push(b'"');
        out.extend_from_slice(plain);
        out.push(b'"');
        return;
    }
    match bytes.map(|bytes| std::str::from_utf8(bytes).map_err(|_| bytes)) {
        None => {
            key(name, out);
            out.extend_from_slice(b"null");
        }
        Some(Ok(text)) => text_member(name, text, out),
        Some(Err(bytes)) => {
            out.push(b'"');
            out.extend_from_slice(name.as_bytes());
            out.extend_from_slice(b"_base64\":");
            string(&STANDARD.encode(bytes), out);
        }
    }
}

/// Appends `"headers":` and a list of `[name, value]`; a value that is not UTF-8 is `[name, null, "<base64>"]`.
pub(crate) fn headers_member(block: &[u8], out: &mut Vec<u8>) {
    key("headers", out);
    out.push(b'[');
    for (at, (name, value)) in headers(block).enumerate() {
        out.extend_from_slice(if at == 0 { b"[" } else { b",[" });
        // Names are checked to be UTF-8 on the way in; one that is damaged on the disk is shown as well as it can be.
        string(&String::from_utf8_lossy(name), out);
        match value.map(|value| std::str::from_utf8(value).map_err(|_| value)) {
            None => out.extend_from_slice(b",null"),
            Some(Ok(text)) => {
                out.push(b',');
                string(text, out);
            }
            Some(Err(bytes)) => {
                out.extend_from_slice(b",null,");
                string(&STANDARD.encode(bytes), out);
            }
        }
        out.push(b']');
    }
    out.push(b']');
}

/// Appends the members of a record's object.
pub(crate) fn record_members(partition: u32, stored: &StoredRecord<'_>, out: &mut Vec<u8>) {
    number_member("partition", partition, out);
    out.push(b',');
    number_member("offset", stored.offset, out);
    out.push(b',');
    number_member("timestamp", stored.record.timestamp, out);
    out.push(b',');
    bytes_member("key", stored.record.key, out);
    out.push(b',');
    bytes_member("value", stored.record.value, out);
    if !stored.record.headers.is_empty() {
        out.push(b',');
        headers_member(stored.record.headers, out);
    }
    if !stored.crc_ok {
        out.extend_from_slice(b",\"crc\":\"bad\"");
    }
}

/// Appends a string with its quotes and escapes. It also escapes the control characters that JSON allows, because terminals obey them.
pub(crate) fn string(text: &str, out: &mut Vec<u8>) {
    let start = out.len();
    // A string always serialises and a Vec takes every byte; should that ever change, the line stays JSON.
    if serde_json::to_writer(&mut *out, text).is_err() {
        out.truncate(start);
        out.extend_from_slice(b"null");
    }
    let is_suspect = |byte| u8::from(may_begin_control(byte));
    if text.bytes().fold(0, |any, byte| any | is_suspect(byte)) == 0
        || text.chars().all(|c| c < '\x7f' || is_harmless(c))
    {
        return;
    }
    for character in String::from_utf8_lossy(&out.split_off(start)).chars() {
        if is_harmless(character) {
            out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        } else {
            out.extend_from_slice(format!("\\u{:04x}", u32::from(character)).as_bytes());
        }
    }
}

/// Each control character that JSON allows and [`string`] escapes begins with one of these bytes.
const fn may_begin_control(byte: u8) -> bool {
    matches!(byte, 0x7f | 0xc2 | 0xd8 | 0xe2)
}

/// Whether [`string`] copies this byte of UTF-8 wherever it stands.
#[cfg(feature = "broker")]
pub(crate) const fn is_verbatim(byte: u8) -> bool {
    !(matches!(byte, ..b' ' | b'"' | b'\\') || may_begin_control(byte))
}

/// The names are this program's own, and need no escape.
fn key(name: &str, out: &mut Vec<u8>) {
    out.push(b'"');
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b"\":");
}

/// An object that is being written.
#[derive(Debug)]
pub(crate) struct Object<'o> {
    out: &'o mut Vec<u8>,
    is_begun: bool,
}

/// Appends an object with the members that `write` gives it.
pub(crate) fn object(out: &mut Vec<u8>, write: impl FnOnce(&mut Object<'_>)) {
    out.push(b'{');
    let is_begun = false;
    write(&mut Object { out, is_begun });
    out.push(b'}');
}

/// Appends a list, each item of it by `write`.
pub(crate) fn list<T>(
    items: impl IntoIterator<Item = T>,
    out: &mut Vec<u8>,
    mut write: impl FnMut(T, &mut Vec<u8>),
) {
    out.push(b'[');
    for (at, item) in items.into_iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        write(item, out);
    }
    out.push(b']');
}

impl Object<'_> {
    /// Where the next member is appended, whole.
    pub(crate) fn member(&mut self) -> &mut Vec<u8> {
        if std::mem::replace(&mut self.is_begun, true) {
            self.out.push(b',');
        }
        self.out
    }

    /// A member whose value `write` appends.
    pub(crate) fn value(&mut self, name: &str, write: impl FnOnce(&mut Vec<u8>)) -> &mut Self {
        let out = self.member();
        key(name, out);
        write(out);
        self
    }

    /// A number.
    pub(crate) fn number(&mut self, name: &str, number: impl itoa::Integer) -> &mut Self {
        self.value(name, |out| integer(number, out))
    }

    /// A number, or null.
    pub(crate) fn some_number(
        &mut self,
        name: &str,
        number: Option<impl itoa::Integer>,
    ) -> &mut Self {
        self.value(name, |out| match number {
            Some(number) => integer(number, out),
            None => out.extend_from_slice(b"null"),
        })
    }

    /// A text.
    pub(crate) fn text(&mut self, name: &str, text: &str) -> &mut Self {
        self.value(name, |out| string(text, out))
    }

    /// A text, or null.
    pub(crate) fn some_text(&mut self, name: &str, text: Option<&str>) -> &mut Self {
        self.value(name, |out| match text {
            Some(text) => string(text, out),
            None => out.extend_from_slice(b"null"),
        })
    }

    /// Bytes that may be text ([`bytes_member`]).
    pub(crate) fn bytes(&mut self, name: &str, bytes: Option<&[u8]>) -> &mut Self {
        bytes_member(name, bytes, self.member());
        self
    }

    /// True or false.
    pub(crate) fn flag(&mut self, name: &str, flag: bool) -> &mut Self {
        let word: &[u8] = if flag { b"true" } else { b"false" };
        self.value(name, |out| out.extend_from_slice(word))
    }
}

/// What only the broker's responses need.
#[cfg(feature = "broker")]
impl<'o> Object<'o> {
    /// Continues an object that has members, and is not closed yet.
    pub(crate) fn resume(out: &'o mut Vec<u8>) -> Self {
        let is_begun = true;
        Self { out, is_begun }
    }

    /// A nested object.
    pub(crate) fn object(&mut self, name: &str, write: impl FnOnce(&mut Object<'_>)) -> &mut Self {
        self.value(name, |out| object(out, write))
    }

    /// A list with an object for each item.
    pub(crate) fn objects<T>(
        &mut self,
        name: &str,
        items: impl IntoIterator<Item = T>,
        mut write: impl FnMut(T, &mut Object<'_>),
    ) -> &mut Self {
        let row = |item, out: &mut Vec<u8>| object(out, |row| write(item, row));
        self.value(name, |out| list(items, out, row))
    }

    /// A list of texts.
    pub(crate) fn texts(
        &mut self,
        name: &str,
        texts: impl IntoIterator<Item: AsRef<str>>,
    ) -> &mut Self {
        self.value(name, |out| {
            list(texts, out, |text, out| string(text.as_ref(), out));
        })
    }

    /// A list of numbers.
    pub(crate) fn numbers(
        &mut self,
        name: &str,
        numbers: impl IntoIterator<Item: itoa::Integer>,
    ) -> &mut Self {
        self.value(name, |out| list(numbers, out, integer))
    }

    /// A null.
    pub(crate) fn null(&mut self, name: &str) -> &mut Self {
        self.some_text(name, None)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_harmful_character_is_escaped_when_it_stands_alone() {
        for character in ('\0'..=char::MAX).filter(|c| !super::is_harmless(*c)) {
            let mut out = Vec::new();
            super::string(&character.to_string(), &mut out);
            assert!(out.starts_with(b"\"\\"), "{character:?}");
        }
    }

    #[test]
    fn strings_hold_no_character_that_a_terminal_obeys() {
        let text = "\u{9b}31m\x7f\x1b\u{202e}\"ä\n";
        let mut out = b"[".to_vec();
        super::string(text, &mut out);
        let expected = r#"["\u009b31m\u007f\u001b\u202e\"ä\n""#;
        assert_eq!(String::from_utf8_lossy(&out), expected);
    }
}
