//! Recognizes input whose lines are not records.

use serde::de::IgnoredAny;

/// The first bytes of a format, its name, and the command that decompresses it.
const COMPRESSED: [(&[u8], &str, &str); 6] = [
    (b"\x1f\x8b\x08", "gzip", "gzip -dc"),
    (b"\x28\xb5\x2f\xfd", "zstd", "zstd -dc"),
    (b"\xfd7zXZ\0", "xz", "xz -dc"),
    (b"\x04\x22\x4d\x18", "lz4", "lz4 -dc"),
    (b"BZh91AY&SY", "bzip2", "bzip2 -dc"),
    (b"PK\x03\x04", "zip", "unzip -p"),
];

pub(super) fn compression_warning(first_line: &[u8]) -> Option<String> {
    let (_, name, command) = COMPRESSED
        .iter()
        .find(|(magic, ..)| first_line.starts_with(magic))?;
    Some(format!(
        "the input is compressed with {name}, but is split into lines as it is; pipe it in with `{command} FILE`, or store it whole with --file"
    ))
}

pub(super) fn indented_json_warning(first_line: &[u8]) -> Option<String> {
    let advice = match first_line.trim_ascii_start().first()? {
        b'{' => "`jq -c .` puts each document on one line",
        b'[' => "`jq -c '.[]'` puts each element of an array on one line",
        _ => return None,
    };
    let error = serde_json::from_slice::<IgnoredAny>(first_line).err()?;
    error.is_eof().then(|| format!(
        "the input looks like JSON that spans several lines, but each line becomes a record; {advice}, and --file stores a whole file"
    ))
}
