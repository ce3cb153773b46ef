//! Locks on single files, which the system releases when their process ends.

use std::io;

use crate::storage::fs::File;

/// The locks on the files of one directory.
pub trait FileLocks: Send + Sync {
    /// Opens an existing file, and locks it. Fails with `WouldBlock` if it is locked, by this process or another one.
    fn lock(&self, name: &str) -> io::Result<LockedFile>;
}

/// A file that is locked until this value is dropped.
#[non_exhaustive]
pub struct LockedFile {
    /// The handle that has the lock.
    pub file: Box<dyn File>,
    /// The boot id of the system, and the device and the inode of that handle. Two open files with one identity have one lock.
    pub identity: String,
}

impl LockedFile {
    /// Wraps a handle that already has the lock.
    #[must_use]
    pub fn new(file: Box<dyn File>, identity: String) -> Self {
        Self { file, identity }
    }
}
