//! The machines in a snapshot. Their section is a stream of records: their number, and for each a [`Header`] followed by the
//! pieces of its encoded state.

use std::collections::BTreeSet;
use std::fmt;
use std::panic::AssertUnwindSafe;

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use crate::codec::{self, CodecError};
use crate::types::{SessionId, Zxid};

use super::fingerprint::chain;
use super::installed::{Installed, Slot, failed};
use super::instance::Instance;
use super::{MachineError, MachineStatus, Machines};

/// The largest piece of a state in one record, in bytes.
const PIECE_LEN: usize = 1 << 16;

#[derive(Debug, Serialize, Deserialize)]
struct Header {
    name: Box<str>,
    version: u16,
    history: u64,
    sessions: BTreeSet<SessionId>,
    /// The length of the encoded state in bytes.
    len: u64,
}

/// Copies of the machines at one zxid, which a snapshot waits for. Encoding them can take long, so the host runs this task on
/// another thread, and passes its result to [`Peer::handle_machine_task`](crate::peer::Peer::handle_machine_task).
#[must_use = "a snapshot waits for the task"]
pub struct MachineTask {
    zxid: Zxid,
    copies: Vec<(Header, AssertUnwindSafe<Box<dyn Instance>>)>,
}

/// The result of a [`MachineTask`].
pub struct MachineTaskDone {
    pub(crate) zxid: Zxid,
    /// A hash of the whole states, and their section of the snapshot.
    pub(crate) result: Result<(u64, Bytes), MachineError>,
}

impl Installed {
    /// Copies the machines, which are at `zxid`.
    pub(crate) fn freeze(&mut self, zxid: Zxid) -> Result<MachineTask, MachineError> {
        let copy = |(name, slot): (&Box<str>, &mut Slot)| {
            let (copy, took) = self.program.timed(|| slot.state.copy());
            slot.count_time(took);
            slot.status.longest_copy = slot.status.longest_copy.max(took);
            let (version, history, sessions) = (slot.version, slot.history, slot.sessions.clone());
            let header = Header { name: name.clone(), version, history, sessions, len: 0 };
            Ok((header, AssertUnwindSafe(copy.map_err(failed(name, zxid, "cloned"))?)))
        };
        Ok(MachineTask { zxid, copies: self.slots.iter_mut().map(copy).collect::<Result<_, _>>()? })
    }

    pub(crate) fn set_saved_len(&mut self, len: usize) {
        self.saved_len = len as u64;
    }
}

/// Returns the section of a state without machines.
pub(crate) fn empty_section() -> Bytes {
    begin_section(0).freeze()
}

fn begin_section(machines: usize) -> BytesMut {
    let mut section = BytesMut::new();
    codec::append_record(&mut section, |record| codec::encode_to(record, &(machines as u64)));
    section
}

impl MachineTask {
    /// Hashes and encodes the copies.
    #[must_use]
    pub fn run(self) -> MachineTaskDone {
        MachineTaskDone { zxid: self.zxid, result: self.encode() }
    }

    fn encode(self) -> Result<(u64, Bytes), MachineError> {
        let (mut hash, mut section) = (0, begin_section(self.copies.len()));
        for (header, state) in self.copies {
            let error = |action| failed(&header.name, self.zxid, action);
            let (own, bytes) =
                state.fingerprint().and_then(|own| Ok((own, state.encode()?))).map_err(error("encoded"))?;
            // The log is purged behind a snapshot. One that cannot be read back would lose the state.
            let is_equal = |hash| if hash == own { Ok(()) } else { Err("the result differs".to_owned()) };
            state
                .decode(&bytes)
                .and_then(|copy| is_equal(copy.fingerprint()?))
                .map_err(error("decoded again"))?;
            drop(state);
            hash = chain(hash, own);
            let header = Header { len: bytes.len() as u64, ..header };
            codec::append_record(&mut section, |record| codec::encode_to(record, &header));
            section.reserve(bytes.len() + bytes.len() / 1_000);
            for piece in bytes.chunks(PIECE_LEN) {
                codec::append_record(&mut section, |record| record.extend_from_slice(piece));
            }
        }
        Ok((hash, section.freeze()))
    }
}

/// Reads the section of the machines.
#[derive(Debug, Default)]
pub(crate) struct Restoring {
    count: Option<u64>,
    machines: Vec<(Header, Vec<u8>)>,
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
        for (header, bytes) in self.machines {
            let definition = program.find(&header.name, header.version).ok_or_else(|| missing(&header))?;
            let Header { name, version, history, sessions, .. } = header;
            let state =
                AssertUnwindSafe((definition.decode)(&bytes).map_err(failed(&name, zxid, "decoded"))?);
            installed.saved_len += bytes.len() as u64;
            installed
                .slots
                .insert(name, Slot { version, state, history, sessions, status: MachineStatus::default() });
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

impl fmt::Debug for MachineTask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MachineTask").field("zxid", &self.zxid).finish_non_exhaustive()
    }
}

impl fmt::Debug for MachineTaskDone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MachineTaskDone").field("zxid", &self.zxid).finish_non_exhaustive()
    }
}
