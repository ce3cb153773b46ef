//! The machines in a snapshot. Their section is a stream of records: their number, and for each a [`Header`] followed by the
//! pieces of its encoded state.

use std::collections::BTreeSet;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use crate::codec::{self, CodecError};
use crate::types::{SessionId, Zxid};

use super::fingerprint::chain;
use super::installed::{Installed, SharedState, Slot, failed};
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

/// Work on the machines at one zxid, which a snapshot waits for: first a task clones them, and then another one encodes the clones.
/// Both can take long, so the host runs them on another thread, and passes each result to
/// [`Peer::handle_machine_task`](crate::peer::Peer::handle_machine_task). No transaction is applied until the first is done.
#[must_use = "the server waits for the task"]
pub struct MachineTask {
    zxid: Zxid,
    states: Vec<(Header, SharedState)>,
    /// Times the cloning. `None` if the states are clones already.
    program: Option<Machines>,
}

/// The result of a [`MachineTask`].
pub struct MachineTaskDone {
    pub(crate) zxid: Zxid,
    pub(crate) result: Result<TaskResult, MachineError>,
}

pub(crate) enum TaskResult {
    /// The next task, and how long it took to clone each machine.
    Cloned(MachineTask, Vec<(Box<str>, Duration)>),
    /// A hash of the whole states, and their section of the snapshot.
    Encoded(u64, Bytes),
}

impl Installed {
    /// Returns the task that clones the machines, which are at `zxid`.
    pub(crate) fn freeze(&self, zxid: Zxid) -> MachineTask {
        let share = |name: &str, slot: &Slot| {
            let (version, history, sessions) = (slot.version, slot.history, slot.sessions.clone());
            (Header { name: name.into(), version, history, sessions, len: 0 }, Arc::clone(&slot.state))
        };
        MachineTask {
            zxid,
            states: self.slots.iter().map(|(name, slot)| share(name, slot)).collect(),
            program: Some(self.program.clone()),
        }
    }

    pub(crate) fn record_clones(&mut self, times: &[(Box<str>, Duration)]) {
        for (name, took) in times {
            if let Some(Slot { status, .. }) = self.slots.get_mut(name) {
                status.longest_copy = status.longest_copy.max(*took);
                status.slow_calls += u64::from(*took >= MachineStatus::SLOW);
            }
        }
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
    /// Does the work.
    #[must_use]
    pub fn run(mut self) -> MachineTaskDone {
        let zxid = self.zxid;
        let result = match self.program.take() {
            Some(program) => self.clone_states(&program),
            None => self.encode(),
        };
        MachineTaskDone { zxid, result }
    }

    fn clone_states(mut self, program: &Machines) -> Result<TaskResult, MachineError> {
        let mut times = Vec::new();
        for (header, state) in &mut self.states {
            let (copy, took) = program.timed(|| state.copy());
            *state = Arc::new(AssertUnwindSafe(copy.map_err(failed(&header.name, self.zxid, "cloned"))?));
            times.push((header.name.clone(), took));
        }
        Ok(TaskResult::Cloned(self, times))
    }

    fn encode(self) -> Result<TaskResult, MachineError> {
        let (mut hash, mut section) = (0, begin_section(self.states.len()));
        for (header, state) in self.states {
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
        Ok(TaskResult::Encoded(hash, section.freeze()))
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
            let state = Arc::new(AssertUnwindSafe(
                (definition.decode)(&bytes).map_err(failed(&name, zxid, "decoded"))?,
            ));
            installed.saved_len += bytes.len() as u64;
            installed.slots.insert(name, Slot::new(version, state, history, sessions));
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
