//! Finds the disk behind a path.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use crate::disk::SimDisk;
use crate::env::report::timeline::EntryKind;
use crate::world::chaos::{IoPoint, Place};
use crate::world::host::disks::normalised;
use crate::world::host::machine::Machine;

/// A path on the caller's host.
pub(super) struct Location {
    pub(super) machine: Arc<Machine>,
    pub(super) path: PathBuf,
}

pub(super) enum Entry {
    Directory(SimDisk),
    /// A name in an existing directory. No file needs to have it.
    File(SimDisk, String),
}

impl Location {
    /// Begins a call that names a path, and waits for as long as that takes.
    pub(super) async fn of(path: &Path) -> io::Result<Self> {
        let machine = Machine::of_caller()?;
        if path.as_os_str().is_empty() {
            return Err(io::ErrorKind::NotFound.into());
        }
        let io = &machine.own_io;
        let latency = io.disk_latency.draw(&mut io.rng.lock());
        io.executor.sleep(latency).await;
        io.running().await;
        Ok(Self { path: normalised(path), machine })
    }

    /// Returns a further path of the same call.
    pub(super) fn beside(&self, path: &Path) -> Self {
        Self { machine: Arc::clone(&self.machine), path: normalised(path) }
    }

    pub(super) fn dir(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    pub(super) fn name(&self) -> &str {
        self.path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    pub(super) fn entry(&self) -> io::Result<Entry> {
        if let Some(disk) = self.machine.disks.find(&self.path) {
            return Ok(Entry::Directory(disk));
        }
        if self.name().is_empty() {
            return Err(io::Error::new(
                io::ErrorKind::Unsupported,
                "the simulator needs a file name in UTF-8",
            ));
        }
        Ok(Entry::File(self.beside(self.dir()).directory()?, self.name().to_owned()))
    }

    /// Returns the disk and the name of a file, which need not exist.
    pub(super) fn file(&self) -> io::Result<(SimDisk, String)> {
        match self.entry()? {
            Entry::Directory(_) => Err(io::ErrorKind::IsADirectory.into()),
            Entry::File(disk, name) => Ok((disk, name)),
        }
    }

    /// Returns the disk of an existing directory.
    pub(super) fn directory(&self) -> io::Result<SimDisk> {
        match self.entry()? {
            Entry::Directory(disk) => Ok(disk),
            Entry::File(disk, name) => disk.open_file(&name).and(Err(io::ErrorKind::NotADirectory.into())),
        }
    }

    /// Reports a change of this file's name or length, which is not durable yet. It `does` that, and afterwards has `done` it.
    pub(super) fn record_change(&self, does: &str, done: &str) {
        self.machine.disks.record_change(self.dir(), self.name());
        let io = &self.machine.own_io;
        io.report(EntryKind::File, || format!("{does} {self}"));
        io.pass(&IoPoint::new(Place::Unsynced, format!("after it has {done} {self}")));
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path.as_os_str().is_empty() { f.write_str(".") } else { self.path.display().fmt(f) }
    }
}
