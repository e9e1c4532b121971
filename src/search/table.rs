//! Writes a stream of records as CSV, in bounded memory.

use std::collections::HashMap;
use std::str::FromStr;

use crate::api::{counted, quoted};
use crate::format::headers;
use crate::util::json;

use super::cells::{FIELDS_MAX, OTHER_FIELDS, RECORD_COLUMNS, Row, to_json};
use super::condition::Subject;
use super::csv::{write_cell, write_text};
use super::decoder::Part;
use super::path::{OUTLINE_PATHS_MIN, Outline, unquote, values_at};
use super::syntax::parse_subject;
use super::view::Content;

/// The header names the fields of the first records, up to this number or size.
const SAMPLE_ROWS: usize = 10_000;
const SAMPLE_BYTES: usize = 8 << 20;

/// The outlines of a row's key and value, if it has enough columns for them.
type Outlines<'o> = [Option<&'o Outline>; 2];

/// A column that the user has chosen.
#[derive(Debug, Clone)]
pub(crate) struct Column {
    name: String,
    subject: Subject,
    is_found: bool,
}

impl FromStr for Column {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let name = name.trim();
        if name.is_empty() {
            return Err("a name is empty; write a list such as key,amount,address.city");
        }
        // Unlike in a filter, a name such as `Price (net)` needs no quotes.
        let literal = || {
            let path = name.strip_prefix("value.").unwrap_or(name).split('.');
            Subject::Field(Part::Value, path.map(str::to_owned).collect())
        };
        Ok(Self {
            name: name.to_owned(),
            subject: parse_subject(name).unwrap_or_else(literal),
            is_found: false,
        })
    }
}

impl Column {
    /// The JSON of each value that a record has for this column.
    fn values(&self, row: &Row, outlines: Outlines<'_>, header_block: &[u8]) -> Vec<Vec<u8>> {
        let mut record = RECORD_COLUMNS.iter().zip(&row.record);
        if let Some((_, value)) = record.find(|(name, _)| **name == self.name) {
            return vec![value.clone()];
        }
        let [.., key] = &row.record;
        match &self.subject {
            Subject::Field(part, path) => {
                values_at(part.select([key, &row.value]), part.select(outlines), path)
            }
            Subject::Header(wanted) => headers(header_block)
                .filter(|(name, _)| name.eq_ignore_ascii_case(wanted.as_bytes()))
                .map(|(_, value)| {
                    let digits = value.and_then(|value| Content::of_header(value).1);
                    digits.map_or_else(|| to_json(value), String::into_bytes)
                })
                .collect(),
        }
    }

    /// Returns whether the cell got an apostrophe.
    fn write(
        &mut self,
        row: &Row,
        outlines: Outlines<'_>,
        header_block: &[u8],
        out: &mut Vec<u8>,
    ) -> bool {
        let values = self.values(row, outlines, header_block);
        self.is_found |= !values.is_empty();
        match values.as_slice() {
            [] => false,
            [value] => write_cell(value, out),
            values => {
                let mut list = Vec::new();
                json::list(values, &mut list, |value, list| list.extend(value));
                write_text(&list, out)
            }
        }
    }
}

#[derive(Default)]
pub(crate) struct Table {
    /// If it is empty, the sample decides the columns.
    chosen: Vec<Column>,
    sample: Vec<Row>,
    sample_bytes: usize,
    /// The index of each field's column.
    fields: HashMap<String, usize>,
    has_header: bool,
    has_rows: bool,
    is_overflow_reported: bool,
    /// How many cells got an apostrophe, including those of the header.
    apostrophes: u64,
    /// Chosen columns that could be meant as a field, until they get their warning.
    ambiguous: Vec<Column>,
    pending_warnings: Vec<String>,
}

impl Table {
    pub(crate) fn new(chosen: Vec<Column>) -> Self {
        let is_ambiguous = |column: &&Column| {
            let field = format!("value.{}", column.name);
            (RECORD_COLUMNS.contains(&&*column.name) || column.name == "value")
                && chosen.iter().all(|other| other.name != field)
        };
        Self {
            ambiguous: chosen.iter().filter(is_ambiguous).cloned().collect(),
            chosen,
            ..Self::default()
        }
    }

    /// Appends a row, or keeps it until the header is known.
    pub(crate) fn push(&mut self, row: Row, header_block: &[u8], out: &mut Vec<u8>) {
        self.has_rows = true;
        if !self.chosen.is_empty() {
            self.write_header(out);
            let has_many_paths = self.chosen.len() >= OUTLINE_PATHS_MIN;
            let outlines = [Outline::default(), Outline::default()];
            let outlines = outlines.each_ref().map(|it| has_many_paths.then_some(it));
            self.write_chosen(&row, outlines, header_block, out);
            self.warn_of_hidden_fields(&row, outlines);
        } else if self.has_header {
            self.write_fields(&row, out);
        } else {
            self.sample_bytes += row.value.len() + row.record.iter().map(Vec::len).sum::<usize>();
            self.sample.push(row);
            if self.sample.len() == SAMPLE_ROWS || self.sample_bytes >= SAMPLE_BYTES {
                self.write_header(out);
            }
        }
    }

