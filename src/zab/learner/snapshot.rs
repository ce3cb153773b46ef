//! How a learner receives a snapshot from its leader: chunk by chunk. The snapshot is installed only when it is
//! complete.

use crate::types::SnapshotChunk;

use super::super::core::Core;
use super::super::message::Body;
use super::super::pending::PendingChunk;
use super::{Learner, LearnerPhase, ProtocolError};

/// How many chunks may wait to be saved. A correct leader never has this many in flight.
const MAX_WAITING_CHUNKS: usize = 8;

impl Learner {
    pub(super) fn handle_chunk(
        &mut self,
        core: &mut Core,
        chunk: SnapshotChunk,
    ) -> Result<(), ProtocolError> {
        let LearnerPhase::Receiving { zxid, next } = &mut self.state.phase else {
            return Err(ProtocolError("it sends a snapshot chunk out of turn".to_owned()));
        };
        if (chunk.zxid, chunk.offset) != (*zxid, *next) || self.state.chunks.len() >= MAX_WAITING_CHUNKS {
            return Err(ProtocolError(format!(
                "its snapshot chunk at byte {} is not the next one",
                chunk.offset
            )));
        }
        *next = next.saturating_add(chunk.bytes.len() as u64);
        self.state.chunks.push_back(chunk);
        self.save_next_chunk(core);
        Ok(())
    }

    /// Saves the next chunk once the previous one is saved.
    pub(super) fn save_next_chunk(&mut self, core: &mut Core) {
        if !core.incoming.is_saving()
            && let Some(link) = &self.link
            && let Some(chunk) = self.state.chunks.pop_front()
        {
            core.save_chunk(link.id(), chunk);
        }
    }

    /// Handles a saved chunk. After the last one, the snapshot is installed.
    pub(in crate::zab) fn handle_chunk_saved(&mut self, core: &mut Core, saved: &PendingChunk) {
        let Some(link) = self.link.as_mut().filter(|link| link.id() == saved.link) else {
            // The chunk came on an earlier link. `AckEpoch` on the current link is not sent while a chunk is being
            // saved, so it may be due now. If this chunk completed the snapshot, `AckEpoch` must also wait until the
            // reset of the log is durable.
            if let LearnerPhase::Promising { ticket, .. } = &mut self.state.phase {
                *ticket = core.last_ticket();
            }
            self.handle_persisted(core);
            return;
        };
        if saved.last {
            self.state.phase = LearnerPhase::CatchingUp;
            self.acked = saved.zxid;
            self.leader_committed = self.leader_committed.max(saved.zxid);
        }
        let message = link.numbered(core.now, Body::ChunkSaved { zxid: saved.zxid, through: saved.through });
        core.send(self.leader, message);
        self.save_next_chunk(core);
    }
}
