use std::fmt;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::record::{self, RecordReader};
use super::superseding::Contents;
use super::{BackupError, BackupFacts, disk};

use crate::storage::fs::{File, FileSystem};
use crate::types::SeededRng;

/// How many bytes are written between two syncs. If a server's log is on the same disk, the log's syncs wait for the
/// backup's syncs, so each sync of the backup must be short.
const SYNC_DISTANCE: u64 = 256 << 10;

/// A backup file that is being written, for example from the bytes of a [`Backup`](super::Backup).
///
/// Only its owner may read it. It has a temporary name until it is complete, and is removed if dropped before then.
/// All calls wait for the disk.
#[doc(hidden)]
pub struct BackupFile {
    path: PathBuf,
    dir: Arc<dyn FileSystem>,
    name: String,
    /// The temporary name, used until the file is complete.
    part: String,
    file: Box<dyn File>,
    len: u64,
    synced: u64,
}

impl BackupFile {
    /// Starts to write a backup to `path`. Until the backup is complete, the file name has a random number and the
    /// suffix `.part`. The directory must exist.
    ///
    /// Removes the incomplete files of earlier backups to `path`. If such a backup is still being written, it fails.
    ///
    /// # Errors
    ///
    /// Returns an error if the file cannot be created, or `path` is not a regular file.
    pub fn create(path: impl Into<PathBuf>) -> Result<Self, BackupError> {
        let path = path.into();
        let to_error = BackupError::io(|| format!("creating {}", path.display()));
        if disk::is_special(&path) {
            return Err(to_error(io::Error::other(
                "it exists and is not a regular file; choose a different name",
            )));
        }
        let (dir, name) = disk::split(&path).map_err(&to_error)?;
        let dir = disk::directory(dir).map_err(&to_error)?;
        let name = name.to_owned();
        for other in dir.list().map_err(&to_error)?.iter().filter(|other| is_part_of(other, &name)) {
            match dir.remove(other) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(to_error(error)),
                _ => {}
            }
        }
        // With a fixed name, an earlier backup that is still running would rename this file while it is incomplete.
        let number = SeededRng::new(disk::random().map_err(&to_error)?).next_u64();
        let part = format!("{name}.{number:016x}.part");
        let file = dir.create_new(&part).map_err(&to_error)?;
        drop(to_error);
        Ok(Self { path, dir, name, part, file, len: 0, synced: 0 })
    }

    /// Adds the next bytes.
    ///
    /// # Errors
    ///
    /// Returns an error if the file cannot be written.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), BackupError> {
        self.file.write_at(self.len, bytes).map_err(self.to_error())?;
        self.len += bytes.len() as u64;
        if self.len - self.synced >= SYNC_DISTANCE {
            self.file.sync_data().map_err(self.to_error())?;
            self.file.evict(self.synced);
            self.synced = self.len;
        }
        Ok(())
    }

    /// Makes the file durable, reads it back to verify it, and renames it to its final name. An older file of this name
    /// is replaced only if the new backup has all its history. Otherwise it is renamed, and its new name is returned too.
    ///
    /// # Errors
    ///
    /// Returns an error if the backup is incomplete or damaged, or the file cannot be written. The data of an older file is
    /// never lost.
    pub fn finish(self) -> Result<(BackupFacts, Option<PathBuf>), BackupError> {
        self.file.sync_data().map_err(self.to_error())?;
        let new = Contents::read(RecordReader::new(BufReader::new(ReadBack { file: &*self.file, at: 0 }))?)?;
        // A later backup may have removed this file. The older one then keeps its name.
        self.dir.open(&self.part).map_err(self.to_error())?;
        let kept = new.set_aside(&self.path)?;
        self.dir.rename(&self.part, &self.name).map_err(self.to_error())?;
        disk::sync(&*self.dir).map_err(self.to_error())?;
        Ok((new.facts, kept))
    }

    fn to_error(&self) -> impl Fn(io::Error) -> BackupError {
        BackupError::io(|| format!("writing {}", self.path.display()))
    }
}

impl Drop for BackupFile {
    fn drop(&mut self) {
        // After `finish`, the `.part` file no longer exists, so the error is ignored.
        let _missing = self.dir.remove(&self.part);
    }
}

impl fmt::Debug for BackupFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackupFile").field("path", &self.path).field("len", &self.len).finish_non_exhaustive()
    }
}

/// Returns whether `file` is a temporary name of the backup `name`.
fn is_part_of(file: &str, name: &str) -> bool {
    let number = file.strip_prefix(name).and_then(|rest| rest.strip_prefix('.')?.strip_suffix(".part"));
    number.is_some_and(|number| number.len() == 16 && u64::from_str_radix(number, 16).is_ok())
}

/// Reads a file that was just written, and evicts it from the page cache as it goes.
struct ReadBack<'a> {
    file: &'a dyn File,
    at: u64,
}

impl Read for ReadBack<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.file.read_at(self.at, buffer)?;
        let end = self.at + len as u64;
        if end / SYNC_DISTANCE > self.at / SYNC_DISTANCE {
            self.file.evict(end);
        }
        self.at = end;
        Ok(len)
    }
}

/// Verifies a whole backup and returns its metadata.
///
/// # Errors
///
/// Returns an error if the file cannot be read, is not a backup, is incomplete or damaged, or has a newer format.
pub fn check(file: impl AsRef<Path>) -> Result<BackupFacts, BackupError> {
    read_to_end(record::open(file.as_ref())?)
}

/// Like [`check`], for a backup that is read from a stream.
///
/// # Errors
///
/// Returns the same errors as [`check`].
#[doc(hidden)]
pub fn check_stream(backup: impl Read) -> Result<BackupFacts, BackupError> {
    read_to_end(RecordReader::new(BufReader::new(backup))?)
}

fn read_to_end(mut records: RecordReader<impl Read>) -> Result<BackupFacts, BackupError> {
    while records.next()?.is_some() {}
    Ok(records.facts().clone())
}
