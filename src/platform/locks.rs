//! Locks on single files, which the system releases when their process ends.

use std::io;

use crate::storage::fs::File;

/// The locks on the files of one directory.
pub trait FileLocks: Send + Sync {
    /// Opens an existing file, and locks it. Fails with `WouldBlock` if it is locked, by this process or another one.
    fn lock(&self, name: &str) -> io::Result<LockedFile>;
}

/// A file that is locked until this value is dropped.
pub struct LockedFile {
    /// The handle that has the lock.
    pub file: Box<dyn File>,
    /// The boot id of the system, and the device and the inode of that handle. Two open files with one identity have one lock.
    pub identity: String,
}

#[cfg(target_os = "linux")]
pub(super) mod linux {
    use std::os::unix::fs::MetadataExt as _;
    use std::path::{Path, PathBuf};
    use std::{fs, io};

    use super::{FileLocks, LockedFile};
    use crate::storage::fs::OsFile;

    const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

    pub(crate) struct OsLocks {
        dir: PathBuf,
        boot_id: String,
    }

    impl OsLocks {
        pub(crate) fn new(dir: &Path) -> io::Result<Self> {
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
            Ok(LockedFile { file: Box::new(OsFile(file)), identity })
        }
    }
}
