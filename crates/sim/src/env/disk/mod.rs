//! A simulated disk in memory. It loses unsynced data when the power fails, as a real disk does.

mod hang;
mod state;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use serde::{Deserialize, Serialize};

use self::state::{Change, FileData, NameChange, SimDiskState, full, sectors, stopped};
use quorate::storage::fs::{DirLock, File, FileSystem};
use quorate::types::SeededRng;

/// The unit that a disk writes atomically, in bytes.
pub const SECTOR: usize = 512;

/// The simulated disk of one server, with a single directory.
///
/// A change of the contents, the length or the name of a file is first made only in the page cache. Every process sees it at once, but
/// a [power loss](Self::power_loss) may undo it until it is synced. The contents, the length and the name of a file are durable
/// independently of each other. The same calls with the same seeds give the same disk, byte for byte. A clone is another handle to the
/// same disk.
#[derive(Clone, Debug, Default)]
pub struct SimDisk {
    state: Arc<Mutex<SimDiskState>>,
}

/// Which unsynced changes a power loss undoes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskLoss {
    /// Each file, and the directory, keeps a random prefix of its unsynced changes. The last write of a file may be
    /// torn between two sectors. Most journalling file systems behave like this.
    Ordered,
    /// Any subset of the changed sectors, lengths and names is kept. This is the worst that the interface of a file system allows.
    Adversarial,
}

/// How a chosen operation of a disk fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskFault {
    /// The operation fails with an I/O error and has no effect. After a failed sync the unsynced data stays readable but is never written,
    /// because Linux marks such pages clean.
    Error,
    /// The operation fails midway with an I/O error: a write has put some of its sectors into the cache, any other operation has no effect.
    ErrorMidway,
    /// The operation takes effect, but reports an I/O error.
    ErrorAfter,
    /// The operation fails because the disk is full, and has no effect.
    Full,
    /// The machine stops before the operation.
    CrashBefore,
    /// The machine stops after the operation.
    CrashAfter,
    /// The machine stops during the operation: a write has put some of its sectors into the cache, any other operation has no effect.
    Torn,
}

/// The kind of an operation that changes a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OperationKind {
    /// A write to a file.
    Write,
    /// A change of the length of a file, or the creation, renaming or removal of a file.
    Metadata,
    /// A sync of a file or of the directory.
    Sync,
}

/// The number of faults of each kind that have occurred on a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FaultCounters {
    /// Operations other than syncs that failed with an I/O error.
    pub io_errors: u64,
    /// Syncs that failed with an I/O error.
    pub fsync_errors: u64,
    /// Operations that failed because the disk was full.
    pub full: u64,
    /// Writes that were torn because the machine stopped.
    pub torn: u64,
    /// All other operations at which the machine stopped.
    pub stopped: u64,
}

impl SimDisk {
    /// Creates an empty disk.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns how many mutating operations were started since the disk was created: writes, syncs, and changes of
    /// lengths and names.
    #[must_use]
    pub fn operations(&self) -> u64 {
        self.state.lock().operations
    }

    /// Plans a fault for the operation with this number. The next operation has the number [`operations`](Self::operations) + 1.
    pub fn fail_at(&self, operation: u64, fault: DiskFault) {
        self.state.lock().faults.insert(operation, fault);
    }

    /// Like [`fail_at`](Self::fail_at), but [`clear_faults`](Self::clear_faults) does not cancel the fault.
    pub(crate) fn force_fault_at(&self, operation: u64, fault: DiskFault) {
        self.state.lock().forced_fault = Some((operation, fault));
    }

    /// Returns whether a fault from [`force_fault_at`](Self::force_fault_at) is still pending.
    pub(crate) fn is_forced_fault_pending(&self) -> bool {
        self.state.lock().forced_fault.is_some()
    }

    /// Plans a fault for the next operation of one of these kinds.
    pub fn fail_next(&self, kinds: &'static [OperationKind], fault: DiskFault) {
        self.state.lock().faults_by_kind.push((kinds, fault));
    }

    /// Cancels all planned faults.
    pub fn clear_faults(&self) {
        let mut state = self.state.lock();
        state.faults.clear();
        state.faults_by_kind.clear();
    }

