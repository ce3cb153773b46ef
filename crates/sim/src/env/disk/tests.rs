use super::*;

fn written(disk: &SimDisk, name: &str, bytes: &[u8]) -> Box<dyn File> {
    let file = disk.create_new(name).unwrap();
    file.write_at(0, bytes).unwrap();
    file
}

/// Returns the possible contents of `file` after a power loss, from many random draws.
fn outcomes(loss: DiskLoss, prepare: impl Fn(&SimDisk)) -> std::collections::BTreeSet<Option<Vec<u8>>> {
    (0..200)
        .map(|seed| {
            let disk = SimDisk::new();
            prepare(&disk);
            disk.power_loss(&mut SeededRng::seed_from_u64(seed), loss);
            disk.contents("file")
        })
        .collect()
}

#[test]
fn synced_file_with_synced_name_survives_any_power_loss() {
    for loss in [DiskLoss::Ordered, DiskLoss::Adversarial] {
        let left = outcomes(loss, |disk| {
            written(disk, "file", b"synced").sync_data().unwrap();
            disk.sync_dir().unwrap();
        });
        assert_eq!(left.into_iter().collect::<Vec<_>>(), [Some(b"synced".to_vec())]);
    }
}

#[test]
fn synced_file_without_synced_name_may_be_lost() {
    let left = outcomes(DiskLoss::Adversarial, |disk| written(disk, "file", b"synced").sync_data().unwrap());
    assert_eq!(left.into_iter().collect::<Vec<_>>(), [None, Some(b"synced".to_vec())]);
}

#[test]
fn contents_and_length_are_lost_independently() {
    let left = outcomes(DiskLoss::Adversarial, |disk| {
        drop(written(disk, "file", b"new"));
        disk.sync_dir().unwrap();
    });
    let expected = [Some(vec![]), Some(vec![0, 0, 0]), Some(b"new".to_vec())];
    assert_eq!(left.into_iter().collect::<Vec<_>>(), expected);
}

#[test]
fn adversarial_loss_keeps_any_sectors_and_ordered_loss_only_the_first_ones() {
    let prepare = |disk: &SimDisk| {
        let file = written(disk, "file", &[0; 3 * SECTOR]);
        file.sync_data().unwrap();
        disk.sync_dir().unwrap();
        file.write_at(0, &[1; 3 * SECTOR]).unwrap();
    };
    let sectors = |loss| -> Vec<Vec<u8>> {
        let left = outcomes(loss, prepare).into_iter().flatten();
        left.map(|bytes| bytes.iter().step_by(SECTOR).copied().collect()).collect()
    };
    assert_eq!(sectors(DiskLoss::Adversarial).len(), 8);
    assert_eq!(sectors(DiskLoss::Ordered), [vec![0, 0, 0], vec![1, 0, 0], vec![1, 1, 0], vec![1, 1, 1]]);
}

#[test]
fn failed_sync_leaves_data_readable_but_never_durable() {
    let disk = SimDisk::new();
    let file = written(&disk, "file", b"old");
    file.sync_data().unwrap();
    disk.sync_dir().unwrap();
    file.write_at(0, b"new").unwrap();
    disk.fail_at(disk.operations() + 1, DiskFault::Error);
    assert!(file.sync_data().is_err());
    file.sync_data().unwrap();
    disk.kill();
    assert_eq!(disk.contents("file"), Some(b"new".to_vec()));
    disk.power_loss(&mut SeededRng::seed_from_u64(1), DiskLoss::Ordered);
    assert_eq!(disk.contents("file"), Some(b"old".to_vec()));
}

#[test]
fn rename_is_atomic() {
    let left = outcomes(DiskLoss::Adversarial, |disk| {
        written(disk, "file", b"old").sync_data().unwrap();
        written(disk, "new", b"new").sync_data().unwrap();
        disk.sync_dir().unwrap();
        disk.rename("new", "file").unwrap();
    });
    assert_eq!(left.into_iter().collect::<Vec<_>>(), [Some(b"new".to_vec()), Some(b"old".to_vec())]);
}

#[test]
fn handles_of_an_earlier_incarnation_are_invalid() {
    let disk = SimDisk::new();
    let file = written(&disk, "file", b"bytes");
    disk.kill();
    assert!(file.write_at(0, b"ghost").is_err());
    assert_eq!(disk.open("file").unwrap().len().unwrap(), 5);
}

