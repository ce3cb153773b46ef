//! Tests of committed entries, of removed entries, and of logs and snapshots that do not belong together.

use std::assert_matches;
use std::sync::Arc;

use super::support::*;
use quorate::storage::{
    FileStorage, FileStorageOptions, IfEmpty, RecoveryPolicy, StorageError, removed_entries_file_name,
};
use quorate::types::{DiskState, Epoch, LogOp};
use quorate_sim::disk::SimDisk;

#[test]
fn committed_entries_are_known_after_a_restart_and_cannot_be_removed() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    storage.append(entries(1, 1..=4, 100)).unwrap();
    let writes = disk.operations();
    storage.write(vec![LogOp::Committed(zxid(1, 3)), LogOp::Append(entries(1, 5..=6, 100))]).unwrap();
    assert_eq!(disk.operations() - writes, 2, "`Committed` must not cost an extra write or sync");
    assert_matches!(storage.write(vec![LogOp::TruncateAfter(zxid(1, 2))]), Err(StorageError::Refused(_)));
    drop(storage);
    let (storage, found) = Driver::open(&disk);
    assert_eq!(found.committed, zxid(1, 3));
    assert_matches!(storage.write(vec![LogOp::TruncateAfter(zxid(1, 2))]), Err(StorageError::Refused(_)));
    storage.write(vec![LogOp::TruncateAfter(zxid(1, 3)), LogOp::Committed(zxid(1, 3))]).unwrap();
    drop(storage);
    assert_eq!(Driver::open(&disk).1.committed, zxid(1, 3), "the commit point must survive a truncation");
}

#[test]
fn large_batches_do_not_preallocate() {
    let disk = SimDisk::new();
    let options = || FileStorageOptions { preallocate: 1 << 20, segment_len: 8 << 20, ..options() };
    let (storage, _) = Driver::open_with(&disk, options()).unwrap();
    let log = disk.files().into_iter().find(|name| name.starts_with("log-")).unwrap();
    let len = || disk.contents(&log).unwrap().len();
    storage.append(entries(1, 1..=12, 100_000)).unwrap();
    assert!((1_200_000..1_210_000).contains(&len()), "{}", len());
    storage.append(entries(1, 13..=13, 100)).unwrap();
    assert_eq!(len(), 2 << 20, "a small batch must trigger preallocation");
    storage.append(entries(1, 14..=30, 100_000)).unwrap();
    drop(storage);
    let (storage, found) = Driver::open_with(&disk, options()).unwrap();
    assert_eq!(found.tip(), zxid(1, 30));
    assert_eq!(storage.read_log(zxid(1, 28)).unwrap(), entries(1, 29..=30, 100_000));
}

#[test]
fn removed_entries_are_kept_in_a_file() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    for epoch in 1..=12 {
        storage.append(entries(epoch, 1..=30, 300)).unwrap();
        storage.write(vec![LogOp::TruncateAfter(zxid(epoch, 4))]).unwrap();
        let name = removed_entries_file_name(zxid(epoch, 4), zxid(epoch, 30));
        let kept = disk.contents(&name).unwrap();
        for counter in [5, 17, 30] {
            let payload = entry(epoch, counter, 300).payload;
            assert!(kept.windows(300).any(|bytes| bytes == payload), "{name} lacks entry {counter}");
        }
    }
    let kept = disk.files().iter().filter(|name| name.starts_with("removed-")).count();
    assert_eq!(kept, 8, "only the eight newest `removed-` files are kept");
    storage.write(vec![LogOp::BackUpAfter(zxid(12, 3))]).unwrap();
    let before = disk.files();
    storage.write(vec![LogOp::BackUpAfter(zxid(12, 3))]).unwrap();
    assert_eq!(disk.files(), before, "repeating a backup must not add or remove any file");
    drop(storage);
    assert_eq!(Driver::open(&disk).1.tip(), zxid(12, 4));
    assert_eq!(disk.files().iter().filter(|name| name.starts_with("removed-")).count(), 8);
}

#[test]
fn removed_entries_are_kept_however_many_there_are() {
    let disk = SimDisk::new();
    let (storage, _) =
        Driver::open_with(&disk, FileStorageOptions { segment_len: 8 << 20, ..options() }).unwrap();
    storage.append(entries(1, 1..=70, 1 << 20)).unwrap();
    storage.write(vec![LogOp::TruncateAfter(zxid(1, 1))]).unwrap();
    let kept = disk.contents(&removed_entries_file_name(zxid(1, 1), zxid(1, 70))).unwrap();
    assert!(kept.len() > 69 << 20, "{} bytes", kept.len());
}

/// `dataLogDir` was restored from a backup that is older than the snapshots.
#[test]
fn a_log_that_is_older_than_the_snapshots_is_refused_and_nothing_is_removed() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    storage.append(entries(1, 1..=5, 100)).unwrap();
    storage.save(zxid(1, 2), &[2; 300]).unwrap();
    let of_log = |name: &String| !name.starts_with("snapshot");
    let copy: Vec<_> = disk
        .files()
        .into_iter()
        .filter(of_log)
        .map(|name| (name.clone(), disk.contents(&name).unwrap()))
        .collect();
    storage.append(entries(1, 6..=40, 300)).unwrap();
    storage.save(zxid(1, 20), &[20; 300]).unwrap();
    storage.save(zxid(1, 40), &[40; 300]).unwrap();
    drop(storage);
    for name in disk.files().iter().filter(|name| of_log(name)) {
        disk.lose_file(name);
    }
    for (name, bytes) in copy.iter() {
        disk.put_file(name, bytes);
    }
    let before = disk.files();
    let error = Driver::open_with(&disk, options()).err().unwrap();
    let expected = ("snapshot-0000000100000028".to_owned(), zxid(1, 5), zxid(1, 40));
    assert_matches!(&error, StorageError::LogBehind { file, log_end, snapshot }
        if (file.clone(), *log_end, *snapshot) == expected);
    assert_eq!(disk.files(), before);

    // `Resynchronise` assumes that the other servers have all data, so this server may start from its newest snapshot.
    let resync = FileStorageOptions { recovery: RecoveryPolicy::Resynchronise, ..options() };
    let (storage, found) = Driver::open_with(&disk, resync).unwrap();
    assert_eq!((found.snapshot, found.tip()), (Some(zxid(1, 40)), zxid(1, 40)));
    assert_matches!(found.disk_state, DiskState::MaybeLost(_));
    assert_eq!(storage.read_snapshot(zxid(1, 40)).unwrap(), [40; 300]);
    storage.append(entries(1, 41..=41, 10)).unwrap();
}