    /// Returns whether storage errors are to be expected: a fault is planned, a fault has happened since the last
    /// [`kill`](Self::kill), the disk hangs, or its capacity is limited.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        let state = self.state.lock();
        state.faulted
            || state.hung
            || state.capacity.is_some()
            || !state.faults.is_empty()
            || !state.faults_by_kind.is_empty()
    }

    /// Returns whether a fault from [`fail_at`](Self::fail_at) is still pending.
    pub(crate) fn is_fault_planned(&self) -> bool {
        !self.state.lock().faults.is_empty()
    }

    /// Returns how often faults have happened since the disk was created.
    #[must_use]
    pub fn fault_counters(&self) -> FaultCounters {
        self.state.lock().counters
    }

    /// Returns whether a fault has stopped the machine. If so, every call fails until [`kill`](Self::kill) or
    /// [`power_loss`](Self::power_loss).
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.state.lock().stopped
    }

    /// Ends the process that uses the disk: its file handles and its locks become invalid. The page cache is kept.
    pub fn kill(&self) {
        let mut state = self.state.lock();
        state.incarnation += 1;
        state.stopped = false;
        state.faulted = false;
        state.locked = false;
        state.file_locks.clear();
    }

    /// Cuts the power: the process ends, and unsynced changes may be lost. `loss` and `rng` decide which changes survive.
    pub fn power_loss(&self, rng: &mut SeededRng, loss: DiskLoss) {
        self.kill();
        let mut state = self.state.lock();
        state.reboots += 1;
        for data in state.files.values_mut() {
            data.drop_unsynced(rng, loss);
        }
        let pending = std::mem::take(&mut state.pending_names);
        let mut names = state.durable_names.clone();
        match loss {
            DiskLoss::Ordered => {
                let kept = rng.below(pending.len() as u64 + 1) as usize;
                for change in pending.iter().take(kept) {
                    change.apply(&mut names);
                }
            }
            DiskLoss::Adversarial => {
                for change in pending.iter() {
                    if rng.chance(1, 2) {
                        change.apply(&mut names);
                    }
                }
            }
        }
        state.names.clone_from(&names);
        state.durable_names = names;
        state.drop_unnamed();
    }

    /// Flips one bit of a file, on the disk and in the cache. Returns `false` if the file has no byte at `offset`.
    pub fn flip_bit(&self, name: &str, offset: u64, bit: u8) -> bool {
        let mut state = self.edit();
        let Some(data) = state.data_named(name) else { return false };
        let mut flipped = false;
        for bytes in [&mut data.cached, &mut data.durable] {
            if let Some(byte) = usize::try_from(offset).ok().and_then(|at| bytes.get_mut(at)) {
                *byte ^= 1 << (bit % 8);
                flipped = true;
            }
        }
        flipped
    }

    /// Overwrites a part of a file, on the disk and in the cache, as a misdirected write does. Bytes beyond the end of the file are dropped.
    pub fn overwrite(&self, name: &str, offset: u64, with: &[u8]) {
        let mut state = self.edit();
        let Some(data) = state.data_named(name) else { return };
        for bytes in [&mut data.cached, &mut data.durable] {
            let place = bytes.iter_mut().skip(usize::try_from(offset).unwrap_or(usize::MAX));
            for (byte, new) in place.zip(with) {
                *byte = *new;
            }
        }
    }

    /// Limits the total size of all files, in bytes; a write that needs more space fails. `None` removes the limit.
    pub fn limit(&self, capacity: Option<u64>) {
        self.state.lock().capacity = capacity;
    }

    /// Replaces the disk by an empty one.
    pub fn wipe(&self) {
        self.kill();
        let mut state = self.edit();
        state.files.clear();
        state.names.clear();
        state.durable_names.clear();
        state.pending_names.clear();
    }

    /// Swaps the contents of two disks, whose servers must be stopped. Planned faults, space limits, hangs and counters
    /// move with the contents.
    pub fn swap(&self, other: &Self) {
        if Arc::ptr_eq(&self.state, &other.state) {
            return;
        }
        self.kill();
        other.kill();
        let mut mine = std::mem::take(&mut *self.state.lock());
        let mut theirs = other.state.lock();
        std::mem::swap(&mut mine, &mut *theirs);
        // A slow disk stays with its server, where the plan ends the fault.
        std::mem::swap(&mut mine.sync_delay, &mut theirs.sync_delay);
        // Handles that were opened before the swap must be invalid for both disks.
        let incarnation = mine.incarnation.max(theirs.incarnation) + 1;
        mine.incarnation = incarnation;
        theirs.incarnation = incarnation;
        let edits = mine.edits.max(theirs.edits) + 1;
        mine.edits = edits;
        theirs.edits = edits;
        drop(theirs);
        *self.state.lock() = mine;
    }

    /// Returns the names of all files in order, as a process sees them.
    #[must_use]
    pub fn files(&self) -> Vec<String> {
        self.state.lock().names.keys().cloned().collect()
    }

    /// Returns the contents of a file, as a process sees them.
    #[must_use]
    pub fn contents(&self, name: &str) -> Option<Vec<u8>> {
        self.state.lock().data_named(name).map(|data| data.cached.clone())
    }

    /// Returns the synced names and contents of the files. A file whose removal is not synced yet is included.
    pub(crate) fn durable_files(&self) -> Vec<(String, Vec<u8>)> {
        let state = self.state.lock();
        let file =
            |(name, file): (&String, &u64)| Some((name.clone(), state.files.get(file)?.durable.clone()));
        state.durable_names.iter().filter_map(file).collect()
    }

    /// Removes a file durably.
    pub fn lose_file(&self, name: &str) {
        let mut state = self.edit();
        state.names.remove(name);
        state.durable_names.remove(name);
        state.drop_unnamed();
    }

    /// Creates a file durably, or replaces the one with this name.
    pub fn put_file(&self, name: &str, bytes: &[u8]) {
        let mut state = self.edit();
        let file = state.new_file(FileData {
            cached: bytes.to_vec(),
            durable: bytes.to_vec(),
            ..FileData::default()
        });
        state.names.insert(name.to_owned(), file);
        state.durable_names.insert(name.to_owned(), file);
        state.drop_unnamed();
    }

    /// Returns how often the files were changed from outside, and not by a process.
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) fn edits(&self) -> u64 {
        self.state.lock().edits
    }

    /// Opens a file, and locks it. `device` distinguishes this disk from all others.
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) fn lock_file(&self, device: &str, name: &str) -> io::Result<quorate::hooks::LockedFile> {
        let mut state = self.state.lock();
        state.check(None)?;
        let file = state.names.get(name).copied().ok_or(io::ErrorKind::NotFound)?;
        if state.file_locks.get(&file).is_some_and(|lock| lock.strong_count() > 0) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let lock = Arc::new(());
        state.file_locks.insert(file, Arc::downgrade(&lock));
        let open = state.data(file)?.open.clone();
        let handle = SimFile {
            disk: self.clone(),
            file,
            incarnation: state.incarnation,
            _open: open,
            _lock: Some(lock),
        };
        let identity = format!("{} {device} {file}", state.reboots);
        Ok(quorate::hooks::LockedFile::new(Box::new(handle), identity))
    }

    fn edit(&self) -> MutexGuard<'_, SimDiskState> {
        let mut state = self.state.lock();
        state.edits += 1;
        state
    }

    pub(crate) fn open_file(&self, name: &str) -> io::Result<SimFile> {
        let mut state = self.state.lock();
        state.check(None)?;
        let file = state.names.get(name).copied().ok_or(io::ErrorKind::NotFound)?;
        let open = state.data(file)?.open.clone();
        Ok(self.handle(file, state.incarnation, open))
    }

    fn handle(&self, file: u64, incarnation: u64, open: Arc<()>) -> SimFile {
        SimFile { disk: self.clone(), file, incarnation, _open: open, _lock: None }
    }

    /// Runs an operation that changes the disk, with the fault that is planned for it. `work` performs the operation.
    /// `tear` runs instead if the operation is interrupted midway, and `fail` runs instead on `DiskFault::Error`.
    fn operate<T>(
        &self,
        incarnation: Option<u64>,
        kind: OperationKind,
        tear: impl FnOnce(&mut SimDiskState),
        fail: impl FnOnce(&mut SimDiskState),
        work: impl FnOnce(&mut SimDiskState) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut state = self.state.lock();
        state.check(incarnation)?;
        match state.begin(kind) {
            None => work(&mut state),
            Some(DiskFault::Error) => {
                fail(&mut state);
                Err(io::Error::other("input/output error (simulated)"))
            }
            Some(DiskFault::ErrorMidway) => {
                tear(&mut state);
                Err(io::Error::other("input/output error midway (simulated)"))
            }
            Some(DiskFault::ErrorAfter) => {
                work(&mut state)?;
                Err(io::Error::other("input/output error after it was done (simulated)"))
            }
            Some(DiskFault::Full) => Err(full()),
            Some(DiskFault::CrashBefore) => {
                state.stopped = true;
                Err(stopped())
            }
            Some(DiskFault::CrashAfter) => {
                work(&mut state)?;
                state.stopped = true;
                Err(stopped())
            }
            Some(DiskFault::Torn) => {
                tear(&mut state);
                state.stopped = true;
                Err(stopped())
            }
        }
    }

    fn name_change(&self, change: NameChange) -> io::Result<()> {
        self.operate(
            None,
            OperationKind::Metadata,
            |_| {},
            |_| {},
            |state| {
                change.apply(&mut state.names);
                state.pending_names.push(change);
                Ok(())
            },
        )
    }
}

