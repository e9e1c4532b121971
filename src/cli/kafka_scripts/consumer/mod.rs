//! `kafka-console-consumer`.

mod format;
mod member;
mod subscription;

use std::collections::BTreeMap;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::{Duration, Instant};

use regex_lite::Regex;

use crate::auth::random_text;
use crate::cli::failure::{Failure, Stop, failed};
use crate::cli::{online, say, signals};
use crate::client::endpoint::file::ClientFile;
use crate::client::{Admin, Consumer, ConsumerOptions, ErrorCode, Isolation, OffsetSpec, Records};
use crate::kafka_client;

use super::target::{BROKER_WAIT, Target};
use super::values::topic_pattern;
use format::Format;
use member::Member;
use subscription::Subscription;

/// The time between heartbeats, commits and looks for new partitions.
const REFRESH_INTERVAL: Duration = Duration::from_millis(300);
const POLL_TIMEOUT: Duration = Duration::from_millis(100);
/// How long a signal waits for the last commit.
const CLOSE_WAIT: Duration = Duration::from_secs(5);

/// Print the records of topics; `mini-broker consume` does more
#[derive(Debug, clap::Parser)]
#[command(name = "kafka-console-consumer")]
#[command(mut_arg("command_config", |arg| arg.visible_alias("consumer.config")))]
pub(super) struct Args {
    #[command(flatten)]
    target: Target,
    /// The topic to read
    #[arg(long, value_parser = online::topic, required_unless_present = "include")]
    topic: Option<String>,
    /// Read all topics that match
    #[arg(long, visible_alias = "whitelist", value_name = "REGEX", value_parser = topic_pattern, conflicts_with = "topic")]
    include: Option<Regex>,
    /// Start at the first record, unless the group has an offset
    #[arg(long)]
    from_beginning: bool,
    /// Join this group, and commit what was printed
    #[arg(long, value_parser = online::group)]
    group: Option<String>,
    /// Read only this partition
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..), conflicts_with_all = ["group", "include"])]
    partition: Option<i32>,
    /// Where to start in the partition: a number, earliest or latest
    #[arg(long, value_parser = offset, requires = "partition", conflicts_with_all = ["from_beginning", "group", "include"])]
    offset: Option<OffsetSpec>,
    /// Exit after this many records
    #[arg(long, value_name = "N", default_value_t = -1, allow_negative_numbers = true)]
    max_messages: i64,
    /// Exit when no record arrives for this long
    #[arg(long, value_name = "MS", default_value_t = -1, allow_negative_numbers = true)]
    timeout_ms: i64,
    /// With `read_committed`, omit open and aborted transactions
    #[arg(long, value_name = "LEVEL")]
    isolation_level: Option<String>,
    /// What is printed, such as print.key=true and key.separator=:
    #[arg(long, visible_alias = "property", value_name = "NAME=VALUE", value_parser = online::config)]
    formatter_property: Vec<(String, String)>,
    /// group.id, client.id, auto.offset.reset, enable.auto.commit, isolation.level, or a property for TLS or SASL
    #[arg(long, visible_alias = "consumer-property", value_name = "NAME=VALUE", value_parser = online::config)]
    command_property: Vec<(String, String)>,
    /// One of Kafka's classes for strings and numbers
    #[arg(long, value_name = "CLASS")]
    key_deserializer: Option<String>,
    /// One of Kafka's classes for strings and numbers
    #[arg(long, value_name = "CLASS")]
    value_deserializer: Option<String>,
    /// Continue after a record that cannot be deserialized
    #[arg(long)]
    skip_message_on_error: bool,
    /// Only the default formatter exists
    #[arg(long = "formatter", value_name = "CLASS", value_parser = ["kafka.tools.DefaultMessageFormatter", "org.apache.kafka.tools.consumer.DefaultMessageFormatter"])]
    _formatter: Option<String>,
    /// Accepted without effect
    #[arg(long = "new-consumer")]
    _new_consumer: bool,
}

