//! `<base>.txnindex`: the transactions whose abort marker was appended to a segment, in Kafka's format.

/// Bytes of an index entry: a version of 0 and four offsets or ids.
pub(crate) const ENTRY_BYTES: usize = 34;

/// An aborted transaction in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Aborted {
    pub(crate) producer_id: i64,
    pub(crate) first_offset: i64,
    pub(crate) marker_offset: i64,
    /// The last stable offset after the marker: no later entry begins below it.
    pub(crate) stable_offset: i64,
}

impl Aborted {
    fn encode(&self) -> [u8; ENTRY_BYTES] {
        let fields = [
            self.producer_id,
            self.first_offset,
            self.marker_offset,
            self.stable_offset,
        ];
        let mut bytes = [0; ENTRY_BYTES];
        for (place, field) in bytes.as_rchunks_mut().1.iter_mut().zip(fields) {
            *place = field.to_be_bytes();
        }
        bytes
    }

    /// Decodes the complete entries of a file.
    pub(crate) fn decode_all(bytes: &[u8]) -> impl Iterator<Item = Self> {
        bytes
            .as_chunks::<ENTRY_BYTES>()
            .0
            .iter()
            .filter_map(|entry| {
                let fields = entry.as_rchunks().1.first_chunk()?;
                let [producer_id, first_offset, marker_offset, stable_offset] =
                    fields.map(i64::from_be_bytes);
                Some(Self {
                    producer_id,
                    first_offset,
                    marker_offset,
                    stable_offset,
                })
            })
    }
}

/// One index in memory.
#[derive(Debug, Default)]
pub(super) struct TxnIndex {
    /// Ordered by marker offset.
    pub(super) entries: Vec<Aborted>,
    /// CRC-32C of the encoded entries.
    pub(super) crc: u32,
    /// The offset of the last transactional batch or marker in the segment.
    pub(super) last_offset: i64,
}

impl TxnIndex {
    pub(super) fn push(&mut self, entry: Aborted) {
        self.crc = crc32c::crc32c_append(self.crc, &entry.encode());
        self.entries.push(entry);
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        self.entries.iter().flat_map(Aborted::encode).collect()
    }
}
