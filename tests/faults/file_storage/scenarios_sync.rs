//! Regression tests based on synchronisation and restart bugs of other systems.

use std::assert_matches;
use std::sync::Arc;

use futures::executor::block_on;

use super::support::*;
use quorate::storage::{
    FileStorage, FileStorageOptions, IfEmpty, RecoveryPolicy, Storage as _, StorageError,
};
use quorate::types::{DiskState, Epoch, LogOp, SeededRng, Zxid};
use quorate_sim::disk::{DiskFault, DiskLoss, SimDisk};

#[test]
fn scn_14_received_snapshot_does_not_count_until_it_is_installed() {
    let received = |steps: usize| {
        let disk = SimDisk::new();
        let (storage, _) = Driver::open(&disk);
        storage.append(entries(3, 1..=7, 50)).unwrap();
        if steps > 0 {
            storage.chunk(zxid(5, 10), 0, &[7; 900], false).unwrap();
        }
        if steps > 1 {
            storage.chunk(zxid(5, 10), 900, &[8; 100], true).unwrap();
        }
        if steps > 2 {
            storage.write(vec![LogOp::ResetTo(zxid(5, 10))]).unwrap();
        }
        drop(storage);
        disk.kill();
        Driver::open(&disk).1.tip()
    };
    assert_eq!([0, 1, 2, 3].map(received), [zxid(3, 7), zxid(3, 7), zxid(3, 7), zxid(5, 10)]);
}

#[test]
fn scn_15_lost_snapshot_never_leaves_a_gap_before_the_log() {
    for seed in 0..40 {
        let disk = SimDisk::new();
        let (storage, _) = Driver::open(&disk);
        storage.append(entries(1, 1..=5, 50)).unwrap();
        storage.save(zxid(1, 3), &[3; 700]).unwrap();
        storage.save(zxid(4, 9), &[9; 3000]).unwrap();
        storage.write(vec![LogOp::ResetTo(zxid(4, 9)), LogOp::Append(entries(4, 10..=12, 50))]).unwrap();
        drop(storage);
        disk.power_loss(&mut SeededRng::seed_from_u64(seed), DiskLoss::Adversarial);
        let (storage, found) = Driver::open(&disk);
        assert_eq!((found.snapshot, found.log), (Some(zxid(4, 9)), entries(4, 10..=12, 50)));
        assert_eq!(storage.read_snapshot(zxid(4, 9)).unwrap(), [9; 3000]);
    }
    // Even if the disk does lose the snapshot, the rest of the log is not mistaken for the whole history.
    let disk = after_a_reset();
    disk.lose_file("snapshot-0000000400000009");
    let error = Driver::open_with(&disk, options()).err().unwrap();
    assert_matches!(&error, StorageError::Damaged { what, .. } if what.contains("no intact snapshot"));
}

#[test]
fn scn_16_log_without_its_snapshot_is_refused_or_discarded() {
    for harm in ["lost", "empty", "garbled"] {
        let disk = after_a_reset();
        match harm {
            "lost" => disk.lose_file("snapshot-0000000400000009"),
            "empty" => disk.put_file("snapshot-0000000400000009", &[]),
            _ => assert!(disk.flip_bit("snapshot-0000000400000009", 500, 3)),
        }
        let before = disk.files();
        assert_matches!(Driver::open_with(&disk, options()), Err(StorageError::Damaged { .. }), "{harm}");
        assert_eq!(disk.files(), before, "{harm}: a failed recovery must not change the files");

        let (storage, found) = Driver::open_with(&disk, resynchronising()).unwrap();
        assert_eq!((found.tip(), found.log_start), (Zxid::ZERO, Zxid::ZERO), "{harm}");
        assert_matches!(found.disk_state, DiskState::MaybeLost(_), "{harm}");
        assert!(found.accepted_epoch >= Epoch::new(6), "{harm}: the accepted epoch is not forgotten");
        drop(storage);
        let (storage, found) = Driver::open(&disk);
        assert_matches!(
            found.disk_state,
            DiskState::MaybeLost(_),
            "{harm}: the state must still be `MaybeLost` after a restart"
        );
        storage.append(entries(1, 1..=2, 50)).unwrap();
        storage.write(vec![LogOp::CurrentEpoch(Epoch::new(6))]).unwrap();
        drop(storage);
        let (_, found) = Driver::open(&disk);
        assert_eq!(
            (found.tip(), found.disk_state),
            (zxid(1, 2), DiskState::Intact),
            "{harm}: the disk must count as intact once a leader has synchronised the server"
        );
    }
}

