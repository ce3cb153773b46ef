use std::sync::Arc;

use super::support::*;
use bytes::Bytes;
use quorate::backup::{BackupError, NewEnsemble};
use quorate::storage::{FileStorageOptions, IfEmpty};
use quorate::types::{DiskState, Epoch, SeededRng, SnapshotChunk};
use quorate_sim::disk::{DiskFault, DiskLoss, SimDisk};

/// Creates a new ensemble from a snapshot and the log after it, as a restore does.
fn restore(disk: &SimDisk) -> Result<(), BackupError> {
    let mut ensemble = NewEnsemble::begin(Arc::new(disk.clone()), &options())?;
    let bytes = Bytes::from(vec![7; 900]);
    ensemble.add_snapshot(SnapshotChunk { zxid: zxid(1, 3), offset: 0, bytes, last: true })?;
    ensemble.add_entries(entries(1, 4..=12, 700))?;
    ensemble.finish(Epoch::new(2))
}

#[test]
fn interrupted_restore_leaves_a_server_that_does_not_vote() {
    let disk = SimDisk::new();
    restore(&disk).unwrap();
    let operations = disk.operations();
    let (mut voting, mut waiting) = (0, 0);
    for at in 1..=operations {
        for fault in [DiskFault::CrashBefore, DiskFault::CrashAfter, DiskFault::Torn, DiskFault::Full] {
            for seed in 0..4 {
                let disk = SimDisk::new();
                disk.fail_at(at, fault);
                let is_complete = restore(&disk).is_ok();
                disk.power_loss(&mut SeededRng::seed_from_u64(seed), DiskLoss::Adversarial);
                let options = FileStorageOptions { if_empty: IfEmpty::SyncBeforeVoting, ..options() };
                let (_, found) = Driver::open_with(&disk, options).unwrap();
                let case = format!("{fault:?} at operation {at}, seed {seed}: {found:?}");
                if found.disk_state == DiskState::Intact {
                    assert!(found.tip() == zxid(1, 12) && found.membership.ensemble.is_some(), "{case}");
                    voting += 1;
                } else {
                    assert!(!is_complete, "{case}");
                    waiting += 1;
                }
            }
        }
    }
    assert!(voting > 0 && waiting > voting, "{voting} {waiting}");
}
