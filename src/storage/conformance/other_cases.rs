//! The methods beside the log and the snapshots.

use bytes::Bytes;
use futures::FutureExt as _;

use super::steps::*;
use super::{Case, Harness};
use crate::storage::StorageError;
use crate::types::LogOp;

cases![
    only_saved_acknowledgements_are_returned: "`acknowledged`",
    the_record_of_a_stop_outlasts_a_restart: "`last_stop`",
    a_new_store_has_room_and_skips_nothing: "`is_full` and `skipped`",
    freeing_space_keeps_what_a_restart_needs: "`free_space`",
];

async fn only_saved_acknowledgements_are_returned(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    expect_eq("the record of an empty store", &storage.acknowledged().await, &None)?;
    write(&*storage, vec![LogOp::Append(entries(1, 1..=2))]).await?;
    let records = [1_000, 10].map(|len| Bytes::from(vec![len as u8; len]));
    for record in &records {
        storage.save_acknowledged(record.clone()).await?;
    }
    let storage = restart(harness, storage).await;
    expect_eq("the log", &recover(&*storage).await?.log, &entries(1, 1..=2))?;
    let found = storage.acknowledged().await;
    expect_eq(
        "whether a record that was saved has outlasted the restart",
        &found.is_some_and(|it| records.contains(&it)),
        &true,
    )
}

async fn the_record_of_a_stop_outlasts_a_restart(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    let records = [50_000, 10].map(|len| Bytes::from(vec![len as u8; len]));
    for record in &records {
        match storage.save_last_stop(record.clone()).await {
            Err(StorageError::Refused(_)) => {
                return Err(Finding::Skipped(
                    "a server with state machines needs `save_last_stop` and `last_stop`",
                ));
            }
            saved => saved?,
        }
    }
    let storage = restart(harness, storage).await;
    recover(&*storage).await?;
    let is_saved = storage.last_stop().await.is_some_and(|found| records.contains(&found));
    expect_eq("whether a record that was saved has outlasted the restart", &is_saved, &true)
}

async fn a_new_store_has_room_and_skips_nothing(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    expect_eq(
        "whether it is full, and what it skips",
        &(storage.is_full(), storage.skipped().await?),
        &(false, vec![]),
    )
}

async fn freeing_space_keeps_what_a_restart_needs(harness: &dyn Harness) -> CaseResult {
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::Append(entries(1, 1..=6))]).await?;
    save(&*storage, zxid(1, 4), &snapshot_bytes(100), 64).await?;
    storage.free_space().await?;
    let found = recover(&*restart(harness, storage).await).await?;
    expect_eq("recovered state", &(found.snapshot, found.log), &(Some(zxid(1, 4)), entries(1, 5..=6)))
}