    /// Appends the rows that wait for the header, if there are any.
    pub(crate) fn flush(&mut self, out: &mut Vec<u8>) {
        if self.has_rows {
            self.write_header(out);
        }
    }

    /// Appends the header and the sample, unless that has been done.
    pub(crate) fn write_header(&mut self, out: &mut Vec<u8>) {
        if std::mem::replace(&mut self.has_header, true) {
            return;
        }
        let sample = std::mem::take(&mut self.sample);
        let fields = field_names(&sample);
        let mut names: Vec<&str> = self.chosen.iter().map(|column| &*column.name).collect();
        if names.is_empty() {
            names.extend(RECORD_COLUMNS);
            names.extend(fields.iter().map(String::as_str));
            names.push(OTHER_FIELDS);
        }
        for (index, name) in names.iter().enumerate() {
            out.extend((index > 0).then_some(b','));
            self.apostrophes += u64::from(write_text(name.as_bytes(), out));
        }
        out.push(b'\n');
        self.fields = fields.into_iter().zip(0..).collect();
        for row in sample {
            self.write_fields(&row, out);
        }
    }

    fn write_chosen(
        &mut self,
        row: &Row,
        outlines: Outlines<'_>,
        header_block: &[u8],
        out: &mut Vec<u8>,
    ) {
        let start = out.len();
        for (index, column) in self.chosen.iter_mut().enumerate() {
            out.extend((index > 0).then_some(b','));
            self.apostrophes += u64::from(column.write(row, outlines, header_block, out));
        }
        // Readers skip a blank line.
        if out.len() == start {
            write_text(b"", out);
        }
        out.push(b'\n');
    }

    fn warn_of_hidden_fields(&mut self, row: &Row, outlines: Outlines<'_>) {
        let outline = Part::Value.select(outlines);
        let hides_field = |column: &mut Column| {
            let fields = values_at(&row.value, outline, std::slice::from_ref(&column.name));
            let mut pairs = fields.iter().zip(column.values(row, outlines, &[]));
            pairs.any(|(field, own)| unquote(field) != unquote(&own))
        };
        for Column { name, .. } in self.ambiguous.extract_if(.., hides_field) {
            self.pending_warnings.push(format!(
                "the column '{name}' holds the record's own {name}; for the field of that name, write value.{name}"
            ));
        }
    }

    fn write_fields(&mut self, row: &Row, out: &mut Vec<u8>) {
        let mut cells: Vec<Option<&[u8]>> = vec![None; self.fields.len()];
        let mut others = Vec::new();
        row.visit_fields(&mut |name, value| match self
            .fields
            .get(name)
            .and_then(|index| cells.get_mut(*index))
        {
            _ if value == b"null" => {}
            Some(cell @ None) => *cell = Some(value),
            _ => {
                if !std::mem::replace(&mut self.is_overflow_reported, true) {
                    self.pending_warnings.push(format!(
                        "the column {OTHER_FIELDS} holds fields that the header lacks, such as '{}'; --columns can name them",
                        quoted(name.as_bytes())
                    ));
                }
                others.push(if others.is_empty() { b'{' } else { b',' });
                json::string(name, &mut others);
                others.push(b':');
                others.extend_from_slice(value);
            }
        });
        let record = row.record.iter().map(Vec::as_slice);
        for cell in record.chain(cells.into_iter().map(Option::unwrap_or_default)) {
            self.apostrophes += u64::from(write_cell(cell, out));
            out.push(b',');
        }
        if !others.is_empty() {
            others.push(b'}');
            write_text(&others, out);
        }
        out.push(b'\n');
    }

    /// Warnings about columns that stayed empty, and about changed cells.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let empty = self
            .chosen
            .iter()
            .filter(|it| self.has_rows && !it.is_found);
        let empty = empty.map(|column| {
            let name = quoted(column.name.as_bytes());
            format!("no record has '{name}'; without --columns, the header lists the fields")
        });
        let changed = (self.apostrophes > 0).then(|| {
            format!(
                "{} got an apostrophe before =, +, - or @, so that a spreadsheet runs no formula; --decode --json exports the text unchanged",
                counted(self.apostrophes, "cell")
            )
        });
        empty.chain(changed).collect()
    }

    /// The warnings about rows since the last call.
    pub(crate) fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.pending_warnings)
    }
}

/// The names in order of appearance. An object that is sometimes null has only its fields' names.
fn field_names(sample: &[Row]) -> Vec<String> {
    let mut names = Vec::new();
    let mut has_value: HashMap<String, bool> = HashMap::new();
    for row in sample {
        row.visit_fields(&mut |name, value| {
            if let Some(known) = has_value.get_mut(name) {
                *known |= value != b"null";
            } else if names.len() < FIELDS_MAX {
                names.push(name.to_owned());
                has_value.insert(name.to_owned(), value != b"null");
            }
        });
    }
    names.retain(|name| {
        let prefix = format!("{name}.");
        has_value.get(name) == Some(&true) || !has_value.keys().any(|it| it.starts_with(&prefix))
    });
    names
}
