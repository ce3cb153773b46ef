//! Tests of disk failures: errors, full disks, bit rot and swapped disks.

use std::assert_matches;

use super::support::*;
use quorate::storage::{FileStorage, FileStorageOptions, IfEmpty, RecoveryPolicy, StorageError};
use quorate::types::{DiskState, Epoch, LeadershipId, LogEntry, LogOp, SeededRng, ServerId, Zxid};
use quorate_sim::disk::{DiskFault, DiskLoss, SimDisk};

#[test]
fn scn_45_failed_sync_is_not_retried_and_unsynced_data_is_not_trusted() {
    for seed in 0..20 {
        let disk = SimDisk::new();
        let (storage, _) = Driver::open(&disk);
        storage.append(entries(1, 1..=3, 100)).unwrap();
        disk.fail_at(disk.operations() + 2, DiskFault::Error);
        let error = storage.append(entries(1, 4..=4, 100)).unwrap_err();
        assert_matches!(error, StorageError::Io { .. });
        let operations = disk.operations();
        for error in [
            storage.append(entries(1, 4..=4, 100)).unwrap_err(),
            storage.read_log(Zxid::ZERO).unwrap_err(),
            storage.save(zxid(1, 3), b"state").unwrap_err(),
        ] {
            assert_matches!(error, StorageError::Poisoned(_));
        }
        assert_eq!(disk.operations(), operations, "nothing is written after a failure");
        drop(storage);
        // The page cache still contains data that never reached the disk. The recovery may report this data or not,
        // but every later recovery must agree with the first.
        disk.kill();
        let (storage, found) = Driver::open(&disk);
        storage.append(entries(2, 1..=1, 100)).unwrap();
        let log = [found.log, entries(2, 1..=1, 100)].concat();
        drop(storage);
        disk.power_loss(&mut SeededRng::seed_from_u64(seed), DiskLoss::Adversarial);
        assert_eq!(Driver::open(&disk).1.log, log);
    }
}

#[test]
fn scn_47_full_disk_stops_the_storage_until_space_is_free() {
    for space in (0..9000).step_by(97) {
        let disk = SimDisk::new();
        let (storage, _) = Driver::open(&disk);
        disk.limit(Some(20_000 + space));
        let mut written = 0;
        let error = loop {
            match storage.append(entries(1, written + 1..=written + 1, 600)) {
                Ok(()) => written += 1,
                Err(error) => break error,
            }
        };
        assert_matches!(error, StorageError::Full { .. });
        drop(storage);
        disk.kill();
        disk.limit(None);
        let (storage, found) = Driver::open(&disk);
        let log = entries(1, 1..=written, 600);
        assert!(found.log.starts_with(&log), "space {space}: found {} of {written} entries", found.log.len());
        assert!(found.log.len() <= written as usize + 1);
        let next = found.log.len() as u32 + 1;
        storage.append(entries(1, next..=next, 600)).unwrap();
    }
}

#[test]
fn scn_47_log_keeps_working_when_a_snapshot_does_not_fit() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    storage.append(entries(1, 1..=3, 100)).unwrap();
    disk.limit(Some(40_000));
    let error = storage.save(zxid(1, 3), &[1; 300_000]).unwrap_err();
    assert_matches!(error, StorageError::Full { .. });
    storage.append(entries(1, 4..=4, 100)).unwrap();
    storage.save(zxid(1, 3), &[1; 3000]).unwrap();
    drop(storage);
    let (_, found) = Driver::open(&disk);
    assert_eq!((found.snapshot, found.log), (Some(zxid(1, 3)), entries(1, 4..=4, 100)));
}

