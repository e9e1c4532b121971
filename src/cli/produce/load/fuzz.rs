//! The fuzz entry point for the input of `produce`.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "a test may panic"
)]

use std::cell::RefCell;
use std::io::{Cursor, Write};
use std::sync::Arc;

use clap::{Arg, Args, Command, FromArgMatches};

use super::source::Preview;
use super::{Destination, LoadArgs, Place, Schemas};
use crate::fuzz::{assert_json, paragraphs, split, unescape};
use crate::protocol::json_record::JsonRecord;
use crate::schema::{Dialect, Epoch, Language, Schema};

thread_local! {
    static COMMAND: RefCell<Command> = {
        let others = ["schema", "key", "key_separator", "json", "pipe"];
        let command = Command::new("produce").args(others.map(|id| Arg::new(id).long(id)));
        RefCell::new(LoadArgs::augment_args(command.no_binary_name(true)))
    };
}

/// The first line has flags, and the rest is stdin. After `--schema=LANGUAGE`, the second line is
/// the schema. With `--pipe=yes`, stdin cannot be read twice.
pub(crate) fn run(input: &[u8]) {
    let (flags, mut stdin) = split(input, b'\n');
    let _ = JsonRecord::parse(stdin);
    let flags = String::from_utf8_lossy(flags);
    let parsed =
        COMMAND.with_borrow_mut(|command| command.try_get_matches_from_mut(flags.split(' ')));
    let Ok(matches) = parsed else {
        return;
    };
    let args = LoadArgs::from_arg_matches(&matches).unwrap();
    if args.input.is_none() || args.check().is_err() {
        return;
    }
    let schema = matches.get_one::<String>("schema").and_then(|language| {
        let (text, rest) = split(stdin, b'\n');
        stdin = rest;
        let text = str::from_utf8(text).ok()?;
        Schema::load(
            Language::from_name(language)?,
            text,
            &[],
            Dialect::Confluent,
        )
        .ok()
    });
    let schemas = Schemas {
        key: None,
        value: schema
            .as_ref()
            .and_then(|schema| schema.cell_types(None).ok()),
    };
    let preview = (!matches.contains_id("pipe")).then(|| {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(stdin).unwrap();
        Preview {
            file: Arc::new(file),
            position: 0,
        }
    });
    let mut checker = Checker(schema, args.epoch());
    let stdin = Box::new(Cursor::new(stdin.to_vec()));
    let _ = super::load(stdin, preview, &args, &schemas, &mut checker);
}

struct Checker(Option<Schema>, Epoch);

impl Destination for Checker {
    fn store(&mut self, _: Place, _: Option<&[u8]>, value: &[u8]) -> Result<(), String> {
        assert_json(value);
        if let Some(schema) = &self.0 {
            let _ = schema.encode_with(1, str::from_utf8(value).unwrap(), None, self.1);
        }
        Ok(())
    }

    fn warn(&self, _: &str) {}

    fn require_restart(&self) {}
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    paragraphs("produce.txt")
        .iter()
        .map(|seed| unescape(seed))
        .collect()
}
