//! The segments before the newest snapshot, which a recovery does not read.

use std::assert_matches;

use super::support::*;
use futures::executor::block_on;
use quorate::storage::fs::FileSystem as _;
use quorate::storage::{Storage as _, StorageError};
use quorate::types::{Epoch, LogEntry, LogOp, Zxid};
use quorate_sim::disk::SimDisk;

/// Returns a log of two epochs with six entries in each segment, and a snapshot near its end.
fn long_log() -> (SimDisk, Vec<LogEntry>) {
    let (disk, log) = (SimDisk::new(), [entries(1, 1..=27, 500), entries(2, 1..=40, 500)].concat());
    let (storage, _) = Driver::open(&disk);
    storage.write(vec![LogOp::AcceptedEpoch(Epoch::new(2)), LogOp::Append(log.clone())]).unwrap();
    storage.save(zxid(2, 35), &[1; 100]).unwrap();
    (disk, log)
}

fn segments(disk: &SimDisk) -> Vec<String> {
    disk.files().into_iter().filter(|name| name.starts_with("log-")).collect()
}

/// Damages the second entry of the second segment.
fn damage(disk: &SimDisk) {
    assert!(disk.flip_bit(segments(disk).get(1).unwrap(), 1_300, 0));
}

#[test]
fn old_entries_are_readable_before_and_after_their_check() {
    let (disk, mut log) = long_log();
    let (storage, found) = Driver::open(&disk);
    assert_eq!(Vec::from_iter(found.epoch_ends.iter().map(|end| end.zxid)), [zxid(1, 27), zxid(2, 35)]);
    for counter in [41, 42] {
        for (index, entry) in log.iter().enumerate() {
            assert_eq!(storage.read_log(entry.zxid).unwrap(), log[index + 1..]);
        }
        log.push(entry(2, counter, 500));
        storage.append(vec![entry(2, counter, 500)]).unwrap();
    }
}

#[test]
fn damage_before_the_snapshot_only_shortens_the_log() {
    // The damage is found by a read, or by the check that follows the first write.
    for is_read_first in [true, false] {
        let (disk, log) = long_log();
        let (_, whole) = Driver::open(&disk);
        damage(&disk);
        let (storage, found) = Driver::open(&disk);
        assert_eq!(found, whole);
        if !is_read_first {
            storage.write(Vec::new()).unwrap();
            assert_matches!(storage.read_log(zxid(1, 11)), Err(StorageError::NotFound(_)));
        }
        assert_matches!(storage.read_log(Zxid::ZERO), Err(StorageError::NotFound(_)));
        assert_eq!(storage.read_log(zxid(1, 12)).unwrap(), log[12..]);
        match is_read_first {
            true => storage.write(vec![LogOp::PurgeUpTo(zxid(2, 35))]).unwrap(),
            false => block_on(storage.0.free_space()).unwrap(),
        }
        assert!(segments(&disk).len() <= 2);
    }
}

#[test]
fn read_has_no_gap_where_the_end_of_an_epoch_is_missing() {
    let (disk, log) = (SimDisk::new(), [entries(1, 1..=12, 500), entries(2, 1..=20, 500)].concat());
    let (storage, _) = Driver::open(&disk);
    storage.write(vec![LogOp::AcceptedEpoch(Epoch::new(2)), LogOp::Append(log.clone())]).unwrap();
    storage.save(zxid(2, 20), &[1; 100]).unwrap();
    drop(storage);
    let name = &segments(&disk)[1];
    // At some of these lengths, the file ends with a whole record.
    for len in (700..2_000).rev().step_by(20) {
        disk.open(name).unwrap().set_len(len).unwrap();
        let (storage, _) = Driver::open(&disk);
        assert_matches!(storage.read_log(Zxid::ZERO), Err(StorageError::NotFound(_)), "{len} bytes");
        assert_eq!(storage.read_log(zxid(1, 12)).unwrap(), log[12..]);
    }
}

#[test]
fn damage_stops_a_start_that_needs_the_old_entries() {
    let (disk, _) = long_log();
    damage(&disk);
    let snapshot = disk.files().into_iter().find(|name| name.starts_with("snapshot-")).unwrap();
    assert!(disk.flip_bit(&snapshot, 60, 0));
    assert_matches!(Driver::open_with(&disk, options()), Err(StorageError::Damaged { .. }));
}

#[test]
fn log_can_be_truncated_in_an_unchecked_segment() {
    let (disk, log) = long_log();
    let (storage, _) = Driver::open(&disk);
    let long = entry(2, 1, 100_000);
    storage.write(vec![LogOp::TruncateAfter(zxid(1, 9)), LogOp::Append(vec![long.clone()])]).unwrap();
    let expected = [&log[..9], &[long]].concat();
    assert_eq!(storage.read_log(Zxid::ZERO).unwrap(), expected);
    drop(storage);
    assert_eq!(Driver::open(&disk).0.read_log(Zxid::ZERO).unwrap(), expected);
}
