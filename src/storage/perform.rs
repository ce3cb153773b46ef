use crate::consensus::{StorageDone, StorageTask};

use super::{Storage, StorageError};

/// Carries out a task of a [`Consensus`](crate::consensus::Consensus) or a [`Peer`](crate::peer::Peer). Without an executor, block on the result.
///
/// # Errors
///
/// Returns an error if the storage has failed. The server must then stop.
pub async fn perform(storage: &dyn Storage, task: StorageTask) -> Result<StorageDone, StorageError> {
    Ok(match task {
        StorageTask::Write { id, batch } => {
            storage.write(batch).await?;
            StorageDone::Written(id)
        }
        StorageTask::ReadLog { after, limit } => {
            let entries = none_if_not_found(storage.read_log(after, limit).await)?.unwrap_or_default();
            StorageDone::LogRead { after, entries }
        }
        StorageTask::ReadSnapshot { learner, zxid, offset, limit } => {
            let chunk = none_if_not_found(storage.read_snapshot(zxid, offset, limit).await)?;
            StorageDone::SnapshotRead { learner, chunk }
        }
        StorageTask::SaveSnapshot(chunk) => {
            let zxid = chunk.zxid;
            let offset = chunk.offset;
            let cause = match storage.save_snapshot(chunk).await {
                Ok(()) => None,
                // Only the snapshot is lost. The log is not affected, so the server needs no restart.
                Err(StorageError::Full { operation }) => {
                    Some(format!("{operation}: the disk is full; free some space"))
                }
                Err(error @ (StorageError::Refused(_) | StorageError::TooManyFiles { .. })) => {
                    Some(error.to_string())
                }
                Err(error) => return Err(error),
            };
            if let Some(cause) = &cause {
                tracing::warn!(%zxid, "a snapshot could not be saved: {cause}");
            }
            StorageDone::SnapshotSaved { zxid, offset, is_saved: cause.is_none() }
        }
        StorageTask::ReadRecords => StorageDone::RecordsRead {
            acknowledged: storage.acknowledged().await,
            last_stop: storage.last_stop().await,
            location: storage.location(),
        },
        StorageTask::SaveAcknowledged(record) => {
            if let Err(error) = storage.save_acknowledged(record).await {
                // If the disk has failed or is full, the next write to the log reports it.
                tracing::debug!(%error, "the record of acknowledgements could not be saved");
            }
            StorageDone::AcknowledgedSaved
        }
        StorageTask::SaveLastStop(record) => StorageDone::LastStopSaved(
            storage.save_last_stop(record).await.map_err(|error| error.to_string()),
        ),
    })
}

/// Returns `None` if a read failed because the data no longer exists or cannot be opened now. Such errors must not stop
/// the server.
fn none_if_not_found<T>(read: Result<T, StorageError>) -> Result<Option<T>, StorageError> {
    match read {
        Ok(found) => Ok(Some(found)),
        Err(StorageError::NotFound(_) | StorageError::TooManyFiles { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}
