//! The locks of Linux, whose boot id distinguishes machines and their reboots.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::locks::{FileLocks, LockedFile};
use crate::storage::fs::OsFile;

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

pub(super) struct OsLocks {
    dir: PathBuf,
    boot_id: String,
}

impl OsLocks {
    pub(super) fn new(dir: &Path) -> io::Result<Self> {
        // A container may hide the file, or cover it with an empty one.
        let boot_id = fs::read_to_string(BOOT_ID).unwrap_or_default().trim().to_owned();
        if boot_id.is_empty() {
            return Err(io::Error::other(format!("{BOOT_ID} cannot be read")));
        }
        Ok(Self { dir: std::path::absolute(dir)?, boot_id })
    }
}

impl FileLocks for OsLocks {
    fn lock(&self, name: &str) -> io::Result<LockedFile> {
        let file = fs::OpenOptions::new().read(true).write(true).open(self.dir.join(name))?;
        file.try_lock()?;
        let metadata = file.metadata()?;
        let identity = format!("{} {} {}", self.boot_id, metadata.dev(), metadata.ino());
        Ok(LockedFile::new(Box::new(OsFile(file)), identity))
    }
}