#[test]
fn scn_47_partly_created_segment_is_ignored() {
    let header = {
        let disk = two_segments();
        disk.contents("log-0000000000000002").unwrap()
    };
    for left in [0, 1, 47, 512] {
        let disk = SimDisk::new();
        let (storage, _) = Driver::open(&disk);
        storage.append(entries(1, 1..=3, 500)).unwrap();
        drop(storage);
        let rest = header.get(..left).unwrap().to_vec();
        disk.put_file("log-0000000000000002", if left == 512 { &[0; 512] } else { &rest });
        let (storage, found) = Driver::open(&disk);
        assert_eq!(found.log, entries(1, 1..=3, 500), "{left} bytes left");
        storage.append(entries(1, 4..=12, 500)).unwrap();
        drop(storage);
        assert_eq!(Driver::open(&disk).1.log, entries(1, 1..=12, 500));
    }
}

#[test]
fn scn_49_purge_counts_only_intact_snapshots() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    for at in 1..=30 {
        storage.append(entries(1, at..=at, 400)).unwrap();
        if at % 5 == 0 {
            storage.save(zxid(1, at), &[at as u8; 2000]).unwrap();
        }
    }
    let sound = [10, 20];
    for rotten in [15, 25, 30] {
        assert!(disk.flip_bit(&format!("snapshot-00000001{rotten:08x}"), 900, 0));
    }
    storage.write(vec![LogOp::PurgeUpTo(zxid(1, 30))]).unwrap();
    drop(storage);
    let (storage, found) = Driver::open(&disk);
    assert_eq!((found.snapshot, found.log), (Some(zxid(1, 20)), entries(1, 21..=30, 400)));
    for at in sound {
        assert_eq!(
            storage.read_snapshot(zxid(1, at)).unwrap(),
            [at as u8; 2000],
            "two intact snapshots are kept"
        );
    }
    assert!(found.log_start > Zxid::ZERO, "obsolete entries were removed");
    assert_eq!(
        storage.read_log(zxid(1, 10)).unwrap(),
        entries(1, 11..=30, 400),
        "the log after the older snapshot is kept"
    );
    assert_matches!(storage.read_snapshot(zxid(1, 5)), Err(StorageError::NotFound(_)));
}

#[test]
fn scn_50_directory_entries_are_durable_before_anything_relies_on_them() {
    for seed in 0..60 {
        let disk = SimDisk::new();
        let (storage, _) = Driver::open(&disk);
        // The first start, a new segment and a snapshot each create or rename files.
        storage.write(vec![LogOp::AcceptedEpoch(Epoch::new(1))]).unwrap();
        storage.append(entries(1, 1..=20, 500)).unwrap();
        storage.save(zxid(1, 12), &[1; 5000]).unwrap();
        drop(storage);
        disk.power_loss(&mut SeededRng::seed_from_u64(seed), DiskLoss::Adversarial);
        let (_, found) = Driver::open(&disk);
        assert_eq!(found.accepted_epoch, Epoch::new(1));
        assert_eq!((found.snapshot, found.log), (Some(zxid(1, 12)), entries(1, 13..=20, 500)));
    }
}

#[test]
fn scn_51_damage_in_the_middle_is_reported_and_truncated_only_if_allowed() {
    for (file, offset) in
        [("log-0000000000000001", 512 + 560), ("log-0000000000000001", 0), ("log-0000000000000002", 20)]
    {
        let disk = two_segments();
        assert!(disk.flip_bit(file, offset + 5, 1));
        let before: Vec<_> = disk.files().iter().map(|name| disk.contents(name)).collect();
        let error = Driver::open_with(&disk, options()).err().unwrap();
        match &error {
            StorageError::Damaged { file: named, offset: at, .. } => {
                assert_eq!((named.as_str(), *at), (file, if offset < 512 { 0 } else { offset }));
            }
            _ => panic!("{error}"),
        }
        let after: Vec<_> = disk.files().iter().map(|name| disk.contents(name)).collect();
        assert_eq!(
            before.len(),
            after.iter().filter(|file| before.contains(file)).count(),
            "a failed recovery must not change any file"
        );

        let (storage, found) = Driver::open_with(
            &disk,
            FileStorageOptions { recovery: RecoveryPolicy::Resynchronise, ..options() },
        )
        .unwrap();
        assert_matches!(&found.disk_state, DiskState::MaybeLost(why) if why.contains(file));
        let sound = found.log.len() as u32;
        assert_eq!(found.log, entries(1, 1..=sound, 500));
        assert!(sound < 12);
        storage.append(entries(1, sound + 1..=12, 500)).unwrap();
        drop(storage);
        let (storage, found) = Driver::open(&disk);
        assert_matches!(
            found.disk_state,
            DiskState::MaybeLost(_),
            "the state must stay `MaybeLost` until a current epoch is written"
        );
        storage.write(vec![LogOp::CurrentEpoch(Epoch::new(0))]).unwrap();
        drop(storage);
        assert_eq!(Driver::open(&disk).1.disk_state, DiskState::Intact);
    }
}

