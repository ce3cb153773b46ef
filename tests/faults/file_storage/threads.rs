use std::assert_matches;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Barrier};
use std::{io, thread};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::executor::block_on;

use super::support::*;
use quorate::storage::fs::{DirLock, File, FileSystem};
use quorate::storage::{FileStorage, FileStorageOptions, Storage, StorageError};
use quorate::types::{Epoch, LogOp, SnapshotChunk, WriteBatch, Zxid};
use quorate_sim::disk::{DiskFault, OperationKind, SimDisk};

#[test]
fn concurrent_reads_see_consistent_histories_during_truncations() {
    let disk = SimDisk::new();
    FileStorage::format_on(Arc::new(disk.clone()), &options()).unwrap();
    let storage = FileStorage::open_on(Arc::new(disk.clone()), options()).unwrap();
    block_on(storage.recover()).unwrap();
    let done = AtomicBool::new(false);
    let (storage_ref, done_ref) = (&storage, &done);
    let write = |op| block_on(storage_ref.write(WriteBatch { ops: vec![op] })).unwrap();
    write(LogOp::Append(entries(1, 1..=3, 300)));
    let history = thread::scope(|scope| {
        let reader = scope.spawn(move || {
            let mut reads = 0;
            while !done_ref.load(Ordering::Relaxed) || reads == 0 {
                let log = block_on(storage_ref.read_log(Zxid::ZERO, usize::MAX)).unwrap();
                let mut tip = Zxid::ZERO;
                for found in log {
                    assert!(found.zxid.follows(tip), "{} after {tip}", found.zxid);
                    assert_eq!(found, entry(found.zxid.epoch().number(), found.zxid.counter(), 300));
                    tip = found.zxid;
                }
                reads += 1;
            }
        });
        let saver = scope.spawn(move || {
            let mut saves = 0;
            while !done_ref.load(Ordering::Relaxed) || saves == 0 {
                saves += 1;
                for (offset, last) in [(0, false), (500, true)] {
                    let bytes = Bytes::from_static(&[6; 500]);
                    // The snapshot is at a zxid that no truncation removes. Otherwise a truncation could discard the unfinished
                    // snapshot.
                    let chunk = SnapshotChunk { zxid: zxid(1, 1), offset, bytes, last };
                    block_on(storage_ref.save_snapshot(chunk)).unwrap();
                }
            }
        });
        let mut history = entries(1, 1..=3, 300);
        for epoch in 2..=25 {
            write(LogOp::Append(entries(epoch, 1..=12, 300)));
            write(LogOp::TruncateAfter(zxid(epoch, 2)));
            write(LogOp::PurgeUpTo(Zxid::ZERO));
            history.extend(entries(epoch, 1..=2, 300));
        }
        done_ref.store(true, Ordering::Relaxed);
        reader.join().unwrap();
        saver.join().unwrap();
        history
    });
    block_on(storage.close());
    drop(storage);
    let (storage, found) = Driver::open(&disk);
    assert_eq!(found.snapshot, Some(zxid(1, 1)));
    assert_eq!(storage.read_log(Zxid::ZERO).unwrap(), history);
}

#[test]
fn write_completes_although_its_future_is_dropped() {
    let disk = SimDisk::new();
    FileStorage::format_on(Arc::new(disk.clone()), &options()).unwrap();
    let storage = FileStorage::open_on(Arc::new(disk.clone()), options()).unwrap();
    block_on(storage.recover()).unwrap();
    let batch = WriteBatch { ops: vec![LogOp::AcceptedEpoch(Epoch::new(3))] };
    {
        let mut write = storage.write(batch);
        let waker = futures::task::noop_waker();
        let _ = write.as_mut().poll(&mut std::task::Context::from_waker(&waker));
    }
    block_on(storage.close());
    drop(storage);
    assert_eq!(Driver::open(&disk).1.accepted_epoch, Epoch::new(3));
}

#[test]
fn failed_background_purge_poisons_the_storage() {
    let disk = SimDisk::new();
    FileStorage::format_on(Arc::new(disk.clone()), &options()).unwrap();
    let storage = FileStorage::open_on(Arc::new(disk.clone()), options()).unwrap();
    block_on(storage.recover()).unwrap();
    let write = |op| block_on(storage.write(WriteBatch { ops: vec![op] }));
    write(LogOp::Append(entries(1, 1..=30, 500))).unwrap();
    let bytes = Bytes::from_static(b"state");
    block_on(storage.save_snapshot(SnapshotChunk { zxid: zxid(1, 30), offset: 0, bytes, last: true }))
        .unwrap();
    disk.fail_at(disk.operations() + 1, DiskFault::Error);
    write(LogOp::PurgeUpTo(zxid(1, 30))).unwrap();
    // Wait for the background purge: `free_space` is queued behind it, and may fail if the purge does.
    drop(block_on(storage.free_space()));
    let bytes = Bytes::from_static(b"state");
    let chunk = SnapshotChunk { zxid: zxid(1, 30), offset: 0, bytes, last: true };
    assert_matches!(block_on(storage.save_snapshot(chunk)), Err(StorageError::Poisoned(_)));
    assert_matches!(write(LogOp::AcceptedEpoch(Epoch::new(9))), Err(StorageError::Poisoned(_)));
}

