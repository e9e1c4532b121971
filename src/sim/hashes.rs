//! Hashes of everything that the broker did in a run. A commit that only moves code keeps them all.
//!
//! With `HASHES=<file>`, every run appends a line to that file. `tests/hashes/run` compares the
//! lines of two commits.

use std::cell::Cell;
use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write;

use log::{Level, LevelFilter, Log, Metadata, Record};

use crate::fs::mem::changes;

thread_local! {
    /// The logger is shared by all tests, and each test has its own thread.
    static WARNINGS: Cell<u64> = const { Cell::new(0) };
    /// Tells the runs of one test apart, because a sweep uses the same seed for all.
    static RUNS: Cell<u32> = const { Cell::new(0) };
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Hashes {
    /// Every byte exchanged with a client, and its step.
    pub(super) traffic: u64,
    /// Every change and sync of a file, and where between them the broker sent a response.
    pub(super) disk: u64,
    /// The warnings and errors in the broker's log. Without `HASHES`, this is 0.
    pub(super) warnings: u64,
    /// The metrics of each broker process at its end.
    pub(super) metrics: u64,
}

impl Hashes {
    /// Forgets what the thread did before this run.
    pub(super) fn begin() {
        changes::take();
        WARNINGS.take();
        if std::env::var_os("HASHES").is_some() && log::set_logger(&WarningHasher).is_ok() {
            log::set_max_level(LevelFilter::Warn);
        }
    }

    /// Adds the hashes that the thread has collected since the last call.
    pub(super) fn collect(&mut self) {
        self.disk = chain(self.disk, changes::take());
        self.warnings = chain(self.warnings, WARNINGS.take());
    }

    /// Appends the line of a run to the file that `HASHES` names.
    pub(super) fn print(&self, seed: u64) {
        let Some(path) = std::env::var_os("HASHES") else {
            return;
        };
        let (thread, run) = (std::thread::current(), RUNS.replace(RUNS.get() + 1));
        let line = format!(
            "{} run={run} seed={seed} traffic={:x} disk={:x} warnings={:x} metrics={:x}\n",
            thread.name().unwrap(),
            self.traffic,
            self.disk,
            self.warnings,
            self.metrics
        );
        let mut file = File::options()
            .create(true)
            .append(true)
            .open(path)
            .unwrap();
        // One write, so that the lines of concurrent tests do not mix.
        file.write_all(line.as_bytes()).unwrap();
    }
}

/// The hash of a sequence, from the hash of its beginning and its last value.
pub(super) fn chain(hash: u64, value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    (hash, value).hash(&mut hasher);
    hasher.finish()
}

struct WarningHasher;

impl Log for WarningHasher {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.level() <= Level::Warn
    }

    /// Leaves out the module and the line, which change when code moves.
    fn log(&self, record: &Record<'_>) {
        let message = (record.level(), record.args().to_string());
        WARNINGS.set(chain(WARNINGS.get(), message));
    }

    fn flush(&self) {}
}
