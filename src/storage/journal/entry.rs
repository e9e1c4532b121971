//! The bytes of a journal file. docs/internals/format.md has the layout.

use crate::storage::data_dir::TopicUuid;

/// Random bytes that start every entry of one pass over a file. They tell its entries from the remains of earlier passes.
pub(super) type Salt = [u8; 8];

/// The most bytes that an entry adds to its data.
pub(super) const OVERHEAD_MAX: usize = 61 + 249;

/// A copy of one write to a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::storage) struct Entry<'a> {
    pub(in crate::storage) topic_id: TopicUuid,
    pub(in crate::storage) topic: &'a str,
    pub(in crate::storage) partition: u32,
    /// The base offset of the segment.
    pub(in crate::storage) base: i64,
    pub(in crate::storage) position: u64,
    /// The offset after its last record.
    pub(in crate::storage) end_offset: i64,
    pub(in crate::storage) data: &'a [u8],
}

impl<'a> Entry<'a> {
    #[expect(
        clippy::cast_possible_truncation,
        reason = "topic names and journaled writes are short"
    )]
    pub(super) fn encode(&self, salt: Salt, out: &mut Vec<u8>) {
        let body: [&[u8]; 8] = [
            &self.topic_id,
            &self.partition.to_be_bytes(),
            &self.base.to_be_bytes(),
            &self.position.to_be_bytes(),
            &self.end_offset.to_be_bytes(),
            &[self.topic.len() as u8],
            self.topic.as_bytes(),
            self.data,
        ];
        let len: usize = body.iter().map(|field| field.len()).sum();
        out.extend_from_slice(&salt);
        out.extend_from_slice(&(len as u32).to_be_bytes());
        let start = out.len();
        for field in body {
            out.extend_from_slice(field);
        }
        let crc = crc32fast::hash(out.split_at(start).1);
        out.extend_from_slice(&crc.to_be_bytes());
    }

    fn decode(mut body: &'a [u8]) -> Option<Self> {
        Some(Self {
            topic_id: take(&mut body)?,
            partition: u32::from_be_bytes(take(&mut body)?),
            base: i64::from_be_bytes(take(&mut body)?),
            position: u64::from_be_bytes(take(&mut body)?),
            end_offset: i64::from_be_bytes(take(&mut body)?),
            topic: {
                let [len] = take(&mut body)?;
                str::from_utf8(body.split_off(..usize::from(len))?).ok()?
            },
            data: body,
        })
    }
}

/// The salt of the latest pass over a file, given the other file. It is the first bytes, unless those are damaged.
pub(super) fn find_salt(file: &[u8], other: &[u8]) -> Option<Salt> {
    let first = |bytes: &[u8]| {
        bytes
            .first_chunk()
            .copied()
            .filter(|salt| *salt != Salt::default())
    };
    let own = first(file);
    // The salt grows by one with each pass, and the passes alternate between the files.
    let candidates = match first(other).map(u64::from_be_bytes) {
        Some(other) => {
            [other.wrapping_add(1), other.wrapping_sub(1)].map(|salt| Some(salt.to_be_bytes()))
        }
        // This is the first pass, so only zeros or its second entry can follow its first.
        None => [first_entry(file).and_then(|(_, rest)| first(rest)), None],
    };
    if own.is_some() && candidates.contains(&own) {
        return own;
    }
    let is_used = |salt: &Salt| {
        entries(file, Some(*salt))
            .skip(1)
            .any(|entry| entry.is_some())
    };
    own.into_iter()
        .chain(candidates.into_iter().flatten())
        .find(is_used)
        .or(own)
}

/// The first entry needs no salt: nothing else can be at its position.
fn first_entry(file: &[u8]) -> Option<(Entry<'_>, &[u8])> {
    checked_entry(file.get(size_of::<Salt>()..)?)
}

/// The entries of the pass with this salt, with `None` for each stretch of other bytes.
pub(super) fn entries(
    mut file: &[u8],
    salt: Option<Salt>,
) -> impl Iterator<Item = Option<Entry<'_>>> {
    let mut first = first_entry(file);
    std::iter::from_fn(move || {
        let next = || checked_entry(file.strip_prefix(&salt?)?);
        if let Some((entry, rest)) = first.take().or_else(next) {
            file = rest;
            return Some(Some(entry));
        }
        let salt = salt?;
        // The length may be damaged too. Clients do not know the salt, so their records cannot imitate an entry.
        let rest = file.get(1..)?;
        file = rest.get(memchr::memmem::find(rest, &salt)?..)?;
        Some(None)
    })
}

/// Splits off the entry whose length field starts `bytes`, if its CRC is right.
fn checked_entry(mut bytes: &[u8]) -> Option<(Entry<'_>, &[u8])> {
    let len = u32::from_be_bytes(take(&mut bytes)?) as usize;
    let body = bytes.split_off(..len)?;
    let crc = u32::from_be_bytes(take(&mut bytes)?);
    Some((
        Entry::decode(body).filter(|_| crc32fast::hash(body) == crc)?,
        bytes,
    ))
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

#[cfg(test)]
#[expect(clippy::indexing_slicing, reason = "a test may panic")]
mod tests {
    use super::*;

    const ENTRY: Entry<'_> = Entry {
        topic_id: [1; 16],
        topic: "t",
        partition: 2,
        base: 3,
        position: 4,
        end_offset: 5,
        data: b"data",
    };

    /// The entries of a file, if the other file has the pass before its last one.
    fn intact(file: &[u8]) -> Vec<Entry<'_>> {
        let other = (u64::from_be_bytes([7; 8]) - 1).to_be_bytes();
        entries(file, find_salt(file, &other)).flatten().collect()
    }

    #[test]
    fn torn_damaged_and_stale_entries_are_not_read() {
        let mut file = Vec::new();
        for salt in [7, 7, 6] {
            ENTRY.encode([salt; 8], &mut file);
        }
        let len = file.len() / 3;
        assert_eq!(len, OVERHEAD_MAX - 248 + ENTRY.data.len());
        for end in 0..=file.len() {
            assert_eq!(intact(&file[..end]), vec![ENTRY; (end / len).min(2)]);
        }
        for at in 0..2 * len {
            let mut damaged = file.clone();
            damaged[at] ^= 0x40;
            let count = if at < size_of::<Salt>() { 2 } else { 1 };
            assert_eq!(intact(&damaged), vec![ENTRY; count], "byte {at}");
        }
    }
}
