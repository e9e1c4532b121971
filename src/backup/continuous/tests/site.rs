//! A machine with a data directory, and perhaps a running broker.

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::memory::Memory;
use crate::backup::Console;
use crate::backup::continuous::writing::upkeep::Keep;
use crate::backup::continuous::writing::writer::Writer;
use crate::backup::continuous::{Catalog, Prepared, Selection, prepare, restore};
use crate::backup::files::{list, set_attributes, tree};
use crate::backup::objects::Location;
use crate::backup::restore::Restore;
use crate::testing::Broker;

pub(super) const CONSOLE: Console = Console {
    print: |line| println!("{line}"),
    warn: |line| println!("{line}"),
    before_end: |_| Ok(()),
};

/// The writers' time. No day ends during a test, and each round stores a point.
pub(super) const NOW: i64 = 0;
pub(super) const DAY_MS: i64 = 86_400_000;

pub(super) struct Site {
    broker: Option<Broker>,
    pub(super) data: PathBuf,
    pub(super) store: Arc<Memory>,
    /// Whether its broker runs retention and compaction at once.
    pub(super) has_cleanup: bool,
    _temp: TempDir,
}

impl Site {
    /// A running broker with one record in `orders`, and an empty store.
    pub(super) fn new() -> Self {
        let mut site = Self::empty(&Arc::default());
        site.start();
        site.ask("PUT orders first");
        site
    }

    pub(super) fn with_cleanup() -> Self {
        let mut site = Self::empty(&Arc::default());
        site.has_cleanup = true;
        site.start();
        site
    }

    pub(super) fn empty(store: &Arc<Memory>) -> Self {
        let temp = tempfile::tempdir().unwrap();
        Self {
            broker: None,
            data: temp.path().join("data"),
            store: Arc::clone(store),
            has_cleanup: false,
            _temp: temp,
        }
    }

    pub(super) fn start(&mut self) {
        let mut builder = Broker::builder().directory(&self.data);
        if self.has_cleanup {
            for name in [
                "initial.task.delay",
                "retention.check.interval",
                "cleaner.backoff",
            ] {
                builder = builder.config(&format!("log.{name}.ms"), "20");
            }
        }
        self.broker = Some(builder.start_on("127.0.0.1:0").unwrap());
    }

    pub(super) fn stop(&mut self) {
        self.broker.take().unwrap().stop().unwrap();
    }

    pub(super) fn ask(&self, line: &str) {
        let mut stream = TcpStream::connect(self.broker.as_ref().unwrap().addr()).unwrap();
        stream.write_all(format!("{line}\n").as_bytes()).unwrap();
        let reply = BufReader::new(stream).lines().next().unwrap().unwrap();
        assert!(reply.starts_with("OK"), "{line:.60}: {reply}");
    }

    /// What `status` shows.
    pub(super) fn warnings(&self) -> String {
        let mut stream = TcpStream::connect(self.broker.as_ref().unwrap().addr()).unwrap();
        stream.write_all(b"WARNINGS\n").unwrap();
        stream.shutdown(std::net::Shutdown::Write).unwrap();
        io::read_to_string(stream).unwrap()
    }

    /// Appends a record that hardly compresses.
    pub(super) fn put(&self, topic: &str, bytes: usize) {
        let mut rng = fastrand::Rng::with_seed(bytes as u64);
        let value: String = (0..bytes).map(|_| rng.alphanumeric()).collect();
        self.ask(&format!("PRODUCE {topic} -1 {bytes}\n{value}"));
    }

    /// Appends a record whose value is `mark` and so many more bytes.
    pub(super) fn put_keyed(&self, topic: &str, key: &str, mark: &str, bytes: usize) {
        let value = format!("{mark}{}", ".".repeat(bytes));
        self.ask(&format!(
            "PRODUCE {topic} {} {}\n{key}{value}",
            key.len(),
            value.len()
        ));
    }

    /// Whether a log of the topic's first partition contains this text.
    pub(super) fn holds(&self, topic: &str, text: &str) -> bool {
        let dir = self.data.join(format!("{topic}-0"));
        let mut logs = list(&dir).unwrap();
        logs.retain(|name, _| name.as_encoded_bytes().ends_with(b".log"));
        logs.keys().any(|name| {
            // A file that was just renamed may still have it.
            fs::read(dir.join(name)).map_or(true, |content| {
                memchr::memmem::find(&content, text.as_bytes()).is_some()
            })
        })
    }

    pub(super) fn first_log(&self, topic: &str) -> PathBuf {
        self.data
            .join(format!("{topic}-0/00000000000000000000.log"))
    }

    /// The name, size and checksum of each log that has records.
    pub(super) fn logs(&self) -> Vec<String> {
        self.logs_with_prefix("")
    }