#[test]
fn stopped_machine_fails_all_calls_until_it_is_killed() {
    let disk = SimDisk::new();
    let file = written(&disk, "file", b"a");
    disk.fail_at(disk.operations() + 1, DiskFault::CrashAfter);
    assert!(file.write_at(1, b"b").is_err());
    assert!(disk.is_stopped() && disk.list().is_err() && file.len().is_err());
    disk.kill();
    assert_eq!(disk.contents("file"), Some(b"ab".to_vec()));
}

#[test]
fn removed_file_is_readable_through_an_open_handle() {
    let disk = SimDisk::new();
    let file = written(&disk, "file", b"bytes");
    disk.remove("file").unwrap();
    disk.sync_dir().unwrap();
    let mut bytes = [0; 5];
    assert_eq!(file.read_at(0, &mut bytes).unwrap(), 5);
    assert_eq!(&bytes, b"bytes");
    assert!(disk.open("file").is_err());
}

#[test]
fn full_disk_accepts_writes_that_need_no_more_space() {
    let disk = SimDisk::new();
    let file = written(&disk, "file", &[1; 100]);
    disk.limit(Some(120));
    assert_eq!(file.write_at(90, &[2; 40]).unwrap_err().kind(), io::ErrorKind::StorageFull);
    file.write_at(80, &[2; 40]).unwrap();
    disk.limit(None);
    file.write_at(90, &[2; 40]).unwrap();
}

#[test]
fn lock_is_held_by_one_incarnation_at_a_time() {
    let disk = SimDisk::new();
    let lock = disk.lock("lock").unwrap();
    assert_eq!(disk.lock("lock").err().map(|error| error.kind()), Some(io::ErrorKind::WouldBlock));
    disk.kill();
    let again = disk.lock("lock").unwrap();
    drop(lock);
    assert!(disk.lock("lock").is_err(), "dropping the old lock does not release the new one");
    drop(again);
    assert!(disk.lock("lock").is_ok());
}

#[test]
fn fault_planned_for_the_next_sync_affects_no_other_operation() {
    let disk = SimDisk::new();
    disk.fail_next(&[OperationKind::Sync], DiskFault::Error);
    let file = written(&disk, "file", b"a");
    file.set_len(9).unwrap();
    disk.rename("file", "other").unwrap();
    assert!(file.sync_data().is_err());
    file.sync_data().unwrap();
    assert_eq!(disk.fault_counters(), FaultCounters { fsync_errors: 1, ..FaultCounters::default() });
}

#[test]
fn forced_fault_happens_even_if_faults_were_cleared() {
    let disk = SimDisk::new();
    disk.fail_at(2, DiskFault::Error);
    disk.force_fault_at(3, DiskFault::Error);
    disk.clear_faults();
    disk.power_loss(&mut SeededRng::seed_from_u64(1), DiskLoss::Ordered);
    let file = disk.create_new("file").unwrap();
    file.write_at(0, b"a").unwrap();
    assert!(disk.is_forced_fault_pending());
    assert!(file.sync_data().is_err());
    assert!(!disk.is_forced_fault_pending());
}

#[test]
fn operation_can_fail_midway_and_after_taking_effect() {
    let written = [1; 3 * SECTOR];
    for (fault, stays) in
        [(DiskFault::Error, 0), (DiskFault::ErrorMidway, 2 * SECTOR), (DiskFault::ErrorAfter, 3 * SECTOR)]
    {
        let disk = SimDisk::new();
        let file = disk.create_new("file").unwrap();
        disk.fail_next(&[OperationKind::Write], fault);
        assert!(file.write_at(0, &written).is_err());
        assert_eq!(disk.contents("file").unwrap().len(), stays, "{fault:?}");
        file.write_at(0, &written).unwrap();
        disk.fail_next(&[OperationKind::Metadata], fault);
        assert!(disk.rename("file", "other").is_err());
        assert_eq!(disk.files() == ["other"], fault == DiskFault::ErrorAfter, "{fault:?}");
        assert_eq!(disk.fault_counters().io_errors, 2);
    }
}

#[test]
fn disk_is_failing_from_the_planned_fault_until_the_affected_process_ends() {
    let disk = SimDisk::new();
    assert!(!disk.is_failing());
    disk.fail_next(&[OperationKind::Write], DiskFault::Torn);
    assert!(disk.is_failing());
    let file = disk.create_new("file").unwrap();
    assert!(file.write_at(0, b"a").is_err());
    assert!(disk.is_failing());
    disk.kill();
    assert!(!disk.is_failing());
    assert_eq!(disk.fault_counters(), FaultCounters { torn: 1, ..FaultCounters::default() });
}
