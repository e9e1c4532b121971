//! `mini-broker queues`: lists and alters work queues, and returns their dead letters to their topics.

#![forbid(unsafe_code)]

use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;

use crate::api::replay::{DeadLetters, Letter, is_original_header};
use crate::api::share::DEAD_LETTER_TOPIC;
use crate::api::{ErrorCode, OffsetSpec, counted, quoted};
use crate::client::{
    Admin, Consumer, ConsumerOptions, Endpoint, Error, Fetched, Message, Producer, ProducerOptions,
    QueueRow, Records, TransactionOptions,
};

use super::failure::failed;
use super::online::{self, Cell, Connect, Listing, Rows};
use super::{Failure, say, start_words};

const POLL: Duration = Duration::from_millis(200);

/// List, describe or alter work queues, or replay their dead letters.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXAMPLES)]
pub(super) struct Args {
    #[command(subcommand)]
    action: Action,
}

const EXAMPLES: &str = "\
Examples:
  mini-broker queues list
  mini-broker queues alter resizers --config share.delivery.count.limit=10
  mini-broker queues replay resizers --dry-run
  mini-broker queues replay resizers";

#[derive(Debug, Subcommand)]
enum Action {
    /// Print a line for each queue: name, workers, and its ready, locked, delayed and failed records
    List(Listing),
    /// Print the settings of a queue (name, value, source) and its partitions (topic, number, ready, locked, delayed, failed)
    Describe {
        /// Name of the queue
        #[arg(value_parser = online::group)]
        queue: String,
        #[command(flatten)]
        listing: Listing,
    },
    /// Change settings of a queue, also before its first worker starts
    Alter {
        /// Name of the queue
        #[arg(value_parser = online::group)]
        queue: String,
        /// A setting of the queue; the value `default` restores the broker's value; repeat for more
        #[arg(long, required = true, value_name = "NAME=VALUE", value_parser = online::config)]
        config: Vec<(String, String)>,
        #[command(flatten)]
        connect: Connect,
    },
    /// Return each dead letter of a queue once to its topic and partition, and print topic, partition and count
    Replay(ReplayArgs),
}

#[derive(Debug, clap::Args)]
struct ReplayArgs {
    /// Name of the queue
    #[arg(value_parser = online::group)]
    queue: String,
    /// Read this former dead-letter topic of the queue, and not its current one
    #[arg(long, value_name = "TOPIC", value_parser = online::topic)]
    dead_letter: Option<String>,
    /// Only count the dead letters that would be returned
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    listing: Listing,
}

