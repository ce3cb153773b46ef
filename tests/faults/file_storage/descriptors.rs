use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate::storage::fs::{DirLock, File, FileSystem};
use quorate::storage::{FileStorage, Storage as _, StorageError};
use quorate_sim::disk::SimDisk;

use super::support::*;

/// A simulated disk for a process that can run out of file descriptors.
#[derive(Clone)]
struct LimitedFileSystem {
    disk: SimDisk,
    is_exhausted: Arc<AtomicBool>,
}

impl LimitedFileSystem {
    fn open_one<T>(&self, open: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        const EMFILE: i32 = 24;
        if self.is_exhausted.load(Ordering::Relaxed) {
            return Err(io::Error::from_raw_os_error(EMFILE));
        }
        open()
    }
}

impl FileSystem for LimitedFileSystem {
    fn create_new(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.open_one(|| self.disk.create_new(name))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.open_one(|| self.disk.open(name))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.open_one(|| self.disk.list())
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.open_one(|| self.disk.sync_dir())
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn DirLock>> {
        self.disk.lock(name)
    }

    fn display(&self, name: &str) -> String {
        self.disk.display(name)
    }
}

#[test]
fn log_keeps_working_without_free_file_descriptors() {
    let fs = LimitedFileSystem { disk: SimDisk::new(), is_exhausted: Arc::default() };
    format_if_empty(Arc::new(fs.clone()), &options()).unwrap();
    let storage = Driver(FileStorage::open_inline(Arc::new(fs.clone()), options()).unwrap());
    futures::executor::block_on(storage.0.recover()).unwrap();
    storage.append(entries(1, 1..=3, 100)).unwrap();
    storage.save(zxid(1, 2), &[1; 300]).unwrap();

    fs.is_exhausted.store(true, Ordering::Relaxed);
    let is_out_of_files = |error| matches!(error, StorageError::TooManyFiles { .. });
    assert!(is_out_of_files(storage.save(zxid(1, 3), &[2; 300]).unwrap_err()));
    assert!(is_out_of_files(storage.read_snapshot(zxid(1, 2)).unwrap_err()));
    storage.append(entries(1, 4..=4, 100)).unwrap();

    fs.is_exhausted.store(false, Ordering::Relaxed);
    storage.save(zxid(1, 3), &[2; 300]).unwrap();
    assert_eq!(storage.read_snapshot(zxid(1, 3)).unwrap(), [2; 300]);
}
