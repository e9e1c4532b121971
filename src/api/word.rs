//! Arbitrary names as single words of a text line or state record.

use std::borrow::Cow;

/// Writes each space, control character and `=` as `=` and two hexadecimal digits. Other names are their own escaped form.
pub(crate) fn escape(name: &[u8]) -> Cow<'_, [u8]> {
    let is_special = |byte: u8| byte <= b' ' || byte == 0x7f || byte == b'=';
    if !name.iter().copied().any(is_special) {
        return Cow::Borrowed(name);
    }
    let mut word = Vec::with_capacity(name.len() + 8);
    for &byte in name {
        if is_special(byte) {
            word.extend_from_slice(format!("={byte:02X}").as_bytes());
        } else {
            word.push(byte);
        }
    }
    Cow::Owned(word)
}

/// Reverses [`escape`]; `None` if an `=` is not followed by two hexadecimal digits.
pub(crate) fn unescape(name: &[u8]) -> Option<Cow<'_, [u8]>> {
    if !name.contains(&b'=') {
        return Some(Cow::Borrowed(name));
    }
    let mut parts = name.split(|&byte| byte == b'=');
    let mut whole = parts.next()?.to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        if !digits.iter().all(u8::is_ascii_hexdigit) {
            return None;
        }
        let digits = std::str::from_utf8(digits).ok()?;
        whole.push(u8::from_str_radix(digits, 16).ok()?);
        whole.extend_from_slice(rest);
    }
    Some(Cow::Owned(whole))
}
