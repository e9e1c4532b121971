//! Parses arguments as leniently as Kafka's scripts do.

use std::ffi::OsString;

use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Command, Parser};

use crate::api::quoted;
use crate::cli::{secrets, start_words};

const STRAY_WORDS: &str = "IGNORED";

/// The group of options such as `--list` and `--describe`, of which a script needs exactly one.
pub(super) fn one_action() -> ArgGroup {
    ArgGroup::new("action").required(true)
}

/// For the scripts with subcommands, which refuse a stray word in Kafka too.
pub(super) fn parse_strictly<T: Parser>(args: &[OsString]) -> Result<T, clap::Error> {
    start_words();
    secrets::parse(args, |args| T::try_parse_from(args))
}

/// An option may be abbreviated or have a single dash, and a word that belongs to no option is ignored.
pub(super) fn parse<T: Parser>(args: &[OsString]) -> Result<T, clap::Error> {
    T::from_arg_matches(&lenient_matches(T::command(), args)?)
}

fn lenient_matches(command: Command, args: &[OsString]) -> Result<ArgMatches, clap::Error> {
    start_words();
    let command = command
        .version(env!("CARGO_PKG_VERSION"))
        .infer_long_args(true)
        .arg(Arg::new(STRAY_WORDS).action(ArgAction::Append).hide(true));
    let args: Vec<_> = args
        .iter()
        .map(|word| with_two_dashes(word, &command))
        .collect();
    let matches = secrets::parse(&args, |args| command.clone().try_get_matches_from(args))?;
    for word in matches
        .get_many::<String>(STRAY_WORDS)
        .into_iter()
        .flatten()
    {
        let word = quoted(secrets::masked(word).as_bytes());
        log::warn!("'{word}' belongs to no option and is ignored, as in Kafka");
    }
    Ok(matches)
}

fn with_two_dashes(word: &OsString, command: &Command) -> OsString {
    let is_option = |text: &&str| {
        let name = text.split('=').next().unwrap_or_default();
        let options = command.get_arguments();
        let mut names = options
            .filter_map(Arg::get_long_and_visible_aliases)
            .flatten();
        names.any(|known| known == name)
    };
    let option = word.to_str().and_then(|word| word.strip_prefix('-'));
    option
        .filter(is_option)
        .map_or_else(|| word.clone(), |option| format!("--{option}").into())
}