#[test]
fn interrupted_snapshot_installation_is_not_taken_for_an_older_log() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    storage.append(entries(1, 1..=5, 100)).unwrap();
    storage.save(zxid(3, 9), &[9; 300]).unwrap();
    let before = SimDisk::new();
    for name in disk.files().iter() {
        before.put_file(name, &disk.contents(name).unwrap());
    }
    storage.write(vec![LogOp::ResetTo(zxid(3, 9))]).unwrap();
    drop(storage);
    let (_, found) = Driver::open(&before);
    assert_eq!((found.snapshot, found.tip()), (None, zxid(1, 5)));
    let (_, found) = Driver::open(&disk);
    assert_eq!((found.snapshot, found.tip(), found.committed), (Some(zxid(3, 9)), zxid(3, 9), zxid(3, 9)));
}

#[test]
fn storage_cannot_be_recovered_until_the_conflict_file_is_removed() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    storage.append(entries(1, 1..=5, 100)).unwrap();
    storage.write(vec![LogOp::Conflict("there are two histories".to_owned())]).unwrap();
    drop(storage);
    for _ in 0..2 {
        let error = Driver::open_with(&disk, options()).err().unwrap();
        assert!(error.to_string().starts_with("there are two histories"), "{error}");
    }
    disk.lose_file("conflict");
    assert_eq!(Driver::open(&disk).1.tip(), zxid(1, 5));
}

#[test]
fn recovery_does_not_load_committed_entries() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    for epoch in 1..=3 {
        for first in [1, 11, 21] {
            let committed = if first == 1 { zxid(epoch - 1, 30) } else { zxid(epoch, first - 1) };
            let append = LogOp::Append(entries(epoch, first..=first + 9, 300));
            storage.write(vec![LogOp::Committed(committed), append]).unwrap();
        }
    }
    drop(storage);
    let (storage, found) = Driver::open(&disk);
    assert_eq!(found.log, entries(3, 21..=30, 300));
    let ends: Vec<_> = found.epoch_ends.iter().map(|end| end.zxid).collect();
    assert_eq!(ends, [zxid(1, 30), zxid(2, 30), zxid(3, 20)]);
    assert_eq!(found.prev_log_zxid(), found.committed);
    assert_eq!(storage.read_log(found.prev_log_zxid()).unwrap(), found.log);
}

#[test]
fn directory_that_only_waited_for_a_leader_can_be_formatted() {
    let disk = SimDisk::new();
    let waiting = FileStorageOptions { if_empty: IfEmpty::SyncBeforeVoting, ..options() };
    let (storage, found) = Driver::open_with(&disk, waiting.clone()).unwrap();
    assert_matches!(found.disk_state, DiskState::MaybeLost(_));
    drop(storage);
    FileStorage::format_on(Arc::new(disk.clone()), &options()).unwrap();
    assert_eq!(Driver::open(&disk).1.disk_state, DiskState::Intact);

    let promised = SimDisk::new();
    let (storage, _) = Driver::open_with(&promised, waiting).unwrap();
    storage.write(vec![LogOp::AcceptedEpoch(Epoch::new(1))]).unwrap();
    drop(storage);
    let formatted = FileStorage::format_on(Arc::new(promised), &options());
    assert_matches!(formatted, Err(StorageError::NotEmpty(_)), "an accepted epoch is never forgotten");
}

#[test]
fn snapshots_without_their_log_are_refused_with_the_likely_cause() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    storage.append(entries(1, 1..=5, 100)).unwrap();
    storage.save(zxid(1, 5), &[5; 300]).unwrap();
    drop(storage);
    for name in disk.files().iter().filter(|name| !name.starts_with("snapshot")) {
        disk.lose_file(name);
    }
    let error = Driver::open_with(&disk, options()).err().unwrap();
    assert!(
        matches!(error, StorageError::LogMissing { .. }) && error.to_string().contains("dataLogDir"),
        "{error}"
    );
    assert_eq!(disk.files(), ["snapshot-0000000100000005"], "a failed recovery must not change the files");
}

#[test]
fn older_snapshot_is_verified_if_the_newest_belongs_to_another_history() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    storage.append(entries(1, 1..=4, 30)).unwrap();
    for at in [1, 2, 4] {
        storage.save(zxid(1, at), &[7; 300]).unwrap();
    }
    let removed = disk.contents("snapshot-0000000100000004").unwrap();
    storage.write(vec![LogOp::TruncateAfter(zxid(1, 3))]).unwrap();
    storage.append(entries(2, 1..=1, 30)).unwrap();
    drop(storage);

    disk.put_file("snapshot-0000000100000004", &removed);
    assert!(disk.flip_bit("snapshot-0000000100000002", 200, 0));
    assert_eq!(Driver::open(&disk).1.snapshot, Some(zxid(1, 1)));
}
