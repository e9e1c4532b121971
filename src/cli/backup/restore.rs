//! `mini-broker restore`.

use std::path::PathBuf;
use std::process::ExitCode;

use super::{CONSOLE, check_local};
use crate::backup::restore::Restore;
use crate::cli::failure::{Failure, failed};

/// Copy a backup into a new data directory, and verify it.
///
/// Never overwrites data, and does not change the backup. It also takes copies that an older version, cp or a snapshot made.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:\n  mini-broker restore /srv/monday data")]
pub(in crate::cli) struct Args {
    /// The backup
    #[arg(value_name = "COPY")]
    copy: PathBuf,

    /// The data directory, which must be missing or empty
    #[arg(value_name = "DIR")]
    dir: PathBuf,

    /// Restore what is left of a damaged or incomplete backup; the exit code is still 1
    #[arg(long)]
    allow_damage: bool,
}

pub(in crate::cli) fn run(args: &Args) -> Result<ExitCode, Failure> {
    check_local(&args.dir)?;
    check_local(&args.copy)?;
    let restore = Restore {
        dir: &args.dir,
        allow_damage: args.allow_damage,
        console: CONSOLE,
    };
    let damaged = restore
        .run_from(&args.copy)
        .map_err(|error| failed(format!("cannot restore: {error}")))?;
    Ok(ExitCode::from(u8::from(damaged > 0)))
}
