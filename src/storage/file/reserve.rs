//! Reserves disk space, so that the log can still be written when the disk is full.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::storage::fs::{DirLock, File, FileSystem};
use crate::types::hash::xxh3;

/// The name of the file that takes up the reserved space.
pub(super) const RESERVE: &str = "reserve";

/// How many bytes are written to the reserve file at a time.
const PIECE_LEN: u64 = 256 << 10;

/// The first bytes of an earlier release's reserve file. It repeats a short pattern, which compresses to almost nothing.
const COMPRESSIBLE_START: [u8; 8] = [1, 2, 3, 4, 5, 6, 7, 8];

/// A file system on which the log can use reserved space when the disk is full.
///
/// A snapshot that does not fit never frees the reserve: a single snapshot could use it up, and the server can do
/// without a new snapshot.
#[derive(Clone)]
pub(super) struct ReserveFileSystem {
    reserve: Arc<Reserve>,
}

struct Reserve {
    fs: Arc<dyn FileSystem>,
    len: u64,
    is_used: AtomicBool,
    /// Locked while the reserve file is created or removed.
    file: Mutex<()>,
    free: Mutex<Option<u64>>,
    disk_size: Mutex<Option<u64>>,
}

struct ReservedFile {
    file: Box<dyn File>,
    reserve: Arc<Reserve>,
}

impl ReserveFileSystem {
    /// Adds a reserve of `len` bytes to a file system. With 0 there is no reserve.
    pub(super) fn new(fs: Arc<dyn FileSystem>, len: u64) -> Self {
        let reserve = Reserve {
            fs,
            len,
            is_used: AtomicBool::new(false),
            file: Mutex::new(()),
            free: Mutex::default(),
            disk_size: Mutex::default(),
        };
        Self { reserve: Arc::new(reserve) }
    }

    /// Measures the free space. The disk may hang at that.
    pub(super) fn measure(&self) {
        self.reserve.measure();
    }

    /// Returns the free space at the last measurement, or at the last use or restore of the reserve.
    pub(super) fn measured(&self) -> Option<u64> {
        *self.reserve.free.lock()
    }

    /// Returns the size of the disk at the last measurement. A volume can grow while it is in use.
    pub(super) fn measured_size(&self) -> Option<u64> {
        *self.reserve.disk_size.lock()
    }

    /// Returns whether the disk is full and the log uses the reserve.
    pub(super) fn is_used(&self) -> bool {
        self.reserve.is_used.load(Ordering::Relaxed)
    }

    /// Creates the reserve file if it is missing and the free disk space is at least twice the size of the reserve.
    pub(super) fn restore(&self) -> io::Result<()> {
        self.reserve.restore().inspect(|()| self.measure())
    }
}

impl Reserve {
    fn measure(&self) {
        let free = self.fs.free_bytes();
        *self.free.lock() = free;
        let disk_size = self.fs.disk_size();
        *self.disk_size.lock() = disk_size;
    }

    fn restore(&self) -> io::Result<()> {
        if self.len == 0 {
            return Ok(());
        }
        let _file = self.file.lock();
        match self.fs.open(RESERVE) {
            Ok(file) if self.is_complete(file.as_ref())? => return Ok(()),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(_) => self.fs.remove(RESERVE)?,
            Err(_) => {}
        }
        match self.fill() {
            Err(error) if is_full(&error) => {
                self.is_used.store(true, Ordering::Relaxed);
                self.remove()
            }
            filled => {
                self.is_used.store(filled.is_err(), Ordering::Relaxed);
                filled
            }
        }
    }

    /// Returns whether the reserve file takes up all of its space.
    fn is_complete(&self, file: &dyn File) -> io::Result<bool> {
        let mut start = [0; COMPRESSIBLE_START.len()];
        file.read_at(0, &mut start)?;
        Ok(file.len()? == self.len && start != COMPRESSIBLE_START)
    }

    fn fill(&self) -> io::Result<()> {
        // An attempt would take the space from a snapshot that is being saved.
        if self.is_used.load(Ordering::Relaxed)
            && self.fs.free_bytes().is_some_and(|free| free < self.len * 2)
        {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let file = self.fs.create_new(RESERVE)?;
        // A file system may compress, or store equal blocks once. So no bytes repeat, not even in another server's reserve.
        let mut noise = Noise(xxh3(self.fs.display(RESERVE).as_bytes()));
        let mut at = 0;
        while at < self.len * 2 {
            let len = PIECE_LEN.min(self.len * 2 - at);
            file.write_at(at, &noise.bytes(len as usize))?;
            at += len;
        }
        file.set_len(self.len)?;
        file.sync_data()?;
        self.fs.sync_dir()
    }

    fn remove(&self) -> io::Result<()> {
        match self.fs.remove(RESERVE) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            // The freed space can be used once the removal is durable.
            _ => self.fs.sync_dir(),
        }
    }

    /// Runs `work`. If the disk is full, frees the reserve and runs `work` again.
    fn with_reserve<T>(&self, work: impl Fn() -> io::Result<T>) -> io::Result<T> {
        match work() {
            Err(error) if is_full(&error) && self.len > 0 => {
                let _file = self.file.lock();
                self.remove()?;
                self.measure();
                self.is_used.store(true, Ordering::Relaxed);
                work()
            }
            done => done,
        }
    }

    fn wrap(self: &Arc<Self>, name: &str, file: Box<dyn File>) -> Box<dyn File> {
        if is_snapshot(name) { file } else { Box::new(ReservedFile { file, reserve: Arc::clone(self) }) }
    }
}

impl FileSystem for ReserveFileSystem {
    fn create_new(&self, name: &str) -> io::Result<Box<dyn File>> {
        let create = || self.reserve.fs.create_new(name);
        let file = if is_snapshot(name) { create() } else { self.reserve.with_reserve(create) };
        file.map(|file| self.reserve.wrap(name, file))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.reserve.fs.open(name).map(|file| self.reserve.wrap(name, file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.reserve.fs.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.reserve.fs.remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.reserve.fs.list()
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.reserve.fs.sync_dir()
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn DirLock>> {
        self.reserve.fs.lock(name)
    }

    fn display(&self, name: &str) -> String {
        self.reserve.fs.display(name)
    }

    fn free_bytes(&self) -> Option<u64> {
        self.reserve.fs.free_bytes()
    }
}

impl File for ReservedFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.reserve.with_reserve(|| self.file.write_at(offset, bytes))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn shrink_removed(&self, len: u64) -> io::Result<bool> {
        self.file.shrink_removed(len)
    }

    fn evict(&self, len: u64) {
        self.file.evict(len);
    }

    fn prefetch(&self) {
        self.file.prefetch();
    }
}

/// A source of bytes that do not compress: the generator SplitMix64.
///
/// Unlike `SeededRng`, it is fast without optimisation too. The first start of each server draws twice the reserve.
struct Noise(u64);

impl Noise {
    fn bytes(&mut self, len: usize) -> Vec<u8> {
        let mut words = vec![[0; 8]; len.div_ceil(8)];
        for word in &mut words {
            self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            *word = (mixed ^ (mixed >> 31)).to_le_bytes();
        }
        let mut bytes = words.into_flattened();
        bytes.truncate(len);
        bytes
    }
}

fn is_snapshot(name: &str) -> bool {
    name.starts_with("snapshot")
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
