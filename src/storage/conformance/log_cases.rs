use futures::FutureExt as _;

use super::steps::*;
use super::{Case, Harness, Storage};
use crate::storage::StorageError;
use crate::types::{
    DiskId, DiskRecord, DiskState, EnsembleId, Epoch, LogEntry, LogOp, Membership, ServerId, Voter,
    VoterList, Zxid,
};
use crate::zab::MAX_PAYLOAD_LEN;

cases![
    an_empty_store_recovers_empty: "rule 1",
    written_data_survives_a_restart: "rule 2",
    the_steps_of_one_batch_take_effect_in_order: "rule 2",
    an_append_that_leaves_a_gap_is_refused: "the valid steps",
    a_refused_batch_changes_nothing: "rule 2",
    epochs_never_go_back: "the valid steps",
    the_current_epoch_is_at_most_the_accepted_one: "the valid steps",
    the_membership_survives_a_restart: "rule 2",
    a_voter_list_that_is_too_long_is_refused: "the valid steps",
    truncation_works_at_every_boundary: "rule 2",
    truncation_to_a_position_outside_the_log_is_refused: "the valid steps",
    committed_entries_are_known_after_a_restart_and_cannot_be_removed: "rule 6",
    a_storage_with_a_conflict_cannot_be_recovered: "rule 6",
    entries_appended_after_a_truncation_survive_a_restart: "rule 2",
    a_new_epoch_after_a_truncation_survives_a_restart: "rule 2",
    the_whole_log_can_be_truncated: "rule 2",
    the_log_can_be_read_from_any_position_within_the_limit: "`read_log`",
    missing_data_is_reported_as_not_found: "`read_log`",
    large_and_empty_payloads_are_read_back_unchanged: "the valid steps",
];

async fn an_empty_store_recovers_empty(harness: &dyn Harness) -> CaseResult {
    let storage = harness.open();
    let found = recover(&*storage).await?;
    expect_eq(
        "recovered state",
        &stored_state(&found),
        &StoredState { accepted: 0, current: 0, snapshot: None, log: vec![] },
    )?;
    expect_eq("the start of the log", &found.log_start, &Zxid::ZERO)?;
    expect_eq("the log", &read_all(&*storage, Zxid::ZERO).await?, &vec![])
}

async fn written_data_survives_a_restart(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::AcceptedEpoch(Epoch::new(1))]).await?;
    write(&*storage, vec![LogOp::CurrentEpoch(Epoch::new(1))]).await?;
    for counter in 1..=5 {
        write(&*storage, vec![LogOp::Append(vec![entry(1, counter)])]).await?;
    }
    let storage = restart(harness, storage).await;
    let found = recover(&*storage).await?;
    expect_eq(
        "recovered state",
        &stored_state(&found),
        &StoredState { accepted: 1, current: 1, snapshot: None, log: entries(1, 1..=5) },
    )?;
    expect_eq("whether data was lost", &found.disk_state, &DiskState::Intact)?;
    write(&*storage, vec![LogOp::Append(entries(1, 6..=7))]).await?;
    let storage = restart(harness, storage).await;
    expect_eq("the log after a second start", &recover(&*storage).await?.log, &entries(1, 1..=7))
}

async fn the_steps_of_one_batch_take_effect_in_order(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(
        &*storage,
        vec![
            LogOp::AcceptedEpoch(Epoch::new(1)),
            LogOp::Append(entries(1, 1..=4)),
            LogOp::TruncateAfter(zxid(1, 2)),
            LogOp::AcceptedEpoch(Epoch::new(3)),
            LogOp::Append(entries(3, 1..=2)),
            LogOp::TruncateAfter(zxid(3, 1)),
            LogOp::Append(entries(3, 2..=3)),
            LogOp::CurrentEpoch(Epoch::new(3)),
        ],
    )
    .await?;
    let log = [entries(1, 1..=2), entries(3, 1..=3)].concat();
    expect_eq("the log", &read_all(&*storage, Zxid::ZERO).await?, &log)?;
    let storage = restart(harness, storage).await;
    expect_eq(
        "recovered state",
        &stored_state(&recover(&*storage).await?),
        &StoredState { accepted: 3, current: 3, snapshot: None, log },
    )
}

