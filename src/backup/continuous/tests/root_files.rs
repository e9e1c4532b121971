//! Walks the table of the files in a data directory's root.

use std::cell::RefCell;
use std::fs;

use super::site::Site;
use crate::backup::contents;
use crate::backup::files::list;
use crate::backup::verify::Check;
use crate::storage::data_dir::root_files::{InVerify, ROOT_FILES, RootFile};
use crate::storage::data_dir::{JOURNAL, TOPICS};

thread_local! {
    static WARNINGS: RefCell<String> = RefCell::default();
}

#[test]
fn every_file_has_a_row_and_every_row_is_documented() {
    let site = Site::new();
    site.back_up();
    let mut restored = site.restore(None, None).unwrap();
    restored.start();
    restored.stop();
    for name in list(&restored.data).unwrap().keys() {
        assert!(
            name == "orders-0" || RootFile::find(name).is_some(),
            "{name:?}"
        );
    }
    let manual = fs::read_to_string("docs/internals/format.md").unwrap();
    for file in ROOT_FILES.iter().filter(|file| file.name != "lost+found") {
        assert!(manual.contains(&format!(" {}", file.name)), "{}", file.name);
    }
}

#[test]
fn verify_reports_each_damaged_file_as_its_row_says() {
    let mut original = Site::new();
    original.stop();
    // Garbage in a journal looks like a torn write. The journal's tests damage synced entries.
    for file in ROOT_FILES
        .iter()
        .filter(|file| !JOURNAL.contains(&file.name))
    {
        let site = original.snapshot();
        let name = if file.name == TOPICS {
            "topics/orders"
        } else {
            file.name
        };
        fs::write(site.data.join(name), "garbage").unwrap();
        let warn = |line: &str| WARNINGS.with_borrow_mut(|all| all.push_str(line));
        let (totals, _) = Check::exclusive(&site.data, warn).collect().unwrap();
        let differences = contents::differences(&site.data, warn).unwrap();
        let has_warned = WARNINGS.take().contains(&format!("/{name}: "));
        let found = if totals.damaged > 0 || !differences.is_empty() {
            InVerify::Damage
        } else if has_warned {
            InVerify::Warning
        } else {
            InVerify::Unchecked
        };
        assert_eq!(found, file.verify, "{name}");
        if found == InVerify::Warning {
            site.store.remove_all("");
            site.back_up();
            site.restore(None, None).unwrap().start();
        }
    }
}
