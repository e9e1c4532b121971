//! The verbs of work queues.

use std::time::Duration;

use super::{DEFAULTS, SessionRequest, SessionVerb};
use crate::api::share::{Ack, Jobs, LOCK_MS, Receipt, ShareProgress, Take};
use crate::api::word::group_name;
use crate::api::{ApiError, quoted};
use crate::json;
use crate::protocol::line::Form;
use crate::protocol::line::group_verbs::start;
use crate::protocol::line::lexer::{Args, bad, number, plain, target};
use crate::protocol::line::verbs::{Shape, Verb};

/// A `TAKE` line.
pub(crate) struct TakeRequest<'a> {
    queue: String,
    /// Without the queue, whose unescaped name is not a part of the line.
    options: Take<'a>,
    pub(crate) form: Form,
}

impl TakeRequest<'_> {
    pub(crate) fn take(&self) -> Take<'_> {
        Take {
            queue: &self.queue,
            ..self.options
        }
    }
}

pub(super) const TAKE: SessionVerb = SessionVerb {
    verb: Verb {
        name: "TAKE",
        usage: "TAKE <queue> <topic> [max=1] [wait=<ms>] [lock=<ms>] [from=earliest|latest] [on_close=keep|release] [as=tsv|json]",
        reply: "OK <n>, then n lines: receipt, delivery, partition, offset, timestamp, key, value",
        shape: Shape::Lines,
        options: &["max", "wait", "lock", "from", "on_close", "as"],
        about: &[
            "Locks records for one worker of a queue. ACCEPT, RELEASE, REJECT and RENEW take their receipts, on any connection.",
            "A record is delivered again when its lock expires (30000 ms by default). The first TAKE creates the queue.",
        ],
        ..DEFAULTS
    },
    parse: parse_take,
};

pub(super) const ACCEPT: SessionVerb = SessionVerb {
    verb: Verb {
        name: "ACCEPT",
        usage: "ACCEPT <receipt> ...",
        about: &["Finishes taken records, all or none: the queue does not deliver them again."],
        ..DEFAULTS
    },
    parse: |mut args| {
        let mut receipts = first_receipt(&mut args)?;
        while let Some(word) = args.optional()? {
            receipts.push(receipt(word)?);
        }
        args.end()
            .map(|()| SessionRequest::Acknowledge(receipts, Ack::Accept))
    },
};

pub(super) const RELEASE: SessionVerb = SessionVerb {
    verb: Verb {
        name: "RELEASE",
        usage: "RELEASE <receipt> [delay=<ms>] [count=yes|no]",
        options: &["delay", "count"],
        about: &[
            "Returns a taken record to its queue. After its last delivery (the 5th by default) it is given up, as by REJECT.",
            "With count=no this delivery does not count: for a job that was not attempted.",
        ],
        ..DEFAULTS
    },
    parse: |mut args| {
        let receipts = first_receipt(&mut args)?;
        let (mut delay, mut counts) = (Duration::ZERO, true);
        while let Some(option) = args.option()? {
            match option {
                ("delay", value) => delay = duration("delay", value, 0)?,
                (_, value @ (b"yes" | b"no")) => counts = value == b"yes",
                (_, value) => {
                    return Err(bad(format!("count '{}' is not yes or no", quoted(value))));
                }
            }
        }
        let ack = if counts {
            Ack::Release { delay }
        } else {
            Ack::Postpone { delay }
        };
        Ok(SessionRequest::Acknowledge(receipts, ack))
    },
};

pub(super) const REJECT: SessionVerb = SessionVerb {
    verb: Verb {
        name: "REJECT",
        usage: "REJECT <receipt> [<reason to the end of the line>]",
        about: &[
            "Gives up a taken record. If the queue has a dead-letter topic, the record is copied there with the reason.",
        ],
        ..DEFAULTS
    },
    parse: |mut args| {
        let receipts = first_receipt(&mut args)?;
        let reason = args.rest().trim_ascii();
        Ok(SessionRequest::Acknowledge(
            receipts,
            Ack::Reject { reason },
        ))
    },
};

pub(super) const RENEW: SessionVerb = SessionVerb {
    verb: Verb {
        name: "RENEW",
        usage: "RENEW <receipt> [lock=<ms>]",
        options: &["lock"],
        about: &["Restarts the lock of a taken record. The receipt stays valid."],
        ..DEFAULTS
    },
    parse: |mut args| {
        let receipts = first_receipt(&mut args)?;
        let lock = args
            .option()?
            .map(|(name, value)| duration(name, value, *LOCK_MS.start()))
            .transpose()?;
        args.end()?;
        Ok(SessionRequest::Acknowledge(receipts, Ack::Renew { lock }))
    },
};

