//! The command of one job of `consume --exec`, and what its exit status means.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::process::Command;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustix::process::WaitStatus;

use crate::client::Fetched;

/// Longer keys are not passed: Linux limits an environment variable to 128 KiB.
pub(super) const KEY_BYTES_MAX: usize = 64 * 1024;

const KEY: &str = "MINI_BROKER_KEY";
const KEY_BASE64: &str = "MINI_BROKER_KEY_BASE64";

/// `EX_DATAERR` of sysexits.h.
const EXIT_REJECT: i32 = 65;
const RETRY_DELAY_MAX: Duration = Duration::from_mins(1);

/// How a job ended.
#[derive(Debug)]
pub(super) enum Outcome {
    Done,
    /// The record is invalid, or has no delivery left.
    Rejected(JobFailure),
    Failed(JobFailure),
    /// The command cannot run. The delivery does not count.
    Unrunnable(String),
    /// The job failed or was not attempted because the worker stops. The delivery does not count.
    Interrupted,
}

#[derive(Debug, Default)]
pub(super) struct JobFailure {
    pub(super) reason: String,
    /// The end of the job's stderr, with `--keep-stderr`.
    pub(super) stderr: Option<Vec<u8>>,
}

impl Outcome {
    pub(super) fn of(status: WaitStatus) -> Self {
        let code = status.exit_status();
        let reason = match code {
            Some(code) => format!("exit code {code}"),
            None => format!("signal {}", status.terminating_signal().unwrap_or_default()),
        };
        let failure = JobFailure {
            reason,
            stderr: None,
        };
        match code {
            Some(0) => Self::Done,
            Some(EXIT_REJECT) => Self::Rejected(failure),
            Some(126 | 127) => Self::Unrunnable(failure.reason),
            _ => Self::Failed(failure),
        }
    }
}

/// The delay after that delivery has failed.
pub(super) fn retry_delay(delivery: u32) -> Duration {
    Duration::from_secs(2_u64.saturating_pow(delivery.saturating_sub(1))).min(RETRY_DELAY_MAX)
}

/// `sh -c script`, with the record in its stdin and environment.
pub(super) fn command(script: &OsStr, record: &Fetched<'_>, delivery: u32) -> io::Result<Command> {
    // Unlike a pipe, a file needs no reader, and holds the whole value even if the worker is killed.
    let stdin = crate::sys::anonymous_file()?;
    stdin.write_all_at(record.value.unwrap_or_default(), 0)?;
    let mut command = Command::new("sh");
    command
        .arg("-c")
        .arg(script)
        .stdin(stdin)
        .env("MINI_BROKER_TOPIC", record.topic)
        .env("MINI_BROKER_PARTITION", record.partition.to_string())
        .env("MINI_BROKER_OFFSET", record.offset.to_string())
        .env("MINI_BROKER_DELIVERY", delivery.to_string())
        .env_remove(KEY)
        .env_remove(KEY_BASE64);
    if let Some(key) = record.key.filter(|key| key.len() <= KEY_BYTES_MAX) {
        command.env(KEY_BASE64, STANDARD.encode(key));
        if !key.contains(&0) {
            command.env(KEY, OsStr::from_bytes(key));
        }
    }
    Ok(command)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_retry_delay_doubles_from_a_second_up_to_a_minute() {
        let delays = [1, 2, 3, 6, 7, 1000].map(|delivery| super::retry_delay(delivery).as_secs());
        assert_eq!(delays, [1, 2, 4, 32, 60, 60]);
    }
}
