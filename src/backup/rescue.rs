use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::record::{Record, encode, first, magic};
use super::scratch::ScratchFileSystem;
use super::survivor::{damage_of, machines_of, reader_of};
use super::{BackupError, BackupFacts, BackupFile, Survivor, disk};

use crate::node::StatePart;
use crate::peer::{level_of_entry, level_of_snapshot};
use crate::storage::fs::FileSystem;
use crate::storage::{FileStorageOptions, IfEmpty, Storage, owner};
use crate::types::{ClusterId, EnsembleId, Recovered, ServerId, Zxid};

/// How often a directory is read while a running server adds or removes files.
const ATTEMPTS: usize = 5;

/// What [`rescue`] has saved.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Rescued {
    /// The metadata of the backup. Of several survivors, the one with the largest `(epoch, zxid)` has the newest data. `znodes`
    /// and `sessions` are 0: to count them, the rescue would need as much memory as the server.
    pub facts: BackupFacts,
    /// The damage that the directory has, if any. Then the backup has only the data before the damage, and another survivor may
    /// have more.
    pub damage: Option<String>,
    /// The new name of the file that was there before, if it was kept because it may have data that this backup lacks.
    pub kept: Option<PathBuf>,
}

/// Saves everything that a replica has in `dir` as a backup in `file`. Use this when the ensemble has lost its majority for good.
/// Then found a new one with `ServerBuilder::found_from`, or with [`restore`](super::restore).
///
/// The replica may be a voter or an observer, and it may still run. So a replica without a lasting disk can be rescued before it is
/// stopped. Nothing in `dir` is changed, so it may be mounted read-only. `file` must be in another directory.
///
/// The backup also has the last writes in the log, which may never have been acknowledged. It lacks those that only other replicas
/// have stored. The file is written as by [`Backup::save`](super::Backup::save).
///
/// ```no_run
/// # async fn example() -> Result<(), quorate::backup::BackupError> {
/// let rescued = quorate::backup::rescue("data", "rescued.backup").await?;
/// println!("saved epoch {} up to {}", rescued.facts.epoch, rescued.facts.zxid);
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// Returns an error if `dir` has no data or cannot be read, or if the file cannot be written. Returns
/// [`Removed`](BackupError::Removed) if a running replica replaces its files meanwhile; then call this again.
pub async fn rescue(dir: impl Into<PathBuf>, file: impl Into<PathBuf>) -> Result<Rescued, BackupError> {
    let dir = dir.into();
    let file = file.into();
    disk::off_the_executor(async move {
        let Survivor { storage, options, found } = open(&dir, &file)?;
        save(&storage, &found, options.cluster, file).await
    })
    .await
}

/// Like [`rescue`], from a storage of your own whose server has stopped. The storage must be newly opened, and this function closes it.
/// A storage does not know its cluster id, so the backup has the id 0. A restore does not need it.
///
/// # Errors
///
/// Returns an error if the storage has no data or cannot be read, or if the file cannot be written.
pub async fn rescue_from(storage: &dyn Storage, file: impl Into<PathBuf>) -> Result<Rescued, BackupError> {
    let file = file.into();
    let rescued = match storage.recover().await {
        Ok(found) if found.tip() > Zxid::ZERO => save(storage, &found, ClusterId::new(0), file).await,
        Ok(_) => Err(BackupError::NoData(storage.location())),
        Err(error) => Err(error.into()),
    };
    storage.close().await;
    rescued
}

fn open(dir: &Path, file: &Path) -> Result<Survivor, BackupError> {
    if disk::split(file).is_ok_and(|(parent, _)| disk::is_same(parent, dir)) {
        let cause =
            io::Error::other("it is inside the replica's data directory; choose a different directory");
        return Err(BackupError::io(|| format!("creating {}", file.display()))(cause));
    }
    let files = disk::directory(dir).map_err(BackupError::io(|| format!("opening {}", dir.display())))?;
    read(&files)
}

async fn save(
    storage: &dyn Storage,
    found: &Recovered,
    cluster: ClusterId,
    file: PathBuf,
) -> Result<Rescued, BackupError> {
    let add = |mut backup: BackupFile, record: Record| {
        disk::off_the_executor(async move { backup.write(&encode(&record)?).map(|()| backup) })
    };
    let begin = async move {
        let mut backup = BackupFile::create(file)?;
        backup.write(&magic()).map(|()| backup)
    };
    let machines = machines_of(storage, found).await;
    let facts = first(facts(storage, found, cluster).await?, machines);
    let mut backup = add(disk::off_the_executor(begin).await?, facts).await?;
    let mut reader = reader_of(found);
    while let Some(part) = reader.next(storage).await.map_err(BackupError::of_reading)? {
        backup = add(backup, Record::Part(part)).await?;
    }
    let backup = add(backup, Record::End).await?;
    let (facts, kept) = disk::off_the_executor(async move { backup.finish() }).await?;
    Ok(Rescued { facts, damage: damage_of(found).map(str::to_owned), kept })
}

/// Reads a directory without its lock.
///
/// A running server may append to its log meanwhile, which does no harm. But if it starts a new file or removes an old one, the
/// directory looks damaged, and the result would lack writes. So a result counts only if the same files exist before and after.
pub(super) fn read(files: &Arc<dyn FileSystem>) -> Result<Survivor, BackupError> {
    let to_error = BackupError::io(|| format!("reading {}", files.display("")));
    for _ in 0..ATTEMPTS {
        let before = files.list().map_err(&to_error)?;
        let readable = files.read_only_view().unwrap_or_else(|| Arc::clone(files));
        // If no file names its owner, the recovery finds the reason, whatever the ids are.
        let (cluster, server) =
            owner(&*readable).map_err(&to_error)?.unwrap_or((ClusterId::new(1), ServerId::new(1)));
        let view = ScratchFileSystem::new(readable).map_err(&to_error)?.without_lock();
        let survivor = Survivor::read(view, &FileStorageOptions::new(cluster, server, IfEmpty::Refuse));
        if files.list().map_err(&to_error)? == before {
            return survivor;
        }
    }
    Err(BackupError::Removed)
}

async fn facts(
    storage: &dyn Storage,
    found: &Recovered,
    cluster: ClusterId,
) -> Result<BackupFacts, BackupError> {
    let mut reader = reader_of(found);
    let mut feature_level = 1;
    while let Some(part) = reader.next(storage).await.map_err(BackupError::of_reading)? {
        let level = match part {
            StatePart::Snapshot(chunk) => level_of_snapshot(&chunk),
            StatePart::Entries(entries) => entries.into_iter().filter_map(level_of_entry).max(),
        };
        feature_level = feature_level.max(level.unwrap_or_default());
    }
    Ok(BackupFacts {
        cluster,
        // Damage can lose the id and the current epoch. A restore needs neither.
        ensemble: found.membership.ensemble.unwrap_or(EnsembleId::of_copy(0)),
        epoch: found.current_epoch.max(found.tip().epoch()),
        zxid: found.tip(),
        started: disk::clock().map_err(BackupError::io(|| "reading the clock".to_owned()))?.now().wall,
        znodes: 0,
        sessions: 0,
        feature_level,
        version: env!("CARGO_PKG_VERSION").to_owned(),
    })
}