#[test]
fn scn_16_server_with_an_empty_directory_waits_for_a_leader() {
    let disk = SimDisk::new();
    let awaiting = || FileStorageOptions { if_empty: IfEmpty::SyncBeforeVoting, ..options() };
    let (storage, found) = Driver::open_with(&disk, awaiting()).unwrap();
    assert_matches!(found.disk_state, DiskState::MaybeLost(_));
    storage.write(vec![LogOp::AcceptedEpoch(Epoch::new(4)), LogOp::Append(entries(4, 1..=1, 9))]).unwrap();
    drop(storage);
    let (storage, found) = Driver::open_with(&disk, awaiting()).unwrap();
    assert_matches!(
        found.disk_state,
        DiskState::MaybeLost(_),
        "the state must stay `MaybeLost` until a current epoch is written"
    );
    storage.write(vec![LogOp::CurrentEpoch(Epoch::new(4))]).unwrap();
    drop(storage);
    assert_eq!(Driver::open_with(&disk, awaiting()).unwrap().1.disk_state, DiskState::Intact);
}

#[test]
fn scn_16_server_that_lost_its_disk_does_not_start_as_a_new_one() {
    let open = |disk: &SimDisk| {
        let storage = FileStorage::open_inline(Arc::new(disk.clone()), options())?;
        block_on(storage.recover())
    };
    let disk = SimDisk::new();
    assert_matches!(open(&disk), Err(StorageError::Unformatted(_)), "an unformatted disk must be refused");
    assert_eq!(disk.files().iter().filter(|name| *name != "lock").count(), 0, "no file may be created");
    FileStorage::format_on(Arc::new(disk.clone()), &options()).unwrap();
    assert_eq!(open(&disk).unwrap().disk_state, DiskState::Intact);
    let (storage, _) = Driver::open(&disk);
    storage.append(entries(1, 1..=3, 20)).unwrap();
    drop(storage);
    let again = FileStorage::format_on(Arc::new(disk.clone()), &options());
    assert_matches!(again, Err(StorageError::NotEmpty(_)));
    assert_eq!(open(&disk).unwrap().log, entries(1, 1..=3, 20), "the refused format must keep the log");

    assert_matches!(open(&SimDisk::new()), Err(StorageError::Unformatted(_)), "a new disk must be refused");
}

#[test]
fn scn_16_interrupted_format_can_be_repeated() {
    for cut in 0..40 {
        let disk = SimDisk::new();
        disk.fail_at(
            disk.operations() + 1 + cut / 3,
            [DiskFault::CrashBefore, DiskFault::CrashAfter, DiskFault::Torn][cut as usize % 3],
        );
        let done = FileStorage::format_on(Arc::new(disk.clone()), &options()).is_ok();
        disk.power_loss(&mut SeededRng::seed_from_u64(cut), DiskLoss::Adversarial);
        let (storage, found) = Driver::open(&disk);
        assert_eq!(
            (found.disk_state, found.log),
            (DiskState::Intact, Vec::new()),
            "cut at {cut}, done: {done}"
        );
        storage.append(entries(1, 1..=1, 9)).unwrap();
    }
}

