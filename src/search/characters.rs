//! The spellings of one character that a search treats as equal: its cases, and JSON's escapes.

/// The value of each byte as a hex digit, or -1.
static HEX_DIGITS: [i8; 256] = {
    let mut digits = [-1; 256];
    let (mut rest, mut byte) = (digits.as_mut_slice(), 0_u8);
    while let [digit, tail @ ..] = rest {
        *digit = match byte {
            b'0'..=b'9' => (byte - b'0').cast_signed(),
            b'a'..=b'f' => (byte - b'a' + 10).cast_signed(),
            b'A'..=b'F' => (byte - b'A' + 10).cast_signed(),
            _ => -1,
        };
        (rest, byte) = (tail, byte.wrapping_add(1));
    }
    digits
};

/// Lower case, except that no other character becomes ASCII, which the prefilter would miss.
pub(super) fn fold_case(character: char) -> char {
    match character.to_lowercase().next() {
        Some('ς') => 'σ',
        Some(lower) if lower.is_ascii() == character.is_ascii() => lower,
        _ => character,
    }
}

/// The character that the JSON escape at the start stands for, and the escape's length.
pub(super) fn unescape(bytes: &[u8]) -> Option<(char, usize)> {
    let character = match *bytes.get(1)? {
        byte @ (b'"' | b'\\' | b'/') => char::from(byte),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => {
            let units = bytes.chunks(6).map_while(code_unit);
            let character = char::decode_utf16(units).next()?.ok()?;
            return Some((character, 6 * character.len_utf16()));
        }
    };
    Some((character, 2))
}

/// The UTF-16 code unit of the escape `\uXXXX` at the start.
#[inline]
pub(super) fn code_unit(bytes: &[u8]) -> Option<u16> {
    let digits: &[u8; 4] = bytes.strip_prefix(b"\\u")?.first_chunk()?;
    let value = |byte: &u8| {
        HEX_DIGITS
            .get(usize::from(*byte))
            .map_or(-1, |it| (*it).into())
    };
    // One invalid digit makes the result negative.
    let unit = digits.iter().fold(0_i32, |unit, it| unit << 4 | value(it));
    u16::try_from(unit).ok()
}

#[cfg(test)]
mod tests {
    use super::code_unit;

    #[test]
    fn an_escape_has_four_hex_digits_of_either_case() {
        for (place, byte) in (0..4).flat_map(|place| (0..=u8::MAX).map(move |it| (place, it))) {
            let mut escape = br"\u000".to_vec();
            escape.insert(5 - place, byte);
            let digit = char::from(byte).to_digit(16);
            let expected = digit.map(|digit| digit << (4 * place));
            assert_eq!(code_unit(&escape).map(u32::from), expected, "{escape:?}");
        }
    }
}
