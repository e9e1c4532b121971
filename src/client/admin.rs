//! Topics, offsets and groups: one request, one answer.

#![forbid(unsafe_code)]

mod answers;
mod offline;
#[cfg(feature = "cli")]
pub(super) mod transactions;

use std::time::{Duration, Instant};

use crate::api::{ErrorCode, OffsetSpec, TimeSpec, TopicInfo, escape};
use crate::client::Endpoint;

pub use self::answers::{Committed, Description, GroupInfo, PartitionOffsets, TopicConfig};
use self::answers::{Described, described};
use super::Error;
use super::wire::Connection;
use super::words::{
    corrupt_range, group_line, number_of, numbers, offset_words, text_of, time_words, topic_word,
    word,
};

/// A topic, a partition of it, and the next offset that is wanted.
pub(super) type Position = (String, u32, i64);

/// A group: its name, members and topics.
pub(crate) type GroupRow = (Vec<u8>, u32, u32);

/// COMMITs that are sent before their answers are read: few enough for both to fit between the two.
const COMMITS_AT_ONCE: usize = 256;

/// What the broker needs to make a partition, at the most.
const PARTITION_TIME: Duration = Duration::from_millis(20);

/// A connection for what an administrator asks. A lost one is made again by the next request.
///
/// ```
/// use mini_broker::client::Admin;
///
/// let broker = mini_broker::testing::Broker::start();
/// let mut admin = Admin::connect(broker.addr())?;
/// admin.create("orders", Some(3), &[("retention.ms", "-1")])?;
/// assert_eq!(admin.offsets("orders")?.len(), 3);
/// # Ok::<(), mini_broker::client::Error>(())
/// ```
#[derive(Debug)]
pub struct Admin {
    endpoint: Endpoint,
    /// `None` after it was lost.
    connection: Option<Connection>,
    /// No request takes longer.
    limit: Option<Instant>,
}

impl Admin {
    /// Connects to an address in one of the forms of [`Endpoint::new`].
    ///
    /// # Errors
    /// [`Error::Usage`] where that is no address, [`Error::Connect`] where nobody listens there.
    pub fn connect(address: &str) -> Result<Self, Error> {
        Self::connect_to(Endpoint::new(address)?)
    }

    /// As [`Self::connect`], with the TLS settings and credentials of an [`Endpoint`].
    ///
    /// # Errors
    /// As [`Self::connect`]. A rejected certificate or password is not [retryable](Error::is_retryable).
    pub fn connect_to(endpoint: Endpoint) -> Result<Self, Error> {
        let mut admin = Self::lazy(endpoint);
        admin.open()?;
        Ok(admin)
    }