#[test]
fn scn_51_damaged_last_record_is_distinguished_from_a_torn_one() {
    for torn in [false, true] {
        let disk = SimDisk::new();
        let (storage, _) = Driver::open(&disk);
        storage.append(entries(1, 1..=2, 300)).unwrap();
        storage.append(entries(1, 3..=3, 1500)).unwrap();
        drop(storage);
        let third = 512 + 2 * (56 + 304);
        if torn {
            disk.overwrite("log-0000000000000001", 1536, &[0; 512]);
        } else {
            assert!(disk.flip_bit("log-0000000000000001", third + 800, 4));
        }
        let (storage, found) = Driver::open(&disk);
        assert_eq!(found.log, entries(1, 1..=2, 300));
        assert_eq!(matches!(found.disk_state, DiskState::MaybeLost(_)), !torn, "{:?}", found.disk_state);
        storage.append(entries(1, 3..=4, 100)).unwrap();
        drop(storage);
        let (_, found) = Driver::open(&disk);
        assert_eq!(found.log, [entries(1, 1..=2, 300), entries(1, 3..=4, 100)].concat());
        assert_eq!(matches!(found.disk_state, DiskState::MaybeLost(_)), !torn);
    }
}

#[test]
fn scn_51_record_torn_at_any_byte_is_removed_and_rarely_taken_for_damage() {
    let mut maybe_lost = 0;
    for left in 0..560 {
        let disk = SimDisk::new();
        let (storage, _) = Driver::open(&disk);
        storage.append(entries(1, 1..=2, 300)).unwrap();
        storage.append(entries(1, 3..=3, 500)).unwrap();
        drop(storage);
        disk.overwrite("log-0000000000000001", 512 + 2 * 360 + left, &vec![0; 560 - left as usize]);
        let (_, found) = Driver::open(&disk);
        assert_eq!(found.log, entries(1, 1..=2, 300), "{left} bytes were written");
        maybe_lost += u64::from(found.disk_state != DiskState::Intact);
    }
    assert!(
        maybe_lost <= 6,
        "{maybe_lost} torn records looked damaged; only a tear inside a checksum or a marker should"
    );
}

#[test]
fn scn_51_zeros_in_a_payload_are_not_taken_for_a_torn_write() {
    // The second payload ends in slightly less than a sector of zeros. The record's padding fills the rest of that sector.
    for payload in [vec![0; 2000], [vec![1; 472], vec![0; 507]].concat()] {
        let disk = SimDisk::new();
        let (storage, _) = Driver::open(&disk);
        storage
            .append(vec![LogEntry {
                zxid: zxid(1, 1),
                leadership: LeadershipId::new(1),
                payload: payload.into(),
            }])
            .unwrap();
        drop(storage);
        assert!(disk.flip_bit("log-0000000000000001", 700, 2));
        let (_, found) = Driver::open(&disk);
        assert_matches!(
            found.disk_state,
            DiskState::MaybeLost(_),
            "an acknowledged entry was dropped as torn"
        );
    }
}

