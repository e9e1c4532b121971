//! Makes a record of each JSON document, or of each element of an array.

use std::io::{BufRead, Read};

use serde::de::IgnoredAny;

use super::super::place::Place;
use super::columns::find_field;
use super::scanner::Scanner;
use super::source::{Source, unread, unreadable};
use super::{Destination, LoadArgs, NAMES_MAX, Schemas, listed, shown};
use crate::cli::suggestions::did_you_mean;
use crate::protocol::json_record::{member, members};

/// An array on a longer first line is taken for the whole input.
const LOOKAHEAD_BYTES: u64 = 1 << 20;

/// The levels of objects in which a wrapped array is detected.
const WRAPPERS_MAX: usize = 8;

/// Returns the number of documents.
pub(super) fn load(
    mut source: Source,
    args: &LoadArgs,
    schemas: &Schemas,
    to: &mut dyn Destination,
) -> Result<u64, String> {
    let mut start = Vec::new();
    let has_array_lines = has_array_lines(&mut source, &mut start)?;
    let mut loader = Loader {
        scanner: Scanner::new(unread(start, source)),
        args,
        schemas,
        to,
        count: 0,
        has_missing_keys: false,
    };
    if let Some(path) = &args.array_field {
        while loader.scanner.peek()?.is_some() {
            loader.wrapper(path)?;
        }
    } else if args.whole {
        loader.sequence()?;
    } else if has_array_lines {
        loader
            .to
            .warn("the input has several arrays, so each array is one record");
        loader.sequence()?;
    } else if loader.scanner.peek()? == Some(b'[') {
        loader.array()?;
        if loader.scanner.peek()?.is_some() {
            return Err(loader
                .scanner
                .expected("the end of the input after the array"));
        }
    } else {
        loader.sequence()?;
    }
    Ok(loader.count)
}

/// Whether the first line is a whole array, and the next begins another. Appends what it reads to `start`.
fn has_array_lines(source: &mut Source, start: &mut Vec<u8>) -> Result<bool, String> {
    let mut source = source.take(LOOKAHEAD_BYTES);
    let mut begins_array = |text: &mut Vec<u8>| -> Result<bool, String> {
        loop {
            let length = source.read_until(b'\n', text).map_err(unreadable)?;
            let line = text.split_at(text.len() - length).1.trim_ascii();
            if length == 0 || !line.is_empty() {
                return Ok(line.starts_with(b"["));
            }
        }
    };
    Ok(begins_array(start)?
        && serde_json::from_slice::<IgnoredAny>(start).is_ok()
        && begins_array(start)?)
}

struct Loader<'a> {
    scanner: Scanner,
    args: &'a LoadArgs,
    schemas: &'a Schemas,
    to: &'a mut dyn Destination,
    count: u64,
    has_missing_keys: bool,
}

