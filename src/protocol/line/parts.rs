//! A response to READ that is encoded in parts. Its first line counts the records, so nothing is sent before the last part.

use std::rc::Rc;

use super::LineCodec;
use super::replies::write_read_header;
use crate::outbox::Outbox;
use crate::record::Records;

#[derive(Debug, Default)]
pub(crate) struct ReadParts {
    encoded: Vec<Rc<[u8]>>,
    records: usize,
    bytes: usize,
    scratch: Vec<u8>,
}

impl ReadParts {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Encodes more records, and returns their size.
    pub(crate) fn push(&mut self, codec: &LineCodec, partition: u32, records: &Records) -> usize {
        self.scratch.clear();
        for record in records.iter() {
            codec
                .remember
                .form
                .line(partition, false, &record, &mut self.scratch);
        }
        self.encoded.push(self.scratch.as_slice().into());
        self.records += records.len();
        self.bytes += self.scratch.len();
        self.scratch.len()
    }

    /// Queues the response. `ends` are the next offset and the high watermark.
    pub(crate) fn finish(self, codec: &LineCodec, ends: [i64; 2], out: &mut Outbox) {
        write_read_header(
            codec.remember.form,
            self.records,
            ends,
            || self.bytes,
            out.tail_mut(),
        );
        for part in self.encoded {
            out.push_shared(part);
        }
    }
}