#[test]
fn scn_51_lost_sector_before_a_later_write_is_reported_as_damage() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    storage.append(entries(1, 1..=2, 1000)).unwrap();
    storage.append(entries(1, 3..=3, 100)).unwrap();
    drop(storage);
    disk.overwrite("log-0000000000000001", 1024, &[0; 512]);
    assert_matches!(Driver::open_with(&disk, options()), Err(StorageError::Damaged { .. }));
}

#[test]
fn misplaced_records_are_rejected() {
    let disk = two_segments();
    let other = disk.contents("log-0000000000000001").unwrap();
    // Replaces the records of the second segment with those of the first: valid records in the wrong place.
    disk.overwrite("log-0000000000000002", 512, other.get(512..).unwrap());
    let found = Driver::open_with(&disk, options());
    match found {
        Err(StorageError::Damaged { .. }) => {}
        Ok((_, found)) => assert_matches!(found.disk_state, DiskState::MaybeLost(_), "{found:?}"),
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn log_that_became_shorter_is_refused() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    storage.append(entries(1, 1..=3, 100)).unwrap();
    storage.write(vec![LogOp::AcceptedEpoch(Epoch::new(1)), LogOp::CurrentEpoch(Epoch::new(1))]).unwrap();
    drop(storage);
    // Simulate a disk that confirmed a sync without writing the data: the last record contains only zeros.
    disk.overwrite("log-0000000000000001", 512 + 2 * 144, &[0; 144]);
    let error = Driver::open_with(&disk, options()).err().unwrap();
    assert_matches!(&error, StorageError::Damaged { what, .. } if what.contains("1.3"));
}

#[test]
fn scn_52_single_disk_fault_causes_an_error_and_loses_nothing() {
    let work = |storage: &Driver, acknowledged: &mut u32| -> Result<(), StorageError> {
        for at in 1..=12 {
            storage.append(entries(1, at..=at, 500))?;
            *acknowledged = at;
        }
        storage.save(zxid(1, 10), &[5; 4000])?;
        storage.write(vec![LogOp::PurgeUpTo(zxid(1, 10))])
    };
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    let first = disk.operations();
    work(&storage, &mut 0).unwrap();
    for at in first + 1..=disk.operations() {
        for fault in [DiskFault::Error, DiskFault::Full] {
            let disk = SimDisk::new();
            let (storage, _) = Driver::open(&disk);
            disk.fail_at(at, fault);
            let mut acknowledged = 0;
            assert!(work(&storage, &mut acknowledged).is_err(), "{fault:?} at {at} was ignored");
            drop(storage);
            disk.kill();
            let (_, found) = Driver::open(&disk);
            assert!(found.tip() >= zxid(1, acknowledged) || acknowledged == 0, "{fault:?} at {at}");
            assert_eq!(found.disk_state, DiskState::Intact);
        }
    }
}

#[test]
fn scn_61_single_server_acknowledges_only_durable_entries() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    let mut rng = SeededRng::seed_from_u64(61);
    let mut storage = Some(storage);
    for at in 1..=40 {
        storage.as_ref().unwrap().append(entries(1, at..=at, 150)).unwrap();
        storage = None;
        disk.power_loss(&mut rng, DiskLoss::Adversarial);
        let (again, found) = Driver::open(&disk);
        assert_eq!(found.log, entries(1, 1..=at, 150));
        storage.replace(again);
    }
}

#[test]
fn scn_67_a_directory_of_another_server_is_refused_untouched() {
    let (one, two) = (SimDisk::new(), SimDisk::new());
    let options_of = |server| FileStorageOptions { server: ServerId::new(server), ..options() };
    for (disk, server) in [(&one, 1), (&two, 2)] {
        let (storage, _) = Driver::open_with(disk, options_of(server)).unwrap();
        storage.append(entries(server as u32, 1..=2, 40)).unwrap();
    }
    one.swap(&two);
    for (disk, server) in [(&one, 1), (&two, 2)] {
        let before: Vec<_> = disk.files().iter().map(|name| disk.contents(name)).collect();
        let error = Driver::open_with(disk, options_of(server)).err().unwrap();
        assert_matches!(&error, StorageError::WrongOwner { .. });
        assert!(error.to_string().contains(&format!("belongs to server {} of", 3 - server)), "{error}");
        let after: Vec<_> = disk.files().iter().map(|name| disk.contents(name)).collect();
        assert_eq!(before, after);
    }
    one.swap(&two);
    assert_eq!(Driver::open_with(&one, options_of(1)).unwrap().1.log, entries(1, 1..=2, 40));
}