    /// One that connects when it is needed.
    pub(super) fn lazy(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            connection: None,
            limit: None,
        }
    }

    /// Ends every request by then, whatever else is said.
    pub(crate) fn set_limit(&mut self, limit: Option<Instant>) {
        self.limit = limit;
    }

    fn open(&mut self) -> Result<&mut Connection, Error> {
        if self.connection.is_none() {
            self.connection = Some(Connection::open(&self.endpoint)?);
        }
        let connection = self.connection.as_mut().ok_or(Error::Closed)?;
        connection.set_limit(self.limit);
        Ok(connection)
    }

    /// Asks over a connection; one that fails is not used again.
    pub(super) fn with<T>(
        &mut self,
        ask: impl FnOnce(&mut Connection) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let result = ask(self.open()?);
        let is_sound = match &result {
            Ok(_) | Err(Error::Usage(_)) => true,
            // The broker closes the connection behind these.
            Err(error @ Error::Refused(_)) => ![
                ErrorCode::TooManyConnections,
                ErrorCode::Framing,
                ErrorCode::LineTooLong,
            ]
            .iter()
            .any(|code| error.is_refusal(*code)),
            Err(_) => false,
        };
        if !is_sound {
            self.connection = None;
        }
        result
    }

    fn done(&mut self, line: impl AsRef<[u8]>) -> Result<(), Error> {
        self.with(|connection| connection.ask(line)).map(drop)
    }

    /// As [`Admin::done`], for what makes so many partitions.
    fn done_slowly(&mut self, line: &str, partitions: u32) -> Result<(), Error> {
        let work = PARTITION_TIME.saturating_mul(partitions);
        self.with(|connection| connection.ask_slow(line, work))
            .map(drop)
    }

    /// Creates a topic, with `num.partitions` partitions of the broker's where none are given.
    ///
    /// # Errors
    /// `TOPIC_EXISTS`, `INVALID_TOPIC`, `INVALID_CONFIG`, or the broker cannot be reached.
    pub fn create(
        &mut self,
        topic: &str,
        partitions: Option<u32>,
        configs: &[(&str, &str)],
    ) -> Result<(), Error> {
        let mut line = format!("CREATE {}", topic_word(topic)?);
        if let Some(partitions) = partitions {
            line += " partitions=";
            line += &partitions.to_string();
        }
        line += &config_words(configs)?;
        self.done_slowly(&line, partitions.unwrap_or(1))
    }

    /// Deletes a topic with all that is in it.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, or the broker cannot be reached.
    pub fn delete(&mut self, topic: &str) -> Result<(), Error> {
        self.done(format!("DELETE {}", topic_word(topic)?))
    }

    /// Changes configs of a topic; the value `default` takes the topic's own away.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, `INVALID_CONFIG`, or the broker cannot be reached.
    pub fn alter(&mut self, topic: &str, configs: &[(&str, &str)]) -> Result<(), Error> {
        let line = format!("ALTER {}{}", topic_word(topic)?, config_words(configs)?);
        self.done(&line)
    }

    /// Gives a topic more partitions: `count` in all.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, `BAD_ARGUMENT` where that would not be more, or the broker cannot be reached.
    pub fn partitions(&mut self, topic: &str, count: u32) -> Result<(), Error> {
        let line = format!("PARTITIONS {} {count}", topic_word(topic)?);
        self.done_slowly(&line, count)
    }

    /// Makes the records below an offset go; returns the earliest and the latest offset then.
    ///
    /// # Errors
    /// `OFFSET_OUT_OF_RANGE`, an unknown partition, or the broker cannot be reached.
    pub fn trim(&mut self, topic: &str, partition: u32, offset: i64) -> Result<(i64, i64), Error> {
        let line = format!("TRIM {}/{partition} {offset}", topic_word(topic)?);
        let reply = self.with(|connection| connection.ask(&line))?;
        let [earliest, latest] = numbers(&reply)?;
        Ok((earliest, latest))
    }

    /// Every topic, the broker's own too.
    ///
    /// # Errors
    /// The broker cannot be reached.
    pub fn topics(&mut self) -> Result<Vec<TopicInfo>, Error> {
        self.with(|connection| {
            connection.list("TOPICS", |fields| {
                let [name, partitions, records, bytes] = fields else {
                    return None;
                };
                Some(TopicInfo {
                    name: text_of(name)?,
                    partitions: number_of(partitions)?,
                    records: number_of(records)?,
                    bytes: number_of(bytes)?,
                })
            })
        })
    }

    /// Configs and partitions of a topic.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, or the broker cannot be reached.
    pub fn describe(&mut self, topic: &str) -> Result<Description, Error> {
        let line = format!("DESCRIBE {}", topic_word(topic)?);
        let rows = self.with(|connection| connection.list(&line, described))?;
        let mut description = Description {
            configs: Vec::new(),
            partitions: Vec::new(),
        };
        for row in rows {
            match row {
                Described::Config(config) => description.configs.push(config),
                Described::Partition(partition) => description.partitions.push(partition),
            }
        }
        Ok(description)
    }

    /// Where the partitions of a topic begin and end, in the order of their numbers.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, or the broker cannot be reached.
    pub fn offsets(&mut self, topic: &str) -> Result<Vec<PartitionOffsets>, Error> {
        self.offsets_with(topic, self.endpoint.isolation_option())
    }

    pub(crate) fn offsets_with(
        &mut self,
        topic: &str,
        options: &str,
    ) -> Result<Vec<PartitionOffsets>, Error> {
        let line = format!("OFFSETS {}{options}", topic_word(topic)?);
        self.with(|connection| {
            connection.list(&line, |fields| {
                let [partition, earliest, latest] = fields else {
                    return None;
                };
                Some(PartitionOffsets {
                    partition: number_of(partition)?,
                    earliest: number_of(earliest)?,
                    latest: number_of(latest)?,
                })
            })
        })
    }

    /// Offset and timestamp of the first record at or after a time; `None` where there is none.
    ///
    /// # Errors
    /// An unknown partition, or the broker cannot be reached.
    pub fn at(
        &mut self,
        topic: &str,
        partition: u32,
        time: TimeSpec,
    ) -> Result<Option<(i64, i64)>, Error> {
        let line = format!(
            "AT {}/{partition} {}",
            topic_word(topic)?,
            time_words(time)?
        ) + self.endpoint.isolation_option();
        let reply = self.with(|connection| connection.ask(&line))?;
        let [offset, timestamp] = numbers(&reply)?;
        Ok((offset >= 0).then_some((offset, timestamp)))
    }

    /// The offset, as a number, that is meant: one that compaction removed becomes the next there is, or the latest where there is none.
    ///
    /// # Errors
    /// `OFFSET_OUT_OF_RANGE`, an unknown partition, or the broker cannot be reached.
    pub fn resolve(
        &mut self,
        topic: &str,
        partition: u32,
        offset: OffsetSpec,
    ) -> Result<i64, Error> {
        let line = format!(
            "FETCH {}/{partition} {} max_bytes=1",
            topic_word(topic)?,
            offset_words(offset)?
        ) + self.endpoint.isolation_option();
        self.with(|connection| {
            let reply = match connection.ask(&line) {
                // The broker sends a batch that it cannot convert only as it is stored.
                Err(error) if error.is_refusal(ErrorCode::MessageTooLarge) => {
                    connection.ask(format!("{line} version=3"))?
                }
                Err(error) if error.is_refusal(ErrorCode::Corrupt) => {
                    return corrupt_range(&error).map(|(offset, _)| offset).ok_or(error);
                }
                other => other?,
            };
            let [bytes, first, next] = numbers(&reply)?;
            let bytes = usize::try_from(bytes).map_err(|_| Error::unexpected(&reply))?;
            connection.body(bytes, &mut Vec::new())?;
            // Nothing stands between there and the end, where that is further.
            Ok(if bytes == 0 { next } else { first })
        })
    }

    /// How far a group is with the partitions of a topic.
    ///
    /// # Errors
    /// `UNKNOWN_GROUP`, `UNKNOWN_TOPIC`, or the broker cannot be reached.
    pub fn committed(&mut self, group: &str, topic: &str) -> Result<Vec<Committed>, Error> {
        let line = group_line("COMMITTED", group, &format!(" {}", topic_word(topic)?));
        self.with(|connection| {
            connection.list(&line, |fields| {
                let [partition, committed, latest, lag, owner] = fields else {
                    return None;
                };
                let offset: i64 = number_of(committed)?;
                let owner = text_of(owner)?;
                Some(Committed {
                    partition: number_of(partition)?,
                    offset: (offset >= 0).then_some(offset),
                    latest: number_of(latest)?,
                    lag: number_of(lag)?,
                    owner: (owner != "-").then_some(owner),
                })
            })
        })
    }

    /// Commits the next offset that a group wants of a partition; it may go back. While a consumer holds the partition, its next
    /// acknowledgement wins.
    ///
    /// # Errors
    /// `OFFSET_OUT_OF_RANGE` beyond the log end, an unknown partition, or the broker cannot be reached.
    pub fn commit(
        &mut self,
        group: &str,
        topic: &str,
        partition: u32,
        next_offset: OffsetSpec,
    ) -> Result<(), Error> {
        let (topic, next) = (topic_word(topic)?, offset_words(next_offset)?);
        let rest = format!(" {topic}/{partition} {next}");
        self.done(group_line("COMMIT", group, &rest))
    }

    /// Commits the next offsets of many partitions; returns those that were refused, and why.
    pub(super) fn commit_all<'a>(
        &mut self,
        group: &str,
        positions: &'a [Position],
    ) -> Result<Vec<(&'a Position, Error)>, Error> {
        let mut refused = Vec::new();
        for some in positions.chunks(COMMITS_AT_ONCE) {
            let mut lines = Vec::new();
            for (topic, partition, next) in some {
                let rest = format!(" {topic}/{partition} {next}\n");
                lines.extend(group_line("COMMIT", group, &rest));
            }
            self.with(|connection| {
                connection.expect(Duration::ZERO);
                connection.send(&lines)?;
                for position in some {
                    match connection.reply() {
                        Ok(_) => {}
                        Err(error @ Error::Refused(_)) => refused.push((position, error)),
                        Err(error) => return Err(error),
                    }
                }
                Ok(())
            })?;
        }
        Ok(refused)
    }

    /// Every group. A name that is no UTF-8 has its other bytes as `\\x` and two hex digits, and is understood like that.
    ///
    /// # Errors
    /// The broker cannot be reached.
    pub fn groups(&mut self) -> Result<Vec<GroupInfo>, Error> {
        let rows = self.group_rows()?;
        let info = |(name, members, topics): GroupRow| GroupInfo {
            name: String::from_utf8(name).unwrap_or_else(|e| {
                let mut escaped = Vec::new();
                escape(e.as_bytes(), &mut escaped);
                String::from_utf8_lossy(&escaped).into_owned()
            }),
            members,
            topics,
        };
        Ok(rows.into_iter().map(info).collect())
    }

    /// Every group, with its name as it was given.
    pub(crate) fn group_rows(&mut self) -> Result<Vec<GroupRow>, Error> {
        self.with(|connection| {
            connection.list("GROUPS", |fields| {
                let [name, members, topics] = fields else {
                    return None;
                };
                Some((name.clone(), number_of(members)?, number_of(topics)?))
            })
        })
    }

    /// Every group with its type, state and total lag.
    #[cfg(feature = "cli")]
    pub(crate) fn group_lags(&mut self) -> Result<Vec<(GroupRow, String, String, u64)>, Error> {
        self.with(|connection| {
            connection.list("LAG", |fields| {
                let [name, members, topics, kind, state, lag] = fields else {
                    return None;
                };
                let group = (name.clone(), number_of(members)?, number_of(topics)?);
                Some((group, text_of(kind)?, text_of(state)?, number_of(lag)?))
            })
        })
    }

    /// The topics in which a group has a lag; `None` if the broker is too old to list them.
    #[cfg(feature = "cli")]
    pub(crate) fn group_topics(&mut self, group: &str) -> Result<Option<Vec<String>>, Error> {
        let line = group_line("LAG", group, "");
        match self.with(|connection| connection.list(&line, |fields| text_of(fields.first()?))) {
            Err(error) if error.is_refusal(ErrorCode::UnknownVerb) => Ok(None),
            topics => topics.map(Some),
        }
    }

    /// Which of `topics`, `groups` and `transactions` the user's permissions may hide; none if the broker is too old to say.
    #[cfg(feature = "cli")]
    pub(crate) fn filtered_kinds(&mut self) -> Result<Vec<String>, Error> {
        let line = match self.with(|connection| connection.ask("WHOAMI")) {
            Err(error) if error.is_refusal(ErrorCode::UnknownVerb) => return Ok(Vec::new()),
            line => line?,
        };
        let line = String::from_utf8_lossy(&line);
        let kinds = line.rsplit(' ').next().unwrap_or_default().split(',');
        Ok(kinds.filter(|&kind| kind != "-").map(Into::into).collect())
    }

    /// The diagnosis of a group, or those of all groups with a problem, as lines of JSON.
    #[cfg(feature = "cli")]
    pub(crate) fn diagnose(&mut self, group: Option<&str>) -> Result<Vec<Vec<u8>>, Error> {
        let line = group.map_or_else(
            || b"DIAGNOSE".to_vec(),
            |group| group_line("DIAGNOSE", group, ""),
        );
        self.with(|connection| {
            let [count] = numbers(&connection.ask(line)?)?;
            (0..count)
                .map(|_| Ok(connection.line()?.to_vec()))
                .collect()
        })
    }

    /// Deletes a group that nobody consumes in, with all that it committed.
    ///
    /// # Errors
    /// `UNKNOWN_GROUP`, `BAD_ARGUMENT` where it has consumers, or the broker cannot be reached.
    pub fn delete_group(&mut self, group: &str) -> Result<(), Error> {
        self.done(group_line("FORGET", group, ""))
    }

    /// The broker's counters, by name.
    ///
    /// # Errors
    /// The broker cannot be reached.
    pub fn stats(&mut self) -> Result<Vec<(String, u64)>, Error> {
        self.with(|connection| {
            connection.list("STATS", |fields| {
                let [name, value] = fields else {
                    return None;
                };
                Some((text_of(name)?, number_of(value)?))
            })
        })
    }
}

/// ` name=value` for each.
pub(super) fn config_words(configs: &[(&str, &str)]) -> Result<String, Error> {
    let mut words = String::new();
    for (name, value) in configs {
        words.push(' ');
        words += word("config", name)?;
        words.push('=');
        // A list may be empty, or have spaces around its items.
        let value = value
            .split(',')
            .map(str::trim)
            .collect::<Vec<_>>()
            .join(",");
        let is_list = *name == "cleanup.policy" || name.contains("throttled.replicas");
        if !is_list || !value.is_empty() {
            words += word("value of a config", &value)?;
        }
    }
    Ok(words)
}
