use bytes::Bytes;
use futures::FutureExt as _;

use super::steps::*;
use super::{Case, Harness};
use crate::types::{Epoch, LogOp, SnapshotChunk, Zxid};

cases![
    a_saved_snapshot_is_recovered_with_the_entries_after_it: "rule 4",
    an_unfinished_snapshot_is_not_recovered: "rule 4",
    a_chunk_that_does_not_continue_the_snapshot_is_refused: "rule 4",
    a_new_snapshot_replaces_the_unfinished_one: "rule 4",
    a_snapshot_can_be_read_from_any_offset: "`read_snapshot`",
    a_snapshot_of_another_history_is_dropped_at_a_restart: "rule 5",
    a_truncation_removes_later_snapshots: "rule 5",
    a_truncation_drops_a_later_unfinished_snapshot: "rule 5",
    a_reset_makes_the_snapshot_the_start_of_the_history: "rule 5",
    a_reset_removes_later_entries_and_the_unfinished_snapshot: "rule 5",
    a_snapshot_stays_while_it_is_saved_again: "rule 4",
    a_reset_without_a_saved_snapshot_is_refused: "the valid steps",
    a_purge_keeps_what_recovery_needs: "the valid steps",
    a_purge_without_a_snapshot_does_nothing: "the valid steps",
    a_truncation_before_the_oldest_snapshot_is_refused: "the valid steps",
];

async fn a_saved_snapshot_is_recovered_with_the_entries_after_it(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::AcceptedEpoch(Epoch::new(1)), LogOp::Append(entries(1, 1..=6))]).await?;
    save(&*storage, zxid(1, 4), &snapshot_bytes(1000), 300).await?;
    write(&*storage, vec![LogOp::Append(entries(1, 7..=7))]).await?;
    let storage = restart(harness, storage).await;
    let found = recover(&*storage).await?;
    expect_eq(
        "recovered state",
        &stored_state(&found),
        &StoredState { accepted: 1, current: 0, snapshot: Some(zxid(1, 4)), log: entries(1, 5..=7) },
    )?;
    if found.log_start > zxid(1, 4) {
        return Err(Finding::Wrong(format!("the log starts at {}, after the snapshot", found.log_start)));
    }
    expect_eq("the snapshot", &read_snapshot(&*storage, zxid(1, 4), 128).await?, &snapshot_bytes(1000))?;
    save(&*storage, zxid(1, 7), &snapshot_bytes(0), 300).await?;
    let storage = restart(harness, storage).await;
    let found = recover(&*storage).await?;
    expect_eq("the newer snapshot", &(found.snapshot, found.log), &(Some(zxid(1, 7)), vec![]))?;
    expect_eq("the empty snapshot", &read_snapshot(&*storage, zxid(1, 7), 128).await?, &snapshot_bytes(0))
}

async fn an_unfinished_snapshot_is_not_recovered(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(1, 1..=6))]).await?;
    storage.save_snapshot(snapshot_chunk(zxid(1, 5), 0, &snapshot_bytes(100), false)).await?;
    storage.save_snapshot(snapshot_chunk(zxid(1, 5), 100, &snapshot_bytes(100), false)).await?;
    expect_not_found(storage.read_snapshot(zxid(1, 5), 0, 10).await)?;
    expect_refused(&*storage, vec![LogOp::ResetTo(zxid(1, 5))]).await?;
    let storage = restart(harness, storage).await;
    let found = recover(&*storage).await?;
    expect_eq("recovered state", &(found.snapshot, found.log), &(None, entries(1, 1..=6)))?;
    expect_chunk_refused(
        storage.save_snapshot(snapshot_chunk(zxid(1, 5), 200, &snapshot_bytes(100), true)).await,
    )
}

async fn a_chunk_that_does_not_continue_the_snapshot_is_refused(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(1, 1..=6))]).await?;
    storage.save_snapshot(snapshot_chunk(zxid(1, 5), 0, &snapshot_bytes(100), false)).await?;
    for wrong in [
        snapshot_chunk(zxid(1, 5), 99, &snapshot_bytes(10), true),
        snapshot_chunk(zxid(1, 5), 101, &snapshot_bytes(10), true),
        snapshot_chunk(zxid(1, 6), 100, &snapshot_bytes(10), true),
    ] {
        expect_chunk_refused(storage.save_snapshot(wrong).await)?;
    }
    storage.save_snapshot(snapshot_chunk(zxid(1, 5), 100, &snapshot_bytes(10), true)).await?;
    let whole = [snapshot_bytes(100), snapshot_bytes(10)].concat();
    expect_eq("the snapshot", &read_snapshot(&*storage, zxid(1, 5), 64).await?, &whole)
}

