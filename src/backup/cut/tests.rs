//! Cuts that skip the listing of unchanged partitions.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use super::*;
use crate::storage::names::segment_file;

/// Stores nothing, and remembers the stamps of the previous pass.
#[derive(Default)]
struct Stamps(HashMap<PathBuf, Stamp>);

impl Target for Stamps {
    fn needs_indexes(&self) -> bool {
        false
    }

    fn stamp(&self, dir: &Path) -> Option<Stamp> {
        self.0.get(dir).copied()
    }

    fn has(&self, _: &Path, _: Version) -> bool {
        false
    }

    fn store(&mut self, _: &CutFile<'_>) -> io::Result<bool> {
        Ok(true)
    }
}

impl Stamps {
    /// The names of a pass's files, without leading zeros.
    fn pass(&mut self, root: &Path, start: PassStart) -> String {
        let cut = Pass::run(root, self, None, start).unwrap();
        self.0 = cut.stamps;
        let files = cut.entries.iter().filter(|entry| entry.metadata.is_file());
        let names = files.filter_map(|entry| entry.path.file_name()?.to_str());
        let names: Vec<_> = names.map(|name| name.trim_start_matches('0')).collect();
        names.join(" ")
    }
}

#[test]
fn a_partition_is_listed_only_if_more_than_its_last_segment_may_have_changed() {
    const ALL: &str = "1.log 2.log 2.txnindex";
    const GROWING: &str = "2.log 2.txnindex";
    let temp = tempfile::tempdir().unwrap();
    let (root, dir) = (temp.path(), temp.path().join("a-0"));
    let (mut target, mut start) = (Stamps::default(), PassStart::now(root));
    fs::create_dir(&dir).unwrap();
    for (base, suffix) in [(1, "log"), (1, "index"), (2, "log"), (2, "txnindex")] {
        fs::write(segment_file(&dir, base, suffix), "").unwrap();
    }
    let mut twice = |start| [target.pass(root, start), target.pass(root, start)];
    assert_eq!(twice(start), [ALL, ALL], "its change is recent");
    start.wall_seconds += 3600;
    assert_eq!(twice(start), [ALL, GROWING]);
    assert_eq!(twice(start), [GROWING, GROWING]);
    start.leader_epoch += 1;
    assert_eq!(twice(start), [ALL, GROWING]);
    start.instant += Duration::from_hours(1);
    assert_eq!(twice(start), [ALL, GROWING]);

    let before = fingerprint(root, &target, start);
    fs::write(segment_file(&dir, 2, "log"), "record").unwrap();
    assert_ne!(fingerprint(root, &target, start), before);

    // The file system's clock may not have advanced yet.
    let modified = || dir.metadata().unwrap().modified().unwrap();
    let listed = modified();
    while modified() == listed {
        let _ = fs::remove_file(dir.join("notes"));
        fs::write(dir.join("notes"), "").unwrap();
    }
    for _ in 0..2 {
        assert_eq!(target.pass(root, start), format!("{ALL} notes"));
    }
}

/// Deletes a topic's file when it gets the log, and reports that log as too short.
struct Deleter {
    topic_file: PathBuf,
    attempts: u32,
}

impl Target for Deleter {
    fn has(&self, _: &Path, _: Version) -> bool {
        false
    }

    fn store(&mut self, file: &CutFile<'_>) -> io::Result<bool> {
        if file.role != Role::ActiveLog {
            return Ok(true);
        }
        self.attempts += 1;
        fs::remove_file(&self.topic_file)?;
        Ok(false)
    }
}

#[test]
fn a_partition_of_a_deleted_topic_is_not_attempted_again() {
    let temp = tempfile::tempdir().unwrap();
    let (root, dir) = (temp.path(), temp.path().join("a-0"));
    let mut target = Deleter {
        topic_file: root.join("topics/a"),
        attempts: 0,
    };
    fs::create_dir(root.join(TOPICS)).unwrap();
    fs::write(&target.topic_file, "partitions=1\n").unwrap();
    fs::create_dir(&dir).unwrap();
    fs::write(segment_file(&dir, 0, "log"), "").unwrap();
    let cut = Pass::run(root, &mut target, None, PassStart::now(root)).unwrap();
    assert_eq!(target.attempts, 1);
    assert!(cut.entries.iter().all(|entry| entry.metadata.is_dir()));
}