#[test]
fn scn_17_appends_continue_where_the_log_was_truncated() {
    // Records of different lengths, so that the log is truncated at sector ends, at segment ends and in between.
    for len in [8, 472, 500] {
        for cut in 0..=20u32 {
            let disk = SimDisk::new();
            let (storage, _) = Driver::open(&disk);
            storage.append(entries(1, 1..=20, len)).unwrap();
            let at = if cut == 0 { Zxid::ZERO } else { zxid(1, cut) };
            storage.write(vec![LogOp::TruncateAfter(at)]).unwrap();
            storage.append(entries(2, 1..=3, len + 16)).unwrap();
            drop(storage);
            disk.power_loss(&mut SeededRng::seed_from_u64(u64::from(cut)), DiskLoss::Adversarial);
            let (storage, found) = Driver::open(&disk);
            let log = [entries(1, 1..=cut, len), entries(2, 1..=3, len + 16)].concat();
            assert_eq!(found.log, log, "{len} bytes, cut after {cut}");
            assert_eq!(storage.read_log(Zxid::ZERO).unwrap(), log);
        }
    }
}

#[test]
fn scn_21_truncation_removes_later_snapshots() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    storage.append(entries(7, 1..=4, 30)).unwrap();
    storage.save(zxid(7, 2), b"state at 7.2").unwrap();
    storage.save(zxid(7, 4), b"state at 7.4, which nobody confirmed").unwrap();
    storage.write(vec![LogOp::TruncateAfter(zxid(7, 3))]).unwrap();
    storage.append(entries(8, 1..=1, 30)).unwrap();
    drop(storage);
    disk.power_loss(&mut SeededRng::seed_from_u64(5), DiskLoss::Adversarial);
    let (_, found) = Driver::open(&disk);
    assert_eq!(found.snapshot, Some(zxid(7, 2)));
    assert_eq!(found.log, [entries(7, 3..=3, 30), entries(8, 1..=1, 30)].concat());
    assert!(!disk.files().contains(&"snapshot-0000000700000004".to_owned()));
}

#[test]
fn scn_22_a_crash_at_any_point_of_an_epoch_change_leaves_a_legal_state() {
    let change = |storage: &Driver| {
        storage.write(vec![LogOp::AcceptedEpoch(Epoch::new(2))])?;
        storage.write(vec![LogOp::Append(entries(2, 1..=3, 100)), LogOp::CurrentEpoch(Epoch::new(2))])
    };
    let begun = |disk: &SimDisk| {
        let (storage, _) = Driver::open(disk);
        storage.write(vec![LogOp::AcceptedEpoch(Epoch::new(1)), LogOp::CurrentEpoch(Epoch::new(1))]).unwrap();
        storage
    };
    let disk = SimDisk::new();
    let storage = begun(&disk);
    let first = disk.operations();
    change(&storage).unwrap();
    let last = disk.operations();
    assert!(last - first >= 8, "two epoch writes and an append need at least 8 disk operations");
    let mut seen = std::collections::BTreeSet::new();
    for at in first + 1..=last {
        for fault in [DiskFault::CrashBefore, DiskFault::CrashAfter, DiskFault::Torn] {
            for seed in 0..8 {
                let disk = SimDisk::new();
                let storage = begun(&disk);
                disk.fail_at(at, fault);
                assert!(change(&storage).is_err());
                drop(storage);
                disk.power_loss(&mut SeededRng::seed_from_u64(seed), DiskLoss::Adversarial);
                let (_, found) = Driver::open(&disk);
                let state = (found.accepted_epoch.number(), found.current_epoch.number(), found.log.len());
                assert_eq!(found.disk_state, DiskState::Intact, "{fault:?} at {at}, seed {seed}");
                let (accepted, current, len) = state;
                assert!(accepted == 2 || len == 0, "an entry of an epoch that was never accepted: {state:?}");
                assert!(
                    current == 1 || len == 3,
                    "the epoch became current before its history was complete: {state:?}"
                );
                seen.insert((accepted, current));
            }
        }
    }
    assert_eq!(seen.into_iter().collect::<Vec<_>>(), [(1, 1), (2, 1), (2, 2)]);
}