async fn a_new_snapshot_replaces_the_unfinished_one(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(1, 1..=6))]).await?;
    storage.save_snapshot(snapshot_chunk(zxid(1, 5), 0, &snapshot_bytes(100), false)).await?;
    save(&*storage, zxid(1, 6), &snapshot_bytes(500), 200).await?;
    expect_chunk_refused(
        storage.save_snapshot(snapshot_chunk(zxid(1, 5), 100, &snapshot_bytes(10), true)).await,
    )?;
    save(&*storage, zxid(1, 6), &snapshot_bytes(70), 30).await?;
    expect_eq(
        "the snapshot saved twice",
        &read_snapshot(&*storage, zxid(1, 6), 64).await?,
        &snapshot_bytes(70),
    )?;
    let storage = restart(harness, storage).await;
    expect_eq("the snapshot found", &recover(&*storage).await?.snapshot, &Some(zxid(1, 6)))?;
    expect_eq(
        "the snapshot after a restart",
        &read_snapshot(&*storage, zxid(1, 6), 64).await?,
        &snapshot_bytes(70),
    )
}

async fn a_snapshot_can_be_read_from_any_offset(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(1, 1..=2))]).await?;
    let whole = snapshot_bytes(200_000);
    save(&*storage, zxid(1, 2), &whole, 70_001).await?;
    for (offset, limit) in
        [(0usize, 1usize), (0, 200_000), (0, usize::MAX), (65_535, 3), (199_999, 5), (131_072, 65_536)]
    {
        let chunk = storage.read_snapshot(zxid(1, 2), offset as u64, limit).await?;
        let end = whole.len().min(offset.saturating_add(limit));
        let expected = SnapshotChunk {
            zxid: zxid(1, 2),
            offset: offset as u64,
            bytes: Bytes::copy_from_slice(whole.get(offset..end).unwrap_or_default()),
            last: end == whole.len(),
        };
        expect_eq(
            "a chunk",
            &(chunk == expected, chunk.bytes.len(), chunk.last),
            &(true, end - offset, expected.last),
        )?;
    }
    let end = storage.read_snapshot(zxid(1, 2), 200_000, 9).await?;
    expect_eq("the chunk at the end", &(end.bytes.len(), end.last), &(0, true))?;
    expect_not_found(storage.read_snapshot(zxid(1, 2), 200_001, 9).await)
}

async fn a_snapshot_of_another_history_is_dropped_at_a_restart(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(3, 1..=7))]).await?;
    save(&*storage, zxid(5, 10), &snapshot_bytes(900), 400).await?;
    expect_eq(
        "the snapshot before the restart",
        &read_snapshot(&*storage, zxid(5, 10), 64).await?,
        &snapshot_bytes(900),
    )?;
    let storage = restart(harness, storage).await;
    let found = recover(&*storage).await?;
    expect_eq("recovered state", &(found.snapshot, found.log), &(None, entries(3, 1..=7)))?;
    expect_not_found(storage.read_snapshot(zxid(5, 10), 0, 10).await)
}

async fn a_truncation_removes_later_snapshots(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(7, 1..=4))]).await?;
    save(&*storage, zxid(7, 2), &snapshot_bytes(20), 64).await?;
    save(&*storage, zxid(7, 4), &snapshot_bytes(40), 64).await?;
    write(&*storage, vec![LogOp::TruncateAfter(zxid(7, 3))]).await?;
    expect_not_found(storage.read_snapshot(zxid(7, 4), 0, 10).await)?;
    // Append a different entry at the zxid of the removed snapshot. Recovery must not use that snapshot.
    write(&*storage, vec![LogOp::Append(vec![filled_entry(7, 4, 10, 0xEE)])]).await?;
    let storage = restart(harness, storage).await;
    let found = recover(&*storage).await?;
    expect_eq("the snapshot", &found.snapshot, &Some(zxid(7, 2)))?;
    expect_eq("the log", &found.log, &vec![entry(7, 3), filled_entry(7, 4, 10, 0xEE)])
}