/// A disk that can hang. After `hangs` is set, the next sync waits at the barrier twice: first to show that it hangs,
/// then until the test lets it continue.
#[derive(Clone)]
struct HangingDisk {
    disk: SimDisk,
    hangs: Arc<AtomicBool>,
    /// Like `hangs`, for the next removal of a file.
    removal_hangs: Arc<AtomicBool>,
    barrier: Arc<Barrier>,
    /// How many removed files were shrunk.
    shrunk: Arc<AtomicUsize>,
    /// How many bytes were read.
    read: Arc<AtomicU64>,
    /// The longest part of a file that was evicted from the page cache, in bytes.
    evicted: Arc<AtomicU64>,
    /// How many files were prefetched.
    prefetched: Arc<AtomicUsize>,
}

impl HangingDisk {
    fn new() -> Self {
        Self {
            disk: SimDisk::new(),
            hangs: Arc::default(),
            removal_hangs: Arc::default(),
            barrier: Arc::new(Barrier::new(2)),
            shrunk: Arc::default(),
            read: Arc::default(),
            evicted: Arc::default(),
            prefetched: Arc::default(),
        }
    }

    fn storage(&self, options: FileStorageOptions) -> Driver {
        FileStorage::format_on(Arc::new(self.clone()), &options).unwrap();
        let storage = FileStorage::open_inline(Arc::new(self.clone()), options).unwrap();
        block_on(storage.recover()).unwrap();
        Driver(storage)
    }

    fn hang_if(&self, flag: &AtomicBool) {
        if flag.swap(false, Ordering::Relaxed) {
            self.barrier.wait();
            self.barrier.wait();
        }
    }
}

struct HangingFile(Box<dyn File>, HangingDisk);

impl FileSystem for HangingDisk {
    fn create_new(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new(HangingFile(self.disk.create_new(name)?, self.clone())))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new(HangingFile(self.disk.open(name)?, self.clone())))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.hang_if(&self.removal_hangs);
        self.disk.remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.disk.sync_dir()
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn DirLock>> {
        self.disk.lock(name)
    }

    fn display(&self, name: &str) -> String {
        self.disk.display(name)
    }
}

