//! What the kernel accounts to a process.
#![forbid(unsafe_code)]

use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Time that all threads of a process spent on a processor, in user and kernel mode, to the nanosecond where the kernel
/// tells it (`schedstat`), else in clock ticks. Zero for a process that is gone.
pub(crate) fn cpu_time(pid: u32) -> Duration {
    let Ok(tasks) = fs::read_dir(format!("/proc/{pid}/task")) else {
        return Duration::ZERO;
    };
    let total: Option<u64> = tasks
        .flatten()
        .map(|task| {
            let text = fs::read_to_string(task.path().join("schedstat")).ok()?;
            text.split(' ').next()?.parse::<u64>().ok()
        })
        .sum();
    total.map_or_else(|| cpu_ticks(pid), Duration::from_nanos)
}

/// utime and stime of /proc/<pid>/stat, in ticks of 10 ms.
fn cpu_ticks(pid: u32) -> Duration {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let after_name = text.rsplit_once(')').map_or("", |(_, rest)| rest);
    let ticks: u64 = after_name
        .split_whitespace()
        .skip(11)
        .take(2)
        .filter_map(|field| field.parse::<u64>().ok())
        .sum();
    Duration::from_millis(ticks * 10)
}

/// This process and another one each stay on one core until this is dropped.
///
/// Where two that wait for each other run is chance otherwise, and to wake somebody on another core takes longer than all that
/// is to be compared.
#[derive(Debug)]
pub(crate) struct Pinned {
    /// The cores that this process may use otherwise.
    before: String,
}

impl Pinned {
    /// Both share a core.
    pub(crate) fn together(pid: u32) -> Option<Self> {
        Self::new(pid, true)
    }

    /// Each has its own core, if there are two.
    pub(crate) fn apart(pid: u32) -> Option<Self> {
        Self::new(pid, false)
    }

    /// `None` where the system does not let them, or has no `taskset`.
    fn new(pid: u32, is_shared: bool) -> Option<Self> {
        let status = fs::read_to_string("/proc/self/status").ok()?;
        let mut lines = status.lines();
        let before = lines.find_map(|line| line.strip_prefix("Cpus_allowed_list:"))?;
        let before = before.trim().to_owned();
        let first = before.split([',', '-']).next()?;
        let last = before.rsplit([',', '-']).next()?;
        let other = if is_shared { last } else { first };
        let own = std::process::id();
        let is_set = set_cores(pid, other) && set_cores(own, last);
        let pinned = Self { before };
        is_set.then_some(pinned)
    }
}

impl Drop for Pinned {
    fn drop(&mut self) {
        set_cores(std::process::id(), &self.before);
    }
}

fn set_cores(pid: u32, cores: &str) -> bool {
    let mut taskset = Command::new("taskset");
    taskset.args(["-acp", cores, &pid.to_string()]);
    let status = taskset.stdout(Stdio::null()).stderr(Stdio::null()).status();
    status.is_ok_and(|status| status.success())
}

/// Resident memory of a process, bytes.
pub(crate) fn resident_bytes(pid: u32) -> u64 {
    let text = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    text.lines()
        .find_map(|line| {
            line.strip_prefix("VmRSS:")?
                .split_whitespace()
                .next()?
                .parse::<u64>()
                .ok()
        })
        .map_or(0, |kib| kib * 1024)
}

/// Bytes that a process asked for with read and its kin, from files and sockets.
pub(crate) fn read_bytes(pid: u32) -> u64 {
    let text = fs::read_to_string(format!("/proc/{pid}/io")).unwrap_or_default();
    text.lines()
        .find_map(|line| line.strip_prefix("rchar:")?.trim().parse().ok())
        .unwrap_or(0)
}
