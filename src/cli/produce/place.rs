//! The line or file that a message names.

use std::fmt;
use std::path::PathBuf;

/// Where a record was read.
#[derive(Debug, Clone)]
pub(super) enum Place {
    Line(u64),
    File(PathBuf),
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(number) => write!(f, "line {number}"),
            Self::File(path) => write!(f, "{}", path.display()),
        }
    }
}
