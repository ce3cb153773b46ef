use std::io;

use quorate::storage::fs::{DirLock, File, FileSystem, OsFileSystem};

/// Presents two directories as one: snapshots are in the first, and everything else, mainly the log, is in the second. This
/// lets the log have its own disk, as configured by `dataLogDir`.
#[derive(Debug)]
pub(super) struct SplitFileSystem {
    snapshots: OsFileSystem,
    log: OsFileSystem,
}

impl SplitFileSystem {
    pub(super) fn new(snapshots: OsFileSystem, log: OsFileSystem) -> Self {
        Self { snapshots, log }
    }

    fn directory_of(&self, name: &str) -> &OsFileSystem {
        if is_snapshot(name) { &self.snapshots } else { &self.log }
    }
}

fn is_snapshot(name: &str) -> bool {
    name.starts_with("snapshot")
}

impl FileSystem for SplitFileSystem {
    fn create_new(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.directory_of(name).create_new(name)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.directory_of(name).open(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        if is_snapshot(from) != is_snapshot(to) {
            return Err(io::Error::other(format!(
                "cannot rename {from} to {to}, because they belong in different directories"
            )));
        }
        self.directory_of(from).rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.directory_of(name).remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = self.snapshots.list()?;
        names.retain(|name| is_snapshot(name));
        names.extend(self.log.list()?.into_iter().filter(|name| !is_snapshot(name)));
        names.sort_unstable();
        Ok(names)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.snapshots.sync_dir()?;
        self.log.sync_dir()
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn DirLock>> {
        Ok(Box::new(BothLocks { _snapshots: self.snapshots.lock(name)?, _log: self.log.lock(name)? }))
    }

    fn display(&self, name: &str) -> String {
        self.directory_of(name).display(name)
    }

    /// Returns the space for the log. A snapshot that does not fit on its own disk is only dropped.
    fn free_bytes(&self) -> Option<u64> {
        self.log.free_bytes()
    }
}

/// The locks of both directories. Two servers must not share a directory.
struct BothLocks {
    _snapshots: Box<dyn DirLock>,
    _log: Box<dyn DirLock>,
}

impl DirLock for BothLocks {}

#[cfg(test)]
#[path = "split_tests.rs"]
mod tests;
