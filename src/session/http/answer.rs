//! What a path answers with, before it is bytes.

#![forbid(unsafe_code)]

use super::fault::Fault;
use super::files::File;
use super::pieces::Pieces;
use super::records::Asked;

/// The type of every answer of the API.
pub(super) const JSON: &str = "application/json";

/// A good answer.
#[derive(Debug)]
pub(super) enum Answer {
    /// An object.
    Json(Vec<u8>),
    /// An object, with another status than 200.
    Unavailable(Vec<u8>),
    /// A file of the page.
    File(&'static File),
    /// Bytes of a user, to be saved and never shown.
    Download(Vec<u8>, String),
    /// Records, for which it may wait.
    Records(Box<Asked>),
    /// More than one turn may make.
    Pieces(Pieces),
}

pub(super) type Answered = Result<Answer, Fault>;
