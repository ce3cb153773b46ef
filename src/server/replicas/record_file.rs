//! The file `replica`. It is JSON, and is replaced atomically.

use std::io;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::autopilot::Record;
use crate::server::{ReplicaError, StartError};
use crate::storage::fs::{DirLock, FileSystem};
use crate::storage::{REPLICA_FILE, StorageError, has_data, io_error, lock_directory};
use crate::types::VersionRange;

const NAME: &str = REPLICA_FILE;
const NEW_NAME: &str = "replica.new";

const FORMAT: u16 = 1;

/// More than any record has, in bytes.
const MAX_LEN: usize = 1 << 20;

#[derive(Serialize, Deserialize)]
struct Stored<T> {
    format: u16,
    /// The CRC-32C of the record as compact JSON.
    checksum: u32,
    record: T,
}

/// The locked directory of a replica. The storage takes the same lock, so it can be opened only once this is dropped.
pub(super) struct RecordFile {
    files: Arc<dyn FileSystem>,
    _lock: Box<dyn DirLock>,
}

impl RecordFile {
    /// Locks the directory, and reads the record if there is one.
    pub(super) fn open(files: Arc<dyn FileSystem>) -> Result<(Self, Option<Record>), StartError> {
        let names = files.list().map_err(io_error(|| format!("listing {}", files.display(""))))?;
        if has_data(&names) && !names.iter().any(|name| name == NAME) {
            return Err(ReplicaError::NotAReplica(files.display("")).into());
        }
        let lock = lock_directory(&*files)?;
        let file = Self { files, _lock: lock };
        let record = match file.read() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            bytes => Some(file.decode(&bytes.map_err(file.failed("reading"))?)?),
        };
        Ok((file, record))
    }

    /// Replaces the record, durably.
    pub(super) fn write(&self, record: &Record) -> Result<(), StorageError> {
        let write = || {
            self.remove_file(NEW_NAME)?;
            let file = self.files.create_new(NEW_NAME)?;
            let stored = Stored { format: FORMAT, checksum: checksum(record)?, record };
            file.write_at(0, &serde_json::to_vec_pretty(&stored)?)?;
            file.sync_data()?;
            self.files.rename(NEW_NAME, NAME)?;
            self.files.sync_dir()
        };
        // What is left of a failed write is of no use.
        write().inspect_err(|_| drop(self.remove_file(NEW_NAME))).map_err(self.failed("writing"))
    }

    /// Removes the record of a replica that has promised nothing.
    pub(super) fn remove(&self) -> Result<(), StorageError> {
        self.remove_file(NAME).map_err(self.failed("removing"))
    }

    fn read(&self) -> io::Result<Vec<u8>> {
        let file = self.files.open(NAME)?;
        let mut bytes = vec![0; usize::try_from(file.len()?).map_or(MAX_LEN, |len| len.min(MAX_LEN))];
        file.read_at(0, &mut bytes)?;
        // The last run may have ended before it synced the name.
        self.files.sync_dir()?;
        Ok(bytes)
    }

    fn decode(&self, bytes: &[u8]) -> Result<Record, StorageError> {
        let file = self.files.display(NAME);
        let damaged = |what: &dyn ToString| StorageError::Damaged {
            file: file.clone(),
            offset: 0,
            what: what.to_string(),
        };
        let stored: Stored<serde::de::IgnoredAny> =
            serde_json::from_slice(bytes).map_err(|error| damaged(&error))?;
        if stored.format != FORMAT {
            return Err(StorageError::Version {
                file,
                found: stored.format,
                readable: VersionRange::new(FORMAT, FORMAT),
            });
        }
        let Stored { record, .. } = serde_json::from_slice(bytes).map_err(|error| damaged(&error))?;
        if checksum(&record).ok() == Some(stored.checksum) {
            Ok(record)
        } else {
            Err(damaged(&"the checksum differs"))
        }
    }

    fn remove_file(&self, name: &str) -> io::Result<()> {
        match self.files.remove(name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    fn failed(&self, doing: &'static str) -> impl Fn(io::Error) -> StorageError {
        io_error(move || format!("{doing} {}", self.files.display(NAME)))
    }
}

fn checksum(record: &Record) -> io::Result<u32> {
    Ok(crc32c::crc32c(&serde_json::to_vec(record)?))
}
