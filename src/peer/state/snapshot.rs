//! A snapshot: the replicated state as a stream of records. A 32-bit length precedes each record.
//!
//! | records | each contains |
//! |---|---|
//! | one | the `Header` |
//! | from feature level 4: several | the host's machines: `machine/snapshot` |
//! | as many as the header says | a node, and its ACL if no earlier node has the same one: `tree/record` |
//! | all others | a session, or the answer to one of its writes: `SessionRecord` in `session/snapshot` |
//! | with machines, usually one | the hashes of their contents: [`contents_record`] |
//!
//! Empty records after the header are padding for chunks that would otherwise be empty.
//!
//! The header starts with the feature level of the state. The format of everything after it may depend on the level.
//! All members support that level, so every member can read the snapshots of every other.

use std::mem;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::codec::{self, CodecError};
use crate::machine::{
    Contents, MachineError, Machines, Restoring, SavedMachines, Unrestorable, empty_section,
};
use crate::session::{RecordedAnswer, SessionRecord, Sessions};
use crate::tree::{DecodedNode, TreeRestore};
use crate::types::{
    Encoded, Lineage, NumberedRequest, RequestId, SessionId, SnapshotChunk, VersionRange, WriteResult, Zxid,
};

use super::super::comparison::Digest;
use super::super::levels::MACHINES_LEVEL;
use super::replicated::tree_limits;
use super::{PeerConfig, ReplicatedState, UnsupportedLevel};

/// The first bytes of a snapshot.
const MAGIC: [u8; 6] = *b"QSTATE";

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Header {
    magic: [u8; 6],
    /// Big-endian and at a fixed offset, so that every release can read it before decoding the rest.
    feature_level: [u8; 2],
    zxid: Zxid,
    digest: Digest,
    nodes: u64,
    lineage: Lineage,
}

/// Returns the feature level in the record of a header.
fn level_of_header(record: &[u8]) -> Option<u16> {
    Some(u16::from_be_bytes(*record.strip_prefix(&MAGIC)?.first_chunk()?))
}

/// Returns the feature level of a snapshot, if this is its first chunk.
pub(crate) fn level_of_snapshot(chunk: &SnapshotChunk) -> Option<u16> {
    if chunk.offset != 0 {
        return None;
    }
    level_of_header(chunk.bytes.get(size_of::<u32>()..)?)
}

/// Returns the history that led to a snapshot, if these first bytes of it contain its header.
pub(crate) fn lineage_of_snapshot(mut head: &[u8]) -> Option<Lineage> {
    Some(codec::decode::<Header>(codec::next_record(&mut head).ok()??).ok()?.lineage)
}

/// Returns the record with the hashes of the machines. It has the form of an answer to no session, which 0.2.0 ignores, so it needs no
/// new feature level.
fn contents_record(contents: &Contents) -> Option<SessionRecord> {
    let none = RequestId::default();
    let reply = Encoded { bytes: codec::encode(contents).ok()?, hash: 0 };
    Some(SessionRecord::Answer {
        session: SessionId::NONE,
        request: NumberedRequest { id: none, acknowledged_below: none },
        recorded: RecordedAnswer { zxid: Zxid::ZERO, answer: Ok(WriteResult::Replied(reply)) },
    })
}

/// Writes the state at one zxid, chunk by chunk, while later transactions are applied.
#[derive(Debug)]
pub(super) struct SnapshotWriter {
    zxid: Zxid,
    offset: u64,
    /// Encoded records for the next chunk. The buffer may start in the middle of a record.
    buffer: BytesMut,
    has_machines: bool,
    /// The rest of the machines' section, or `None` while a task encodes it.
    machines: Option<Bytes>,
    /// The record that follows the sessions, until it is written.
    last_record: Option<SessionRecord>,
}

impl SnapshotWriter {
    /// Starts a snapshot of the current state. `lineage` identifies the history that led to this state.
    pub(super) fn begin(state: &mut ReplicatedState, lineage: Lineage) -> Self {
        state.tree.begin_snapshot();
        state.sessions.begin_snapshot();
        let header = Header {
            magic: MAGIC,
            feature_level: state.feature_level.to_be_bytes(),
            zxid: state.applied,
            digest: Digest::new(state.digest()),
            nodes: state.tree.len() as u64,
            lineage,
        };
        let mut buffer = BytesMut::new();
        codec::append_record(&mut buffer, |buffer| codec::encode_to(buffer, &header));
        let has_machines = !state.machines.is_empty();
        let section = if state.feature_level >= MACHINES_LEVEL { empty_section() } else { Bytes::new() };
        Self {
            zxid: header.zxid,
            offset: 0,
            buffer,
            has_machines,
            machines: (!has_machines).then_some(section),
            last_record: None,
        }
    }

    pub(super) fn has_machines(&self) -> bool {
        self.has_machines
    }

