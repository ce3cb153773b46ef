//! Cases with thousands of entries. They find scans that end after one page, and keys that sort in another order than their zxids.

use futures::FutureExt as _;

use super::steps::*;
use super::{Case, Harness, Storage};
use crate::types::{Epoch, LogEntry, LogOp, Zxid};

cases![
    a_long_log_of_many_epochs_survives_a_restart: "rule 1",
    a_long_log_can_be_truncated_and_purged: "rule 2",
    the_committed_zxid_of_a_long_log_is_known_after_a_restart: "rule 6",
];

/// Epochs around the numbers at which a key gets another decimal digit, hexadecimal digit or byte. A restore starts one like the last.
const EPOCHS: [u32; 14] = [1, 2, 9, 10, 15, 16, 17, 99, 100, 255, 256, 65_535, 65_536, LAST_EPOCH];
const LAST_EPOCH: u32 = 1 << 30;

/// The epoch with most of the entries.
const LONG_EPOCH: u32 = 17;

const SHORT_EPOCH_LEN: u32 = 20;
const BATCH_LEN: usize = 1_000;

async fn a_long_log_of_many_epochs_survives_a_restart(harness: &dyn Harness) -> CaseResult {
    let (storage, log) = store_long_log(harness).await?;
    expect_log_after_restart(harness, storage, &log).await
}

async fn a_long_log_can_be_truncated_and_purged(harness: &dyn Harness) -> CaseResult {
    let (storage, mut log) = store_long_log(harness).await?;
    let snapshot = zxid(LONG_EPOCH, 1_200);
    let last = zxid(LONG_EPOCH, 2_400);
    save(&*storage, snapshot, &snapshot_bytes(10), 10).await?;
    write(&*storage, vec![LogOp::TruncateAfter(last), LogOp::PurgeUpTo(snapshot)]).await?;
    log.retain(|entry| snapshot < entry.zxid && entry.zxid <= last);
    expect_log_after_restart(harness, storage, &log).await
}

/// A server stores its commit point together with the next entries.
async fn the_committed_zxid_of_a_long_log_is_known_after_a_restart(harness: &dyn Harness) -> CaseResult {
    let (storage, _) = store_long_log(harness).await?;
    let committed = zxid(LAST_EPOCH, SHORT_EPOCH_LEN);
    let more = entries(LAST_EPOCH, SHORT_EPOCH_LEN + 1..=SHORT_EPOCH_LEN + 3);
    write(&*storage, vec![LogOp::Committed(committed), LogOp::Append(more)]).await?;
    let storage = restart(harness, storage).await;
    expect_eq("the committed zxid", &recover(&*storage).await?.committed, &committed)
}

async fn store_long_log(harness: &dyn Harness) -> Result<(Box<dyn Storage>, Vec<LogEntry>), Finding> {
    let of_epoch = |epoch| entries(epoch, 1..=if epoch == LONG_EPOCH { 4_200 } else { SHORT_EPOCH_LEN });
    let log: Vec<_> = EPOCHS.into_iter().flat_map(of_epoch).collect();
    let storage = open_and_recover(harness).await?;
    write(&*storage, vec![LogOp::AcceptedEpoch(Epoch::new(LAST_EPOCH))]).await?;
    for batch in log.chunks(BATCH_LEN) {
        write(&*storage, vec![LogOp::Append(batch.to_vec())]).await?;
    }
    Ok((storage, log))
}

/// Expects that `log` is the log after the snapshot, both in the recovered state and for `read_log`.
async fn expect_log_after_restart(
    harness: &dyn Harness,
    storage: Box<dyn Storage>,
    log: &[LogEntry],
) -> CaseResult {
    let storage = restart(harness, storage).await;
    let found = recover(&*storage).await?;
    let omitted = log.partition_point(|entry| entry.zxid <= found.prev_log_zxid());
    expect_entries("the recovered log", &found.log, log.get(omitted..).unwrap_or_default())?;

    let mut read: Vec<LogEntry> = Vec::new();
    while read.len() <= log.len() {
        let after = read.last().map(|entry| entry.zxid).or(found.snapshot).unwrap_or(Zxid::ZERO);
        match storage.read_log(after, 1 << 20).await? {
            more if more.is_empty() => break,
            more => read.extend(more),
        }
    }
    expect_entries("the log that `read_log` returns", &read, log)
}

/// Compares two logs, and names only their first difference.
fn expect_entries(what: &str, found: &[LogEntry], expected: &[LogEntry]) -> CaseResult {
    let same = found.iter().zip(expected).take_while(|(found, expected)| found == expected).count();
    expect_eq(
        &format!("{what}, after {same} of {} entries", expected.len()),
        &found.get(same),
        &expected.get(same),
    )
}
