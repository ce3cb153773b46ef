use bytes::Bytes;

use crate::types::{LogEntry, PersistId, ServerId, SnapshotChunk, WriteBatch, Zxid};

/// A call to the [`Storage`](crate::storage::Storage). [`storage::perform`](crate::storage::perform) carries it out.
///
/// Several tasks may run at the same time, and end in any order. But only one `Write` and one `SaveSnapshot` are open at a time: operations that
/// arise during a write become the next batch.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum StorageTask {
    /// Make this batch durable.
    Write {
        /// The id of the batch.
        id: PersistId,
        /// The operations.
        batch: WriteBatch,
    },
    /// Read entries of the log.
    ReadLog {
        /// The read starts with the entry that follows this zxid.
        after: Zxid,
        /// The approximate maximum size in bytes.
        limit: usize,
    },
    /// Read a chunk of a saved snapshot.
    ReadSnapshot {
        /// The server that needs the chunk.
        learner: ServerId,
        /// The zxid of the snapshot.
        zxid: Zxid,
        /// The offset of the chunk in bytes.
        offset: u64,
        /// The maximum size in bytes.
        limit: usize,
    },
    /// Save the next chunk of a snapshot.
    SaveSnapshot(SnapshotChunk),
    /// Read the records that the storage keeps beside its log. This is the first task of each start.
    ReadRecords,
    /// Replace the [record of acknowledgements](crate::storage::Storage::save_acknowledged), by which a start notices a log that has lost its end.
    SaveAcknowledged(Bytes),
    /// Replace the [record of the state machines](crate::storage::Storage::save_last_stop), by which a start notices a changed `apply`.
    SaveLastStop(Bytes),
}

/// The result of a [`StorageTask`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum StorageDone {
    /// The batch with this id is durable.
    Written(PersistId),
    /// Entries of the log were read.
    LogRead {
        /// The requested zxid.
        after: Zxid,
        /// The entries in order. Empty if the log no longer reaches back that far.
        entries: Vec<LogEntry>,
    },
    /// A chunk of a snapshot was read.
    SnapshotRead {
        /// The server that needs the chunk.
        learner: ServerId,
        /// The chunk, or `None` if the snapshot no longer exists.
        chunk: Option<SnapshotChunk>,
    },
    /// A chunk was saved, or could not be saved although the storage still works.
    SnapshotSaved {
        /// The zxid of the snapshot.
        zxid: Zxid,
        /// The offset of the chunk.
        offset: u64,
        /// Whether it was saved. If not, the storage has dropped the unfinished snapshot.
        is_saved: bool,
    },
    /// The records were read.
    RecordsRead {
        /// The last saved [record of acknowledgements](crate::storage::Storage::acknowledged).
        acknowledged: Option<Bytes>,
        /// The last saved [record of the state machines](crate::storage::Storage::last_stop).
        last_stop: Option<Bytes>,
        /// Where the storage is, for messages.
        location: String,
    },
    /// The attempt to save the record of acknowledgements has ended. A failure needs no report, because an older record is safe.
    AcknowledgedSaved,
    /// The attempt to save the record of the state machines has ended, with the cause if it has failed.
    LastStopSaved(Result<(), String>),
}
