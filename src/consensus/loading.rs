//! How a `Consensus` and a `Peer` read their storage at the start: first the newest snapshot, and then the committed entries that the
//! storage did not keep in memory.
//!
//! Meanwhile a server sends only the claim that it has data. Without that claim, a majority of empty servers could assume that it is
//! down, and bootstrap a second ensemble.

use crate::types::{EnsembleId, LogEntry, Recovered, ServerId, SnapshotChunk, Zxid};

use super::founding::claim_while_loading;
use super::{StorageDone, StorageTask};

/// How many bytes of the log are read at a time.
const LOG_LEN: usize = 1 << 20;

/// The reads of one start. Only one is in flight at a time.
#[derive(Debug)]
pub(crate) struct Loading {
    server: ServerId,
    claim: Option<EnsembleId>,
    chunk_len: usize,
    /// The snapshot and the offset of its next chunk, until it is read.
    snapshot: Option<(Zxid, u64)>,
    /// The last entry that was read, or else the snapshot.
    after: Zxid,
    last: Zxid,
}

/// The next part of the stored state.
#[derive(Debug)]
pub(crate) enum Loaded {
    Chunk(SnapshotChunk),
    Entries(Vec<LogEntry>),
}

/// Data that the storage has reported, but does not return.
#[derive(Debug)]
pub(crate) enum Gap {
    Snapshot { zxid: Zxid, offset: u64 },
    Log { after: Zxid },
}

impl Loading {
    /// Prepares to read the snapshot in chunks of `chunk_len` bytes, and the log up to `last`.
    pub(crate) fn new(server: ServerId, recovered: &Recovered, chunk_len: usize, last: Zxid) -> Self {
        Self {
            server,
            claim: claim_while_loading(recovered),
            chunk_len,
            snapshot: recovered.snapshot.map(|zxid| (zxid, 0)),
            after: recovered.snapshot.unwrap_or_default(),
            last,
        }
    }

    /// Continues after `applied`, because the owner has restored the state up to there.
    pub(crate) fn skip_to(&mut self, applied: Zxid) {
        self.snapshot = None;
        self.after = self.after.max(applied);
    }

    /// Returns the ensemble to claim in a [vote](crate::election::Notification::LOADING). Send that to each member at the start, and to each
    /// server that asks for a vote.
    pub(crate) fn claim_for(&self, to: ServerId) -> Option<EnsembleId> {
        if to == self.server { None } else { self.claim }
    }

    /// Returns the next read, or `None` if everything is read.
    pub(crate) fn next_read(&self) -> Option<StorageTask> {
        match self.snapshot {
            Some((zxid, offset)) => {
                Some(StorageTask::ReadSnapshot { learner: self.server, zxid, offset, limit: self.chunk_len })
            }
            None => {
                (self.after < self.last).then_some(StorageTask::ReadLog { after: self.after, limit: LOG_LEN })
            }
        }
    }

    /// Checks the answer to the last read. It must make progress, so that a faulty storage cannot keep a start in a loop.
    pub(crate) fn handle(&mut self, done: StorageDone) -> Result<Loaded, Gap> {
        match (self.snapshot, done) {
            (Some((zxid, offset)), StorageDone::SnapshotRead { chunk: Some(chunk), .. })
                if (chunk.zxid, chunk.offset) == (zxid, offset)
                    && (chunk.last || !chunk.bytes.is_empty()) =>
            {
                self.snapshot =
                    (!chunk.last).then(|| (zxid, offset.saturating_add(chunk.bytes.len() as u64)));
                Ok(Loaded::Chunk(chunk))
            }
            (Some((zxid, offset)), _) => Err(Gap::Snapshot { zxid, offset }),
            (None, StorageDone::LogRead { mut entries, .. }) => {
                entries.retain(|entry| self.after < entry.zxid && entry.zxid <= self.last);
                self.after = entries.last().ok_or(Gap::Log { after: self.after })?.zxid;
                Ok(Loaded::Entries(entries))
            }
            (None, _) => Err(Gap::Log { after: self.after }),
        }
    }
}