fn offset(text: &str) -> Result<OffsetSpec, String> {
    match text.to_ascii_lowercase().as_str() {
        "earliest" => Ok(OffsetSpec::Earliest),
        "latest" => Ok(OffsetSpec::Latest),
        _ => online::plain_offset(text).map(OffsetSpec::Offset),
    }
}

impl Args {
    pub(super) fn run(self) -> Result<(), Failure> {
        let (key, value) = (
            self.key_deserializer.as_deref(),
            self.value_deserializer.as_deref(),
        );
        let format = Format::new(&self.formatter_property, key, value).map_err(failed)?;
        let settings = self.target.settings(&self.command_property)?;
        let subscription = self.subscription(&settings)?;
        let mut consumer =
            Consumer::connect_to(subscription.endpoint.clone(), ConsumerOptions::default())?;
        consumer.be_impatient();
        let mut console = Console {
            args: &self,
            format,
            subscription,
            consumer,
            timestamp_types: BTreeMap::new(),
            count: 0,
            signal: None,
        };
        let (sender, interrupts) = mpsc::channel();
        signals::before_end(move || {
            let (done, closed) = mpsc::channel();
            let _ = sender.send(done);
            let _ = closed.recv_timeout(CLOSE_WAIT);
        })
        .map_err(failed)?;
        let result = console.follow(&interrupts);
        let closed = console
            .subscription
            .close(&console.consumer)
            .map_err(failed);
        // Scripts look for these words, also after a single record.
        say(&format!("Processed a total of {} messages", console.count));
        if let Some(done) = console.signal {
            if let Err(failure) = &closed {
                say(&failure.to_string());
            }
            // The thread that caught the signal now ends the process.
            drop(done);
            loop {
                thread::park();
            }
        }
        match result {
            Ok(()) | Err(Stop::Quiet) => closed,
            Err(Stop::Failed(failure)) => Err(failure),
        }
    }

    fn subscription<'a>(&'a self, settings: &'a ClientFile) -> Result<Subscription<'a>, Failure> {
        let isolation = match self
            .isolation_level
            .as_deref()
            .or(settings.get("isolation.level"))
        {
            Some("read_committed") => Isolation::Committed,
            Some("read_uncommitted") | None => Isolation::Uncommitted,
            Some(other) => {
                return Err(failed(format!(
                    "the isolation level is {other:?}; use read_committed or read_uncommitted"
                )));
            }
        };
        let start = match settings.get("auto.offset.reset") {
            _ if self.from_beginning => OffsetSpec::Earliest,
            Some("earliest") => OffsetSpec::Earliest,
            Some("latest") | None => OffsetSpec::Latest,
            Some(other) => {
                return Err(failed(format!(
                    "auto.offset.reset is {other:?}; use earliest or latest"
                )));
            }
        };
        let client_id = settings.get("client.id").unwrap_or("console-consumer");
        let member_id = format!("console-consumer-{}", random_text().map_err(failed)?);
        let group = self.group.as_deref().or(settings.get("group.id"));
        Ok(Subscription {
            endpoint: self
                .target
                .wait_with(settings, BROKER_WAIT)?
                .endpoint
                .isolation(isolation),
            client_id,
            connection: None,
            topic: self.topic.as_deref(),
            pattern: self.include.as_ref(),
            partition: self.partition,
            start: self.offset.unwrap_or(start),
            member: group
                .filter(|_| self.partition.is_none())
                .map(|group| Member::new(group, member_id)),
            commits: settings
                .get("enable.auto.commit")
                .is_none_or(|value| value.eq_ignore_ascii_case("true")),
            initial: None,
            topics: BTreeMap::new(),
        })
    }
}

struct Console<'a> {
    args: &'a Args,
    format: Format<'a>,
    subscription: Subscription<'a>,
    /// Its positions are never after a record that is still to be printed.
    consumer: Consumer,
    /// By topic.
    timestamp_types: BTreeMap<String, String>,
    count: i64,
    /// Delays the end of the process by a signal until it is dropped.
    signal: Option<Sender<()>>,
}

