//! Power cuts, I/O errors, lost data, and calls at the same time.

use futures::FutureExt as _;
use futures::future::try_join3;

use super::steps::*;
use super::{Case, Harness, Storage};
use crate::storage::StorageError;
use crate::types::{DiskId, DiskState, Epoch, LogOp, Membership, Recovered, Zxid};

cases![
    each_step_is_durable_when_its_write_returns: "rule 2",
    a_snapshot_is_durable_when_its_last_chunk_returns: "rule 4",
    all_calls_fail_after_a_failed_write: "rule 2",
    a_loss_is_reported_until_a_current_epoch_is_durable: "rule 7",
    a_read_sees_all_of_a_running_write_or_nothing: "rule 3",
];

/// Cuts the power under the open storage, and opens the store again.
async fn crash(harness: &dyn Harness, storage: Box<dyn Storage>) -> Result<Box<dyn Storage>, Finding> {
    let has_cut = harness.cut_power_while_open();
    let next = restart(harness, storage).await;
    has_cut
        .then_some(next)
        .ok_or(Finding::Skipped("implement `Harness::cut_power_while_open`, or missing syncs go unnoticed"))
}

async fn each_step_is_durable_when_its_write_returns(harness: &dyn Harness) -> CaseResult {
    type Shows = fn(&Recovered) -> bool;
    let membership = Membership { own_disk: Some(DiskId::new(7)), ..Membership::default() };
    let steps: [(_, Shows); 8] = [
        (vec![LogOp::AcceptedEpoch(Epoch::new(2))], |found| found.accepted_epoch == Epoch::new(2)),
        (vec![LogOp::CurrentEpoch(Epoch::new(1))], |found| found.current_epoch == Epoch::new(1)),
        (vec![LogOp::Membership(membership)], |found| found.membership.own_disk.is_some()),
        (vec![LogOp::Append(entries(1, 1..=1))], |found| found.tip() == zxid(1, 1)),
        (vec![LogOp::Append(entries(1, 2..=9))], |found| found.tip() == zxid(1, 9)),
        (vec![LogOp::TruncateAfter(zxid(1, 5))], |found| found.tip() == zxid(1, 5)),
        (vec![LogOp::Committed(zxid(1, 3)), LogOp::Append(entries(1, 6..=6))], |found| {
            (found.committed, found.tip()) == (zxid(1, 3), zxid(1, 6))
        }),
        (vec![LogOp::ResetTo(zxid(2, 4))], |found| found.snapshot == Some(zxid(2, 4))),
    ];
    let mut storage = open_and_recover(harness).await?;
    for (ops, shows) in steps {
        if let [LogOp::ResetTo(at)] = *ops {
            save(&*storage, at, &snapshot_bytes(100), 64).await?;
        }
        write(&*storage, ops.clone()).await?;
        storage = crash(harness, storage).await?;
        if !shows(&recover(&*storage).await?) {
            return Err(Finding::Wrong(format!("a power cut has lost {ops:?}; sync before `write` returns")));
        }
    }
    write(&*storage, vec![LogOp::Conflict("there are two histories".to_owned())]).await?;
    let is_kept = matches!(crash(harness, storage).await?.recover().await, Err(StorageError::Conflict(_)));
    expect_eq("whether a conflict survives a power cut", &is_kept, &true)
}

async fn a_snapshot_is_durable_when_its_last_chunk_returns(harness: &dyn Harness) -> CaseResult {
    let mut storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(1, 1..=3))]).await?;
    for (at, len) in [(zxid(1, 2), 10), (zxid(1, 3), 200)] {
        save(&*storage, at, &snapshot_bytes(len), 64).await?;
        storage = crash(harness, storage).await?;
        expect_eq("the snapshot after a power cut", &recover(&*storage).await?.snapshot, &Some(at))?;
        expect_eq("its bytes", &read_snapshot(&*storage, at, 64).await?, &snapshot_bytes(len))?;
    }
    Ok(())
}

async fn all_calls_fail_after_a_failed_write(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(1, 1..=2))]).await?;
    if !harness.set_failing(true) {
        return Err(Finding::Skipped("implement `Harness::set_failing`"));
    }
    let failed = write(&*storage, vec![LogOp::Append(entries(1, 3..=3))]).await;
    harness.set_failing(false);
    expect_eq("whether a write to a failing disk succeeds", &failed.is_ok(), &false)?;
    let later = [
        write(&*storage, vec![LogOp::AcceptedEpoch(Epoch::new(2))]).await.is_ok(),
        storage.read_log(Zxid::ZERO, 1).await.is_ok(),
        save(&*storage, zxid(1, 1), &[], 1).await.is_ok(),
    ];
    expect_eq("whether `write`, `read_log` and `save_snapshot` succeed afterwards", &later, &[false; 3])?;
    let log = recover(&*restart(harness, storage).await).await?.log;
    expect_eq("whether the earlier entries are kept", &log.starts_with(&entries(1, 1..=2)), &true)
}

async fn a_loss_is_reported_until_a_current_epoch_is_durable(harness: &dyn Harness) -> CaseResult {
    let mut storage = harness.open();
    if recover(&*storage).await?.disk_state == DiskState::Intact {
        return Err(if harness.is_volatile() {
            Finding::Skipped("the store is volatile, and reports `Intact` while it is empty")
        } else {
            Finding::Wrong(
                "the empty store reports `Intact`, but it may have been wiped, so it must report `MaybeLost`"
                    .to_owned(),
            )
        });
    }
    for op in [
        LogOp::AcceptedEpoch(Epoch::new(1)),
        LogOp::Membership(Membership::default()),
        LogOp::ResetTo(zxid(1, 4)),
        LogOp::Append(entries(1, 5..=6)),
        LogOp::CurrentEpoch(Epoch::new(1)),
    ] {
        save(&*storage, zxid(1, 4), &snapshot_bytes(10), 64).await?;
        write(&*storage, vec![op.clone()]).await?;
        storage = restart(harness, storage).await;
        let is_intact = recover(&*storage).await?.disk_state == DiskState::Intact;
        expect_eq(
            &format!("whether it is intact after {op:?}"),
            &is_intact,
            &matches!(op, LogOp::CurrentEpoch(_)),
        )?;
    }
    Ok(())
}

async fn a_read_sees_all_of_a_running_write_or_nothing(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    let storage = &*storage;
    write(storage, vec![LogOp::Append(entries(1, 1..=1)), LogOp::Append(entries(2, 1..=5))]).await?;
    for epoch in 3..13 {
        let replace = vec![LogOp::TruncateAfter(zxid(1, 1)), LogOp::Append(entries(epoch, 1..=5))];
        let read = async {
            let found = storage.read_log(zxid(1, 1), usize::MAX).await?;
            if found == entries(epoch - 1, 1..=5) {
                Ok(())
            } else {
                expect_eq("the log", &found, &entries(epoch, 1..=5))
            }
        };
        try_join3(write(storage, replace), read, save(storage, zxid(1, 1), &snapshot_bytes(100), 64)).await?;
    }
    expect_eq("the last log", &read_all(storage, zxid(1, 1)).await?, &entries(12, 1..=5))
}
