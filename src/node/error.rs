use thiserror::Error;

use crate::peer::{Halt, PeerError, RestoreError};
use crate::storage::StorageError;
use crate::types::Zxid;

/// Why a server stopped. All writes that it acknowledged are in its storage. All its clients are disconnected.
#[derive(Clone, PartialEq, Debug, Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The storage failed. It may contain any prefix of the last batch. Remove the cause and start the server again.
    #[error("the storage failed: {0}")]
    Storage(#[from] StorageError),
    /// The snapshot in the storage cannot be restored. Nothing was changed.
    #[error("{}", Halt::Restore { zxid: *zxid, cause: cause.clone() })]
    Restore {
        /// The zxid of the snapshot.
        zxid: Zxid,
        /// What is wrong with the snapshot.
        cause: RestoreError,
    },
    /// The storage did not return the requested piece of a snapshot. Nothing was changed.
    #[error("{}", Halt::SnapshotGap { zxid: *zxid, offset: *offset })]
    SnapshotGap {
        /// The zxid of the snapshot.
        zxid: Zxid,
        /// The offset of the requested piece, in bytes.
        offset: u64,
    },
    /// The storage did not return entries that it had reported as committed. Nothing was changed.
    #[error("{}", Halt::LogGap { after: *after })]
    LogGap {
        /// The zxid of the last entry that was read.
        after: Zxid,
    },
    /// The log of the only voter ends before a write that this server has acknowledged. All intact entries are unchanged.
    #[error("{}", PeerError::WritesLost { location: location.clone(), tip: *tip, acknowledged: *acknowledged })]
    #[non_exhaustive]
    WritesLost {
        /// Where the storage is.
        location: String,
        /// The end of the log.
        tip: Zxid,
        /// The last write that the server has recorded as acknowledged.
        acknowledged: Zxid,
    },
    /// The peer could not be created from the recovered state. Nothing was changed.
    #[error(transparent)]
    Peer(PeerError),
    /// The server found that it must not continue. The [`Halt`] says why, and what to do.
    #[error(transparent)]
    Halted(Halt),
    /// The transport was closed while the server was running, or the runtime of the transport has ended. Start the server again
    /// with an open transport.
    #[error(
        "the transport was closed, or its runtime has shut down; restart the server with a new transport"
    )]
    TransportClosed,
}

impl From<PeerError> for NodeError {
    fn from(error: PeerError) -> Self {
        match error {
            PeerError::WritesLost { location, tip, acknowledged } => {
                Self::WritesLost { location, tip, acknowledged }
            }
            PeerError::Machine(error) => Self::Halted(error.into()),
            error => Self::Peer(error),
        }
    }
}

impl From<Halt> for NodeError {
    fn from(why: Halt) -> Self {
        match why {
            Halt::Restore { zxid, cause } => Self::Restore { zxid, cause },
            Halt::SnapshotGap { zxid, offset } => Self::SnapshotGap { zxid, offset },
            Halt::LogGap { after } => Self::LogGap { after },
            Halt::NotStarted(error) => error.into(),
            why => Self::Halted(why),
        }
    }
}

/// The server has stopped: its future has ended or was dropped. The output of that future is the reason.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("the server has stopped; start it again")]
pub struct NodeStopped;
