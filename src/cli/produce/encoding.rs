//! Encodes the keys and values of `produce`, and gives decoded ones their former type and framing.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::os::fd::AsFd;

use memchr::memmem::Finder;

use crate::api::quoted;
use crate::cli::Failure;
use crate::cli::failure::failed;
use crate::cli::schemas::encoder::Encoder;
use crate::protocol::json_record::{JsonRecord, LineError, LineErrorKind, Origin, SchemaId};
use crate::schema::{KEY_HEADER, Shape, VALUE_HEADER, Written};
use crate::search::Part;
use crate::util::text::without_mark;

use super::Sink;
use super::capacity::LINE_BYTES;
use super::place::Place;

/// A line with a longer [`excerpt`] is always parsed.
const EXCERPT_BYTES_MAX: usize = 4096;

impl Sink<'_> {
    /// Encodes a key or value, if it has a schema and is not null.
    pub(super) fn encode(
        &self,
        place: &Place,
        part: Part,
        json: Option<&[u8]>,
        shape: &Shape,
    ) -> Result<Option<Written>, Failure> {
        let Some((encoder, json)) = part.select(self.encoders.each_ref()).as_ref().zip(json) else {
            return Ok(None);
        };
        let checked = self.capacity.check_json(json);
        let written = checked.and_then(|()| encoder.encode(json, shape));
        written
            .map(Some)
            .map_err(|reason| failed(format!("{place}: the {} {reason}", part.name())))
    }

    /// Replaces the JSON in a line of `--json` with its encoding, and updates the id headers.
    pub(super) fn encode_record(
        &mut self,
        place: &Place,
        record: &mut JsonRecord,
    ) -> Result<(), Failure> {
        let origins = std::mem::take(&mut record.origins);
        for (part, origin) in Part::BOTH.into_iter().zip(origins) {
            let json = part.select([
                record.key.as_deref().or(self.common.key),
                record.value.as_deref(),
            ]);
            let Some((encoder, _)) = part.select(self.encoders.each_mut()).as_mut().zip(json)
            else {
                continue;
            };
            let schema_id = origin.schema_id;
            let shape = checked_shape(encoder, origin);
            let shape = shape.map_err(|reason| failed(format!("{place}: {reason}")))?;
            if let SchemaId::Decoded(id) = schema_id
                && let Some(warning) = encoder.id_warning(id, &shape)
            {
                self.progress.tell(&format!("{place}: {warning}"));
            }
            if let Some(Written { bytes, header }) = self.encode(place, part, json, &shape)? {
                *part.select([&mut record.key, &mut record.value]) = Some(bytes);
                // Consumers would prefer the id in an old header to the one in the new bytes.
                if shape.is_decoded || header.is_some() {
                    record.replace_header(part.select([KEY_HEADER, VALUE_HEADER]), header);
                }
            }
        }
        Ok(())
    }
}

fn checked_shape(encoder: &Encoder, origin: Origin) -> Result<Shape, String> {
    let shape = origin.into_shape()?;
    encoder.check(&shape).map(|()| shape)
}

/// The failure for a line of `--json` that cannot be parsed.
pub(super) fn line_failure(place: &Place, line: &[u8], error: &LineError) -> Failure {
    let LineError { kind, reason } = error;
    let advice = match kind {
        LineErrorKind::Schema => return failed(format!("{place}: {reason}")),
        LineErrorKind::Malformed => "",
        LineErrorKind::UnknownMember => "; without --json, each line is one value",
        LineErrorKind::OtherDocument => {
            "; --input json, instead of --json, stores documents as values"
        }
    };
    let line = quoted(line);
    failed(format!(
        "{place} is not a JSON record ({reason}{advice}): '{line}'"
    ))
}

/// Reads ahead through the file on stdin, and refuses it if what `consume --decode` says about one
/// of its lines rules out these schemas. Other faults are reported when their line is sent.
pub(super) fn check_file(encoders: &[Option<Encoder>; 2]) -> Result<(), Failure> {
    if encoders.iter().all(Option::is_none) {
        return Ok(());
    }
    let read_ahead = || {
        // The copy shares its position with stdin.
        let mut file = File::from(io::stdin().as_fd().try_clone_to_owned()?);
        let start = file.stream_position()?;
        let refusal = first_refusal(encoders, BufReader::with_capacity(1 << 16, &file))?;
        file.seek(SeekFrom::Start(start))?;
        io::Result::Ok(refusal)
    };
    match read_ahead() {
        Ok(None) => Ok(()),
        Ok(Some(refusal)) => Err(failed(format!("{refusal}. Nothing was stored"))),
        Err(error) => Err(failed(format!("cannot read stdin: {error}"))),
    }
}

fn first_refusal(
    encoders: &[Option<Encoder>; 2],
    mut input: impl BufRead,
) -> io::Result<Option<String>> {
    const ACCEPTED_MAX: usize = 1024;
    let finders = [
        "key_type\"",
        "value_type\"",
        "_framing\"",
        "_schema_id\"",
        "_error\"",
        "key_encodes_differently\"",
        "value_has_undecoded_fields\"",
    ]
    .map(Finder::new);
    // Parsing every line twice would slow the load, and most files have few different excerpts.
    let (mut line, mut accepted) = (Vec::new(), HashSet::new());
    for number in 1.. {
        line.clear();
        let length = (&mut input)
            .take(LINE_BYTES as u64)
            .read_until(b'\n', &mut line)?;
        if length == 0 {
            break;
        } else if !line.ends_with(b"\n") {
            input.skip_until(b'\n')?;
        }
        let excerpt = excerpt(&line, &finders);
        if accepted.contains(&excerpt) {
            continue;
        }
        if accepted.len() < ACCEPTED_MAX && excerpt.len() <= EXCERPT_BYTES_MAX {
            accepted.insert(excerpt);
        }
        let has_schema = encoders.each_ref().map(Option::is_some);
        let origins = match without_mark(&line).map(|it| JsonRecord::parse_for(it, has_schema)) {
            Ok(Ok(record)) => record.origins,
            Ok(Err(LineError {
                kind: LineErrorKind::Schema,
                reason,
            })) => return Ok(Some(format!("{}: {reason}", Place::Line(number)))),
            _ => continue,
        };
        for (encoder, origin) in encoders.iter().zip(origins) {
            if let Some(encoder) = encoder.as_ref().filter(|_| origin != Origin::default())
                && let Err(reason) = checked_shape(encoder, origin)
            {
                return Ok(Some(format!("{}: {reason}", Place::Line(number))));
            }
        }
    }
    Ok(None)
}

/// The members of a line whose names end as the finders say, each up to the next comma.
fn excerpt(line: &[u8], finders: &[Finder<'_>]) -> Vec<u8> {
    let mut excerpt = Vec::with_capacity(256);
    for start in finders.iter().flat_map(|finder| finder.find_iter(line)) {
        if excerpt.len() > EXCERPT_BYTES_MAX {
            break;
        }
        let rest = line.split_at(start).1;
        let end = memchr::memchr(b',', rest).unwrap_or(rest.len());
        excerpt.extend_from_slice(rest.split_at(end).0);
    }
    excerpt
}
