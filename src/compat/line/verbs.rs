//! The verbs of release 0.2, as a view of the first rows of the broker's table.
#![forbid(unsafe_code)]

use crate::api::ApiError;

use super::table::{self, TABLE};
pub use super::table::{Shape, help_all};

/// What a line asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// One record, value to the end of the line.
    Put,
    /// One record, counted bytes.
    Produce,
    /// Many records, counted bytes.
    Batch,
    /// Records, decoded.
    Read,
    /// Records as they are stored.
    Fetch,
    /// Records as they come.
    Tail,
    /// The end of a tail.
    Stop,
    /// A share of a topic's records as they come.
    Consume,
    /// The end of some of them.
    Ack,
    /// Where a group goes on.
    Commit,
    /// Where a group stands.
    Committed,
    /// All groups.
    Groups,
    /// The end of a group.
    Forget,
    /// Earliest and latest offsets.
    Offsets,
    /// The first offset at or after a time.
    At,
    /// The way of a lookup.
    Explain,
    /// A new topic.
    Create,
    /// The end of a topic.
    Delete,
    /// Other configs.
    Alter,
    /// More partitions.
    Partitions,
    /// A later log start.
    Trim,
    /// All topics.
    Topics,
    /// A topic's configs and partitions.
    Describe,
    /// A partition's segments.
    Segments,
    /// Everything durable.
    Sync,
    /// Counters.
    Stats,
    /// This table.
    Help,
    /// The version.
    Version,
    /// A sign of life.
    Ping,
    /// The end of the connection.
    Quit,
}

/// One entry of the table.
#[derive(Debug)]
pub struct Verb {
    /// What it asks for.
    pub kind: Kind,
    /// Its word, in capitals.
    pub name: &'static str,
    /// The whole request line.
    pub usage: &'static str,
    /// The reply where all is well.
    pub reply: &'static str,
    /// How that reply is read.
    pub shape: Shape,
    /// The names of its options, as far as they are fixed; at most 32.
    pub options: &'static [&'static str],
    /// What it does, for a person: lines of text.
    pub about: &'static [&'static str],
}

#[expect(clippy::indexing_slicing, reason = "evaluated at compile time")]
const fn released(kind: Kind) -> Verb {
    let row = &TABLE[kind as usize];
    Verb {
        kind,
        name: row.name,
        usage: row.usage,
        reply: row.reply,
        shape: row.shape,
        options: row.options,
        about: row.about,
    }
}

/// The verb of each [`Kind`], in the order of HELP.
pub const VERBS: &[Verb] = &[
    released(Kind::Put),
    released(Kind::Produce),
    released(Kind::Batch),
    released(Kind::Read),
    released(Kind::Fetch),
    released(Kind::Tail),
    released(Kind::Stop),
    released(Kind::Consume),
    released(Kind::Ack),
    released(Kind::Commit),
    released(Kind::Committed),
    released(Kind::Groups),
    released(Kind::Forget),
    released(Kind::Offsets),
    released(Kind::At),
    released(Kind::Explain),
    released(Kind::Create),
    released(Kind::Delete),
    released(Kind::Alter),
    released(Kind::Partitions),
    released(Kind::Trim),
    released(Kind::Topics),
    released(Kind::Describe),
    released(Kind::Segments),
    released(Kind::Sync),
    released(Kind::Stats),
    released(Kind::Help),
    released(Kind::Version),
    released(Kind::Ping),
    released(Kind::Quit),
];

/// The entry of a verb, whatever its case.
///
/// # Errors
/// `UNKNOWN_VERB` with the word.
pub fn find(word: &[u8]) -> Result<&'static Verb, ApiError> {
    VERBS
        .iter()
        .find(|verb| verb.name.as_bytes().eq_ignore_ascii_case(word))
        .ok_or_else(|| table::unknown_verb(word))
}

/// The entry of a kind.
#[must_use]
#[expect(clippy::indexing_slicing, reason = "each kind has an entry")]
pub fn of(kind: Kind) -> &'static Verb {
    &VERBS[kind as usize]
}

/// The lines of HELP for one verb.
#[must_use]
pub fn help(verb: &Verb) -> Vec<String> {
    table::help(verb.usage, verb.reply, verb.about)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_has_the_row_of_its_name() {
        for verb in VERBS {
            assert_eq!(format!("{:?}", verb.kind).to_uppercase(), verb.name);
            assert_eq!(of(verb.kind).name, verb.name);
        }
    }
}
