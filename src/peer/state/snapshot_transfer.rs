//! Decodes the snapshot that a leader sends, one chunk after the other.

use crate::types::SnapshotChunk;

use super::super::PeerConfig;
use super::{ReplicatedState, RestoreError, StateRestore};

/// The receiving end of a leader's snapshot.
#[derive(Debug, Default)]
pub(super) struct SnapshotTransfer {
    /// A chunk that is neither decoded nor saved yet. ZAB passes on one at a time.
    received: Option<SnapshotChunk>,
    /// The state that the chunks before it have built.
    restore: Option<StateRestore>,
}

impl SnapshotTransfer {
    /// Keeps a chunk for [`decode_next`](Self::decode_next). The first chunk of a snapshot starts a new transfer.
    pub(super) fn receive(&mut self, config: &PeerConfig, chunk: SnapshotChunk) {
        if chunk.offset == 0 {
            self.restore = Some(StateRestore::new(config));
        }
        self.received = Some(chunk);
    }

    /// Decodes the received chunk, if there is one, and returns it to be saved.
    #[inline]
    pub(super) fn decode_next(&mut self) -> Option<Result<SnapshotChunk, RestoreError>> {
        let chunk = self.received.take()?;
        let Some(restore) = &mut self.restore else { return Some(Err(RestoreError::Truncated)) };
        Some(restore.feed(&chunk).map(|()| chunk))
    }

    /// Ends the transfer after its last chunk, and returns the leader's state.
    pub(super) fn finish(&mut self) -> Result<ReplicatedState, RestoreError> {
        self.restore.take().ok_or(RestoreError::Truncated)?.finish()
    }

    /// Drops what was decoded. A received chunk stays, because ZAB expects an answer to it.
    pub(super) fn abandon(&mut self) {
        self.restore = None;
    }

    pub(super) fn is_running(&self) -> bool {
        self.restore.is_some()
    }

    /// Returns whether a chunk waits to be decoded.
    pub(super) fn has_chunk(&self) -> bool {
        self.received.is_some()
    }
}