    /// Reads no other directories, whose files cleanup may delete meanwhile.
    pub(super) fn logs_with_prefix(&self, prefix: &str) -> Vec<String> {
        let mut dirs = list(&self.data).unwrap();
        dirs.retain(|name, _| name.as_encoded_bytes().starts_with(prefix.as_bytes()));
        let mut logs = Vec::new();
        for dir in dirs.keys() {
            for (name, found) in tree(&self.data.join(dir)).unwrap_or_default() {
                if name.extension() == Some("log".as_ref()) && found.len() > 0 {
                    let crc = crc32fast::hash(&fs::read(self.data.join(dir).join(&name)).unwrap());
                    logs.push(format!(
                        "{}/{} {} {crc}",
                        dir.display(),
                        name.display(),
                        found.len()
                    ));
                }
            }
        }
        logs.sort();
        logs
    }

    /// Another machine with the same files, as `cp -Rp` makes it. The broker must be stopped.
    ///
    /// A child process would hold the file locks of all other tests until its `exec`.
    pub(super) fn snapshot(&self) -> Self {
        let clone = Self::empty(&self.store);
        let entries = tree(&self.data).unwrap();
        for (path, found) in &entries {
            if found.is_dir() {
                fs::create_dir(clone.data.join(path)).unwrap();
            } else {
                fs::copy(self.data.join(path), clone.data.join(path)).unwrap();
            }
        }
        for (path, found) in &entries {
            set_attributes(&fs::File::open(clone.data.join(path)).unwrap(), found).unwrap();
        }
        clone
    }

    pub(super) fn writer(&self) -> io::Result<Writer> {
        let mut writer = Writer::open(&self.data, self.store.clone(), CONSOLE, None, NOW)?;
        writer.is_continuous = true;
        Ok(writer)
    }

    /// Starts a backup process, which stores point 0 of a new copy.
    pub(super) fn back_up(&self) -> Writer {
        let mut writer = self.writer().unwrap();
        writer.round(NOW).unwrap();
        writer
    }

    pub(super) fn catalog(&self) -> Catalog {
        Catalog::read(&*self.store).unwrap()
    }

    pub(super) fn copy_numbers(&self) -> Vec<u64> {
        self.catalog()
            .copies
            .iter()
            .map(|copy| copy.number)
            .collect()
    }

    pub(super) fn restore(&self, copy: Option<&str>, at_ms: Option<i64>) -> io::Result<Self> {
        self.restore_with(Selection { copy, at_ms }, false)
    }

    pub(super) fn restore_with_damage(&self) -> Self {
        self.restore_with(Selection::default(), true).unwrap()
    }

    fn restore_with(&self, selection: Selection<'_>, allow_damage: bool) -> io::Result<Self> {
        let site = Self::empty(&self.store);
        let result = site.download(selection, allow_damage);
        assert_eq!(site.data.exists(), result.is_ok());
        result.map(|_| site)
    }

    /// Restores into this site. A failure after the first download leaves a partial restore.
    pub(super) fn download(&self, selection: Selection<'_>, allow_damage: bool) -> io::Result<u64> {
        let target = Restore {
            dir: &self.data,
            allow_damage,
            is_at_startup: false,
            console: CONSOLE,
        };
        restore(&*self.store, &self.catalog(), selection, &target)
    }

    #[track_caller]
    pub(super) fn assert_restorable(&self) {
        assert!(!self.logs().is_empty());
        assert_eq!(self.restore(None, None).unwrap().logs(), self.logs());
    }

    /// What `serve --backup` does first.
    pub(super) fn prepare(&self) -> io::Result<bool> {
        prepare(
            &self.data,
            &Location::Path("memory".into()),
            &(self.store.clone() as Arc<_>),
            CONSOLE,
        )
        .map(|prepared| prepared == Prepared::Restored)
    }
}

/// Inspects and prunes, and returns the warning, if any.
pub(super) fn upkeep(writer: &mut Writer, keep: Keep) -> String {
    writer.apply(writer.inspection(Some(keep)).unwrap().run().unwrap());
    while writer.sweep() {}
    writer.problem().unwrap_or_default()
}

/// What follows a failed round.
pub(super) fn reclaim(writer: &mut Writer) {
    writer.start_reclaiming();
    writer.collect_reclaimed(true);
    while writer.sweep() {}
}

/// Stores a checkpoint, if one is due.
pub(super) fn checkpoint(writer: &mut Writer) {
    writer.start_checkpoint();
    writer.wait_for_background();
}

pub(super) fn wait_until(mut is_done: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_mins(2);
    while !is_done() {
        assert!(Instant::now() < deadline);
        std::thread::sleep(Duration::from_millis(10));
    }
}

pub(super) fn last_time(writer: &Writer) -> i64 {
    writer.stored.as_ref().unwrap().time_ms
}

pub(super) fn copy_name(writer: &Writer) -> String {
    writer.stored.as_ref().unwrap().copy.clone()
}

#[track_caller]
pub(super) fn assert_fails<T>(result: io::Result<T>, words: &str) {
    let error = result.err().unwrap().to_string();
    assert!(error.contains(words), "{error}");
}