impl FileSystem for SimDisk {
    fn create_new(&self, name: &str) -> io::Result<Box<dyn File>> {
        let (file, incarnation, open) = {
            let mut state = self.state.lock();
            state.check(None)?;
            if state.names.contains_key(name) {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            let data = FileData::default();
            let open = data.open.clone();
            (state.new_file(data), state.incarnation, open)
        };
        self.name_change(NameChange::Create { name: name.to_owned(), file })?;
        Ok(Box::new(self.handle(file, incarnation, open)))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new(self.open_file(name)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let file = self.state.lock().names.get(from).copied().ok_or(io::ErrorKind::NotFound)?;
        self.name_change(NameChange::Rename { from: from.to_owned(), to: to.to_owned(), file })
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        if !self.state.lock().names.contains_key(name) {
            return Err(io::ErrorKind::NotFound.into());
        }
        self.name_change(NameChange::Remove { name: name.to_owned() })
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let state = self.state.lock();
        state.check(None)?;
        Ok(state.names.keys().cloned().collect())
    }

    fn sync_dir(&self) -> io::Result<()> {
        // After a failed sync, a power loss undoes the pending name changes, unless a later sync succeeds.
        self.operate(
            None,
            OperationKind::Sync,
            |_| {},
            |state| state.pending_names.clear(),
            |state| {
                state.durable_names = state.names.clone();
                state.pending_names.clear();
                state.drop_unnamed();
                Ok(())
            },
        )
    }

    fn lock(&self, _name: &str) -> io::Result<Box<dyn DirLock>> {
        let mut state = self.state.lock();
        state.check(None)?;
        if state.locked {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        state.locked = true;
        Ok(Box::new(SimLock { disk: self.clone(), incarnation: state.incarnation }))
    }

    fn display(&self, name: &str) -> String {
        name.to_owned()
    }

    fn free_bytes(&self) -> Option<u64> {
        let state = self.state.lock();
        state.capacity.map(|capacity| capacity.saturating_sub(state.used()))
    }
}

pub(crate) struct SimFile {
    disk: SimDisk,
    file: u64,
    incarnation: u64,
    _open: Arc<()>,
    _lock: Option<Arc<()>>,
}

impl SimFile {
    /// Returns how often the file was changed.
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) fn changes(&self) -> io::Result<u64> {
        Ok(self.disk.state.lock().data(self.file)?.changes)
    }

    /// Makes this many of the file's changes durable. A sync that takes time covers only those before its start.
    pub(crate) fn sync_first(&self, changes: u64) -> io::Result<()> {
        self.disk.operate(
            Some(self.incarnation),
            OperationKind::Sync,
            |_| {},
            |state| {
                if let Ok(data) = state.data(self.file) {
                    data.pending.clear();
                }
            },
            |state| {
                state.data(self.file)?.sync(changes);
                Ok(())
            },
        )
    }

    fn change(&self, change: Change) -> io::Result<()> {
        let torn = change.clone();
        let kind = match &change {
            Change::Write { .. } => OperationKind::Write,
            Change::Length(_) => OperationKind::Metadata,
        };
        self.disk.operate(
            Some(self.incarnation),
            kind,
            |state| {
                if let (Change::Write { offset, bytes }, Ok(data)) = (torn, state.data(self.file)) {
                    let sectors = sectors(offset, &bytes);
                    let half = sectors.len().div_ceil(2);
                    for (offset, bytes) in sectors.into_iter().take(half) {
                        data.change(Change::Write { offset, bytes });
                    }
                }
            },
            |_| {},
            |state| {
                let used = state.used();
                let capacity = state.capacity;
                let data = state.data(self.file)?;
                let len = data.cached.len();
                let grown = match &change {
                    Change::Length(new) => *new,
                    Change::Write { offset, bytes } => len.max(offset + bytes.len()),
                };
                let more = grown.saturating_sub(len) as u64;
                if more > 0 && capacity.is_some_and(|capacity| used.saturating_add(more) > capacity) {
                    state.faulted = true;
                    state.counters.full += 1;
                    return Err(full());
                }
                data.change(change);
                Ok(())
            },
        )
    }
}

impl File for SimFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut state = self.disk.state.lock();
        state.check(Some(self.incarnation))?;
        let data = state.data(self.file)?;
        let rest = usize::try_from(offset).ok().and_then(|at| data.cached.get(at..)).unwrap_or_default();
        let count = rest.len().min(buffer.len());
        if let (Some(to), Some(from)) = (buffer.get_mut(..count), rest.get(..count)) {
            to.copy_from_slice(from);
        }
        Ok(count)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let offset = usize::try_from(offset).map_err(|_| full())?;
        self.change(Change::Write { offset, bytes: bytes.to_vec() })
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.change(Change::Length(usize::try_from(len).map_err(|_| full())?))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.sync_first(u64::MAX)
    }

    fn len(&self) -> io::Result<u64> {
        let mut state = self.disk.state.lock();
        state.check(Some(self.incarnation))?;
        Ok(state.data(self.file)?.cached.len() as u64)
    }
}

struct SimLock {
    disk: SimDisk,
    incarnation: u64,
}

impl DirLock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut state = self.disk.state.lock();
        if state.incarnation == self.incarnation {
            state.locked = false;
        }
    }
}