#[test]
fn log_of_another_server_is_kept_even_if_its_control_file_is_missing() {
    // With `Refuse`, the test driver tries to format the directory first.
    for if_empty in [IfEmpty::Refuse, IfEmpty::SyncBeforeVoting] {
        let disk = two_segments();
        disk.lose_file("control");
        let contents = || disk.files().iter().map(|name| disk.contents(name)).collect::<Vec<_>>();
        let before = contents();
        let other = FileStorageOptions { server: ServerId::new(2), if_empty, ..options() };
        let error = Driver::open_with(&disk, other).err();
        assert!(contents() == before, "the directory was changed");
        assert_matches!(error, Some(StorageError::WrongOwner { .. }));
    }
}

#[test]
fn scn_67_a_segment_of_another_server_is_refused() {
    let (mine, theirs) = (two_segments(), SimDisk::new());
    let other = FileStorageOptions { server: ServerId::new(2), ..options() };
    let (storage, _) = Driver::open_with(&theirs, other).unwrap();
    storage.append(entries(1, 1..=12, 500)).unwrap();
    mine.put_file("log-0000000000000002", &theirs.contents("log-0000000000000002").unwrap());
    assert_matches!(Driver::open_with(&mine, options()), Err(StorageError::WrongOwner { .. }));
}

#[test]
fn a_directory_is_opened_once_at_a_time() {
    let dir = tempfile::tempdir().unwrap();
    let first = FileStorage::open(dir.path(), options()).unwrap();
    let error = FileStorage::open(dir.path(), options()).err().unwrap();
    assert_matches!(error, StorageError::Locked(_));
    assert!(error.to_string().contains("in use by another server"), "{error}");
    drop(first);
    drop(FileStorage::open(dir.path(), options()).unwrap());
}

#[test]
fn damaged_snapshot_is_not_found_and_can_be_saved_again() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    storage.append(entries(1, 1..=3, 40)).unwrap();
    storage.save(zxid(1, 2), b"state").unwrap();
    assert_eq!(storage.read_snapshot(zxid(1, 2)).unwrap(), b"state");
    disk.flip_bit("snapshot-0000000100000002", 37, 0);
    for _ in 0..2 {
        assert_matches!(storage.read_snapshot(zxid(1, 2)), Err(StorageError::NotFound(_)));
    }
    storage.append(entries(1, 4..=4, 40)).unwrap();
    storage.save(zxid(1, 2), b"state").unwrap();
    assert_eq!(storage.read_snapshot(zxid(1, 2)).unwrap(), b"state", "saving again must repair the snapshot");
}

#[test]
fn missing_control_file_is_reported_as_damage() {
    let disk = two_segments();
    disk.lose_file("control");
    assert_matches!(Driver::open_with(&disk, options()), Err(StorageError::Damaged { .. }));
    let (_, found) =
        Driver::open_with(&disk, FileStorageOptions { recovery: RecoveryPolicy::Resynchronise, ..options() })
            .unwrap();
    assert_eq!(found.log, entries(1, 1..=12, 500));
    assert_eq!(found.accepted_epoch, Epoch::new(1), "an epoch is accepted before its entries are stored");
    assert_matches!(found.disk_state, DiskState::MaybeLost(_));
}

/// Returns a store with twelve entries in two segments.
fn two_segments() -> SimDisk {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    for at in 1..=12 {
        storage.append(entries(1, at..=at, 500)).unwrap();
    }
    disk
}
