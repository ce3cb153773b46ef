//! Prepares the storage of a replica that has just got its id. A founder's first data is none, or that of a backup.

use std::sync::Arc;
use std::time::Duration;

use super::autopilot::{AssignedId, to_ensemble};
use crate::backup::{self, BackupError, DiskThread, FoundingOptions};
use crate::node::EmbedError;
use crate::platform::{Platform, off_the_runtime};
use crate::server::builder::setup::Store;
use crate::server::{ServerBuilder, StartError};
use crate::storage::fs::FileSystem;
use crate::storage::{FileStorage, Storage, StorageError};
use crate::types::{DiskId, DiskState, Epoch, LogOp, Membership, SeededRng, WriteBatch};

/// Fails unless the host's storage for these new ids is empty, and knows that it may have lost data.
pub(super) async fn check_own_storage(identity: &AssignedId, store: &Store) -> Result<(), StartError> {
    let Some(storage) = store.open_custom(identity.cluster, identity.server).await? else { return Ok(()) };
    let found = storage.recover().await;
    storage.close().await;
    let found = found?;
    // No server has run with this id yet. So the data is that of an earlier one, whose directory is gone.
    if found.membership.ensemble.is_some() || !backup::is_unused(&found) {
        return Err(StorageError::NotEmpty(storage.location()).into());
    }
    if found.disk_state == DiskState::Intact && found.membership.own_disk.is_none() {
        let problem = "the custom storage reports `Intact` although it is empty, so a replica could vote after losing its data; make \
                       an empty storage report `MaybeLost`";
        return Err(StartError::Settings(problem.to_owned()));
    }
    Ok(())
}

/// Gives a founder its first data, or the rest of it.
pub(super) async fn prepare(
    identity: &AssignedId,
    files: Arc<dyn FileSystem>,
    builder: &ServerBuilder,
    store: &Store,
    platform: &dyn Platform,
) -> Result<(), StartError> {
    let mut founding = FoundingOptions::default().voters(to_ensemble(&identity.initial).voters());
    founding.resumes = true;
    // The autopilot has waited for the old locks.
    let founding = founding.min_epoch(builder.min_epoch.unwrap_or_default()).session_max(Duration::ZERO);
    if let Some(storage) = store.open_custom(identity.cluster, identity.server).await? {
        let prepared = prepare_own(&*storage, &founding, builder, platform).await;
        storage.close().await;
        return prepared;
    }
    let options = platform.file_options(identity.cluster, identity.server);
    let backup = builder.backup.clone();
    let prepare = move || match backup {
        Some(backup) => backup::restore_with(backup, files, &options, &founding).map(drop),
        None => Ok(FileStorage::format_on(files, &options)?),
    };
    accept_earlier_data(off_the_runtime(platform, prepare).await.map_err(EmbedError::System)?)
}

/// An earlier start may have prepared the storage. If it has left a part of a backup and `found_from` is gone, the server does not
/// vote until it has the data of the others.
fn accept_earlier_data(prepared: Result<(), BackupError>) -> Result<(), StartError> {
    match prepared {
        Ok(()) | Err(BackupError::NotEmpty(_) | BackupError::Storage(StorageError::NotEmpty(_))) => Ok(()),
        Err(BackupError::Storage(error)) => Err(error.into()),
        Err(error) => Err(error.into()),
    }
}

async fn prepare_own(
    storage: &dyn Storage,
    founding: &FoundingOptions,
    builder: &ServerBuilder,
    platform: &dyn Platform,
) -> Result<(), StartError> {
    let found = storage.recover().await?;
    if let Some(backup) = builder.backup.clone() {
        let thread = if platform.has_threads() { DiskThread::Dedicated } else { DiskThread::Caller };
        return accept_earlier_data(
            backup::restore_recovered(backup, storage, &found, founding, thread).await.map(drop),
        );
    }
    if backup::is_unused(&found) {
        let disk = DiskId::new(SeededRng::new(platform.entropy().map_err(EmbedError::System)?).next_u64());
        let membership = Membership { own_disk: Some(disk), ..Membership::default() };
        let ops = vec![LogOp::Membership(membership), LogOp::CurrentEpoch(Epoch::ZERO)];
        storage.write(WriteBatch { ops }).await?;
    }
    Ok(())
}