pub(super) fn run(args: &Args) -> Result<ExitCode, Failure> {
    start_words();
    match &args.action {
        Action::List(listing) => list(listing)?,
        Action::Describe { queue, listing } => describe(queue, listing)?,
        Action::Alter {
            queue,
            config,
            connect,
        } => {
            let mut admin = connect.admin()?;
            admin.alter_queue(queue, &online::borrowed(config))?;
        }
        Action::Replay(args) => replay(args)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn list(listing: &Listing) -> Result<(), Failure> {
    let (mut admin, mut rows) = listing.open()?;
    for group in admin.group_rows(true)? {
        if group.kind == "share" {
            let counts = match admin.queue(&String::from_utf8_lossy(&group.name), "") {
                // `describe` on the cluster lists a queue, but does not show its jobs.
                Err(Error::Refused(refusal)) if refusal.word == "NOT_AUTHORIZED" => {
                    counts([]).map(|(name, _)| (name, Cell::None))
                }
                info => counts(&info?.partitions),
            };
            let name = Cell::Bytes(&group.name);
            let own = [("queue", name), ("workers", group.members.into())];
            rows.row(&[&own[..], &counts].concat());
        }
    }
    rows.print()?;
    online::warn_if_filtered(&mut admin, &["groups", "topics"])
}

fn describe(queue: &str, listing: &Listing) -> Result<(), Failure> {
    let (mut admin, mut rows) = listing.open()?;
    let info = admin.queue(queue, "")?;
    online::warn_if_omitted(&info.configs);
    online::warn_if_filtered(&mut admin, &["topics"])?;
    if info.partitions.is_empty()
        && info.configs.iter().all(|[.., source]| source != "queue")
        && !admin
            .group_rows(true)?
            .iter()
            .any(|group| group.name == queue.as_bytes() && group.kind == "share")
    {
        let name = quoted(queue.as_bytes());
        return Err(failed(format!(
            "there is no queue '{name}'; `mini-broker queues list` shows all"
        )));
    }
    for [name, value, source] in &info.configs {
        rows.config_row([name, value, source]);
    }
    for row in &info.partitions {
        let own = [
            ("topic", row.topic.as_str().into()),
            ("partition", row.partition.into()),
        ];
        rows.kinds_row("partition", &[&own[..], &counts([row])].concat());
    }
    rows.print()
}

/// The unfinished records of these partitions together.
pub(super) fn counts<'a>(
    partitions: impl IntoIterator<Item = &'a QueueRow> + Copy,
) -> [(&'static str, Cell<'static>); 4] {
    let sum = |count: fn(&QueueRow) -> u64| partitions.into_iter().map(count).sum::<u64>().into();
    [
        ("ready", sum(|row| row.ready)),
        ("locked", sum(|row| row.locked)),
        ("delayed", sum(|row| row.delayed)),
        ("failed", sum(|row| row.failed)),
    ]
}

fn replay(args: &ReplayArgs) -> Result<(), Failure> {
    let mut replay = Replay::new(args)?;
    let result = replay.run();
    let mut rows = Rows::new(args.listing.json);
    let counts = &mut replay.letters.counts;
    counts.retain(|_, count| *count > 0);
    for ((topic, partition), count) in &*counts {
        rows.row(&[
            ("topic", Cell::from(topic.as_str())),
            ("partition", Cell::from(*partition)),
            ("records", Cell::from(*count)),
        ]);
    }
    rows.print()?;
    result?;
    if counts.is_empty() {
        say(&format!(
            "mini-broker: {} has no new dead letters of this queue",
            replay.dead_letters
        ));
    }
    if replay.skipped > 0 {
        let skipped = counted(replay.skipped, "range");
        return Err(Failure::Failed(format!(
            "{skipped} of dead letters could not be returned"
        )));
    }
    Ok(())
}

struct Replay {
    endpoint: Endpoint,
    admin: Admin,
    /// `None` in a dry run.
    producer: Option<Producer>,
    dead_letters: String,
    letters: DeadLetters,
    /// The group's offset in the partition that is being read.
    committed: Option<i64>,
    skipped: u64,
}

impl Replay {
    fn new(args: &ReplayArgs) -> Result<Self, Failure> {
        let (endpoint, queue) = (args.listing.connect.endpoint()?, &args.queue);
        let mut admin = Admin::connect_to(endpoint.clone())?;
        let info = admin.queue(queue, "")?;
        let name = quoted(queue.as_bytes());
        if info.partitions.is_empty() {
            return Err(failed(format!(
                "there is no queue '{name}' in the topics that this user may describe"
            )));
        }
        if info.configs.is_empty() && args.dead_letter.is_none() {
            return Err(failed(format!(
                "this user needs read on group '{name}' to find its dead-letter topic"
            )));
        }
        let dead_letters = args.dead_letter.clone().or(info.config(DEAD_LETTER_TOPIC));
        let Some(dead_letters) = dead_letters.filter(|topic| !topic.is_empty()) else {
            return Err(Failure::Failed(format!(
                "queue '{name}' has no dead-letter topic; `consume --queue --dead-letter TOPIC` sets one"
            )));
        };
        let connect = || Producer::connect_to(endpoint.clone(), ProducerOptions::default());
        let sources = info.partitions.into_iter();
        Ok(Self {
            producer: (!args.dry_run).then(connect).transpose()?,
            endpoint,
            admin,
            dead_letters,
            letters: DeadLetters::new(queue, sources.map(|row| (row.topic, row.partition))),
            committed: None,
            skipped: 0,
        })
    }

    /// Stops at the ends that the topic has now, so records that fail again wait for the next replay.
    fn run(&mut self) -> Result<(), Failure> {
        let topic = self.dead_letters.clone();
        for partition in self.admin.offline_partitions(&topic)? {
            self.skip(&Error::skipped_offline(&topic, partition).to_string());
        }
        let mut consumer = Consumer::connect_to(self.endpoint.clone(), ConsumerOptions::default())?;
        for ends in self.admin.offsets(&topic)? {
            let partition = ends.partition;
            self.committed = committed(&mut self.admin, &self.letters.group, &topic, partition)?;
            let mut position = self.committed.unwrap_or_default();
            if position < ends.earliest {
                self.skip(&format!(
                    "offsets {position} to {} of {topic}/{partition} were deleted before they were replayed",
                    ends.earliest - 1
                ));
                position = ends.earliest;
                self.store(&[], partition, position)?;
            }
            consumer.unassign()?;
            consumer.assign(&topic, &[partition], OffsetSpec::Offset(position))?;
            while position < ends.latest {
                let records = match consumer.poll(POLL) {
                    Err(error) if error.is_offline() => return Err(error.into()),
                    Err(error) if error.is_skip() => {
                        self.skip(&error.to_string());
                        None
                    }
                    records => Some(records?),
                };
                let next = consumer.position(&topic, partition);
                let next = next.map_or(position, |next| next.min(ends.latest));
                if next <= position {
                    continue;
                }
                if let Err(failure) = self.return_part(records.as_ref(), partition, next) {
                    let position = self.committed.unwrap_or_default();
                    return Err(failure.and(failed(format!(
                        "the next replay continues in {topic}/{partition} at offset {position}"
                    ))));
                }
                position = next;
            }
        }
        Ok(())
    }

    /// Returns the letters before offset `next`: together, or else one by one up to the first that is refused.
    fn return_part(
        &mut self,
        records: Option<&Records>,
        partition: u32,
        next: i64,
    ) -> Result<(), Failure> {
        let mut letters = Vec::new();
        let records = records.into_iter().flat_map(Records::iter);
        for record in records.filter(|record| record.offset < next) {
            letters.extend(self.letter(record)?);
        }
        if self.store(&letters, partition, next).is_ok() {
            return Ok(());
        }
        for letter in letters {
            let offset = letter.offset;
            self.store(&[letter], partition, offset + 1)
                .map_err(|failure| {
                    failed(format!("cannot return the dead letter at offset {offset}")).and(failure)
                })?;
        }
        self.store(&[], partition, next)
    }

    fn skip(&mut self, reason: &str) {
        say(&format!("mini-broker: {reason}"));
        self.skipped += 1;
    }

    /// The record with its original topic and partition, if it is a dead letter of this queue and not a repetition.
    fn letter<'r>(&mut self, record: Fetched<'r>) -> Result<Option<Fetched<'r>>, Failure> {
        let headers: Vec<_> = record.headers().collect();
        match self.letters.classify(&headers, record.key, record.value) {
            Letter::New(topic, partition) => Ok(Some(Fetched {
                topic,
                partition,
                ..record
            })),
            Letter::Other => Ok(None),
            Letter::Untrusted(topic) => {
                let topic = topic.filter(|topic| online::topic(topic).is_ok());
                if let Some(Err(error)) = topic.map(|topic| self.admin.offsets(topic))
                    && !error.is_refusal(ErrorCode::UnknownTopic)
                {
                    return Err(error.into());
                }
                self.skip(&format!(
                    "{}/{} offset {}: skipped, because its headers name no partition that the queue reads",
                    record.topic, record.partition, record.offset
                ));
                Ok(None)
            }
        }
    }

    /// Writes the letters, and moves the group to `next` in that partition of the dead-letter topic.
    fn store(&mut self, letters: &[Fetched<'_>], partition: u32, next: i64) -> Result<(), Failure> {
        let (group, topic) = (&self.letters.group, &self.dead_letters);
        if let Some(producer) = &mut self.producer {
            let options = TransactionOptions::default().id(group);
            let mut transaction = producer.transaction_with(options)?;
            if committed(&mut self.admin, group, topic, partition)? != self.committed {
                return Err(failed("another replay of this queue is running"));
            }
            for letter in letters {
                transaction.send(&message(letter))?;
            }
            transaction.commit_offset(group, topic, partition, next)?;
            transaction.commit()?;
        }
        self.committed = Some(next);
        for letter in letters {
            self.letters.count(letter.topic, letter.partition);
        }
        Ok(())
    }
}

fn committed(
    admin: &mut Admin,
    group: &str,
    topic: &str,
    partition: u32,
) -> Result<Option<i64>, Error> {
    match admin.committed(group, topic) {
        Err(error) if error.is_refusal(ErrorCode::UnknownGroup) => Ok(None),
        rows => Ok(rows?
            .iter()
            .find(|row| row.partition == partition)
            .and_then(|row| row.offset)),
    }
}

/// The original record, with a new timestamp so that retention does not delete it at once.
fn message<'r>(letter: &Fetched<'r>) -> Message<'r> {
    let mut message = Message::to(letter.topic).partition(letter.partition);
    (message.key, message.value) = (letter.key, letter.value);
    for (name, value) in letter.headers() {
        if is_original_header(name) {
            message = message.header(&String::from_utf8_lossy(name), value);
        }
    }
    message
}
