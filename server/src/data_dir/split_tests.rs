use std::path::Path;
use std::sync::Arc;

use quorate::storage::fs::OsFileSystem;
use quorate::storage::{FileStorage, FileStorageOptions, IfEmpty, Storage, conformance};
use quorate::{ClusterId, ServerId};
use tempfile::TempDir;

use super::*;

fn split(dir: &Path) -> SplitFileSystem {
    let directory = |name: &str| OsFileSystem::new(dir.join(name)).unwrap();
    SplitFileSystem::new(directory("snapshots"), directory("log"))
}

#[test]
fn storage_in_two_directories_passes_the_conformance_suite() {
    conformance::check(&|| {
        let dir = TempDir::new().unwrap();
        let options = FileStorageOptions::new(ClusterId::new(1), ServerId::new(1), IfEmpty::SyncBeforeVoting);
        Box::new(move || {
            Box::new(FileStorage::open_on(Arc::new(split(dir.path())), options.clone()).unwrap())
                as Box<dyn Storage>
        })
    });
}

#[test]
fn snapshots_are_separated_from_all_other_files() {
    let dir = TempDir::new().unwrap();
    let fs = split(dir.path());
    for name in ["snapshot.new", "snapshot-5", "log-1", "control"] {
        fs.create_new(name).unwrap();
    }
    assert_eq!(fs.list().unwrap(), ["control", "log-1", "snapshot-5", "snapshot.new"]);
    fs.rename("snapshot.new", "snapshot-6").unwrap();
    assert!(dir.path().join("snapshots/snapshot-6").exists() && dir.path().join("log/control").exists());
    assert!(fs.rename("snapshot-6", "log-6").is_err(), "a file cannot move between the directories");
    let _held = fs.lock("lock").unwrap();
    for directory in ["snapshots", "log"] {
        let other = OsFileSystem::new(dir.path().join(directory)).unwrap();
        assert!(other.lock("lock").is_err(), "the directory {directory} must be locked");
    }
}
