use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};
use std::task::Waker;
use std::time::Duration;

use super::{DiskFault, DiskLoss, FaultCounters, OperationKind, SECTOR};
use quorate::types::SeededRng;

#[derive(Debug, Default)]
pub(super) struct SimDiskState {
    pub(super) files: BTreeMap<u64, FileData>,
    pub(super) names: BTreeMap<String, u64>,
    pub(super) durable_names: BTreeMap<String, u64>,
    pub(super) pending_names: Vec<NameChange>,
    pub(super) next_file: u64,
    /// Identifies the process that uses the disk. Every kill increments it, which invalidates the file handles opened so far.
    pub(super) incarnation: u64,
    /// How often the files were changed from outside, and not by the process.
    pub(super) edits: u64,
    pub(super) stopped: bool,
    pub(super) locked: bool,
    /// The locks on single files. Each lasts as long as the handle that has taken it.
    pub(super) file_locks: BTreeMap<u64, Weak<()>>,
    /// How often the power was cut. It stands for the boot id.
    pub(super) reboots: u64,
    pub(super) operations: u64,
    /// Planned faults, keyed by the value of `operations` at which they fire.
    pub(super) faults: BTreeMap<u64, DiskFault>,
    /// A planned fault that cannot be cancelled, and the value of `operations` at which it fires.
    pub(super) forced_fault: Option<(u64, DiskFault)>,
    /// Planned faults, each with a list of operation kinds. A fault fires at the next operation of a listed kind.
    pub(super) faults_by_kind: Vec<(&'static [OperationKind], DiskFault)>,
    /// Whether a fault has happened to the process that uses the disk.
    pub(super) faulted: bool,
    pub(super) counters: FaultCounters,
    pub(super) capacity: Option<u64>,
    /// Whether the disk hangs. `waiting` holds the tasks that wait for it to respond.
    pub(super) hung: bool,
    pub(super) waiting: Vec<Waker>,
    /// How much longer than usual it takes to make a batch or a snapshot durable.
    pub(super) sync_delay: Duration,
}

#[derive(Debug, Default)]
pub(super) struct FileData {
    pub(super) cached: Vec<u8>,
    pub(super) durable: Vec<u8>,
    pub(super) pending: Vec<Change>,
    /// How many changes there have been. The last ones are `pending`.
    pub(super) changes: u64,
    /// Shared with every handle: a removed file is kept while a handle is open.
    pub(super) open: Arc<()>,
}

#[derive(Clone, Debug)]
pub(super) enum Change {
    Write { offset: usize, bytes: Vec<u8> },
    Length(usize),
}

#[derive(Clone, Debug)]
pub(super) enum NameChange {
    Create { name: String, file: u64 },
    Rename { from: String, to: String, file: u64 },
    Remove { name: String },
}

impl SimDiskState {
    pub(super) fn check(&self, incarnation: Option<u64>) -> io::Result<()> {
        if self.stopped || incarnation.is_some_and(|incarnation| incarnation != self.incarnation) {
            Err(stopped())
        } else {
            Ok(())
        }
    }

    /// Counts an operation that starts now, and returns the fault that is planned for it.
    pub(super) fn begin(&mut self, kind: OperationKind) -> Option<DiskFault> {
        self.operations += 1;
        let index = self.faults_by_kind.iter().position(|(kinds, _)| kinds.contains(&kind));
        let forced_fault =
            self.forced_fault.take_if(|(number, _)| *number == self.operations).map(|(_, fault)| fault);
        let numbered = forced_fault.or(self.faults.remove(&self.operations));
        let fault = numbered.or_else(|| index.map(|index| self.faults_by_kind.remove(index).1))?;
        self.faulted = true;
        let counters = &mut self.counters;
        let count = match (fault, kind) {
            (DiskFault::Error | DiskFault::ErrorMidway | DiskFault::ErrorAfter, OperationKind::Sync) => {
                &mut counters.fsync_errors
            }
            (DiskFault::Error | DiskFault::ErrorMidway | DiskFault::ErrorAfter, _) => &mut counters.io_errors,
            (DiskFault::Full, _) => &mut counters.full,
            (DiskFault::Torn, OperationKind::Write) => &mut counters.torn,
            (DiskFault::CrashBefore | DiskFault::CrashAfter | DiskFault::Torn, _) => &mut counters.stopped,
        };
        *count += 1;
        Some(fault)
    }

    pub(super) fn new_file(&mut self, data: FileData) -> u64 {
        self.next_file += 1;
        self.files.insert(self.next_file, data);
        self.next_file
    }