#[test]
fn scn_25_truncation_and_new_entries_are_durable_before_the_epoch() {
    for seed in 0..20 {
        let disk = SimDisk::new();
        let (storage, _) = Driver::open(&disk);
        storage.append(entries(1, 1..=9, 200)).unwrap();
        storage
            .write(vec![
                LogOp::AcceptedEpoch(Epoch::new(2)),
                LogOp::TruncateAfter(zxid(1, 6)),
                LogOp::Append(entries(2, 1..=9, 200)),
                LogOp::CurrentEpoch(Epoch::new(2)),
            ])
            .unwrap();
        drop(storage);
        disk.power_loss(&mut SeededRng::seed_from_u64(seed), DiskLoss::Adversarial);
        let (_, found) = Driver::open(&disk);
        assert_eq!(found.log, [entries(1, 1..=6, 200), entries(2, 1..=9, 200)].concat());
        assert_eq!(found.current_epoch, Epoch::new(2));
    }
}

#[test]
fn scn_26_truncated_entries_that_reappear_are_detected() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    storage.append(entries(1, 1..=20, 500)).unwrap();
    let cut_off: Vec<(String, Vec<u8>)> =
        disk.files().into_iter().map(|name| (name.clone(), disk.contents(&name).unwrap())).collect();
    storage.write(vec![LogOp::TruncateAfter(zxid(1, 3)), LogOp::Append(entries(2, 1..=2, 500))]).unwrap();
    drop(storage);
    // The file system confirmed the removal of a file, but the file reappears.
    let last = cut_off.iter().rev().find(|(name, _)| name.starts_with("log-")).unwrap();
    assert!(!disk.files().contains(&last.0), "the later segments were removed");
    disk.put_file(&last.0, &last.1);
    let error = Driver::open_with(&disk, options()).err().unwrap();
    assert_matches!(error, StorageError::Damaged { .. });
    let (_, found) = Driver::open_with(&disk, resynchronising()).unwrap();
    assert_eq!(found.log, [entries(1, 1..=3, 500), entries(2, 1..=2, 500)].concat());
    assert_matches!(found.disk_state, DiskState::MaybeLost(_));
}

#[test]
fn scn_27_recovered_entries_survive_the_next_power_cut() {
    let mut reported = 0;
    for seed in 0..30 {
        for at in 1..=3 {
            for fault in [DiskFault::CrashBefore, DiskFault::Error] {
                let disk = SimDisk::new();
                let (storage, _) = Driver::open(&disk);
                storage.append(entries(1, 1..=3, 100)).unwrap();
                // One of three operations fails: the write, the preallocation after it, or the sync.
                disk.fail_at(disk.operations() + at, fault);
                let _ = storage.append(entries(1, 4..=6, 700));
                drop(storage);
                disk.kill();
                let (_, from_cache) = Driver::open(&disk);
                reported += usize::from(from_cache.log.len() == 6);
                disk.power_loss(&mut SeededRng::seed_from_u64(seed), DiskLoss::Adversarial);
                let (_, after) = Driver::open(&disk);
                assert_eq!(after.log, from_cache.log, "{fault:?} at {at}, seed {seed}");
            }
        }
    }
    assert!(reported > 0, "no recovery found the entries of the failed write");
}

fn resynchronising() -> FileStorageOptions {
    FileStorageOptions { recovery: RecoveryPolicy::Resynchronise, ..options() }
}

/// Returns a store whose history starts with the snapshot at zxid 4.9.
fn after_a_reset() -> SimDisk {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    storage.write(vec![LogOp::AcceptedEpoch(Epoch::new(6))]).unwrap();
    storage.save(zxid(4, 9), &[9; 3000]).unwrap();
    storage.write(vec![LogOp::ResetTo(zxid(4, 9)), LogOp::Append(entries(4, 10..=12, 50))]).unwrap();
    disk
}