impl File for HangingFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.1.read.fetch_add(buffer.len() as u64, Ordering::Relaxed);
        self.0.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_at(offset, bytes)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.1.hang_if(&self.1.hangs);
        self.0.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn shrink_removed(&self, _len: u64) -> io::Result<bool> {
        self.1.shrunk.fetch_add(1, Ordering::Relaxed);
        Ok(false)
    }

    fn evict(&self, len: u64) {
        self.1.evicted.fetch_max(len, Ordering::Relaxed);
    }

    fn prefetch(&self) {
        self.1.prefetched.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn recovery_prefetches_every_segment_after_the_first() {
    let disk = HangingDisk::new();
    disk.storage(options()).append(entries(1, 1..=30, 500)).unwrap();
    let segments = disk.disk.files().iter().filter(|name| name.starts_with("log-")).count();
    assert!(segments > 2, "{segments}");
    let storage = FileStorage::open_on(Arc::new(disk.clone()), options()).unwrap();
    block_on(storage.recover()).unwrap();
    assert_eq!(disk.prefetched.load(Ordering::Relaxed), segments - 1);
}

#[test]
fn log_and_snapshots_do_not_stay_in_the_page_cache() {
    let disk = HangingDisk::new();
    let storage = disk.storage(FileStorageOptions { segment_len: 6 << 20, ..options() });
    let evicted_mib = || disk.evicted.swap(0, Ordering::Relaxed) >> 20;
    storage.append(entries(1, 1..=5, 1_000_000)).unwrap();
    assert_eq!(evicted_mib(), 4, "part of the active segment must be evicted");
    storage.append(entries(1, 6..=7, 1_000_000)).unwrap();
    assert_eq!(evicted_mib(), 5, "the rest of a segment must be evicted once it is full");
    storage.save(zxid(1, 7), &vec![1; 4 << 20]).unwrap();
    assert_eq!(evicted_mib(), 3, "a snapshot must be evicted while it is written");
    storage.write(vec![LogOp::PurgeUpTo(zxid(1, 7))]).unwrap();
    assert_eq!(evicted_mib(), 3, "a snapshot must be evicted while a purge reads it");
}

#[test]
fn purge_reads_an_older_snapshot_again_only_if_the_newest_is_damaged() {
    let disk = HangingDisk::new();
    let storage = disk.storage(options());
    let snapshots_read_by_purge = |counter, is_damaged: bool| {
        storage.append(entries(1, counter..=counter, 100)).unwrap();
        storage.save(zxid(1, counter), &[1; 50_000]).unwrap();
        assert!(!is_damaged || disk.disk.flip_bit(&format!("snapshot-00000001{counter:08x}"), 900, 0));
        disk.read.store(0, Ordering::Relaxed);
        storage.write(vec![LogOp::PurgeUpTo(zxid(1, counter))]).unwrap();
        disk.read.load(Ordering::Relaxed) / 50_000
    };
    assert_eq!([1, 2, 3].map(|counter| snapshots_read_by_purge(counter, false)), [1, 1, 1]);
    assert_eq!(snapshots_read_by_purge(4, true), 2);
}

#[test]
fn purge_delays_no_write_and_shrinks_every_file_that_it_removes() {
    let disk = HangingDisk::new();
    let options = FileStorageOptions { snapshots_kept: 1, ..options() };
    FileStorage::format_on(Arc::new(disk.clone()), &options).unwrap();
    let storage = FileStorage::open_on(Arc::new(disk.clone()), options).unwrap();
    block_on(storage.recover()).unwrap();
    let write = |op| block_on(storage.write(WriteBatch { ops: vec![op] })).unwrap();
    write(LogOp::Append(entries(1, 1..=30, 500)));
    for counter in [10, 30] {
        let bytes = Bytes::from_static(b"state");
        block_on(storage.save_snapshot(SnapshotChunk {
            zxid: zxid(1, counter),
            offset: 0,
            bytes,
            last: true,
        }))
        .unwrap();
    }
    let before = disk.disk.files().len();
    disk.removal_hangs.store(true, Ordering::Relaxed);
    write(LogOp::PurgeUpTo(zxid(1, 30)));
    disk.barrier.wait();
    write(LogOp::AcceptedEpoch(Epoch::new(3)));
    disk.barrier.wait();
    // Wait for the background purge: `free_space` is queued behind it.
    block_on(storage.free_space()).unwrap();
    let removed = before - disk.disk.files().len();
    assert!(removed > 2, "{removed}");
    assert_eq!(disk.shrunk.load(Ordering::Relaxed), removed);
}

#[test]
fn large_snapshot_is_synced_before_its_end() {
    let disk = SimDisk::new();
    FileStorage::format_on(Arc::new(disk.clone()), &options()).unwrap();
    let storage = FileStorage::open_on(Arc::new(disk.clone()), options()).unwrap();
    block_on(storage.recover()).unwrap();
    disk.fail_next(&[OperationKind::Sync], DiskFault::Error);
    let chunk = SnapshotChunk { zxid: zxid(1, 1), offset: 0, bytes: vec![7; 2 << 20].into(), last: false };
    assert!(block_on(storage.save_snapshot(chunk)).is_err(), "the chunk must trigger the failing sync");
}

#[test]
fn dropping_the_storage_does_not_wait_for_a_disk_that_hangs() {
    let hanging = HangingDisk::new();
    FileStorage::format_on(Arc::new(hanging.clone()), &options()).unwrap();
    let storage = FileStorage::open_on(Arc::new(hanging.clone()), options()).unwrap();
    block_on(storage.recover()).unwrap();
    hanging.hangs.store(true, Ordering::Relaxed);
    let mut write = storage.write(WriteBatch { ops: vec![LogOp::AcceptedEpoch(Epoch::new(3))] });
    assert!(write.as_mut().now_or_never().is_none());
    hanging.barrier.wait();
    drop(write);
    drop(storage);
    let locked = FileStorage::open_on(Arc::new(hanging.clone()), options());
    assert_matches!(locked, Err(StorageError::Locked(_)), "a hung write must keep the directory locked");
    hanging.barrier.wait();
}

#[test]
fn directory_can_be_reopened_once_its_storage_is_closed_and_dropped() {
    let disk = SimDisk::new();
    FileStorage::format_on(Arc::new(disk.clone()), &options()).unwrap();
    for round in 1..=50 {
        let storage = FileStorage::open_on(Arc::new(disk.clone()), options()).unwrap();
        block_on(storage.recover()).unwrap();
        let at = zxid(1, round);
        let bytes = Bytes::from_static(&[5; 100_000]);
        block_on(storage.write(WriteBatch { ops: vec![LogOp::Append(entries(1, round..=round, 300))] }))
            .unwrap();
        block_on(storage.save_snapshot(SnapshotChunk { zxid: at, offset: 0, bytes, last: true })).unwrap();
        block_on(storage.write(WriteBatch { ops: vec![LogOp::PurgeUpTo(at)] })).unwrap();
        block_on(storage.close());
    }
}
