//! The file system under a [`FileStorage`](super::FileStorage): one directory with a small set of synchronous operations. A
//! simulated disk can take the place of a real one.

use std::fs;
use std::io;
use std::io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem, Unsupported};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// One directory of files, without subdirectories.
///
/// A change is durable only after the matching sync: a file's bytes and length after [`File::sync_data`], its name
/// after [`FileSystem::sync_dir`]. An operation that fails may have been done completely, partly or not at all.
/// Implementations MUST follow these rules:
///
/// 1. `rename` replaces an existing file of the new name. It is atomic, even if the power fails.
/// 2. A removed file stays readable through handles that were opened before, until it is
///    [shrunk](File::shrink_removed).
/// 3. A handle follows its file through a `rename`: it still reads, writes and syncs the same file.
pub trait FileSystem: Send + Sync {
    /// Creates an empty file for reading and writing. Fails with `AlreadyExists` if the name is taken.
    fn create_new(&self, name: &str) -> io::Result<Box<dyn File>>;

    /// Opens a file for reading and writing. Fails with `NotFound` if the file does not exist.
    fn open(&self, name: &str) -> io::Result<Box<dyn File>>;

    /// Renames a file.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Returns the names of all files, sorted.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Makes the creation, renaming and removal of files durable.
    fn sync_dir(&self) -> io::Result<()>;

    /// Locks the directory until the returned lock is dropped. `name` is the lock file. Fails with `WouldBlock` if
    /// the directory is already locked, by this process or another one.
    fn lock(&self, name: &str) -> io::Result<Box<dyn DirLock>>;

    /// Returns the path of the file, for messages.
    fn display(&self, name: &str) -> String;

    /// Returns how many bytes the disk still has room for. By default that is unknown.
    fn free_bytes(&self) -> Option<u64> {
        None
    }

    /// Returns the size of the disk in bytes, for metrics. By default that is unknown.
    #[doc(hidden)]
    fn disk_size(&self) -> Option<u64> {
        None
    }

    /// Returns the same directory for a caller that only reads, if opening its files then needs fewer permissions.
    #[doc(hidden)]
    fn read_only_view(&self) -> Option<Arc<dyn FileSystem>> {
        None
    }
}

/// An open file. Offsets are in bytes from its start.
pub trait File: Send + Sync {
    /// Reads into `buffer` and returns the number of bytes read. A short read happens only at the end of the file.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;

    /// Writes all of `bytes`. The file grows as needed, with zeros where nothing was written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Makes all bytes and the length durable. After an error, the caller must not assume that the data is durable, even if a
    /// later call succeeds.
    fn sync_data(&self) -> io::Result<()>;

    /// Returns the length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Returns whether the length is 0.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Frees up to `len` bytes at the end of a removed file. Other handles can no longer read the freed bytes. Returns whether
    /// more can be freed. Does nothing if the file still has a name, such as a hard link in a backup.
    ///
    /// By default this does nothing, and the space is freed all at once when the file is closed.
    fn shrink_removed(&self, _len: u64) -> io::Result<bool> {
        Ok(false)
    }

    /// Hints that the first `len` bytes are durable, and are unlikely to be read soon. A cache can drop them.
    ///
    /// Logs and snapshots would otherwise fill the page cache at the speed of the disk. They would displace the files of
    /// other programs, and count as used memory in a container. By default this does nothing.
    fn evict(&self, _len: u64) {}

    /// Hints that the whole file will be read soon. A cache can start to load it. By default this does nothing.
    fn prefetch(&self) {}
}

/// The lock of a directory. Dropping it unlocks the directory.
pub trait DirLock: Send + Sync {}

/// A directory on the operating system's file system.
#[derive(Debug)]
pub struct OsFileSystem {
    dir: PathBuf,
    /// Whether existing files are opened for writing too.
    is_writable: bool,
}

impl OsFileSystem {
    /// Opens the directory at `dir`. Creates it and its missing parents, durably, if it does not exist. A relative
    /// path is resolved against the current working directory.
    ///
    /// # Errors
    ///
    /// Returns an error if the directory can be neither found nor created.
    pub fn new(dir: impl Into<PathBuf>) -> io::Result<Self> {
        // Absolute, because the process may change its working directory later.
        let dir = std::path::absolute(dir.into())?;
        let sync = |parent: &Path| {
            sync_directory(parent).map_err(|error| {
                io::Error::new(error.kind(), format!("syncing {}: {error}", parent.display()))
            })
        };
        create_directory(&dir, &mut { sync })?;
        // An earlier start may have ended before this sync. Below a parent that cannot be read, another user has made the directory.
        // Below one that cannot be synced, such as a read-only image, the directory is a mount point.
        let is_foreign =
            |kind| matches!(kind, PermissionDenied | ReadOnlyFilesystem | InvalidInput | Unsupported);
        match dir.parent().map(sync) {
            Some(Err(error)) if !is_foreign(error.kind()) => Err(error),
            _ => Ok(Self { dir, is_writable: true }),
        }
    }
}

