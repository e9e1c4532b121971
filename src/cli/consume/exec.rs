//! The process of one job of `consume --exec`, and what its exit status means.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::Pid;

use crate::client::Fetched;

/// Longer keys are not passed: Linux limits an environment variable to 128 KiB.
pub(super) const KEY_BYTES_MAX: usize = 64 * 1024;

const KEY: &str = "MINI_BROKER_KEY";
const KEY_BASE64: &str = "MINI_BROKER_KEY_BASE64";

/// `EX_DATAERR` of sysexits.h.
const EXIT_REJECT: i32 = 65;
const RETRY_DELAY_MAX: Duration = Duration::from_mins(1);

/// How a job ended, with the reason for a failure.
#[derive(Debug)]
pub(super) enum Outcome {
    Done,
    /// The record is invalid, or has no delivery left.
    Rejected(String),
    Failed(String),
    /// The command cannot run, whatever the record.
    Unrunnable(String),
}

impl Outcome {
    fn of(status: ExitStatus) -> Self {
        let Some(code) = status.code() else {
            return Self::Failed(format!("signal {}", status.signal().unwrap_or_default()));
        };
        let reason = format!("exit code {code}");
        match code {
            0 => Self::Done,
            EXIT_REJECT => Self::Rejected(reason),
            126 | 127 => Self::Unrunnable(reason),
            _ => Self::Failed(reason),
        }
    }
}

/// The delay after that delivery has failed.
pub(super) fn retry_delay(delivery: u32) -> Duration {
    Duration::from_secs(2_u64.saturating_pow(delivery.saturating_sub(1))).min(RETRY_DELAY_MAX)
}

/// Starts `sh -c script` and returns its process group. Another thread calls `on_exit`.
pub(super) fn spawn(
    script: &OsStr,
    record: &Fetched<'_>,
    delivery: u32,
    on_exit: impl FnOnce(Outcome) + Send + 'static,
) -> io::Result<Pid> {
    // Unlike a pipe, a file needs no reader, and holds the whole value even if the worker is killed.
    let stdin = File::from(memfd_create("value", MemfdFlags::CLOEXEC)?);
    stdin.write_all_at(record.value.unwrap_or_default(), 0)?;
    let mut command = Command::new("sh");
    command
        .arg("-c")
        .arg(script)
        .stdin(stdin)
        // A terminal sends Ctrl-C to the worker's whole process group.
        .process_group(0)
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
    // The thread starts first, so that no process is left without one.
    let (sender, receiver) = mpsc::channel::<Child>();
    thread::Builder::new().spawn(move || {
        if let Ok(mut child) = receiver.recv() {
            on_exit(
                child
                    .wait()
                    .map_or_else(|error| Outcome::Unrunnable(error.to_string()), Outcome::of),
            );
        }
    })?;
    let child = command.spawn()?;
    let group = Pid::from_child(&child);
    sender.send(child).map_err(io::Error::other)?;
    Ok(group)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_retry_delay_doubles_from_a_second_up_to_a_minute() {
        let delays = [1, 2, 3, 6, 7, 1000].map(|delivery| super::retry_delay(delivery).as_secs());
        assert_eq!(delays, [1, 2, 4, 32, 60, 60]);
    }
}
