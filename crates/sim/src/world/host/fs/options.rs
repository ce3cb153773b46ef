use std::io;
use std::path::Path;

use quorate::storage::fs::{File as _, FileSystem as _};

use super::File;
use super::file::{Access, Target};
use super::location::{Entry, Location};

/// How a [`File`] is opened, like tokio's `OpenOptions`. All options are off at first.
#[derive(Clone, Debug, Default)]
pub struct OpenOptions {
    access: Access,
    truncates: bool,
    creates: bool,
    must_create: bool,
}

impl OpenOptions {
    /// Returns the options that are all off.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets whether the file can be read.
    pub const fn read(&mut self, reads: bool) -> &mut Self {
        self.access.reads = reads;
        self
    }

    /// Sets whether the file can be written.
    pub const fn write(&mut self, writes: bool) -> &mut Self {
        self.access.writes = writes;
        self
    }

    /// Sets whether the file can be written, and each write goes to its end.
    pub const fn append(&mut self, appends: bool) -> &mut Self {
        self.access.appends = appends;
        self
    }

    /// Sets whether an existing file is emptied.
    pub const fn truncate(&mut self, truncates: bool) -> &mut Self {
        self.truncates = truncates;
        self
    }

    /// Sets whether a missing file is created.
    pub const fn create(&mut self, creates: bool) -> &mut Self {
        self.creates = creates;
        self
    }

    /// Sets whether the file is created, and must not exist yet.
    pub const fn create_new(&mut self, must_create: bool) -> &mut Self {
        self.must_create = must_create;
        self
    }

    /// Opens a file. A directory can be opened for reading, and then be synced.
    ///
    /// # Errors
    ///
    /// Returns an error if the options contradict each other, or do not allow for a file that exists or is missing.
    pub async fn open(&self, path: impl AsRef<Path>) -> io::Result<File> {
        let location = Location::of(path.as_ref()).await?;
        if !self.is_valid() {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let target = match location.entry()? {
            Entry::Directory(_) if self.must_create => return Err(io::ErrorKind::AlreadyExists.into()),
            Entry::Directory(_) if self.access.may_write() => return Err(io::ErrorKind::IsADirectory.into()),
            Entry::Directory(disk) => Target::Directory(disk),
            Entry::File(disk, name) => {
                if self.must_create || self.creates && disk.open_file(&name).is_err() {
                    disk.create_new(&name)?;
                    location.record_change("creates", "created");
                }
                let file = disk.open_file(&name)?;
                if self.truncates && !file.is_empty()? {
                    file.set_len(0)?;
                    location.record_change("empties", "emptied");
                }
                Target::File(disk, file)
            }
        };
        Ok(File::new(location, target, self.access))
    }

    const fn is_valid(&self) -> bool {
        if self.access.may_write() {
            self.must_create || !(self.access.appends && self.truncates)
        } else {
            self.access.reads && !(self.truncates || self.creates || self.must_create)
        }
    }
}