impl FileSystem for OsFileSystem {
    fn create_new(&self, name: &str) -> io::Result<Box<dyn File>> {
        let mut options = fs::OpenOptions::new();
        options.read(true).write(true).create_new(true);
        // Only the owner may read the files: they contain all data, and the passwords of sessions.
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        Ok(Box::new(OsFile(options.open(self.dir.join(name))?)))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        let file = fs::OpenOptions::new().read(true).write(self.is_writable).open(self.dir.join(name))?;
        Ok(Box::new(OsFile(file)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.dir.join(from), self.dir.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.dir.join(name))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            if entry.file_type()?.is_file()
                && let Ok(name) = entry.file_name().into_string()
            {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn sync_dir(&self) -> io::Result<()> {
        sync_directory(&self.dir)
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn DirLock>> {
        let path = self.dir.join(name);
        let opened = fs::OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path);
        let (locked, file) = match opened {
            Ok(file) => (file.try_lock(), file),
            // The lock is still needed, because a server may be using the directory through a writable mount. NFS grants
            // only a shared lock on a file that is not open for writing; see flock(2).
            Err(error)
                if !self.is_writable && matches!(error.kind(), ReadOnlyFilesystem | PermissionDenied) =>
            {
                let file = fs::File::open(&path).map_err(|_| error)?;
                (file.try_lock_shared(), file)
            }
            Err(error) => return Err(error),
        };
        match locked {
            Ok(()) => Ok(Box::new(OsLock(file))),
            Err(fs::TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(fs::TryLockError::Error(error)) => Err(error),
        }
    }

    fn display(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }

    #[cfg(any(target_os = "linux", target_os = "macos"))]
    fn free_bytes(&self) -> Option<u64> {
        // Some file systems, such as ramfs, report only zeros.
        let disk = rustix::fs::statvfs(&self.dir).ok().filter(|disk| disk.f_blocks > 0)?;
        Some(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    #[cfg(any(target_os = "linux", target_os = "macos"))]
    fn disk_size(&self) -> Option<u64> {
        let disk = rustix::fs::statvfs(&self.dir).ok().filter(|disk| disk.f_blocks > 0)?;
        Some(disk.f_blocks.saturating_mul(disk.f_frsize))
    }

    fn read_only_view(&self) -> Option<Arc<dyn FileSystem>> {
        Some(Arc::new(Self { dir: self.dir.clone(), is_writable: false }))
    }
}

pub(crate) struct OsFile(pub(crate) fs::File);

impl File for OsFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while let Some(rest) = buffer.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            match read_some(&self.0, offset + filled as u64, rest) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut written = 0;
        while let Some(rest) = bytes.get(written..).filter(|rest| !rest.is_empty()) {
            match write_some(&self.0, offset + written as u64, rest) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => written += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    #[cfg(unix)]
    fn shrink_removed(&self, len: u64) -> io::Result<bool> {
        let metadata = self.0.metadata()?;
        if std::os::unix::fs::MetadataExt::nlink(&metadata) > 0 {
            return Ok(false);
        }
        self.0.set_len(metadata.len().saturating_sub(len))?;
        Ok(metadata.len() > len)
    }

    #[cfg(target_os = "linux")]
    fn evict(&self, len: u64) {
        // Without a length, the advice would apply to the whole file.
        if let Some(len) = std::num::NonZeroU64::new(len)
            && let Err(error) = rustix::fs::fadvise(&self.0, 0, Some(len), rustix::fs::Advice::DontNeed)
        {
            tracing::debug!(%error, "cannot evict a file from the page cache");
        }
    }

    #[cfg(target_os = "linux")]
    fn prefetch(&self) {
        // For each call, Linux loads at most the device's read-ahead size. This constant is the usual size, in bytes.
        const PIECE_LEN: u32 = 128 << 10;
        let advise = |offset| {
            let len = std::num::NonZeroU64::new(PIECE_LEN.into());
            Ok(rustix::fs::fadvise(&self.0, offset, len, rustix::fs::Advice::WillNeed)?)
        };
        if let Err(error) =
            self.len().and_then(|len| (0..len).step_by(PIECE_LEN as usize).try_for_each(advise))
        {
            tracing::debug!(%error, "cannot prefetch a file");
        }
    }
}

struct OsLock(fs::File);

impl DirLock for OsLock {}

impl Drop for OsLock {
    /// Unlocks explicitly: closing the file does not unlock it while a forked child has it open.
    fn drop(&mut self) {
        if let Err(error) = self.0.unlock() {
            tracing::warn!(%error, "failed to unlock a data directory; it remains locked until this process and its children exit");
        }
    }
}

#[cfg(unix)]
fn read_some(file: &fs::File, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
    std::os::unix::fs::FileExt::read_at(file, buffer, offset)
}

#[cfg(unix)]
fn write_some(file: &fs::File, offset: u64, bytes: &[u8]) -> io::Result<usize> {
    std::os::unix::fs::FileExt::write_at(file, bytes, offset)
}

#[cfg(windows)]
fn read_some(file: &fs::File, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
    std::os::windows::fs::FileExt::seek_read(file, buffer, offset)
}

#[cfg(windows)]
fn write_some(file: &fs::File, offset: u64, bytes: &[u8]) -> io::Result<usize> {
    std::os::windows::fs::FileExt::seek_write(file, bytes, offset)
}

#[cfg(not(any(unix, windows)))]
fn read_some(_file: &fs::File, _offset: u64, _buffer: &mut [u8]) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(not(any(unix, windows)))]
fn write_some(_file: &fs::File, _offset: u64, _bytes: &[u8]) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Creates a directory and its missing parents, and makes their names durable with `sync`.
fn create_directory(dir: &Path, sync: &mut impl FnMut(&Path) -> io::Result<()>) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    if let Some(parent) = dir.parent() {
        create_directory(parent, sync)?;
        match fs::create_dir(dir) {
            // Another process has just created it.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && dir.is_dir() => {}
            created => created?,
        }
        sync(parent)?;
    }
    Ok(())
}

#[cfg(unix)]
fn sync_directory(dir: &Path) -> io::Result<()> {
    fs::File::open(dir)?.sync_all()
}

/// Does nothing: a directory cannot be opened as a file on this platform, and the file system's journal makes names
/// durable.
#[cfg(not(unix))]
fn sync_directory(_dir: &Path) -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_path_is_resolved_when_the_directory_is_opened() {
        let files = OsFileSystem::new(".").unwrap();
        assert!(Path::new(&files.display("log")).is_absolute());
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn directory_opens_below_a_parent_that_cannot_be_synced() {
        // Like squashfs, procfs has no sync.
        OsFileSystem::new("/proc/self/fd").unwrap();
    }

    #[test]
    fn missing_parent_directories_are_created_durably() {
        let existing = tempfile::tempdir().unwrap();
        let top = existing.path().join("top");
        let dir = top.join("a/b/c");
        let mut synced = Vec::new();
        let mut sync = |parent: &Path| {
            synced.push(parent.to_owned());
            Ok(())
        };
        create_directory(&dir, &mut sync).unwrap();
        assert_eq!(synced, [existing.path().to_owned(), top.clone(), top.join("a"), top.join("a/b")]);
        drop(OsFileSystem::new(&dir).unwrap());
    }

    #[test]
    #[cfg(unix)]
    fn file_is_shrunk_only_after_its_last_name_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let files = OsFileSystem::new(dir.path()).unwrap();
        let file = files.create_new("log").unwrap();
        file.write_at(0, &[1; 100]).unwrap();
        fs::hard_link(dir.path().join("log"), dir.path().join("backup")).unwrap();
        let shrink = || (file.shrink_removed(60).unwrap(), file.len().unwrap());
        files.remove("log").unwrap();
        assert_eq!(shrink(), (false, 100));
        files.remove("backup").unwrap();
        assert_eq!([shrink(), shrink()], [(true, 40), (false, 0)]);
    }

    #[test]
    fn dropped_lock_is_released_although_a_forked_child_holds_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let files = OsFileSystem::new(dir.path()).unwrap();
        let file = fs::File::create(dir.path().join("lock")).unwrap();
        file.try_lock().unwrap();
        // Like a fork: a second handle to the same open file.
        let copy = file.try_clone().unwrap();
        assert!(files.lock("lock").is_err());
        drop(OsLock(file));
        drop(files.lock("lock").unwrap());
        drop(copy);
    }
}
