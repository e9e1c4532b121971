//! What is stored of a partition's producers: a text with a checksum.
//!
//! ```text
//! offset 1250                                         batches from this offset on are not in it
//! 4000 0 1767225600000 0,9,1200,1767225599000 10,19,1230,1767225600000
//! crc32 4b0e6dd9                                      of everything above
//! ```
//!
//! A line is a producer: id, epoch, when its last batch came, and the last batches with first and last sequence, first offset and timestamp.

#![forbid(unsafe_code)]

use std::fmt::Write as _;
use std::str::FromStr;

use super::{PRODUCERS_MAX, Producer, Producers, Stored, WINDOW};

impl Producers {
    /// The text for the producers as they are: everything noted is confirmed, and the log ends at `end`.
    pub(in crate::storage) fn text(&self, end: i64) -> String {
        let mut text = format!("offset {end}\n");
        // One that is expected to begin elsewhere than at 0 may begin anywhere after a start.
        let known = self.by_id.iter();
        for (id, producer) in known.filter(|(_, known)| known.next == 0 || !known.is_empty()) {
            // Writing to a String cannot fail.
            let _ = write!(text, "{id} {} {}", producer.epoch, producer.seen_ms);
            for batch in producer.batches.iter().flatten() {
                let Stored {
                    first,
                    last,
                    first_offset,
                    timestamp,
                } = batch;
                let _ = write!(text, " {first},{last},{first_offset},{timestamp}");
            }
            text.push('\n');
        }
        self.transactions.write_lines(&mut text);
        let crc = crc32fast::hash(text.as_bytes());
        let _ = writeln!(text, "crc32 {crc:08x}");
        text
    }

    /// Reads such a text. Returns the producers, and the offset from which on the log has more of them.
    ///
    /// # Errors
    /// Why it is not to be gone by.
    pub(in crate::storage) fn parse(text: &str) -> Result<(i64, Self), &'static str> {
        let (body, crc) = text
            .strip_suffix('\n')
            .and_then(|text| text.rsplit_once("\ncrc32 "))
            .ok_or("it does not end with its checksum")?;
        let covered = text.get(..=body.len()).unwrap_or_default();
        if crc != format!("{:08x}", crc32fast::hash(covered.as_bytes())) {
            return Err("its checksum is wrong");
        }
        parse_body(body).ok_or("it has a malformed line")
    }
}

fn parse_body(body: &str) -> Option<(i64, Producers)> {
    let mut lines = body.lines();
    let end = lines.next()?.strip_prefix("offset ")?.parse().ok()?;
    let mut producers = Producers::default();
    for line in lines {
        match line.strip_prefix("txn ") {
            Some(rest) => producers.transactions.parse_line(rest)?,
            None => producers.by_id.extend([parse_line(line)?]),
        }
    }
    (end >= 0 && producers.by_id.len() <= PRODUCERS_MAX).then_some((end, producers))
}

fn parse_line(line: &str) -> Option<(i64, Producer)> {
    let mut words = line.split(' ');
    let id = number(words.next())?;
    let mut producer = Producer::new(number(words.next())?);
    producer.seen_ms = number(words.next())?;
    for (count, word) in words.enumerate() {
        let mut fields = word.split(',');
        let batch = Stored {
            first: number(fields.next())?,
            last: number(fields.next())?,
            first_offset: number(fields.next())?,
            timestamp: number(fields.next())?,
        };
        if count == WINDOW || fields.next().is_some() {
            return None;
        }
        producer.push(batch);
    }
    Some((id, producer))
}

fn number<T: FromStr>(word: Option<&str>) -> Option<T> {
    word?.parse().ok()
}