    /// Returns whether the snapshot waits for a task.
    pub(super) fn lacks_machines(&self) -> bool {
        self.machines.is_none()
    }

    /// Adds the section that a task has encoded at the zxid of the snapshot.
    pub(super) fn with_machines(self, saved: &SavedMachines) -> Self {
        Self { machines: Some(saved.section.clone()), last_record: contents_record(&saved.contents), ..self }
    }

    /// Returns the zxid of the snapshot.
    pub(super) fn zxid(&self) -> Zxid {
        self.zxid
    }

    /// Returns the next chunk, or `None` while the machines are not encoded. Must not be called after the last one. A chunk has 1 to `max` bytes, and may be shorter
    /// than `max` so that this call does not take long.
    pub(super) fn next_chunk(&mut self, state: &mut ReplicatedState, max: usize) -> Option<SnapshotChunk> {
        let machines = self.machines.as_mut()?;
        self.buffer
            .extend_from_slice(&machines.split_to(max.saturating_sub(self.buffer.len()).min(machines.len())));
        let is_complete = machines.is_empty()
            && state.tree.write_snapshot(&mut self.buffer, max)
            && state.sessions.write_snapshot(&mut self.buffer, max);
        if is_complete && let Some(record) = self.last_record.take() {
            codec::append_record(&mut self.buffer, |buffer| codec::encode_to(buffer, &record));
        }
        if self.buffer.is_empty() {
            codec::append_record(&mut self.buffer, |_| {});
        }
        let bytes = self.buffer.split_to(max.min(self.buffer.len())).freeze();
        let last = is_complete && self.buffer.is_empty();
        let chunk = SnapshotChunk { zxid: self.zxid, offset: self.offset, bytes, last };
        self.offset += chunk.bytes.len() as u64;
        Some(chunk)
    }

    /// Abandons the snapshot.
    pub(super) fn abandon(self, state: &mut ReplicatedState) {
        state.tree.end_snapshot();
        state.sessions.end_snapshot();
    }
}

