//! Replaces the old files by the new ones. Each step is durable before the next one starts:
//!
//! 1. The new files are written with the suffix [`NEW`], and `control` is copied to [`CONTROL_COPY`].
//! 2. The new `control` replaces the old one. This is the switch.
//! 3. The old segments and snapshots get the suffix [`KEPT`].
//! 4. The copy of the old `control` gets that suffix too. From now on, a file without a suffix is new.
//! 5. The new files lose their suffix.
//!
//! Before the switch, the old release can still run on the directory, so an interrupted conversion starts again. After
//! the switch, it continues. The old release then refuses the directory. It never finds the directory empty, and so never
//! starts a new ensemble there.

use std::io;
use std::sync::Arc;

use super::control::{BLOCK_STRIDE, CONTROL_LEN};
use super::directory::{CONTROL, Directory, SEGMENT, SNAPSHOT};
use crate::storage::StorageError;
use crate::storage::file::version::version;
use crate::storage::file::{FileStorageOptions, io_error};
use crate::storage::fs::{DirLock, File, FileSystem};

/// The suffix of the old files after the conversion.
pub(super) const KEPT: &str = ".format-1";
/// The suffix of the new files during the conversion.
const NEW: &str = ".converted";
const CONTROL_COPY: &str = "control.converting";

/// Replaces the files by those that `write` creates in an empty directory.
pub(super) fn replace(
    fs: &Arc<dyn FileSystem>,
    options: &FileStorageOptions,
    write: impl FnOnce(Arc<dyn FileSystem>) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    let list = || Directory::list(&**fs, options);
    discard(&list()?)?;
    if let Err(error) = write(Arc::new(NewFiles(Arc::clone(fs)))).and_then(|()| copy_control(&list()?)) {
        // Free the space if the disk still works. Otherwise the next attempt removes the files.
        drop(list().and_then(|directory| discard(&directory)));
        return Err(error);
    }
    sync(&**fs)?;
    rename(&**fs, &format!("{CONTROL}{NEW}"), CONTROL)?;
    finish(&list()?)
}

/// Returns whether `control` has a later format than 1.
pub(super) fn has_happened(directory: &Directory<'_>) -> Result<bool, StorageError> {
    Ok(directory.contains(CONTROL)
        && directory.read(CONTROL, CONTROL_LEN)?.chunks(BLOCK_STRIDE).any(|block| version(block).is_some()))
}

/// Returns whether a conversion has begun, and is not complete.
pub(super) fn is_unfinished(directory: &Directory<'_>) -> bool {
    directory.names.iter().any(|name| is_temporary(name))
}

/// Takes the steps that are left after the switch.
pub(super) fn finish(directory: &Directory<'_>) -> Result<(), StorageError> {
    if !is_unfinished(directory) {
        return Ok(());
    }
    let fs = directory.fs;
    // The last step may not be durable yet, even if an earlier process took it.
    sync(fs)?;
    if directory.contains(CONTROL_COPY) {
        for (_, name) in [SEGMENT, SNAPSHOT].into_iter().flat_map(|prefix| directory.numbered(prefix)) {
            rename(fs, name, &format!("{name}{KEPT}"))?;
        }
        sync(fs)?;
        rename(fs, CONTROL_COPY, &format!("{CONTROL}{KEPT}"))?;
        sync(fs)?;
    }
    for name in directory.names.iter().filter(|name| is_temporary(name)) {
        name.strip_suffix(NEW).map_or(Ok(()), |plain| rename(fs, name, plain))?;
    }
    sync(fs)
}

/// Removes what an attempt has written before the switch.
pub(super) fn discard(directory: &Directory<'_>) -> Result<(), StorageError> {
    if !is_unfinished(directory) {
        return Ok(());
    }
    let fs = directory.fs;
    for name in directory.names.iter().filter(|name| is_temporary(name)) {
        fs.remove(name).map_err(io_error(|| format!("removing {}", fs.display(name))))?;
    }
    sync(fs)
}

/// Copies the old control file. The copy is empty if that file is lost.
fn copy_control(directory: &Directory<'_>) -> Result<(), StorageError> {
    let bytes = if directory.contains(CONTROL) { directory.read(CONTROL, CONTROL_LEN)? } else { Vec::new() };
    let copy = || {
        let file = directory.fs.create_new(CONTROL_COPY)?;
        file.write_at(0, &bytes)?;
        file.sync_data()
    };
    copy().map_err(io_error(|| format!("writing {}", directory.fs.display(CONTROL_COPY))))
}

fn is_temporary(name: &str) -> bool {
    name == CONTROL_COPY
        || (name.ends_with(NEW) && [CONTROL, SEGMENT, SNAPSHOT].iter().any(|kind| name.starts_with(kind)))
}

fn rename(fs: &dyn FileSystem, from: &str, to: &str) -> Result<(), StorageError> {
    fs.rename(from, to).map_err(io_error(|| format!("renaming {}", fs.display(from))))
}

fn sync(fs: &dyn FileSystem) -> Result<(), StorageError> {
    fs.sync_dir().map_err(io_error(|| "syncing the directory".to_owned()))
}

/// The files of a directory that have the suffix [`NEW`], as a directory of their own.
struct NewFiles(Arc<dyn FileSystem>);

impl FileSystem for NewFiles {
    fn create_new(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.0.create_new(&format!("{name}{NEW}"))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.0.open(&format!("{name}{NEW}"))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(&format!("{from}{NEW}"), &format!("{to}{NEW}"))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(&format!("{name}{NEW}"))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names: Vec<_> =
            self.0.list()?.iter().filter_map(|name| Some(name.strip_suffix(NEW)?.to_owned())).collect();
        names.sort_unstable();
        Ok(names)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.0.sync_dir()
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn DirLock>> {
        self.0.lock(&format!("{name}{NEW}"))
    }

    fn display(&self, name: &str) -> String {
        self.0.display(&format!("{name}{NEW}"))
    }
}
