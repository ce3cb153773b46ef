use std::sync::Arc;

use bytes::Bytes;

use crate::peer::Status;
use crate::storage::{Storage, StorageError};
use crate::types::{EnsembleId, LogEntry, SnapshotChunk, WallTime, Zxid};

/// How many bytes of a snapshot or of the log are read at a time.
const PIECE_LEN: usize = 128 << 10;

/// The state of a running server at one zxid, to be read from its storage for a backup.
#[derive(Debug)]
pub(crate) struct StoredState {
    pub(crate) reader: StateReader,
    pub(crate) ensemble: EnsembleId,
    /// The status of the server. `reader` returns the state at `status.applied`.
    pub(crate) status: Status,
    /// The record of the machines in that state, if they are small.
    pub(crate) machine_record: Option<Bytes>,
    /// When the state was captured.
    pub(crate) at: WallTime,
}

/// A part of a state. The chunks of the snapshot come first.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub(crate) enum StatePart {
    /// A chunk of a snapshot.
    Snapshot(SnapshotChunk),
    /// The next entries of the log.
    Entries(Vec<LogEntry>),
}

/// Reads the state at one zxid from a storage: a snapshot, if there is one, and the log after it.
#[derive(Debug)]
pub(crate) struct StateReader {
    /// The zxid of the snapshot and the offset of its next chunk. `None` if there is no snapshot, or it has been read completely.
    snapshot: Option<(Zxid, u64)>,
    /// The last transaction that was read.
    after: Zxid,
    end: Zxid,
    /// Pins the snapshot and the log: a running server does not purge them until this reader is dropped or an hour has passed.
    _kept: Option<Arc<()>>,
}

impl StateReader {
    /// Starts to read the state at `end`. `snapshot` is the zxid of the snapshot to start from, if there is one.
    pub(crate) fn new(snapshot: Option<Zxid>, end: Zxid, kept: Option<Arc<()>>) -> Self {
        Self { snapshot: snapshot.map(|at| (at, 0)), after: snapshot.unwrap_or_default(), end, _kept: kept }
    }

    /// Returns the next part of the state, or `None` if there is no more. Fails with
    /// [`NotFound`](StorageError::NotFound) if the storage no longer has that part.
    pub(crate) async fn next(&mut self, storage: &dyn Storage) -> Result<Option<StatePart>, StorageError> {
        let missing = |what: &str, zxid: Zxid| StorageError::NotFound(format!("{what} {zxid}"));
        if let Some((at, offset)) = self.snapshot {
            let chunk = storage.read_snapshot(at, offset, PIECE_LEN).await?;
            if (chunk.zxid, chunk.offset) != (at, offset) || (chunk.bytes.is_empty() && !chunk.last) {
                return Err(missing("a part of the snapshot of", at));
            }
            self.snapshot = (!chunk.last).then(|| (at, offset + chunk.bytes.len() as u64));
            return Ok(Some(StatePart::Snapshot(chunk)));
        }
        if self.after >= self.end {
            return Ok(None);
        }
        let mut entries = storage.read_log(self.after, PIECE_LEN).await?;
        entries.retain(|entry| entry.zxid <= self.end);
        if entries.is_empty() {
            return Err(missing("the log after", self.after));
        }
        for entry in &entries {
            if !entry.zxid.follows(self.after) {
                return Err(missing("the log after", self.after));
            }
            self.after = entry.zxid;
        }
        Ok(Some(StatePart::Entries(entries)))
    }
}
