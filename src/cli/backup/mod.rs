//! `mini-broker backup` and `mini-broker restore`.

pub(super) mod restore;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use super::failure::failed;
use super::target::check_directory;
use super::{Failure, say, signals, stdio};
use crate::backup::local::Backup;
use crate::backup::{Console, url_scheme};
use crate::config::MIN_FREE_BYTES;

pub(super) const CONSOLE: Console = Console {
    print,
    warn: say,
    before_end: signals::before_end,
};

/// Copy a data directory, and verify the copy.
///
/// The broker may be running; the copy is of one moment. If the copy is damaged or does not fit, it is removed, and the exit code is 1.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXAMPLES)]
pub(super) struct Args {
    /// The data directory
    #[arg(value_name = "DIR")]
    dir: PathBuf,

    /// The directory to create; with --keep, the one that holds the dated copies
    #[arg(value_name = "COPY")]
    copy: PathBuf,

    /// Add a dated copy to COPY, then delete all but the newest N; they share unchanged segments
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    keep: Option<u16>,

    /// Space to leave free on the disk of the copy [default: 5% of it, at most 1 GiB, plus the broker's own --min-free-bytes]
    #[arg(long, value_name = "BYTES", value_parser = |text: &str| MIN_FREE_BYTES.parse(text))]
    min_free_bytes: Option<u64>,

    /// Keep a damaged copy, and delete no older one; the exit code is still 1
    #[arg(long)]
    allow_damage: bool,
}

const EXAMPLES: &str = "\
Examples:
  mini-broker backup data /srv/monday              one copy
  mini-broker backup data /srv/backup --keep 7     a dated copy; the newest 7 stay
  mini-broker restore /srv/monday new-data         get the data back";

pub(super) fn run(args: &Args) -> Result<ExitCode, Failure> {
    check_local(&args.dir)?;
    check_directory(&args.dir)?;
    check_local(&args.copy)?;
    let backup = Backup {
        dir: &args.dir,
        copy: &args.copy,
        keep: args.keep,
        min_free_bytes: args.min_free_bytes,
        allow_damage: args.allow_damage,
        console: CONSOLE,
    };
    let damaged = backup.run().map_err(failed)?;
    Ok(ExitCode::from(u8::from(damaged > 0)))
}

/// Refuses a URL, which would otherwise name a local directory. Only its scheme is shown, because it may contain a password.
fn check_local(path: &Path) -> Result<(), Failure> {
    url_scheme(path).map_or(Ok(()), |scheme| {
        Err(failed(format!(
            "a location that begins with {scheme}:/ is not supported here; give the path of a local or mounted directory, with ./ in front if it really has that name"
        )))
    })
}

/// Reports work that is done, which a closed stdout does not undo.
fn print(line: &str) {
    let _ = writeln!(stdio::stdout(), "{line}");
}
