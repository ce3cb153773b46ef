//! The snapshots of a `Consensus`: its own, and those that it receives from a leader. A snapshot is a record with the header,
//! followed by the host's bytes.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};

use crate::codec;
use crate::types::{Lineage, SnapshotChunk, Time, Zxid};

use super::protocol::Protocol;
use super::{ConsensusOutput, StorageTask};

/// How many bytes are read or saved at a time.
pub(super) const CHUNK_LEN: usize = 1 << 18;

/// The start of the header, with the version of the format.
const MAGIC: [u8; 8] = *b"QRTSNAP1";

/// At most one chunk is in flight to the storage at a time. A received snapshot goes before the server's own.
#[derive(Debug)]
pub(super) struct Snapshots {
    every: u64,
    /// How many entries were delivered since a snapshot was last requested or installed.
    delivered: u64,
    /// A learner needs a snapshot at or after this zxid.
    needed: Option<Zxid>,
    own: Option<Own>,
    /// The bytes so far of the leader's snapshot.
    transfer: Option<BytesMut>,
    /// A chunk from the leader that is not passed to the storage yet.
    received: Option<SnapshotChunk>,
    in_flight: Option<InFlight>,
}

#[derive(Debug)]
enum Own {
    /// The host encodes its state.
    Requested(Zxid, Lineage),
    /// The bytes from `offset` on are not passed to the storage yet.
    Saving { zxid: Zxid, offset: u64, rest: Bytes },
}

#[derive(Clone, Copy, Debug)]
struct InFlight {
    zxid: Zxid,
    offset: u64,
    is_last: bool,
    is_own: bool,
}

/// Splits a snapshot into its lineage and the host's bytes.
pub(super) fn decode(snapshot: Bytes) -> Option<(Lineage, Bytes)> {
    let mut state = &snapshot[..];
    let (magic, lineage): ([u8; 8], _) = codec::decode(codec::next_record(&mut state).ok()??).ok()?;
    (magic == MAGIC).then(|| (lineage, snapshot.slice(snapshot.len() - state.len()..)))
}

impl Snapshots {
    pub(super) fn new(every: u64, delivered: u64) -> Self {
        Self { every, delivered, needed: None, own: None, transfer: None, received: None, in_flight: None }
    }

    pub(super) fn count_delivery(&mut self) {
        self.delivered += 1;
    }

    pub(super) fn need(&mut self, at_least: Zxid) {
        let (Some(Own::Requested(zxid, _)) | Some(Own::Saving { zxid, .. })) = &self.own else {
            self.needed = Some(at_least);
            return;
        };
        self.needed = (*zxid < at_least).then_some(at_least);
    }

    /// Handles the host's answer. It is dropped if a snapshot of the leader has arrived meanwhile.
    pub(super) fn handle_state(&mut self, zxid: Zxid, state: &[u8]) {
        let Some(Own::Requested(requested, lineage)) = &self.own else { return };
        if *requested == zxid {
            let mut bytes = BytesMut::new();
            codec::append_record(&mut bytes, |bytes| codec::encode_to(bytes, &(MAGIC, lineage)));
            bytes.extend_from_slice(state);
            self.own = Some(Own::Saving { zxid, offset: 0, rest: bytes.freeze() });
        }
    }

    pub(super) fn receive(&mut self, chunk: SnapshotChunk) {
        self.own = None;
        if chunk.offset == 0 {
            self.transfer = Some(BytesMut::new());
        }
        self.received = Some(chunk);
    }

    /// Drops an incomplete transfer after the link to the leader was lost. Otherwise it would keep this server from taking
    /// snapshots.
    pub(super) fn forget_transfer(&mut self) {
        if self.received.is_none() && self.in_flight.is_none_or(|chunk| chunk.is_own) {
            self.transfer = None;
        }
    }

    /// Returns the next chunk to save, or the request for a snapshot if one is due.
    pub(super) fn poll(&mut self, now: Time, protocol: &mut Protocol) -> Option<ConsensusOutput> {
        if self.in_flight.is_some() {
            return None;
        }
        if let Some(chunk) = self.received.take() {
            let Some(transfer) = self.transfer.as_mut().filter(|read| read.len() as u64 == chunk.offset)
            else {
                self.refuse(now, protocol);
                return None;
            };
            transfer.extend_from_slice(&chunk.bytes);
            return Some(self.save(chunk, false));
        }
        match &mut self.own {
            Some(Own::Saving { zxid, offset, rest }) => {
                let bytes = rest.split_to(CHUNK_LEN.min(rest.len()));
                let chunk = SnapshotChunk { zxid: *zxid, offset: *offset, last: rest.is_empty(), bytes };
                *offset += chunk.bytes.len() as u64;
                Some(self.save(chunk, true))
            }
            None if self.transfer.is_none() && (self.needed.is_some() || self.delivered >= self.every) => {
                let zxid = protocol.zab().delivered();
                self.needed = None;
                self.delivered = 0;
                self.own = Some(Own::Requested(zxid, protocol.zab().lineage(zxid)));
                Some(ConsensusOutput::TakeSnapshot { zxid })
            }
            Some(Own::Requested(..)) | None => None,
        }
    }

    /// Handles the storage's answer for the chunk at this zxid and offset.
    pub(super) fn handle_saved(
        &mut self,
        now: Time,
        protocol: &mut Protocol,
        (zxid, offset): (Zxid, u64),
        is_saved: bool,
        outputs: &mut VecDeque<ConsensusOutput>,
    ) {
        let Some(chunk) = self.in_flight.take_if(|chunk| (chunk.zxid, chunk.offset) == (zxid, offset)) else {
            return;
        };
        if chunk.is_own {
            if self.own.take_if(|_| chunk.is_last || !is_saved).is_some() && is_saved {
                protocol.handle_own_snapshot(zxid);
            }
            return;
        }
        if !is_saved {
            return self.refuse(now, protocol);
        }
        if chunk.is_last {
            let Some((lineage, state)) = self.transfer.take().and_then(|read| decode(read.freeze())) else {
                return self.refuse(now, protocol);
            };
            if !protocol.accept_snapshot(now, lineage) {
                return;
            }
            self.delivered = 0;
            outputs.push_back(ConsensusOutput::Restore { zxid, state });
        }
        protocol.handle_chunk_saved(now, zxid, offset);
    }

    fn save(&mut self, chunk: SnapshotChunk, is_own: bool) -> ConsensusOutput {
        self.in_flight =
            Some(InFlight { zxid: chunk.zxid, offset: chunk.offset, is_last: chunk.last, is_own });
        ConsensusOutput::Store(StorageTask::SaveSnapshot(chunk))
    }

    fn refuse(&mut self, now: Time, protocol: &mut Protocol) {
        self.transfer = None;
        protocol.handle_snapshot_refused(now);
    }
}
