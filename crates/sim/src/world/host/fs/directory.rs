//! Creates, lists and removes directories.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use quorate::storage::fs::FileSystem as _;

use super::location::{Entry, Location};
use super::{Metadata, metadata};

/// The entries of a directory, from [`read_dir`].
#[derive(Debug)]
pub struct ReadDir(Vec<DirEntry>);

/// A file or directory within a directory.
#[derive(Debug)]
pub struct DirEntry {
    path: PathBuf,
    name: OsString,
}

impl ReadDir {
    /// Returns the next entry, or `None` after the last one.
    ///
    /// # Errors
    ///
    /// Never fails.
    pub async fn next_entry(&mut self) -> io::Result<Option<DirEntry>> {
        Ok(self.0.pop())
    }
}

impl DirEntry {
    /// Returns the path of the directory, joined with the entry's name.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.path.clone()
    }

    /// Returns the entry's name.
    #[must_use]
    pub fn file_name(&self) -> OsString {
        self.name.clone()
    }

    /// Returns the entry's kind and length.
    ///
    /// # Errors
    ///
    /// Returns an error if the entry was removed meanwhile.
    pub async fn metadata(&self) -> io::Result<Metadata> {
        metadata(&self.path).await
    }
}

/// Lists a directory. As on a real disk, the entries are in no particular order; the seed decides it.
///
/// # Errors
///
/// Returns an error if there is no such directory.
pub async fn read_dir(path: impl AsRef<Path>) -> io::Result<ReadDir> {
    let location = Location::of(path.as_ref()).await?;
    let mut names = Vec::from_iter(location.directory()?.list()?.into_iter().map(OsString::from));
    let children = location.machine.disks.children_of(&location.path);
    names.extend(children.iter().filter_map(|child| Some(child.file_name()?.to_owned())));
    let mut rng = location.machine.own_io.rng.lock();
    names.sort_by_cached_key(|_| rng.next_u64());
    Ok(ReadDir(names.into_iter().map(|name| DirEntry { path: path.as_ref().join(&name), name }).collect()))
}

/// Creates a directory.
///
/// # Errors
///
/// Returns an error if the path exists already, or its parent does not.
pub async fn create_dir(path: impl AsRef<Path>) -> io::Result<()> {
    create(&Location::of(path.as_ref()).await?)
}

/// Creates a directory and its missing parents.
///
/// # Errors
///
/// Returns an error if a part of the path is a file.
pub async fn create_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    let location = Location::of(&Path::new(".").join(path)).await?;
    for ancestor in Vec::from_iter(location.path.ancestors()).into_iter().rev() {
        let step = location.beside(ancestor);
        match step.directory() {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotADirectory && ancestor != location.path => {
                return Err(error);
            }
            Err(_) => create(&step)?,
        }
    }
    Ok(())
}

/// Removes an empty directory.
///
/// # Errors
///
/// Returns an error if there is no such directory, or it is not empty.
pub async fn remove_dir(path: impl AsRef<Path>) -> io::Result<()> {
    let location = Location::of(path.as_ref()).await?;
    if !location.directory()?.list()?.is_empty()
        || !location.machine.disks.children_of(&location.path).is_empty()
    {
        return Err(io::ErrorKind::DirectoryNotEmpty.into());
    }
    remove(&location)
}

/// Removes a directory with all its contents.
///
/// # Errors
///
/// Returns an error if there is no such directory.
pub async fn remove_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    remove(&Location::of(path.as_ref()).await?)
}

fn create(location: &Location) -> io::Result<()> {
    match location.entry()? {
        Entry::File(disk, name) if disk.open_file(&name).is_err() => {
            location.machine.disks.get(&location.path);
            Ok(())
        }
        _ => Err(io::ErrorKind::AlreadyExists.into()),
    }
}

fn remove(location: &Location) -> io::Result<()> {
    let disk = location.directory()?;
    for child in location.machine.disks.children_of(&location.path) {
        remove(&location.beside(&child))?;
    }
    for name in disk.list()? {
        disk.remove(&name)?;
    }
    disk.sync_dir()?;
    location.machine.disks.remove_directory(&location.path);
    Ok(())
}