    pub(super) fn data(&mut self, file: u64) -> io::Result<&mut FileData> {
        self.files.get_mut(&file).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    pub(super) fn data_named(&mut self, name: &str) -> Option<&mut FileData> {
        let file = *self.names.get(name)?;
        self.files.get_mut(&file)
    }

    pub(super) fn used(&self) -> u64 {
        self.names.values().filter_map(|file| self.files.get(file)).map(|data| data.cached.len() as u64).sum()
    }

    /// Frees the files that are neither open nor reachable by a name, now or after a power loss.
    pub(super) fn drop_unnamed(&mut self) {
        let SimDiskState { files, names, durable_names, pending_names, .. } = self;
        files.retain(|file, data| {
            Arc::strong_count(&data.open) > 1
                || names.values().chain(durable_names.values()).any(|named| named == file)
                || pending_names
                    .iter()
                    .any(|change| matches!(change, NameChange::Create { file: named, .. } | NameChange::Rename { file: named, .. } if named == file))
        });
    }
}

impl FileData {
    pub(super) fn apply(bytes: &mut Vec<u8>, change: &Change) {
        match change {
            Change::Length(len) => bytes.resize(*len, 0),
            Change::Write { offset, bytes: new } => {
                let end = offset + new.len();
                if bytes.len() < end {
                    bytes.resize(end, 0);
                }
                if let Some(place) = bytes.get_mut(*offset..end) {
                    place.copy_from_slice(new);
                }
            }
        }
    }

    pub(super) fn change(&mut self, change: Change) {
        Self::apply(&mut self.cached, &change);
        self.pending.push(change);
        self.changes += 1;
    }

    /// Makes the first `changes` of all changes durable.
    pub(super) fn sync(&mut self, changes: u64) {
        let later = self.changes.saturating_sub(changes) as usize;
        for change in self.pending.drain(..self.pending.len().saturating_sub(later)) {
            Self::apply(&mut self.durable, &change);
        }
    }

    pub(super) fn drop_unsynced(&mut self, rng: &mut SeededRng, loss: DiskLoss) {
        let pending = std::mem::take(&mut self.pending);
        match loss {
            DiskLoss::Ordered => {
                let kept = rng.below(pending.len() as u64 + 1) as usize;
                for change in pending.iter().take(kept) {
                    Self::apply(&mut self.durable, change);
                }
                if let Some(Change::Write { offset, bytes }) = pending.get(kept) {
                    let sectors = sectors(*offset, bytes);
                    let whole = rng.below(sectors.len() as u64 + 1) as usize;
                    for (offset, bytes) in sectors.into_iter().take(whole) {
                        Self::apply(&mut self.durable, &Change::Write { offset, bytes });
                    }
                }
            }
            DiskLoss::Adversarial => {
                let mut len = self.durable.len();
                for change in &pending {
                    match change {
                        Change::Length(new) => {
                            if rng.chance(1, 2) {
                                self.durable.resize(*new, 0);
                                len = *new;
                            }
                        }
                        Change::Write { offset, bytes } => {
                            let end = offset + bytes.len();
                            if end > len && rng.chance(1, 2) {
                                len = end;
                            }
                            for (offset, bytes) in sectors(*offset, bytes) {
                                if rng.chance(1, 2) {
                                    Self::apply(&mut self.durable, &Change::Write { offset, bytes });
                                }
                            }
                        }
                    }
                }
                self.durable.resize(len, 0);
            }
        }
        self.cached.clone_from(&self.durable);
    }
}

impl NameChange {
    pub(super) fn apply(&self, names: &mut BTreeMap<String, u64>) {
        match self {
            Self::Create { name, file } => {
                names.insert(name.clone(), *file);
            }
            Self::Rename { from, to, file } => {
                names.remove(from);
                names.insert(to.clone(), *file);
            }
            Self::Remove { name } => {
                names.remove(name);
            }
        }
    }
}

/// Splits a write at the boundaries of sectors.
pub(super) fn sectors(offset: usize, bytes: &[u8]) -> Vec<(usize, Vec<u8>)> {
    let mut pieces = Vec::new();
    let mut at = offset;
    let mut rest = bytes;
    while !rest.is_empty() {
        let (piece, more) = rest.split_at(rest.len().min(SECTOR - at % SECTOR));
        pieces.push((at, piece.to_vec()));
        at += piece.len();
        rest = more;
    }
    pieces
}

pub(super) fn full() -> io::Error {
    io::Error::new(io::ErrorKind::StorageFull, "no space left on the device (simulated)")
}

pub(super) fn stopped() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "the machine has stopped (simulated)")
}
