//! Files for the code on a [host](crate::World::host), with the names and signatures of `tokio::fs`. Requires the feature `tokio`.
//!
//! One line switches a program between the two, as for [`net`](crate::net). Each host has its own files, which outlive its process.
//!
//! **A change is durable only after its sync.** A [kill](crate::Host::crash) loses nothing, but a [power cut](crate::Host::power_loss) may
//! undo any [sectors](crate::disk::DiskLoss) that were not synced, and leave zeros in their place. A sync takes virtual time, and covers the
//! changes before its start. To make the creation, renaming or removal of a file durable, open its directory as a [`File`], and sync that.
//! [`explore`](crate::World::explore) aims its faults at these moments.
//!
//! Each directory is a [disk](crate::Host::disk) of its own, so [`rename`] works only within a directory. Directories are durable immediately.
//! Links, permissions, timestamps and locks are missing. Outside a host, each call fails with an error that says so; none reaches a real file.
//! `std::fs` still does.
//!
//! ```
//! use quorate_sim::{World, WorldConfig, check_with, fs};
//! use tokio::io::AsyncWriteExt as _;
//!
//! check_with(0..5, &WorldConfig::without_servers(), async |world: World| {
//!     let host = world.host("database", async |_| {
//!         fs::create_dir_all("data").await?;
//!         let mut file = fs::File::create("data/log").await?;
//!         file.write_all(b"durable").await?;
//!         file.sync_data().await?;
//!         fs::File::open("data").await?.sync_all().await
//!     });
//!     host.exited().await;
//!     host.power_loss();
//!     assert_eq!(host.disk("data").contents("log").unwrap(), b"durable");
//! });
//! ```

mod directory;
mod file;
mod location;
mod options;

use std::io;
use std::path::Path;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use quorate::storage::fs::{File as _, FileSystem as _};

use self::location::{Entry, Location};

pub use directory::{DirEntry, ReadDir, create_dir, create_dir_all, read_dir, remove_dir, remove_dir_all};
pub use file::File;
pub use options::OpenOptions;

/// The kind and the length of a file or directory, like `std::fs::Metadata`.
#[derive(Clone, Copy, Debug)]
pub struct Metadata {
    /// `None` for a directory.
    len: Option<u64>,
}

impl Metadata {
    /// Returns the length of a file in bytes, or 0 for a directory.
    #[must_use]
    #[expect(clippy::len_without_is_empty, reason = "the standard library's type has none")]
    pub fn len(&self) -> u64 {
        self.len.unwrap_or(0)
    }

    /// Returns whether this is a file.
    #[must_use]
    pub const fn is_file(&self) -> bool {
        self.len.is_some()
    }

    /// Returns whether this is a directory.
    #[must_use]
    pub const fn is_dir(&self) -> bool {
        self.len.is_none()
    }
}

/// Returns the kind and the length of a file or directory.
///
/// # Errors
///
/// Returns an error if nothing has this path.
pub async fn metadata(path: impl AsRef<Path>) -> io::Result<Metadata> {
    match Location::of(path.as_ref()).await?.entry()? {
        Entry::Directory(_) => Ok(Metadata { len: None }),
        Entry::File(disk, name) => Ok(Metadata { len: Some(disk.open_file(&name)?.len()?) }),
    }
}

/// Returns whether a file or directory has this path.
///
/// # Errors
///
/// Returns an error if a part of the path is a file.
pub async fn try_exists(path: impl AsRef<Path>) -> io::Result<bool> {
    match metadata(path).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        found => found.map(|_| true),
    }
}

/// Returns the contents of a file.
///
/// # Errors
///
/// Returns an error if there is no such file.
pub async fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path).await?.read_to_end(&mut bytes).await?;
    Ok(bytes)
}

/// Returns the contents of a file as text.
///
/// # Errors
///
/// Returns an error if there is no such file, or if it is not UTF-8.
pub async fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    String::from_utf8(read(path).await?).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Creates a file or replaces its contents, without a sync.
///
/// # Errors
///
/// Returns an error if the directory does not exist, or the disk fails.
pub async fn write(path: impl AsRef<Path>, contents: impl AsRef<[u8]>) -> io::Result<()> {
    File::create(path).await?.write_all(contents.as_ref()).await
}

/// Removes a file. Its open handles keep working.
///
/// # Errors
///
/// Returns an error if there is no such file, or the disk fails.
pub async fn remove_file(path: impl AsRef<Path>) -> io::Result<()> {
    let location = Location::of(path.as_ref()).await?;
    let (disk, name) = location.file()?;
    disk.remove(&name)?;
    location.record_change("removes", "removed");
    Ok(())
}

/// Renames a file within its directory, and atomically replaces any file with the new name.
///
/// # Errors
///
/// Returns an error if there is no such file, or the disk fails. Fails with `Unsupported` for a directory, and for a move to a different one.
pub async fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    let from = Location::of(from.as_ref()).await?;
    let to = from.beside(to.as_ref());
    let unsupported = || {
        io::Error::new(io::ErrorKind::Unsupported, "the simulator renames only files, within their directory")
    };
    let Entry::File(disk, old_name) = from.entry()? else { return Err(unsupported()) };
    disk.open_file(&old_name)?;
    let (_, new_name) = to.file()?;
    if from.dir() != to.dir() {
        return Err(unsupported());
    }
    disk.rename(&old_name, &new_name)?;
    from.machine.disks.record_rename(from.dir(), &old_name, &new_name);
    to.record_change(&format!("renames {from} to"), &format!("renamed {from} to"));
    Ok(())
}