async fn a_truncation_drops_a_later_unfinished_snapshot(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(7, 1..=4))]).await?;
    storage.save_snapshot(snapshot_chunk(zxid(7, 4), 0, &snapshot_bytes(100), false)).await?;
    write(&*storage, vec![LogOp::TruncateAfter(zxid(7, 3))]).await?;
    expect_chunk_refused(
        storage.save_snapshot(snapshot_chunk(zxid(7, 4), 100, &snapshot_bytes(10), true)).await,
    )?;
    storage.save_snapshot(snapshot_chunk(zxid(7, 2), 0, &snapshot_bytes(100), false)).await?;
    write(&*storage, vec![LogOp::TruncateAfter(zxid(7, 2))]).await?;
    storage.save_snapshot(snapshot_chunk(zxid(7, 2), 100, &snapshot_bytes(10), true)).await?;
    let storage = restart(harness, storage).await;
    expect_eq("the snapshot", &recover(&*storage).await?.snapshot, &Some(zxid(7, 2)))
}

async fn a_reset_makes_the_snapshot_the_start_of_the_history(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::AcceptedEpoch(Epoch::new(3)), LogOp::Append(entries(3, 1..=7))]).await?;
    save(&*storage, zxid(3, 4), &snapshot_bytes(40), 64).await?;
    save(&*storage, zxid(5, 10), &snapshot_bytes(900), 400).await?;
    write(
        &*storage,
        vec![
            LogOp::AcceptedEpoch(Epoch::new(6)),
            LogOp::ResetTo(zxid(5, 10)),
            LogOp::Append(entries(5, 11..=12)),
            LogOp::CurrentEpoch(Epoch::new(6)),
        ],
    )
    .await?;
    expect_not_found(storage.read_log(zxid(3, 7), 1000).await)?;
    expect_not_found(storage.read_snapshot(zxid(3, 4), 0, 10).await)?;
    expect_eq("the log", &read_all(&*storage, zxid(5, 10)).await?, &entries(5, 11..=12))?;
    let storage = restart(harness, storage).await;
    let found = recover(&*storage).await?;
    expect_eq(
        "recovered state",
        &stored_state(&found),
        &StoredState { accepted: 6, current: 6, snapshot: Some(zxid(5, 10)), log: entries(5, 11..=12) },
    )?;
    expect_eq("the start of the log", &found.log_start, &zxid(5, 10))?;
    expect_eq("the snapshot", &read_snapshot(&*storage, zxid(5, 10), 64).await?, &snapshot_bytes(900))?;
    write(&*storage, vec![LogOp::TruncateAfter(zxid(5, 10)), LogOp::Append(entries(6, 1..=1))]).await?;
    let storage = restart(harness, storage).await;
    expect_eq("the log after the reset", &recover(&*storage).await?.log, &entries(6, 1..=1))
}

async fn a_reset_removes_later_entries_and_the_unfinished_snapshot(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(3, 1..=7))]).await?;
    save(&*storage, zxid(2, 9), &snapshot_bytes(40), 64).await?;
    storage.save_snapshot(snapshot_chunk(zxid(3, 5), 0, &snapshot_bytes(10), false)).await?;
    write(&*storage, vec![LogOp::BackUpAfter(Zxid::ZERO), LogOp::ResetTo(zxid(2, 9))]).await?;
    expect_chunk_refused(storage.save_snapshot(snapshot_chunk(zxid(3, 5), 10, &[], true)).await)?;
    expect_eq("the log", &read_all(&*storage, zxid(2, 9)).await?, &vec![])?;
    expect_eq("the end of the log", &recover(&*restart(harness, storage).await).await?.tip(), &zxid(2, 9))
}