/// Why a snapshot could not be restored. No state was created. Use another snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The data does not start like a snapshot.
    #[error("this is not a snapshot")]
    Header,
    /// This server is too old or too new for the snapshot's feature level.
    #[error(transparent)]
    FeatureLevel(#[from] UnsupportedLevel),
    /// A chunk is missing or was repeated.
    #[error("the chunk starts at byte {found}, but byte {expected} was expected")]
    Gap {
        /// The expected offset.
        expected: u64,
        /// The offset of the chunk.
        found: u64,
    },
    /// A record is damaged.
    #[error("a snapshot record is corrupt: {0}")]
    Record(#[from] CodecError),
    /// The snapshot ends too early.
    #[error("the snapshot is incomplete")]
    Truncated,
    /// The nodes do not form a valid tree. The string gives the reason.
    #[error("the snapshot does not contain a valid tree: {0}")]
    Tree(&'static str),
    /// The restored state differs from the saved one.
    #[error(
        "the state loaded from the snapshot has the checksum {found:#x}, but {expected:#x} was saved with it"
    )]
    Digest {
        /// The digest in the snapshot.
        expected: u64,
        /// The digest of the restored state.
        found: u64,
    },
    /// This server lacks a machine of the snapshot, or cannot decode it.
    #[error(transparent)]
    Machine(#[from] MachineError),
}

/// Restores a [`ReplicatedState`] from the chunks of a snapshot.
///
/// The input is not trusted. Memory use is proportional to its size.
#[derive(Debug)]
pub struct StateRestore {
    /// The feature levels that this server supports.
    levels: VersionRange,
    offset: u64,
    /// The beginning of a record that has not arrived completely.
    buffer: Vec<u8>,
    header: Option<Header>,
    program: Machines,
    /// `None` if the snapshot has no section for machines.
    machines: Option<Restoring>,
    /// How many records of nodes have arrived. Some may not be in `tree` yet.
    nodes: u64,
    tree: TreeRestore,
    sessions: Sessions,
}

/// The records of the nodes that one chunk has completed.
#[derive(Debug, Default)]
pub(in crate::peer) struct NodeRecords {
    buffer: Vec<u8>,
    records: Vec<Range<usize>>,
}

impl NodeRecords {
    /// Decodes the nodes. This is about half of the work of a restore, and can be done on any thread.
    pub(in crate::peer) fn decode(self) -> Result<Vec<DecodedNode>, RestoreError> {
        let mut nodes = Vec::with_capacity(self.records.len());
        for record in self.records {
            let record = self.buffer.get(record).unwrap_or_default();
            nodes.push(DecodedNode::decode(record).map_err(RestoreError::Tree)?);
        }
        Ok(nodes)
    }
}

impl StateRestore {
    /// Creates a restorer for a peer with this configuration.
    #[must_use]
    pub fn new(config: &PeerConfig) -> Self {
        Self {
            levels: config.levels,
            offset: 0,
            buffer: Vec::new(),
            header: None,
            program: config.machines.clone(),
            machines: None,
            nodes: 0,
            tree: TreeRestore::new(tree_limits(config)),
            sessions: Sessions::new(),
        }
    }

    /// Reads the next chunk.
    ///
    /// # Errors
    ///
    /// Returns an error if this cannot be the next chunk of a snapshot. After an error, the restorer cannot be used
    /// again.
    pub fn feed(&mut self, chunk: &SnapshotChunk) -> Result<(), RestoreError> {
        let nodes = self.split(chunk)?.decode()?;
        self.add(nodes)
    }

    /// Like [`feed`](Self::feed), but returns the nodes. The caller decodes them, and [adds](Self::add) them in order.
    pub(in crate::peer) fn split(&mut self, chunk: &SnapshotChunk) -> Result<NodeRecords, RestoreError> {
        if chunk.offset != self.offset {
            return Err(RestoreError::Gap { expected: self.offset, found: chunk.offset });
        }
        self.offset += chunk.bytes.len() as u64;
        let mut buffer = mem::take(&mut self.buffer);
        buffer.extend_from_slice(&chunk.bytes);
        let mut rest = &buffer[..];
        let mut records = Vec::new();
        while let Some(record) = codec::next_record(&mut rest)? {
            if self.is_node(record) {
                let end = buffer.len() - rest.len();
                records.push(end - record.len()..end);
                self.nodes += 1;
            } else {
                self.read(record)?;
            }
        }
        let read = buffer.len() - rest.len();
        if read == 0 {
            self.buffer = buffer;
            return Ok(NodeRecords::default());
        }
        self.buffer = buffer.split_off(read);
        Ok(NodeRecords { buffer, records })
    }

    pub(in crate::peer) fn add(&mut self, nodes: Vec<DecodedNode>) -> Result<(), RestoreError> {
        nodes.into_iter().try_for_each(|node| self.tree.add(node)).map_err(RestoreError::Tree)
    }

    /// Returns the restored state.
    ///
    /// # Errors
    ///
    /// Returns an error if the snapshot is incomplete, or if the state differs from the saved one. The comparison is
    /// skipped if the snapshot uses another version of the digest algorithm.
    pub fn finish(self) -> Result<ReplicatedState, RestoreError> {
        let header = self.header.filter(|header| self.tree.len() as u64 == header.nodes);
        if !self.buffer.is_empty() {
            return Err(RestoreError::Truncated);
        }
        let header = header.ok_or(RestoreError::Truncated)?;
        let tree = self.tree.finish().map_err(RestoreError::Tree)?;
        let Header { feature_level, zxid, digest: expected, lineage, .. } = header;
        let feature_level = u16::from_be_bytes(feature_level);
        let machines = self.machines.unwrap_or_default().finish(&self.program, zxid)?;
        let state = ReplicatedState {
            tree,
            sessions: self.sessions,
            machines,
            applied: zxid,
            feature_level,
            lineage,
        };
        let found = Digest::new(state.digest());
        if found.differs_from(expected) {
            return Err(RestoreError::Digest { expected: expected.sum(), found: found.sum() });
        }
        Ok(state)
    }

    fn is_node(&self, record: &[u8]) -> bool {
        self.header.as_ref().is_some_and(|header| self.nodes < header.nodes)
            && self.machines.as_ref().is_none_or(Restoring::is_complete)
            && !record.is_empty()
    }

    /// Reads a record that is not a node.
    fn read(&mut self, record: &[u8]) -> Result<(), RestoreError> {
        if let Some(machines) = self.machines.as_mut().filter(|machines| !machines.is_complete()) {
            return machines.add(record, &self.program).map_err(|error| match error {
                Unrestorable::Record(error) => error.into(),
                Unrestorable::Machine(error) => error.into(),
            });
        }
        match &self.header {
            None => {
                let level = level_of_header(record).ok_or(RestoreError::Header)?;
                UnsupportedLevel::check(level, self.levels)?;
                self.header = Some(codec::decode(record)?);
                self.machines = (level >= MACHINES_LEVEL).then(Restoring::default);
            }
            Some(_) if record.is_empty() => {}
            Some(_) => match (codec::decode(record)?, &mut self.machines) {
                (
                    SessionRecord::Answer {
                        session: SessionId::NONE,
                        recorded: RecordedAnswer { answer: Ok(WriteResult::Replied(reply)), .. },
                        ..
                    },
                    Some(machines),
                ) => machines.contents = codec::decode(&reply.bytes)?,
                (record, _) => self.sessions.add_record(record),
            },
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "snapshot_tests.rs"]
mod tests;
