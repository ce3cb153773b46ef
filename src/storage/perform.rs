use crate::consensus::{StorageDone, StorageTask};

use super::{Storage, StorageError};

/// Carries out a task of a [`Consensus`](crate::consensus::Consensus). Without an executor, block on the result.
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
            let (zxid, offset) = (chunk.zxid, chunk.offset);
            let is_saved = match storage.save_snapshot(chunk).await {
                Ok(()) => true,
                // Only the snapshot is lost. The log is not affected.
                Err(
                    StorageError::Refused(_) | StorageError::Full { .. } | StorageError::TooManyFiles { .. },
                ) => false,
                Err(error) => return Err(error),
            };
            StorageDone::SnapshotSaved { zxid, offset, is_saved }
        }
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
