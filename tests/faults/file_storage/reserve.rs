//! Tests of a full disk, and of the space that the storage reserves for that case.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};

use futures::executor::block_on;

use super::support::*;
use quorate::storage::fs::FileSystem as _;
use quorate::storage::{FileStorageOptions, Storage as _, StorageError};
use quorate_sim::disk::SimDisk;

fn with_reserve() -> FileStorageOptions {
    FileStorageOptions { reserve: 16 << 10, ..options() }
}

fn used(disk: &SimDisk) -> u64 {
    disk.files().iter().map(|name| disk.contents(name).unwrap().len() as u64).sum()
}

#[test]
fn log_uses_the_reserve_while_the_disk_is_full() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open_with(&disk, with_reserve()).unwrap();
    disk.limit(Some(used(&disk)));
    assert!(!storage.0.is_full());
    storage.append(entries(1, 1..=8, 1_000)).unwrap();
    assert!(storage.0.is_full());
    block_on(storage.0.free_space()).unwrap();
    assert!(storage.0.is_full(), "the disk is still full");

    // A server can start on a full disk, and detects that the disk is full.
    drop(storage);
    let (storage, found) = Driver::open_with(&disk, with_reserve()).unwrap();
    assert_eq!(found.log, entries(1, 1..=8, 1_000));
    assert!(storage.0.is_full());
    storage.append(entries(1, 9..=9, 1_000)).unwrap();

    disk.limit(None);
    block_on(storage.0.free_space()).unwrap();
    assert!(!storage.0.is_full());
    assert_eq!(disk.contents("reserve").unwrap().len(), 16 << 10);
}

#[test]
fn writes_fail_when_the_reserve_is_used_up() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open_with(&disk, with_reserve()).unwrap();
    disk.limit(Some(used(&disk)));
    let failed =
        (1..).find_map(|at| storage.append(entries(1, at..=at, 1_000)).err().map(|error| (at, error)));
    let (at, error) = failed.unwrap();
    assert_matches!(error, StorageError::Full { .. });
    assert!(at > 12, "{at}");
}

#[test]
fn full_disk_keeps_only_the_newest_snapshot() {
    let disk = SimDisk::new();
    let options = FileStorageOptions { snapshots_kept: 3, ..with_reserve() };
    let (storage, _) = Driver::open_with(&disk, options).unwrap();
    for at in 1..=3 {
        storage.append(entries(1, at * 10 - 9..=at * 10, 1_000)).unwrap();
        storage.save(zxid(1, at * 10), &[7; 20_000]).unwrap();
    }
    disk.limit(Some(used(&disk)));
    storage.append(entries(1, 31..=35, 1_000)).unwrap();
    assert!(storage.0.is_full());
    block_on(storage.0.free_space()).unwrap();
    assert!(!storage.0.is_full());
    let snapshots: Vec<_> = disk.files().into_iter().filter(|name| name.starts_with("snapshot")).collect();
    assert_eq!(snapshots, ["snapshot-000000010000001e"]);
    assert_eq!(storage.read_log(zxid(1, 30)).unwrap(), entries(1, 31..=35, 1_000));
}

/// Checks what compression and deduplication need: no eight bytes occur twice, and all values are about equally frequent.
fn assert_incompressible(bytes: &[u8]) {
    assert_eq!(bytes.windows(8).collect::<BTreeSet<_>>().len(), bytes.windows(8).len(), "bytes repeat");
    let mut counts = BTreeMap::<u8, usize>::new();
    for byte in bytes.iter() {
        *counts.entry(*byte).or_default() += 1;
    }
    assert!(counts.values().all(|count| *count < bytes.len() / 128), "{counts:?}");
}

#[test]
fn reserve_does_not_compress() {
    let disk = SimDisk::new();
    // More than is written at a time.
    let reserve = (257 << 10) + 3;
    Driver::open_with(&disk, FileStorageOptions { reserve, ..options() }).unwrap();
    let bytes = disk.contents("reserve").unwrap();
    assert_eq!(bytes.len() as u64, reserve);
    assert_incompressible(&bytes);
}

#[test]
fn compressible_reserve_of_an_earlier_release_is_replaced() {
    let disk = SimDisk::new();
    drop(Driver::open_with(&disk, with_reserve()).unwrap());
    let pattern: Vec<u8> = (1..=251).cycle().take(16 << 10).collect();
    disk.open("reserve").unwrap().write_at(0, &pattern).unwrap();
    Driver::open_with(&disk, with_reserve()).unwrap();
    assert_incompressible(&disk.contents("reserve").unwrap());
}