pub(super) const QUEUE: SessionVerb = SessionVerb {
    verb: Verb {
        name: "QUEUE",
        usage: "QUEUE <queue> [<config>=<value> ...]",
        reply: "OK <n>, then n lines: config, name, value, source; or partition, topic, number, ready, locked, delayed, failed",
        shape: Shape::Lines,
        about: &[
            "Changes and shows the configs of a queue, and counts its unfinished records. The value default resets a config.",
        ],
        ..DEFAULTS
    },
    parse: |mut args| {
        let (queue, mut changes) = (queue_name(&mut args)?, Vec::new());
        while let Some((name, value)) = args.pair()? {
            changes.push((text("config", name)?, text("value", value)?));
        }
        Ok(SessionRequest::Queue(queue, changes))
    },
};

fn parse_take(mut args: Args<'_>) -> Result<SessionRequest<'_>, ApiError> {
    let queue = queue_name(&mut args)?;
    let target = target(args.required("the topic")?)?;
    if target.partition.is_some() {
        return Err(bad(format!(
            "a queue reads all partitions of {}; omit the partition",
            quoted(target.topic)
        )));
    }
    let mut form = Form::Tsv;
    let mut options = Take {
        queue: "",
        topic: target.topic,
        max: 1,
        wait: Duration::ZERO,
        lock: None,
        from: None,
        release_on_close: false,
    };
    while let Some((name, value)) = args.option()? {
        match (name, value) {
            ("max", _) => options.max = number(name, value, 1)?,
            ("wait", _) => options.wait = Duration::from_millis(number(name, value, 0)?),
            ("lock", _) => options.lock = Some(duration(name, value, *LOCK_MS.start())?),
            ("from", _) => options.from = Some(start(value)?),
            ("on_close", b"keep") | ("as", b"tsv") => {}
            ("on_close", b"release") => options.release_on_close = true,
            ("on_close", _) => {
                return Err(bad(format!(
                    "on_close '{}' is not keep or release",
                    quoted(value)
                )));
            }
            (_, b"json") => form = Form::Json,
            _ => return Err(bad(format!("as '{}' is not tsv or json", quoted(value)))),
        }
    }
    Ok(SessionRequest::Take(TakeRequest {
        queue,
        options,
        form,
    }))
}

fn text<'a>(what: &str, bytes: &'a [u8]) -> Result<&'a str, ApiError> {
    str::from_utf8(bytes).map_err(|_| bad(format!("{what} '{}' is not UTF-8", quoted(bytes))))
}

fn queue_name(args: &mut Args<'_>) -> Result<String, ApiError> {
    text("queue name", &group_name(args.required("the queue")?)?).map(str::to_owned)
}

fn receipt(word: &[u8]) -> Result<Receipt, ApiError> {
    Receipt::parse(word).ok_or_else(|| {
        bad(format!(
            "'{}' is not a receipt; use the first field of a record from TAKE",
            quoted(word)
        ))
    })
}

fn first_receipt(args: &mut Args<'_>) -> Result<Vec<Receipt>, ApiError> {
    Ok(vec![receipt(args.required("the receipt")?)?])
}

fn duration(name: &str, value: &[u8], min: u32) -> Result<Duration, ApiError> {
    let max = *LOCK_MS.end();
    plain(value)
        .filter(|ms| (u64::from(min)..=u64::from(max)).contains(ms))
        .map(Duration::from_millis)
        .ok_or_else(|| {
            bad(format!(
                "{name} '{}' is not a number of milliseconds from {min} to {max}",
                quoted(value)
            ))
        })
}

/// Writes the response to `TAKE`.
pub(crate) fn write_jobs(jobs: &Jobs, form: Form, out: &mut Vec<u8>) {
    out.extend_from_slice(format!("OK {}\n", jobs.deliveries.len()).as_bytes());
    for (delivery, stored) in jobs.deliveries.iter().zip(jobs.records.iter()) {
        let (receipt, count) = (delivery.receipt, delivery.count);
        if form == Form::Json {
            out.extend_from_slice(
                format!(r#"{{"receipt":"{receipt}","delivery":{count},"#).as_bytes(),
            );
            json::record_members(delivery.partition, &stored, out);
            out.extend_from_slice(b"}\n");
        } else {
            out.extend_from_slice(format!("{receipt}\t{count}\t").as_bytes());
            form.line(delivery.partition, true, &stored, out);
        }
    }
}

/// Writes the response to `QUEUE`. A config is its name, its value, and whether it is set for this queue.
pub(crate) fn write_queue(
    configs: &[(&str, &str, bool)],
    partitions: &[(&str, u32, ShareProgress)],
    out: &mut Vec<u8>,
) {
    out.extend_from_slice(format!("OK {}\n", configs.len() + partitions.len()).as_bytes());
    for &(name, value, is_set) in configs {
        let source = if is_set { "queue" } else { "default" };
        out.extend_from_slice(format!("config\t{name}\t{value}\t{source}\n").as_bytes());
    }
    for (topic, number, progress) in partitions {
        out.extend_from_slice(format!("partition\t{topic}\t{number}").as_bytes());
        for (_, count) in progress.by_state() {
            out.push(b'\t');
            json::integer(count, out);
        }
        out.push(b'\n');
    }
}
