//! A standby that is killed at random while it follows a busy broker.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use super::memory::Fate;
use super::site::{DAY_MS, Site, checkpoint, upkeep};
use crate::backup::continuous::Selection;
use crate::backup::continuous::restoring::followed::Followed;
use crate::backup::continuous::restoring::standby::{CATALOG_ROUNDS, Standby};
use crate::backup::continuous::writing::upkeep::Keep;
use crate::backup::continuous::writing::writer::Writer;
use crate::backup::files::tree;
use crate::long;

const TOPICS: [(&str, &str); 4] = [
    ("orders", "record.version=3"),
    ("small", "partitions=2 segment.bytes=40000 record.version=1"),
    (
        "state",
        "cleanup.policy=compact segment.bytes=4096 min.cleanable.dirty.ratio=0",
    ),
    ("expiring", "retention.bytes=8000 segment.bytes=4096"),
];

struct Primary {
    site: Site,
    writer: Writer,
    day: i64,
}

impl Primary {
    /// Changes something, and stores a point.
    fn step(&mut self, rng: &mut fastrand::Rng) {
        match rng.u8(..12) {
            0..3 => {
                self.day += 1;
                self.site.store.pass_days(1);
            }
            3 => {
                self.site.stop();
                self.site.start();
                self.writer = self.site.writer().unwrap();
            }
            4 | 5 => {
                let (topic, settings) = TOPICS[rng.usize(..TOPICS.len())];
                self.site.ask(&format!("DELETE {topic}"));
                self.site.ask(&format!("CREATE {topic} {settings}"));
            }
            _ => {}
        }
        for _ in 0..rng.u8(1..12) {
            let most = [100, 500, 3000, 30_000][rng.usize(..4)];
            let bytes = rng.usize(1..most);
            match TOPICS[rng.usize(..TOPICS.len())].0 {
                topic @ ("state" | "expiring") => {
                    let (key, mark) = (rng.u8(..6).to_string(), rng.u64(..).to_string());
                    self.site.put_keyed(topic, &key, &mark, bytes.min(3000));
                }
                topic => self.site.put(topic, bytes),
            }
        }
        self.writer.round(self.day * DAY_MS).unwrap();
        checkpoint(&mut self.writer);
        upkeep(&mut self.writer, Keep::Days(1));
    }
}

/// Sometimes a round ends at a random request, which leaves the files as a kill there would.
fn run(standby: &mut Standby<'_>, spare: &Site, rng: &mut fastrand::Rng) {
    let mut requests_left = if rng.u8(..3) == 0 {
        rng.u32(..30)
    } else {
        u32::MAX
    };
    spare.store.on_request(move |_| {
        requests_left = requests_left.saturating_sub(1);
        if requests_left == 0 {
            Fate::Refused
        } else {
            Fate::Done
        }
    });
    for _ in 0..[0, 1, 2, CATALOG_ROUNDS][rng.usize(..4)] {
        if let Err(error) = standby.round() {
            assert!(error.to_string().contains("the store is down"), "{error}");
            break;
        }
    }
    spare.store.recover();
}

/// Loses or zeroes bytes that the saved state does not call durable.
fn cut_power(spare: &Site, rng: &mut fastrand::Rng) {
    let mut durable = HashMap::new();
    let followed = Followed::read(&spare.partial()).unwrap().unwrap();
    if let Some(held) = followed.held {
        for (name, entry) in held.manifest().unwrap().entries {
            let kept = held.kept_path("".as_ref(), &name);
            let is_kept = spare.partial().join(&kept).exists();
            durable.insert(if is_kept { kept } else { name.into() }, entry.length);
        }
    }
    for (name, done) in followed.done {
        for (suffix, bytes) in done
            .intact
            .index_sizes()
            .into_iter()
            .chain([("log", done.bytes)])
        {
            durable.insert(PathBuf::from(&name).with_extension(suffix), bytes);
        }
    }
    for (name, found) in tree(&spare.partial()).unwrap() {
        let start = durable.get(&name).copied().unwrap_or(0);
        if found.is_file() && start < found.len() && !name.ends_with("followed") && rng.bool() {
            let file = fs::File::options()
                .write(true)
                .open(spare.partial().join(name))
                .unwrap();
            // A sector is written whole or not at all.
            file.set_len(start.max(rng.u64(..found.len()) / 512 * 512))
                .unwrap();
            if rng.bool() {
                file.set_len(found.len()).unwrap();
            }
        }
    }
}

/// The files that a restore from the store has, apart from its note of how it was made.
fn files(site: &Site) -> BTreeSet<String> {
    let mut files = site.restored_files();
    files.retain(|file| !file.starts_with("backup-state"));
    files
}

#[test]
fn a_standby_equals_a_fresh_restore_after_cleanup_new_topics_midnights_pruning_and_kills() {
    let mut rng = fastrand::Rng::with_seed(long::seed());
    let site = Site::with_cleanup();
    for (topic, settings) in TOPICS {
        site.ask(&format!("CREATE {topic} {settings}"));
    }
    let spare = Site::empty(&site.store);
    let mut primary = Primary {
        writer: site.back_up(),
        site,
        day: 0,
    };
    // The objects at each point, which pruning may delete while the standby still holds it.
    let mut stores = HashMap::new();
    for _ in 0..long::rounds(200) {
        let mut standby = spare.follow();
        for _ in 0..rng.u8(1..7) {
            primary.step(&mut rng);
            let newest = primary.writer.stored.clone().unwrap();
            stores.insert(
                (newest.copy, newest.number),
                spare.store.state().objects.clone(),
            );
            run(&mut standby, &spare, &mut rng);
        }
        drop(standby);
        if rng.bool() {
            cut_power(&spare, &mut rng.fork());
        }
        spare.snapshot().assert_completes(Selection::default());
        if let Some(held) = Followed::read(&spare.partial()).unwrap().unwrap().held {
            let point = (held.header.copy, held.header.number);
            stores.retain(|other, _| *other >= point);
            let (alone, earlier) = (spare.snapshot(), Site::empty(&Arc::default()));
            earlier.store.state().objects.clone_from(&stores[&point]);
            assert_eq!(alone.take_over_alone().unwrap(), 0);
            assert_eq!(files(&alone), files(&earlier.restore(None, None).unwrap()));
        }
    }
}
