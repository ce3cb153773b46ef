//! A server's disk: a `MemoryStorage` whose tasks run only when a step says so.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use quorate::consensus::StorageTask;
use quorate::storage::{MemoryStorage, StorageError};
use quorate::types::{Epoch, LogOp, Membership, Zxid};

use crate::invariants::{Invariant, Verdict};

#[derive(Default)]
pub struct Disk {
    pub storage: MemoryStorage,
    /// The unfinished tasks.
    pub tasks: Vec<StorageTask>,
    pub durable: Durable,
}

/// What the invariants know of a disk.
#[derive(Default)]
pub struct Durable {
    pub accepted: Epoch,
    pub current: Epoch,
    pub membership: Membership,
    /// The whole history, including the entries that a snapshot has replaced.
    pub log: Vec<Zxid>,
}

impl Disk {
    /// Returns the batch in flight, split at each point where a power cut can tear it.
    pub fn unwritten_ops(&self) -> Vec<LogOp> {
        let mut ops = Vec::new();
        for task in &self.tasks {
            let StorageTask::Write { batch, .. } = task else { continue };
            for op in &batch.ops {
                match op {
                    LogOp::Append(entries) => {
                        ops.extend(entries.iter().map(|entry| LogOp::Append(vec![entry.clone()])));
                    }
                    _ => ops.push(op.clone()),
                }
            }
        }
        ops
    }
}

impl Durable {
    /// Records an operation. `committed` is the committed history, of which each snapshot is a prefix.
    pub fn record(&mut self, op: &LogOp, committed: &[Zxid]) {
        match op {
            LogOp::AcceptedEpoch(epoch) => self.accepted = *epoch,
            LogOp::CurrentEpoch(epoch) => self.current = *epoch,
            LogOp::Membership(membership) => self.membership = membership.clone(),
            LogOp::Append(entries) => self.log.extend(entries.iter().map(|entry| entry.zxid)),
            LogOp::TruncateAfter(last) => self.log.retain(|zxid| zxid <= last),
            LogOp::ResetTo(last) => {
                self.log = committed.iter().copied().take_while(|zxid| zxid <= last).collect();
            }
            LogOp::Committed(_) | LogOp::PurgeUpTo(_) | LogOp::BackUpAfter(_) | LogOp::Conflict(_) => {}
        }
    }

    pub fn has(&self, zxid: Zxid) -> bool {
        self.log.binary_search(&zxid).is_ok()
    }
}

/// Returns the result of a call to the storage, which fails only if the server has broken the storage's rules.
pub fn finish<T>(call: impl Future<Output = Result<T, StorageError>>) -> Verdict<T> {
    match pin!(call).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result.map_err(|error| Invariant::ValidStorageCalls.violated(error)),
        Poll::Pending => unreachable!("a `MemoryStorage` never waits"),
    }
}
