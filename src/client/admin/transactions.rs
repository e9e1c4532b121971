//! Open transactions.

use super::Admin;
use crate::api::word::{escape, unescape};
use crate::client::Error;
use crate::client::words::{number_of, text_of};

/// A line of `TXN LIST`.
#[derive(Debug)]
pub(crate) struct OpenTransaction {
    pub(crate) id: String,
    pub(crate) age_ms: i64,
    pub(crate) timeout_ms: i64,
    pub(crate) partitions: Vec<(String, u32)>,
}

impl OpenTransaction {
    fn parse(fields: &[Vec<u8>]) -> Option<Self> {
        let [id, age, timeout, partitions, ..] = fields else {
            return None;
        };
        let partitions = text_of(partitions)?;
        let partitions = partitions
            .split(',')
            .filter(|item| *item != "-")
            .map(|item| {
                let (topic, number) = item.split_once('/')?;
                Some((topic.to_owned(), number.parse().ok()?))
            });
        Some(Self {
            id: text_of(&unescape(id)?)?,
            age_ms: number_of(age)?,
            timeout_ms: number_of(timeout)?,
            partitions: partitions.collect::<Option<_>>()?,
        })
    }
}

impl Admin {
    /// Those that the user may describe.
    pub(crate) fn open_transactions(&mut self) -> Result<Vec<OpenTransaction>, Error> {
        self.with(|connection| connection.list("TXN LIST", OpenTransaction::parse))
    }

    /// Also succeeds if the id has no open transaction.
    pub(crate) fn abort_transaction(&mut self, id: &str) -> Result<(), Error> {
        self.done([b"TXN ABORT id=", &*escape(id.as_bytes())].concat())
    }
}
