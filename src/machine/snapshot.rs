//! The machines in a snapshot. Their section is a stream of records: their number, and for each a [`Header`] followed by the
//! pieces of its encoded state.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use crate::codec::{self, CodecError};
use crate::types::{SessionId, Zxid};

use super::error::failed;
use super::installed::Installed;
use super::slot::Slot;
use super::{MachineError, Machines};

/// The largest piece of a state in one record, in bytes.
const PIECE_LEN: usize = 1 << 16;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) name: Box<str>,
    version: u16,
    history: u64,
    sessions: BTreeSet<SessionId>,
    /// The length of the encoded state in bytes.
    len: u64,
}

impl Header {
    pub(super) fn of(name: &str, slot: &Slot) -> Self {
        let version = slot.version;
        let history = slot.history.hash();
        let sessions = slot.sessions.clone();
        Self { name: name.into(), version, history, sessions, len: 0 }
    }
}

/// The hash of each machine's content, in the order of their names, or `None` for a state that cannot be hashed.
pub(crate) type Contents = Vec<Option<u64>>;

/// What a snapshot has of the machines.
#[derive(Clone, Debug)]
pub(crate) struct SavedMachines {
    pub(crate) section: Bytes,
    /// The section has no room for these, so the snapshot stores them at its end.
    pub(crate) contents: Contents,
}

/// Writes the section of the machines.
pub(super) struct Section(BytesMut);

impl Section {
    pub(super) fn new(machines: usize) -> Self {
        let mut section = BytesMut::new();
        codec::append_record(&mut section, |record| codec::encode_to(record, &(machines as u64)));
        Self(section)
    }

    pub(super) fn with(mut self, header: Header, state: &[u8]) -> Self {
        let header = Header { len: state.len() as u64, ..header };
        codec::append_record(&mut self.0, |record| codec::encode_to(record, &header));
        self.0.reserve(state.len() + state.len() / 1_000);
        for piece in state.chunks(PIECE_LEN) {
            codec::append_record(&mut self.0, |record| record.extend_from_slice(piece));
        }
        self
    }

    pub(super) fn finish(self) -> Bytes {
        self.0.freeze()
    }
}

/// Returns the section of a state without machines.
pub(crate) fn empty_section() -> Bytes {
    Section::new(0).finish()
}

/// Reads the section of the machines.
#[derive(Debug, Default)]
pub(crate) struct Restoring {
    count: Option<u64>,
    machines: Vec<(Header, Vec<u8>)>,
    /// Empty for a snapshot that has no hashes.
    pub(crate) contents: Contents,
}

/// Why the section of the machines cannot be restored.
pub(crate) enum Unrestorable {
    Record(CodecError),
    Machine(MachineError),
}

impl Restoring {
    pub(crate) fn is_complete(&self) -> bool {
        self.count == Some(self.machines.len() as u64) && self.machines.last().is_none_or(is_whole)
    }

    /// Reads the next record of an incomplete section.
    pub(crate) fn add(&mut self, record: &[u8], program: &Machines) -> Result<(), Unrestorable> {
        match (self.count, self.machines.last_mut().filter(|last| !is_whole(last))) {
            (None, _) => self.count = Some(codec::decode(record).map_err(Unrestorable::Record)?),
            (Some(_), Some((_, bytes))) => bytes.extend_from_slice(record),
            (Some(_), None) => {
                let header: Header = codec::decode(record).map_err(Unrestorable::Record)?;
                program
                    .find(&header.name, header.version)
                    .ok_or_else(|| Unrestorable::Machine(missing(&header)))?;
                self.machines.push((header, Vec::new()));
            }
        }
        Ok(())
    }

    /// Decodes the states, which are at `zxid`.
    pub(crate) fn finish(self, program: &Machines, zxid: Zxid) -> Result<Installed, MachineError> {
        let mut installed = Installed::new(program);
        let mut contents = self.contents.into_iter();
        for (header, bytes) in self.machines {
            let definition = program.find(&header.name, header.version).ok_or_else(|| missing(&header))?;
            let Header { name, version, history, sessions, .. } = header;
            let state = (definition.decode)(&bytes, contents.next().flatten())
                .map_err(failed(&name, zxid, "decoded"))?;
            installed.saved_len += bytes.len() as u64;
            installed.slots.insert(name, Slot { sessions, ..Slot::new(version, state, history, program) });
        }
        Ok(installed)
    }
}

fn is_whole((header, bytes): &(Header, Vec<u8>)) -> bool {
    bytes.len() as u64 >= header.len
}

fn missing(header: &Header) -> MachineError {
    MachineError::Missing { name: header.name.to_string(), version: header.version }
}
