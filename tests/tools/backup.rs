//! The script docs/deploy/backup.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use mini_broker::fs::disk::DiskFs;

use crate::harness::BINARY;
use crate::setup::{RECORDS, fill};

/// Backs up `root/data`, with `root` first in PATH. Returns whether that succeeded, and the copy.
fn back_up(root: &Path) -> (bool, PathBuf) {
    symlink(BINARY, root.join("mini-broker")).unwrap();
    let path = format!("{}:{}", root.display(), std::env::var("PATH").unwrap());
    let mut script = Command::new("docs/deploy/backup");
    script.args([root.join("data"), root.join("backups")]);
    let status = script.env("PATH", path).output().unwrap().status;
    let copy = fs::read_dir(root.join("backups")).unwrap().next().unwrap();
    (status.success(), copy.unwrap().path())
}

#[test]
fn a_backup_holds_the_records_of_a_linked_partition() {
    let root = tempfile::tempdir().unwrap();
    let (partition, moved) = (root.path().join("data/orders-0"), root.path().join("disk"));
    fill(DiskFs, &root.path().join("data"), RECORDS);
    fs::rename(&partition, &moved).unwrap();
    symlink(&moved, &partition).unwrap();
    let (succeeded, copy) = back_up(root.path());
    assert!(succeeded && copy.extension().is_none(), "{copy:?}");
    fs::remove_dir_all(moved).unwrap();
    assert!(copy.join("orders-0/00000000000000000000.log").exists());
}

#[test]
fn a_backup_fails_when_tar_cannot_read_everything() {
    let root = tempfile::tempdir().unwrap();
    fill(DiskFs, &root.path().join("data"), RECORDS);
    // Permissions would not stop root, so a wrapper reports the failure.
    let tar = root.path().join("tar");
    let wrapper = "#!/bin/sh\nPATH=${PATH#*:} tar \"$@\"\n[ \"$3\" = -x ] || exit 2\n";
    fs::write(&tar, wrapper).unwrap();
    fs::set_permissions(&tar, fs::Permissions::from_mode(0o755)).unwrap();
    let (succeeded, copy) = back_up(root.path());
    assert!(!succeeded);
    assert_eq!(copy.extension().unwrap(), "partial");
}