async fn a_snapshot_stays_while_it_is_saved_again(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    save(&*storage, zxid(2, 9), &snapshot_bytes(90), 64).await?;
    write(&*storage, vec![LogOp::ResetTo(zxid(2, 9))]).await?;
    storage.save_snapshot(snapshot_chunk(zxid(2, 9), 0, &[7; 10], false)).await?;
    let storage = restart(harness, storage).await;
    recover(&*storage).await?;
    expect_eq("the snapshot", &read_snapshot(&*storage, zxid(2, 9), 64).await?, &snapshot_bytes(90))
}

async fn a_reset_without_a_saved_snapshot_is_refused(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(1, 1..=3))]).await?;
    save(&*storage, zxid(1, 2), &snapshot_bytes(10), 64).await?;
    expect_refused(&*storage, vec![LogOp::ResetTo(zxid(1, 3))]).await?;
    expect_refused(&*storage, vec![LogOp::ResetTo(zxid(1, 2)), LogOp::ResetTo(zxid(1, 1))]).await?;
    expect_eq("the log", &read_all(&*storage, Zxid::ZERO).await?, &entries(1, 1..=3))?;
    let storage = restart(harness, storage).await;
    let found = recover(&*storage).await?;
    expect_eq("recovered state", &(found.snapshot, found.log), &(Some(zxid(1, 2)), entries(1, 3..=3)))
}

async fn a_purge_keeps_what_recovery_needs(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    for at in 1..=9 {
        write(&*storage, vec![LogOp::Append(vec![entry(1, at)])]).await?;
        if at % 3 == 0 {
            save(&*storage, zxid(1, at), &snapshot_bytes(at as usize * 10), 64).await?;
        }
    }
    write(&*storage, vec![LogOp::PurgeUpTo(zxid(1, 8))]).await?;
    expect_eq("the log after the purged part", &read_all(&*storage, zxid(1, 8)).await?, &entries(1, 9..=9))?;
    expect_eq(
        "the entries after the kept snapshot",
        &read_all(&*storage, zxid(1, 6)).await?,
        &entries(1, 7..=9),
    )?;
    expect_eq("the kept snapshot", &read_snapshot(&*storage, zxid(1, 6), 64).await?, &snapshot_bytes(60))?;
    let storage = restart(harness, storage).await;
    let found = recover(&*storage).await?;
    expect_eq("the newest snapshot", &found.snapshot, &Some(zxid(1, 9)))?;
    if found.log_start > zxid(1, 6) {
        return Err(Finding::Wrong(format!(
            "the log starts at {}, after the snapshot of 1.6",
            found.log_start
        )));
    }
    write(&*storage, vec![LogOp::TruncateAfter(zxid(1, 7)), LogOp::Append(entries(2, 1..=1))]).await?;
    let storage = restart(harness, storage).await;
    let found = recover(&*storage).await?;
    let log = [entries(1, 7..=7), entries(2, 1..=1)].concat();
    expect_eq(
        "after truncating below the newest snapshot",
        &(found.snapshot, found.log),
        &(Some(zxid(1, 6)), log),
    )
}

async fn a_purge_without_a_snapshot_does_nothing(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(1, 1..=5)), LogOp::PurgeUpTo(zxid(1, 4))]).await?;
    save(&*storage, zxid(1, 5), &snapshot_bytes(5), 64).await?;
    write(&*storage, vec![LogOp::PurgeUpTo(zxid(1, 4))]).await?;
    expect_eq("the log", &read_all(&*storage, Zxid::ZERO).await?, &entries(1, 1..=5))?;
    let storage = restart(harness, storage).await;
    let found = recover(&*storage).await?;
    expect_eq("recovered state", &(found.snapshot, found.log_start), &(Some(zxid(1, 5)), Zxid::ZERO))
}

async fn a_truncation_before_the_oldest_snapshot_is_refused(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(4, 1..=3))]).await?;
    save(&*storage, zxid(5, 10), &snapshot_bytes(9), 400).await?;
    write(&*storage, vec![LogOp::ResetTo(zxid(5, 10)), LogOp::Append(entries(5, 11..=12))]).await?;
    for at in [Zxid::ZERO, zxid(4, 3), zxid(5, 9)] {
        expect_refused(&*storage, vec![LogOp::TruncateAfter(at)]).await?;
    }
    let storage = restart(harness, storage).await;
    expect_eq("the log", &recover(&*storage).await?.log, &entries(5, 11..=12))
}
