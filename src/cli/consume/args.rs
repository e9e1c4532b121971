//! The arguments of `consume`.

use clap::builder::{PossibleValuesParser, TypedValueParser};

use crate::api::OffsetSpec;
use crate::cli::online::{self, Connect};
use crate::protocol::line::Form;
use crate::record::Isolation;

use super::template::Template;

/// Print the records of a topic.
///
/// By default, prints everything from the earliest offset to the end of the topic at the start of the command, each partition in order. Exits
/// with 1 if records could not be printed because of damage, deletion or a timeout.
///
/// If the connection is lost, consume says so, reconnects and resumes where it left off: for two minutes, with --follow without limit. With
/// --follow, it also waits for a broker that is not running yet.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXAMPLES)]
pub struct Args {
    /// Topic or partition to read
    #[arg(value_name = "TOPIC[/PARTITION]")]
    pub(super) target: String,

    /// First offset: a number, earliest (the default), latest, `-<n>`, `@<ms>`, a date such as `2026-01-31 14:00` (UTC) or `-<n>s|m|h|d`
    #[arg(long, value_name = "OFFSET", value_parser = online::offset, allow_hyphen_values = true)]
    pub(super) from: Option<OffsetSpec>,

    /// Same as `--from earliest`, the default
    #[arg(long, conflicts_with_all = ["from", "last"])]
    pub(super) from_beginning: bool,

    /// End before this offset, in the same forms; default: latest. A time selects all records with an earlier timestamp, at any offset
    #[arg(long, value_name = "OFFSET", value_parser = online::offset, allow_hyphen_values = true)]
    pub(super) to: Option<OffsetSpec>,

    /// Start N offsets before the end of each partition; a compacted topic may have fewer records there
    #[arg(short = 'n', long, value_name = "N", conflicts_with = "from", value_parser = online::count)]
    pub(super) last: Option<u64>,

    /// Stop after N records
    #[arg(long, value_name = "N", value_parser = online::count)]
    pub(super) count: Option<u64>,

    /// Share the topic with other consumers of this group, and commit every record written to the output; in a pipe, limit records with --count
    #[arg(short, long, value_name = "GROUP", value_parser = online::group, conflicts_with_all = ["to", "last"])]
    pub(super) group: Option<String>,

    /// Keep printing new records, and wait for a topic that does not exist yet
    #[arg(short, long)]
    pub(super) follow: bool,

    /// Output format: value (one per line), tsv ([partition,] offset, timestamp, key, value) or json (one object per line)
    #[arg(long = "as", value_name = "FORM", default_value = "value", value_parser = forms())]
    pub(super) form: Form,

    /// Same as `--as json`
    #[arg(long, conflicts_with = "form")]
    pub(super) json: bool,

    /// Print each record as kcat does: %t topic, %p partition, %o offset, %T timestamp, %k key, %s value, %h headers, `\n` newline
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["form", "json"])]
    pub(super) format: Option<Template>,

    /// Exit with 1 if no record arrives for this long, such as 5s; a bare number is milliseconds
    #[arg(long, value_name = "DURATION", value_parser = online::milliseconds)]
    pub(super) timeout: Option<u64>,

    /// `uncommitted` also prints the records of open and aborted transactions
    #[arg(long, value_name = "LEVEL", default_value = "committed", value_parser = online::isolation())]
    pub(super) isolation: Isolation,

    #[command(flatten)]
    pub(super) connect: Connect,
}

const EXAMPLES: &str = "\
Examples:
  mini-broker consume orders                                   all values
  mini-broker consume orders -f -n 10 --as tsv                 like tail
  mini-broker consume orders --from -2h --to -1h --as json     records of one hour
  mini-broker consume orders --group billing --follow          a share of the records, until Ctrl-C";

/// The forms by name, so that a shell can complete them.
fn forms() -> impl TypedValueParser<Value = Form> {
    PossibleValuesParser::new(["tsv", "json", "value"])
        .map(|name| Form::of(name.as_bytes()).unwrap_or_default())
}