impl Loader<'_> {
    /// Documents that follow each other.
    fn sequence(&mut self) -> Result<(), String> {
        while self.scanner.peek()?.is_some() {
            let line = self.scanner.line();
            let document = self.scanner.value()?;
            // A row of a table can begin with a valid number or string.
            if !document.starts_with(['{', '['])
                && self.scanner.peek()?.is_some()
                && self.scanner.line() == line
            {
                return Err(
                    self.scanner.expected("the end of the line") + "; for a table, use --input csv"
                );
            }
            if self.count == 0 && !self.args.whole {
                self.check_wrapper(&document)?;
            }
            self.store(line, &document)?;
        }
        Ok(())
    }

    /// Refuses a lone object that may only wrap the records. The first of several gets a warning.
    fn check_wrapper(&mut self, document: &str) -> Result<(), String> {
        let Some((_, path)) = wrapped_array(document, document.len(), WRAPPERS_MAX) else {
            return Ok(());
        };
        let outermost = path.split('.').next().unwrap_or(&path);
        let types = self.schemas.value.as_ref();
        if types.is_some_and(|types| find_field(types, outermost).is_some()) {
            return Ok(());
        }
        let advice = format!(
            "add --array-field {} for a record of each element, or --whole to keep the object together",
            shown(&path)
        );
        if self.scanner.peek()?.is_none() {
            return Err(format!(
                "the input is one object that holds an array; {advice}"
            ));
        }
        self.to.warn(&format!(
            "each object is one record, including its array; {advice}"
        ));
        Ok(())
    }

    fn array(&mut self) -> Result<(), String> {
        self.scanner.require(b'[', "an array")?;
        let mut is_first = true;
        while !self.scanner.eat(b']')? {
            if !std::mem::take(&mut is_first) {
                self.scanner.require(b',', "a comma or ]")?;
                self.scanner.peek()?;
            }
            let line = self.scanner.line();
            let element = self.scanner.value()?;
            // A number at the end of the input may have lost digits.
            if element.ends_with(|c: char| c.is_ascii_digit()) && self.scanner.peek()?.is_none() {
                return Err(self.scanner.expected("a comma or ]"));
            }
            self.store(line, &element)?;
        }
        Ok(())
    }

    /// An object that has the array at `path`.
    fn wrapper(&mut self, path: &str) -> Result<(), String> {
        self.scanner.require(b'{', "an object for --array-field")?;
        let line = self.scanner.line();
        let (mut is_first, mut is_found) = (true, false);
        while !self.scanner.eat(b'}')? {
            if !std::mem::take(&mut is_first) {
                self.scanner.require(b',', "a comma or }")?;
            }
            if self.scanner.peek()? != Some(b'"') {
                return Err(self.scanner.expected("a name in double quotes"));
            }
            let name: String = serde_json::from_str(&self.scanner.value()?).unwrap_or_default();
            self.scanner.require(b':', "a colon")?;
            if name == path {
                self.array()?;
            } else if let Some(rest) = path.strip_prefix(&format!("{name}.")) {
                self.wrapper(rest)?;
            } else {
                self.scanner.value()?;
                continue;
            }
            is_found = true;
        }
        if is_found {
            return Ok(());
        }
        Err(format!(
            "line {line}: the object has no field {} for --array-field",
            shown(path)
        ))
    }

    fn store(&mut self, line: u64, document: &str) -> Result<(), String> {
        self.count += 1;
        if self.count <= self.args.skip.unwrap_or(0) {
            return Ok(());
        }
        let place = Place::Document {
            number: self.count,
            line,
        };
        let key = self.key(&place, document)?;
        self.to.store(
            place,
            key.as_deref().map(str::as_bytes),
            document.as_bytes(),
        )
    }

    fn key(&mut self, place: &Place, document: &str) -> Result<Option<String>, String> {
        let Some(path) = &self.args.key_field else {
            return Ok(None);
        };
        let state = match field(document, path) {
            Some("null") | None if self.has_missing_keys => return Ok(None),
            Some("null") => "null".to_owned(),
            None => match did_you_mean(path, members(document).map(|(name, _)| name)) {
                Some(question) => format!("missing ({question})"),
                None => format!("missing; the document has {}", field_names(document)),
            },
            Some(json) => {
                let key = self.key_text(json, path);
                return key.map(Some).map_err(|why| format!("{place}: {why}"));
            }
        };
        let what = format!("{place}: the key field {} is {state}", shown(path));
        self.to.warn(&self.args.missing_key(&what)?);
        self.has_missing_keys = true;
        Ok(None)
    }

    fn key_text(&self, json: &str, path: &str) -> Result<String, String> {
        match &self.schemas.key {
            Some(types) => {
                let name = path.rsplit('.').next().unwrap_or(path);
                Ok(
                    match find_field(types, name).filter(|_| !json.starts_with('{')) {
                        Some(field) => format!(
                            "{{{}:{json}}}",
                            serde_json::Value::from(field.name.as_str())
                        ),
                        None => json.to_owned(),
                    },
                )
            }
            None if json.starts_with('"') => serde_json::from_str(json)
                .map_err(|_| format!("the key {} is not valid Unicode", shown(json))),
            None => Ok(json.to_owned()),
        }
    }
}

fn field_names(document: &str) -> String {
    let first = members(document).take(NAMES_MAX + 1);
    let names: Vec<String> = first.map(|(name, _)| name).collect();
    if names.is_empty() {
        return "no fields".to_owned();
    }
    listed(&mut names.iter().map(String::as_str))
}

/// The member of this name, or else the nested one that its dots lead to.
fn field<'j>(object: &'j str, path: &str) -> Option<&'j str> {
    member(object, path).or_else(|| {
        let (name, rest) = path.split_once('.')?;
        field(member(object, name)?, rest)
    })
}

/// The length and path of the longest array in compact JSON that holds objects or arrays, or fills a third of the document.
fn wrapped_array(object: &str, document_bytes: usize, levels: usize) -> Option<(usize, String)> {
    let levels = levels.checked_sub(1)?;
    let arrays = members(object).filter_map(|(name, value)| {
        let is_large = value.starts_with('[') && value.len() > document_bytes / 3;
        if is_large || value.starts_with("[{") || value.starts_with("[[") {
            return Some((value.len(), name));
        }
        let (length, path) = wrapped_array(value, document_bytes, levels)?;
        Some((length, format!("{name}.{path}")))
    });
    arrays.max()
}
