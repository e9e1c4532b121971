//! `consume --format`: kcat's format strings.

use std::str::FromStr;

use crate::client::Fetched;
use crate::json::integer;

/// A parsed format string.
#[derive(Debug, Clone)]
pub(super) struct Template(Vec<Part>);

#[derive(Debug, Clone, Copy)]
enum Part {
    Literal(char),
    Topic,
    Partition,
    Offset,
    Timestamp,
    Key,
    KeyLength,
    Value,
    ValueLength,
    Headers,
}

impl FromStr for Template {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut characters = text.chars();
        while let Some(first) = characters.next() {
            if !matches!(first, '%' | '\\') {
                parts.push(Part::Literal(first));
                continue;
            }
            parts.push(match (first, characters.next()) {
                ('%', Some('t')) => Part::Topic,
                ('%', Some('p')) => Part::Partition,
                ('%', Some('o')) => Part::Offset,
                ('%', Some('T')) => Part::Timestamp,
                ('%', Some('k')) => Part::Key,
                ('%', Some('K')) => Part::KeyLength,
                ('%', Some('s')) => Part::Value,
                ('%', Some('S')) => Part::ValueLength,
                ('%', Some('h')) => Part::Headers,
                ('\\', Some('n')) => Part::Literal('\n'),
                ('\\', Some('r')) => Part::Literal('\r'),
                ('\\', Some('t')) => Part::Literal('\t'),
                ('\\', Some('0')) => Part::Literal('\0'),
                (_, Some(second)) if second == first => Part::Literal(first),
                (_, second) => {
                    let token: String = [first].into_iter().chain(second).collect();
                    return Err(format!(
                        r"unknown token '{token}'; use %t %p %o %T %k %K %s %S %h %% \n \r \t \0 \\"
                    ));
                }
            });
        }
        Ok(Self(parts))
    }
}

impl Template {
    pub(super) fn write(&self, topic: &str, record: &Fetched<'_>, out: &mut Vec<u8>) {
        for part in &self.0 {
            match part {
                Part::Literal(character) => {
                    out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                }
                Part::Topic => out.extend_from_slice(topic.as_bytes()),
                Part::Partition => integer(record.partition, out),
                Part::Offset => integer(record.offset, out),
                Part::Timestamp => integer(record.timestamp, out),
                Part::Key => out.extend_from_slice(record.key.unwrap_or_default()),
                Part::KeyLength => write_length(record.key, out),
                Part::Value => out.extend_from_slice(record.value.unwrap_or_default()),
                Part::ValueLength => write_length(record.value, out),
                Part::Headers => {
                    for (index, (name, value)) in
                        crate::format::headers(record.header_block).enumerate()
                    {
                        out.extend((index > 0).then_some(b','));
                        out.extend_from_slice(name);
                        out.push(b'=');
                        out.extend_from_slice(value.unwrap_or(b"NULL"));
                    }
                }
            }
        }
    }
}

fn write_length(bytes: Option<&[u8]>, out: &mut Vec<u8>) {
    match bytes {
        Some(bytes) => integer(bytes.len(), out),
        None => integer(-1, out),
    }
}