async fn an_append_that_leaves_a_gap_is_refused(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    expect_refused(&*storage, vec![LogOp::Append(entries(1, 2..=2))]).await?;
    write(&*storage, vec![LogOp::Append(entries(1, 1..=3))]).await?;
    for wrong in [entry(1, 3), entry(1, 5), entry(2, 2), entry(0, 4)] {
        expect_refused(&*storage, vec![LogOp::Append(vec![wrong])]).await?;
    }
    expect_refused(&*storage, vec![LogOp::Append(vec![entry(1, 4), entry(1, 6)])]).await?;
    expect_eq("the log", &read_all(&*storage, Zxid::ZERO).await?, &entries(1, 1..=3))?;
    let storage = restart(harness, storage).await;
    expect_eq("the log after a restart", &recover(&*storage).await?.log, &entries(1, 1..=3))
}

async fn a_refused_batch_changes_nothing(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::AcceptedEpoch(Epoch::new(1)), LogOp::Append(entries(1, 1..=3))]).await?;
    expect_refused(
        &*storage,
        vec![
            LogOp::AcceptedEpoch(Epoch::new(2)),
            LogOp::TruncateAfter(zxid(1, 1)),
            LogOp::Append(entries(1, 7..=7)),
        ],
    )
    .await?;
    write(&*storage, vec![LogOp::Append(entries(1, 4..=4))]).await?;
    let storage = restart(harness, storage).await;
    expect_eq(
        "recovered state",
        &stored_state(&recover(&*storage).await?),
        &StoredState { accepted: 1, current: 0, snapshot: None, log: entries(1, 1..=4) },
    )
}

async fn epochs_never_go_back(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::AcceptedEpoch(Epoch::new(5)), LogOp::CurrentEpoch(Epoch::new(4))]).await?;
    expect_refused(&*storage, vec![LogOp::AcceptedEpoch(Epoch::new(4))]).await?;
    expect_refused(&*storage, vec![LogOp::CurrentEpoch(Epoch::new(3))]).await?;
    write(&*storage, vec![LogOp::AcceptedEpoch(Epoch::new(5)), LogOp::CurrentEpoch(Epoch::new(4))]).await?;
    let storage = restart(harness, storage).await;
    let found = recover(&*storage).await?;
    expect_eq("the epochs", &(found.accepted_epoch.number(), found.current_epoch.number()), &(5, 4))
}

async fn the_current_epoch_is_at_most_the_accepted_one(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    expect_refused(&*storage, vec![LogOp::CurrentEpoch(Epoch::new(1))]).await?;
    let storage = restart(harness, storage).await;
    expect_eq("the current epoch", &recover(&*storage).await?.current_epoch.number(), &0)
}

async fn the_membership_survives_a_restart(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    expect_eq(
        "the membership of an empty store",
        &recovered_membership(harness, storage).await?,
        &Membership::default(),
    )?;
    for previous in [Some(VoterList::default()), Some(voters(VoterList::MAX_LEN)), None] {
        let membership = Membership {
            ensemble: Some(EnsembleId::new(7)),
            voters: voters(VoterList::MAX_LEN),
            previous,
            disks: [(ServerId::new(1), DiskRecord { disk: DiskId::new(u64::MAX), since: Epoch::new(1) })]
                .into(),
            own_disk: Some(DiskId::new(u64::MAX)),
        };
        let storage = open_and_recover(harness).await?;
        write(&*storage, vec![LogOp::AcceptedEpoch(Epoch::new(1)), LogOp::Membership(membership.clone())])
            .await?;
        write(&*storage, vec![LogOp::Append(entries(1, 1..=1)), LogOp::TruncateAfter(Zxid::ZERO)]).await?;
        expect_eq("the membership", &recovered_membership(harness, storage).await?, &membership)?;
    }
    Ok(())
}

async fn a_voter_list_that_is_too_long_is_refused(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    let long = voters(VoterList::MAX_LEN + 1);
    let membership = Membership { voters: long.clone(), ..Membership::default() };
    expect_refused(&*storage, vec![LogOp::Membership(membership)]).await?;
    let membership = Membership { previous: Some(long), ..Membership::default() };
    expect_refused(&*storage, vec![LogOp::Membership(membership)]).await
}