impl Console<'_> {
    /// Prints records until a limit or a signal. Like Kafka's consumer, it outlasts a restart of the broker.
    fn follow(&mut self, interrupts: &Receiver<Sender<()>>) -> Result<(), Stop> {
        let timeout =
            u64::try_from(self.args.timeout_ms).map_or(Duration::MAX, Duration::from_millis);
        let (mut last_record, mut next_refresh) = (Instant::now(), Instant::now());
        let mut is_outage_reported = false;
        while self.count != self.args.max_messages && self.signal.is_none() {
            let before = self.count;
            let outage = self.step(&mut next_refresh)?;
            if let Some(cause) = &outage {
                if !is_outage_reported {
                    log::warn!("{cause}; retrying");
                }
                thread::sleep(POLL_TIMEOUT);
            }
            is_outage_reported = outage.is_some();
            if self.count > before {
                last_record = Instant::now();
            } else if last_record.elapsed() >= timeout {
                log::warn!(
                    "no record arrived within --timeout-ms {}",
                    self.args.timeout_ms
                );
                break;
            }
            online::check_reader()?;
            self.signal = interrupts.try_recv().ok();
        }
        Ok(())
    }

    /// Polls once. Returns the cause of a failure that may pass.
    fn step(&mut self, next_refresh: &mut Instant) -> Result<Option<String>, Stop> {
        if Instant::now() >= *next_refresh {
            match self.subscription.refresh(&mut self.consumer) {
                Err(kafka_client::Error::Retriable(cause)) => return Ok(Some(cause)),
                result => result.map_err(failed)?,
            }
            *next_refresh = Instant::now() + REFRESH_INTERVAL;
        }
        match self.consumer.poll(POLL_TIMEOUT) {
            Err(error) if error.is_skip() => log::warn!("{error}"),
            Err(error) if error.is_retryable() => return Ok(Some(error.to_string())),
            Err(error)
                if error.is_refusal(ErrorCode::UnknownTopic)
                    || error.is_refusal(ErrorCode::UnknownPartition) =>
            {
                return Ok(Some("a topic was deleted".to_owned()));
            }
            records => self.print(&records?)?,
        }
        Ok(None)
    }

    /// Prints the records of one partition, and seeks back to the first that was not printed.
    fn print(&mut self, records: &Records) -> Result<(), Stop> {
        let Some(first) = records.iter().next() else {
            return Ok(());
        };
        let (topic, partition) = (first.topic, first.partition);
        let timestamp_type = self.timestamp_type(topic);
        let (mut out, mut unprinted, mut result) = (Vec::new(), None, Ok(()));
        for record in records.iter() {
            if self.count == self.args.max_messages {
                unprinted = Some(record.offset);
                break;
            }
            if let Err(cause) = self.format.write(&record, &timestamp_type, &mut out) {
                let message = format!("offset {} of {topic}:{partition}: {cause}", record.offset);
                if !self.args.skip_message_on_error {
                    result = Err(failed(format!(
                        "{message}; --skip-message-on-error skips such records"
                    ))
                    .into());
                    unprinted = Some(record.offset);
                    break;
                }
                log::warn!("skipped {message}");
            }
            self.count += 1;
        }
        if let Err(stop) = online::write_out(&out) {
            (unprinted, result) = (Some(first.offset), Err(stop));
        }
        if let Some(offset) = unprinted {
            self.consumer
                .seek(topic, partition, OffsetSpec::Offset(offset))?;
        }
        result
    }

    /// The topic's setting, or the default if the user may not read it.
    fn timestamp_type(&mut self, topic: &str) -> String {
        if !self.format.has_timestamp {
            return String::new();
        }
        let describe = || {
            let mut admin = Admin::connect_to(self.subscription.endpoint.clone()).ok()?;
            Some(
                admin
                    .describe(topic)
                    .ok()?
                    .config("message.timestamp.type")?
                    .to_owned(),
            )
        };
        let entry = self.timestamp_types.entry(topic.to_owned());
        entry
            .or_insert_with(|| describe().unwrap_or("CreateTime".to_owned()))
            .clone()
    }
}
