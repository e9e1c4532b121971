//! Signals, memory and cleanup of processes, without programs that a minimal system lacks.
#![allow(dead_code, reason = "each test program uses a part of it")]

use std::path::Path;
use std::process::Command;
use std::sync::Once;
use std::{fs, io, panic};

use rustix::process::{Pid, Signal, kill_process};

/// Sends the signal with a name such as `TERM`.
pub(crate) fn send_signal(pid: u32, name: &str) -> io::Result<()> {
    let signal = match name {
        "ALRM" => Signal::ALARM,
        "CONT" => Signal::CONT,
        "HUP" => Signal::HUP,
        "INT" => Signal::INT,
        "KILL" => Signal::KILL,
        "QUIT" => Signal::QUIT,
        "STOP" => Signal::STOP,
        "TERM" => Signal::TERM,
        "USR1" => Signal::USR1,
        "USR2" => Signal::USR2,
        _ => panic!("add the signal {name} to this list"),
    };
    let pid = Pid::from_raw(pid.try_into().unwrap()).unwrap();
    Ok(kill_process(pid, signal)?)
}

pub(crate) fn resident_bytes(pid: u32) -> u64 {
    let kibibytes = if cfg!(target_os = "linux") {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        // Not VmRSS: how much of the large test binary is mapped depends on the page cache.
        let field = status
            .lines()
            .find_map(|line| line.strip_prefix("RssAnon:"));
        field.unwrap().replace("kB", "")
    } else {
        let output = Command::new("ps")
            .args(["-o", "rss=", "-p", &pid.to_string()])
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    kibibytes.trim().parse::<u64>().unwrap() * 1024
}

/// From now on, a thread that panics kills the processes that it started, and their descendants.
/// Dropping a `Child` would leave them running. This has no effect without Linux's `/proc`.
///
/// Starting a `Server` calls this, so only tests without one need to.
pub(crate) fn kill_children_on_panic() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        let report = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            report(info);
            kill_children(Path::new("/proc/thread-self"));
        }));
    });
}

fn kill_children(thread: &Path) {
    let children = fs::read_to_string(thread.join("children")).unwrap_or_default();
    for pid in children.split_whitespace().flat_map(str::parse) {
        // A stopped process cannot replace the children that it loses.
        let _ = send_signal(pid, "STOP");
        if let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) {
            for thread in threads.flatten() {
                kill_children(&thread.path());
            }
        }
        let _ = send_signal(pid, "KILL");
    }
}
