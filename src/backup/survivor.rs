use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;

use super::copy::check_min_epoch;
use super::new_ensemble::complete;
use super::old_leases::OldLeases;
use super::scratch::ScratchFileSystem;
use super::{BackupError, FoundingOptions, NewEnsemble};

use crate::machine::LastStop;
use crate::node::StateReader;
use crate::quorum::Quorum;
use crate::storage::fs::FileSystem;
use crate::storage::{FileStorage, FileStorageOptions, IfEmpty, RecoveryPolicy, Storage, StorageError};
use crate::types::{DiskState, Epoch, Recovered, Zxid};

/// The data of a stopped server whose ensemble has lost its majority for good. The data is only read, never changed.
///
/// If several servers are left, recover the server with the largest [epoch](Self::epoch). If the epochs are equal,
/// choose the largest [zxid](Self::last). For replicas with seeds, use [`rescue`](super::rescue).
pub struct Survivor {
    pub(super) storage: FileStorage,
    pub(super) options: FileStorageOptions,
    pub(super) found: Recovered,
}

impl Survivor {
    /// Reads and checks the data in `dir`. `options` identifies the server.
    ///
    /// If the log after the newest intact snapshot is damaged, only the data before the damage is used. A [conflict](StorageError::Conflict)
    /// between two histories is ignored: by recovering this server, the caller chooses this server's history.
    ///
    /// # Errors
    ///
    /// Returns an error if there is no data, or if the server is still running.
    pub fn open(dir: Arc<dyn FileSystem>, options: &FileStorageOptions) -> Result<Self, BackupError> {
        let location = dir.display("");
        let files = ScratchFileSystem::new(dir).map_err(BackupError::io(|| format!("reading {location}")))?;
        Self::read(files, options)
    }

    pub(super) fn read(files: ScratchFileSystem, options: &FileStorageOptions) -> Result<Self, BackupError> {
        let location = files.display("");
        let _no_conflict = files.remove("conflict");
        let tolerant = FileStorageOptions {
            if_empty: IfEmpty::Refuse,
            recovery: RecoveryPolicy::Resynchronise,
            reserve: 0,
            ..options.clone()
        };
        let storage = FileStorage::open_inline(Arc::new(files), tolerant)?;
        match complete(storage.recover()) {
            Ok(found) if found.tip() > Zxid::ZERO => Ok(Self { storage, options: options.clone(), found }),
            Ok(_) | Err(StorageError::Unformatted(_)) => Err(BackupError::NoData(location)),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the last epoch in which the server had a leader.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.found.current_epoch
    }

    /// Returns the last transaction of the server. It may never have been acknowledged.
    #[must_use]
    pub fn last(&self) -> Zxid {
        self.found.tip()
    }

    /// Returns the damage that was found, if there is any. Transactions after the damage may have been lost.
    #[must_use]
    pub fn damage(&self) -> Option<&str> {
        damage_of(&self.found)
    }

    /// Creates a server of a new ensemble, with the same ids and all of this server's data. A transaction is lost
    /// if it was stored only on other servers. The directory `into` and the other servers must meet the same requirements
    /// as for [`restore`](super::restore), and the call waits as long for the old locks.
    ///
    /// # Errors
    ///
    /// Returns an error if a file cannot be read or written, or if `into` already contains a server's data. That data
    /// is left unchanged.
    pub fn recover(&self, into: Arc<dyn FileSystem>) -> Result<(), BackupError> {
        self.recover_with(into, &FoundingOptions::default())
    }

    /// Like [`recover`](Self::recover), with options for the new ensemble.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`recover`](Self::recover), [`OmittedVoters`](BackupError::OmittedVoters) or
    /// [`MinEpoch`](BackupError::MinEpoch).
    pub fn recover_with(
        &self,
        into: Arc<dyn FileSystem>,
        founding: &FoundingOptions,
    ) -> Result<(), BackupError> {
        check_min_epoch(founding)?;
        let omitted = founding.omitted(Quorum::of(&self.found.membership).voters());
        if !omitted.is_empty() {
            return Err(BackupError::OmittedVoters(omitted));
        }
        let mut ensemble = NewEnsemble::begin(into, &self.options)?;
        let mut reader = reader_of(&self.found);
        let old_leases = OldLeases::begin(founding)?;
        while let Some(part) = complete(reader.next(&self.storage))? {
            ensemble.add(part)?;
        }
        old_leases.block();
        let machines = machines_of(&self.storage, &self.found).now_or_never().flatten();
        ensemble.finish_restore(self.found.accepted_epoch, founding, machines)
    }
}

impl fmt::Debug for Survivor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let epoch = self.epoch();
        let last = self.last();
        let damage = self.damage();
        f.debug_struct("Survivor")
            .field("epoch", &epoch)
            .field("last", &last)
            .field("damage", &damage)
            .finish_non_exhaustive()
    }
}

/// Returns a reader for all data of the storage that has reported `found`.
pub(super) fn reader_of(found: &Recovered) -> StateReader {
    StateReader::new(found.snapshot, found.tip(), None)
}

/// Returns the storage's record of its machines, if that belongs to the data in `found`.
pub(super) async fn machines_of(storage: &dyn Storage, found: &Recovered) -> Option<Bytes> {
    storage.last_stop().await.filter(|record| LastStop::decode(record, found).is_some())
}

pub(super) fn damage_of(found: &Recovered) -> Option<&str> {
    match &found.disk_state {
        DiskState::Intact => None,
        DiskState::MaybeLost(damage) => Some(damage),
    }
}