async fn truncation_works_at_every_boundary(harness: &dyn Harness) -> CaseResult {
    let full = [entries(1, 1..=5), entries(2, 1..=5)].concat();
    let mut storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(full.clone())]).await?;
    for kept in (0..full.len()).rev() {
        let at = kept.checked_sub(1).and_then(|last| full.get(last)).map_or(Zxid::ZERO, |entry| entry.zxid);
        write(&*storage, vec![LogOp::TruncateAfter(at)]).await?;
        let rest: Vec<LogEntry> = full.iter().take(kept).cloned().collect();
        expect_eq("the log", &read_all(&*storage, Zxid::ZERO).await?, &rest)?;
        storage = restart(harness, storage).await;
        expect_eq("the log after a restart", &recover(&*storage).await?.log, &rest)?;
        let tail: Vec<LogEntry> = full.iter().skip(kept).cloned().collect();
        write(&*storage, vec![LogOp::Append(tail)]).await?;
        storage = restart(harness, storage).await;
        expect_eq("the log after appending the rest again", &recover(&*storage).await?.log, &full)?;
        write(&*storage, vec![LogOp::TruncateAfter(at)]).await?;
    }
    Ok(())
}

async fn truncation_to_a_position_outside_the_log_is_refused(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    let log = [entries(2, 1..=3), entries(5, 1..=3)].concat();
    write(&*storage, vec![LogOp::Append(log.clone())]).await?;
    for at in [zxid(1, 1), zxid(2, 0), zxid(2, 4), zxid(3, 1), zxid(5, 0), zxid(5, 4), zxid(6, 1), Zxid::MAX]
    {
        expect_refused(&*storage, vec![LogOp::TruncateAfter(at)]).await?;
    }
    expect_eq("the log", &read_all(&*storage, Zxid::ZERO).await?, &log)?;
    let storage = restart(harness, storage).await;
    expect_eq("the log after a restart", &recover(&*storage).await?.log, &log)
}

async fn entries_appended_after_a_truncation_survive_a_restart(harness: &dyn Harness) -> CaseResult {
    for kept in 0..=6u32 {
        let storage = open_and_recover(harness).await?;
        let tip = read_tip(&*storage).await?;
        if tip != Zxid::ZERO {
            write(&*storage, vec![LogOp::TruncateAfter(Zxid::ZERO)]).await?;
        }
        write(&*storage, vec![LogOp::Append(entries(1, 1..=6))]).await?;
        write(&*storage, vec![LogOp::TruncateAfter(zxid_or_zero(1, kept))]).await?;
        // Different payloads than before, so that an old record cannot be mistaken for a new one.
        let fresh: Vec<LogEntry> =
            (kept + 1..=kept + 3).map(|counter| filled_entry(1, counter, 300, 0xEE)).collect();
        write(&*storage, vec![LogOp::Append(fresh.clone())]).await?;
        let log = [entries(1, 1..=kept), fresh].concat();
        expect_eq("the log", &read_all(&*storage, Zxid::ZERO).await?, &log)?;
        let storage = restart(harness, storage).await;
        expect_eq("the log after a restart", &recover(&*storage).await?.log, &log)?;
        drop(storage);
    }
    Ok(())
}

async fn a_new_epoch_after_a_truncation_survives_a_restart(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(7, 1..=4))]).await?;
    write(&*storage, vec![LogOp::TruncateAfter(zxid(7, 3)), LogOp::Append(entries(8, 1..=1))]).await?;
    let storage = restart(harness, storage).await;
    let log = [entries(7, 1..=3), entries(8, 1..=1)].concat();
    expect_eq("the log after a restart", &recover(&*storage).await?.log, &log)
}

async fn the_whole_log_can_be_truncated(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(1, 1..=4)), LogOp::TruncateAfter(Zxid::ZERO)]).await?;
    let storage = restart(harness, storage).await;
    expect_eq("the log", &recover(&*storage).await?.log, &vec![])?;
    write(&*storage, vec![LogOp::Append(entries(2, 1..=2))]).await?;
    let storage = restart(harness, storage).await;
    expect_eq("the new log", &recover(&*storage).await?.log, &entries(2, 1..=2))
}

