//! `mini-broker verify` for a backup that is stored as objects.

use std::io::Write;
use std::process::ExitCode;

use super::restore::read_catalog;
use super::stores::AccessFlags;
use crate::backup::continuous::{self, Verification, exact_time};
use crate::backup::objects::Location;
use crate::backup::space::Reserve;
use crate::cli::dump::finish;
use crate::cli::failure::{Failure, failed};
use crate::cli::{say, stdio};
use crate::dump::Error;
use crate::dump::print::{self, Style};

const ADVICE: &str = "if you still have the data directory, repair any damage in it and restart the backup, which then uploads what is missing; for a damaged object, see docs/reference/backup-stores.md. Otherwise `mini-broker restore` names the newest usable state";

pub(in crate::cli) fn run(
    location: &Location,
    access: AccessFlags,
    json: bool,
) -> Result<ExitCode, Failure> {
    let store = location.open(access.into(), Reserve(0)).map_err(failed)?;
    let catalog = read_catalog(&*store, location).map_err(failed)?;
    let result = continuous::verify(&*store, &catalog, say)
        .map_err(|error| failed(format!("cannot verify {location}: {error}")))?;
    let mut out = Vec::new();
    for finding in &result.findings {
        print::finding(
            Style {
                json,
                payload: false,
            },
            finding,
            &mut out,
        );
    }
    if !json {
        out.extend(summary(location, &result).bytes());
    }
    let written = stdio::stdout().write_all(&out).map_err(Error::Write);
    if !json && !result.findings.is_empty() {
        say(ADVICE);
    }
    finish(written, result.findings.len() as u64)
}

fn summary(location: &Location, result: &Verification) -> String {
    let state = match result.findings.len() {
        0 => "nothing is damaged".to_owned(),
        count => format!("damaged: {count}"),
    };
    let time = result
        .time_ms
        .map_or_else(|| "unreadable".to_owned(), exact_time);
    format!(
        "{location}: {state}; newest point: {time}, blocks: {}, bytes: {}\n",
        result.blocks, result.bytes
    )
}
