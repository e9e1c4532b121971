//! The process as Linux sees it, by the names that every exporter gives these figures.

#![forbid(unsafe_code)]

use std::time::Duration;

use crate::protocol::prometheus::{Kind, metric, number, seconds};
use crate::sys::open_descriptors;

/// Linux counts processor time in these, whatever the machine.
const TICK: Duration = Duration::from_millis(10);

/// Appends them. One that the system does not tell is left out.
pub(super) fn write(started_ms: i64, out: &mut Vec<u8>) {
    let text = |name: &str| std::fs::read_to_string(format!("/proc/self/{name}"));
    let gauges = [
        (
            "process_resident_memory_bytes",
            "Resident memory; mapped index files count as long as the kernel keeps them in memory.",
            kibibytes(&text("status").unwrap_or_default(), "VmRSS:"),
        ),
        (
            "process_virtual_memory_bytes",
            "Virtual memory, mapped index files included.",
            kibibytes(&text("status").unwrap_or_default(), "VmSize:"),
        ),
        (
            "process_open_fds",
            "Open file descriptors: connections and files.",
            Some(open_descriptors()),
        ),
        (
            "process_max_fds",
            "Soft limit of open file descriptors.",
            descriptors_max(&text("limits").unwrap_or_default()),
        ),
    ];
    for (name, help, value) in gauges {
        if let Some(value) = value {
            metric(name, Kind::Gauge, help, out);
            number(name, &[], value, out);
        }
    }
    if let Some(time) = processor_time(&text("stat").unwrap_or_default()) {
        let name = "process_cpu_seconds_total";
        let help = "CPU time of the broker, in user and system mode.";
        metric(name, Kind::Counter, help, out);
        seconds(name, &[], time, out);
    }
    let name = "process_start_time_seconds";
    let help = "When the broker started, in seconds since 1970.";
    metric(name, Kind::Gauge, help, out);
    let since_1970 = Duration::from_millis(started_ms.try_into().unwrap_or(0));
    seconds(name, &[], since_1970, out);
}

/// A line of `/proc/self/status`, in bytes.
fn kibibytes(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    let kibibytes: u64 = line.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kibibytes * 1024)
}

/// `/proc/self/limits`; `None` for no limit.
fn descriptors_max(limits: &str) -> Option<u64> {
    let mut lines = limits.lines();
    let line = lines.find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_whitespace().next()?.parse().ok()
}

/// `/proc/self/stat`: fields 14 and 15. The second is the program's name, which may hold anything, so they are counted from its end.
fn processor_time(stat: &str) -> Option<Duration> {
    let (_, behind_name) = stat.rsplit_once(')')?;
    let mut times = behind_name.split_whitespace().skip(11);
    let user: u32 = times.next()?.parse().ok()?;
    let system: u32 = times.next()?.parse().ok()?;
    Some(TICK * user + TICK * system)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_read_from_the_forms_of_linux() {
        let status = "Name:\tx\nVmSize:\t   26140 kB\nVmRSS:\t    4312 kB\n";
        assert_eq!(kibibytes(status, "VmRSS:"), Some(4312 * 1024));
        assert_eq!(kibibytes(status, "VmLck:"), None);
        let stat = "7 (a) b (c)) S 1 7 7 0 -1 4194560 310 0 0 0 250 50 0 0 20 0 1 0 1 1 1";
        assert_eq!(processor_time(stat), Some(Duration::from_secs(3)));
        assert_eq!(processor_time("7 (a"), None);
        let limits = "Limit  Soft Limit  Hard Limit  Units\nMax open files            1024                 524288               files\n";
        assert_eq!(descriptors_max(limits), Some(1024));
        assert_eq!(
            descriptors_max("Max open files  unlimited  unlimited  files"),
            None
        );
    }
}