async fn the_log_can_be_read_from_any_position_within_the_limit(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    let log: Vec<LogEntry> = (1..=20).map(|counter| filled_entry(1, counter, 10, counter as u8)).collect();
    write(&*storage, vec![LogOp::Append(log.clone())]).await?;
    for skip in 0..=20usize {
        for limit in [0, 1, 9, 10, 11, 19, 20, 25, 100, usize::MAX] {
            let found = storage.read_log(zxid_or_zero(1, skip as u32), limit).await?;
            // A storage may count its own bytes towards the limit, as one does that encrypts.
            let most = (20 - skip).min((limit / 10).max(1));
            let count = if limit == usize::MAX { most } else { found.len().max(1).min(most) };
            let expected: Vec<LogEntry> = log.iter().skip(skip).take(count).cloned().collect();
            expect_eq("the entries", &found, &expected)?;
        }
    }
    Ok(())
}

async fn missing_data_is_reported_as_not_found(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(2, 1..=3))]).await?;
    for after in [zxid(1, 1), zxid(2, 4), zxid(3, 1), Zxid::MAX] {
        expect_not_found(storage.read_log(after, 100).await)?;
    }
    expect_not_found(storage.read_snapshot(zxid(2, 3), 0, 100).await)?;
    write(&*storage, vec![LogOp::Append(entries(2, 4..=4))]).await
}

async fn large_and_empty_payloads_are_read_back_unchanged(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    let log: Vec<LogEntry> = [0, 1, 511, 512, 513, 4096, 100_000, 1 << 20, MAX_PAYLOAD_LEN, 0]
        .into_iter()
        .zip(1..)
        .map(|(len, counter)| filled_entry(1, counter, len, counter as u8))
        .collect();
    for entry in &log {
        write(&*storage, vec![LogOp::Append(vec![entry.clone()])]).await?;
    }
    let matches = read_all(&*storage, Zxid::ZERO).await? == log;
    expect_eq("whether the payloads match", &matches, &true)?;
    let storage = restart(harness, storage).await;
    let matches = recover(&*storage).await?.log == log;
    expect_eq("whether the payloads match after a restart", &matches, &true)
}

fn voters(count: usize) -> VoterList {
    let voter = |number| Voter { server: ServerId::new(number), weight: u32::MAX, group: u32::MAX };
    (1..=count as u64).map(voter).collect()
}

async fn recovered_membership(
    harness: &dyn Harness,
    storage: Box<dyn Storage>,
) -> Result<Membership, Finding> {
    Ok(recover(&*restart(harness, storage).await).await?.membership)
}

async fn committed_entries_are_known_after_a_restart_and_cannot_be_removed(
    harness: &dyn Harness,
) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(1, 1..=3))]).await?;
    write(&*storage, vec![LogOp::Committed(zxid(1, 2)), LogOp::Append(entries(1, 4..=5))]).await?;
    expect_refused(&*storage, vec![LogOp::TruncateAfter(zxid(1, 1))]).await?;
    let storage = restart(harness, storage).await;
    expect_eq("the committed zxid", &recover(&*storage).await?.committed, &zxid(1, 2))?;
    expect_refused(&*storage, vec![LogOp::TruncateAfter(zxid(1, 1))]).await?;
    write(&*storage, vec![LogOp::TruncateAfter(zxid(1, 2))]).await?;
    write(&*storage, vec![LogOp::Append(entries(2, 1..=1)), LogOp::Committed(zxid(2, 1))]).await?;
    let storage = restart(harness, storage).await;
    expect_eq("the new committed zxid", &recover(&*storage).await?.committed, &zxid(2, 1))
}

async fn a_storage_with_a_conflict_cannot_be_recovered(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(1, 1..=3))]).await?;
    write(&*storage, vec![LogOp::Conflict("there are two histories".to_owned())]).await?;
    let storage = restart(harness, storage).await;
    match storage.recover().await {
        Err(StorageError::Conflict(what)) if what.contains("there are two histories") => Ok(()),
        found => Err(Finding::Wrong(format!("expected the conflict, but the result was {found:?}"))),
    }
}
