use std::fmt;
use std::future::poll_fn;
use std::io::{self, SeekFrom};
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncSeek, AsyncWrite, ReadBuf};

use quorate::storage::fs::{File as _, FileSystem as _};

use super::location::Location;
use super::{Metadata, OpenOptions};
use crate::disk::{SimDisk, SimFile};
use crate::env::report::timeline::EntryKind;
use crate::world::chaos::{IoPoint, Place};

/// A sync takes this many times the latency of the disk.
const SYNC_LATENCIES: u32 = 4;

/// The largest length of a file. A simulated disk keeps its files in memory, also their holes.
const MAX_LEN: u64 = 1 << 30;

/// Linux's error for a handle that lacks the access.
const EBADF: i32 = 9;

/// An open file or directory, like tokio's `File`.
///
/// A write reaches the page cache immediately, so `flush` does nothing. With tokio, call `flush` before you read the file through a different
/// handle.
pub struct File {
    location: Location,
    target: Target,
    access: Access,
    position: u64,
    written: IoPoint,
    syncing: IoPoint,
    synced: IoPoint,
}

pub(super) enum Target {
    Directory(SimDisk),
    File(SimDisk, SimFile),
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Access {
    pub(super) reads: bool,
    pub(super) writes: bool,
    pub(super) appends: bool,
}

impl Access {
    pub(super) const fn may_write(self) -> bool {
        self.writes || self.appends
    }
}

impl File {
    /// Opens a file for reading, or a directory for a sync.
    ///
    /// # Errors
    ///
    /// Returns an error if nothing has this path.
    pub async fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        Self::options().read(true).open(path).await
    }

    /// Creates a file for writing, or empties an existing one.
    ///
    /// # Errors
    ///
    /// Returns an error if the directory does not exist, or the disk fails.
    pub async fn create(path: impl AsRef<Path>) -> io::Result<Self> {
        Self::options().write(true).create(true).truncate(true).open(path).await
    }

    /// Creates a file for reading and writing.
    ///
    /// # Errors
    ///
    /// Returns an error if the file exists already, its directory does not, or the disk fails.
    pub async fn create_new(path: impl AsRef<Path>) -> io::Result<Self> {
        Self::options().read(true).write(true).create_new(true).open(path).await
    }

    /// Returns new [`OpenOptions`].
    #[must_use]
    pub fn options() -> OpenOptions {
        OpenOptions::new()
    }

    pub(super) fn new(location: Location, target: Target, access: Access) -> Self {
        if access.may_write() {
            location.machine.disks.record_change(location.dir(), location.name());
        }
        Self {
            written: IoPoint::new(Place::Unsynced, format!("after it has written to {location}")),
            syncing: IoPoint::new(Place::Unsynced, format!("while it syncs {location}")),
            synced: IoPoint::new(Place::Synced, format!("after it has synced {location}")),
            location,
            target,
            access,
            position: 0,
        }
    }

    /// Makes the earlier changes of a file durable, or the names in a directory. Writes during the sync are not covered.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk fails.
    pub async fn sync_all(&self) -> io::Result<()> {
        self.begin().await?;
        let machine = &self.location.machine;
        let io = &machine.own_io;
        let (disk, changes) = match &self.target {
            Target::Directory(disk) => (disk, 0),
            Target::File(disk, file) => (disk, file.changes()?),
        };
        io.pass(&self.syncing);
        let latency = io.disk_latency.draw(&mut io.rng.lock());
        io.executor.sleep(latency * SYNC_LATENCIES + disk.sync_delay()).await;
        poll_fn(|context| machine.disks.poll_sync(context)).await;
        match &self.target {
            Target::Directory(disk) => disk.sync_dir()?,
            Target::File(_, file) => {
                file.sync_first(changes)?;
                machine.disks.record_sync(self.location.dir(), self.location.name(), io.executor.now());
            }
        }
        io.trace("sync", changes);
        io.pass(&self.synced);
        Ok(())
    }

    /// Does the same as [`sync_all`](Self::sync_all), because a simulated file has no timestamps.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk fails.
    pub async fn sync_data(&self) -> io::Result<()> {
        self.sync_all().await
    }

    /// Truncates the file, or extends it with zeros. The position stays.
    ///
    /// # Errors
    ///
    /// Returns an error if the file is not open for writing, would exceed 1 GiB, or the disk fails.
    pub async fn set_len(&self, len: u64) -> io::Result<()> {
        self.begin().await?;
        if !self.access.may_write() {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let file = self.file()?;
        let old_len = file.len()?;
        file.set_len(within_limit(len)?)?;
        if len != old_len {
            let io = &self.location.machine.own_io;
            let location = &self.location;
            let verb = if len < old_len { "truncates" } else { "extends" };
            io.report(EntryKind::File, || format!("{verb} {location} from {old_len} to {len} bytes"));
            io.pass(&IoPoint::new(Place::Unsynced, format!("after it has set the length of {location}")));
        }
        Ok(())
    }

    /// Returns the kind and the length.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk fails.
    pub async fn metadata(&self) -> io::Result<Metadata> {
        self.begin().await?;
        match &self.target {
            Target::Directory(_) => Ok(Metadata { len: None }),
            Target::File(_, file) => Ok(Metadata { len: Some(file.len()?) }),
        }
    }

    async fn begin(&self) -> io::Result<()> {
        poll_fn(|context| self.poll_begin(context)).await
    }

    fn poll_begin(&self, context: &Context<'_>) -> Poll<io::Result<()>> {
        self.location.machine.check_caller()?;
        self.location.machine.own_io.poll_running(context).map(Ok)
    }

    fn file(&self) -> io::Result<&SimFile> {
        match &self.target {
            Target::Directory(_) => Err(io::ErrorKind::IsADirectory.into()),
            Target::File(_, file) => Ok(file),
        }
    }
}

fn within_limit(len: u64) -> io::Result<u64> {
    if len > MAX_LEN {
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, "a simulated file has at most 1 GiB"));
    }
    Ok(len)
}

impl AsyncRead for File {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_begin(context))?;
        if !self.access.reads {
            return Poll::Ready(Err(io::Error::from_raw_os_error(EBADF)));
        }
        let len = self.file()?.read_at(self.position, buffer.initialize_unfilled())?;
        buffer.advance(len);
        self.position += len as u64;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for File {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_begin(context))?;
        if !self.access.may_write() {
            return Poll::Ready(Err(io::Error::from_raw_os_error(EBADF)));
        }
        if !bytes.is_empty() {
            let file = self.file()?;
            let start = if self.access.appends { file.len()? } else { self.position };
            let end = within_limit(start.saturating_add(bytes.len() as u64))?;
            file.write_at(start, bytes)?;
            self.position = end;
            self.location.machine.own_io.pass(&self.written);
        }
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_begin(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_begin(context)
    }
}

impl AsyncSeek for File {
    fn start_seek(mut self: Pin<&mut Self>, position: SeekFrom) -> io::Result<()> {
        self.location.machine.check_caller()?;
        let position = match position {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
            SeekFrom::End(offset) => self.file()?.len()?.checked_add_signed(offset),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(())
    }

    fn poll_complete(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<u64>> {
        Poll::Ready(Ok(self.position))
    }
}

impl fmt::Debug for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "File({})", self.location)
    }
}
