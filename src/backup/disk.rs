//! Where the files of backups are: on the disk of the operating system, or on that of a simulated host.

use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::{fs, thread};

use futures::channel::oneshot;
use futures::executor::block_on;
use futures::future::{Either, select};

use super::BackupError;

use crate::node::{Clock, SystemClock, entropy};
use crate::storage::fs::{File, FileSystem, OsFileSystem};

/// Opens a directory. A missing one is not created: its disk may not be mounted.
pub(super) fn directory(path: &Path) -> io::Result<Arc<dyn FileSystem>> {
    #[cfg(feature = "tokio-no-provider")]
    if let Some(host) = crate::platform::simulated() {
        return host.directory(path);
    }
    if !fs::metadata(path)?.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    Ok(Arc::new(OsFileSystem::new(path)?))
}

/// Makes the names in a directory durable. Some network file systems cannot sync a directory, and fail with `EINVAL`.
pub(super) fn sync(dir: &dyn FileSystem) -> io::Result<()> {
    match dir.sync_dir() {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
        synced => synced,
    }
}

/// Returns the directory and the name of a file.
pub(super) fn split(file: &Path) -> io::Result<(&Path, &str)> {
    let dir = file.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    Ok((dir, file.file_name().and_then(|name| name.to_str()).ok_or(io::ErrorKind::InvalidFilename)?))
}

/// Returns whether two paths lead to the same directory.
pub(super) fn is_same(one: &Path, other: &Path) -> bool {
    let resolve = |path: &Path| if is_simulated() { None } else { fs::canonicalize(path).ok() };
    one == other || resolve(one).is_some_and(|one| Some(one) == resolve(other))
}

/// Opens a file only for reading.
pub(super) fn read(file: &Path) -> io::Result<Box<dyn Read + Send>> {
    if is_simulated() {
        let (dir, name) = split(file)?;
        return Ok(Box::new(FileReader { file: directory(dir)?.open(name)?, at: 0 }));
    }
    Ok(Box::new(fs::File::open(file)?))
}

/// Returns fresh random bytes, for the name of a file.
pub(super) fn random() -> io::Result<[u8; 32]> {
    #[cfg(feature = "tokio-no-provider")]
    if let Some(host) = crate::platform::simulated() {
        return host.entropy();
    }
    entropy()
}

pub(super) fn clock() -> io::Result<Arc<dyn Clock>> {
    #[cfg(feature = "tokio-no-provider")]
    if let Some(host) = crate::platform::simulated() {
        return host.clock();
    }
    Ok(Arc::new(SystemClock::new()?))
}

/// Returns whether `path` is something that a rename must not replace, such as a pipe, a device or a symbolic link.
pub(super) fn is_special(path: &Path) -> bool {
    !is_simulated() && fs::symlink_metadata(path).is_ok_and(|found| !found.is_file())
}

/// The thread that waits for the disk.
#[derive(Clone, Copy)]
pub(crate) enum DiskThread {
    Dedicated,
    /// Virtual time would pass while the caller waits for another thread.
    Caller,
}

impl DiskThread {
    pub(super) fn for_clock(clock: &dyn Clock) -> Self {
        if clock.is_virtual() { Self::Caller } else { Self::Dedicated }
    }

    pub(super) async fn run<T: Send + 'static>(
        self,
        work: impl Future<Output = Result<T, BackupError>> + Send + 'static,
    ) -> Result<T, BackupError> {
        match self {
            Self::Dedicated => off_the_executor(work).await,
            Self::Caller => work.await,
        }
    }
}

/// Runs work that waits for the disk. It gets a thread of its own, except on a simulated host. If the caller stops waiting, the
/// work is dropped at its next `await`.
pub(super) async fn off_the_executor<T: Send + 'static>(
    work: impl Future<Output = Result<T, BackupError>> + Send + 'static,
) -> Result<T, BackupError> {
    if is_simulated() {
        return work.await;
    }
    let (mut done, result) = oneshot::channel();
    let run = move || {
        let finished = match block_on(select(done.cancellation(), Box::pin(work))) {
            Either::Left(_) => return,
            Either::Right((finished, _)) => finished,
        };
        // Fails only if the caller no longer waits.
        drop(done.send(finished));
    };
    let to_error = BackupError::io(|| "running a thread".to_owned());
    thread::Builder::new().name("quorate-backup".to_owned()).spawn(run).map_err(&to_error)?;
    result.await.unwrap_or_else(|ended| Err(to_error(io::Error::other(ended))))
}

fn is_simulated() -> bool {
    #[cfg(feature = "tokio-no-provider")]
    return crate::platform::simulated().is_some();
    #[cfg(not(feature = "tokio-no-provider"))]
    false
}

/// Reads a file of a [`FileSystem`] from its start.
struct FileReader {
    file: Box<dyn File>,
    at: u64,
}

impl Read for FileReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.file.read_at(self.at, buffer)?;
        self.at += len as u64;
        Ok(len)
    }
}
