//! Work on the machines that takes too long for a step.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::types::Zxid;

use super::encoding::{is_extended, on_large_stack};
use super::fingerprint::chain;
use super::installed::Installed;
use super::instance::Failure;
use super::registry::Begin;
use super::slot::{SharedState, Slot};
use super::snapshot::{Header, Section};
use super::{MachineStatus, Machines};

/// Work on the machines at one zxid. For a snapshot, first a task clones them, and then another one encodes the clones. Before an
/// upgrade, a task tries the conversion. All can take long, so the host runs them on another thread, and passes each result to
/// [`Peer::handle_machine_task`](crate::peer::Peer::handle_machine_task). No transaction is applied while a snapshot clones.
#[must_use = "the server waits for the task"]
pub struct MachineTask {
    zxid: Zxid,
    work: Work,
}

enum Work {
    /// The machines time the cloning.
    Clone(Frozen, Machines),
    Encode(Frozen),
    /// With the name of the machine, and its next version.
    Convert((Box<str>, u16), SharedState, Begin),
}

/// The machines of one snapshot.
struct Frozen {
    /// Each state, or why it could not be cloned.
    states: Vec<(Header, Result<SharedState, Failure>)>,
    /// Whether the feature level allows the extended form.
    may_extend: bool,
}

/// The result of a [`MachineTask`].
pub struct MachineTaskDone {
    pub(crate) zxid: Zxid,
    pub(crate) result: TaskResult,
}

pub(crate) enum TaskResult {
    /// The next task, and how long it took to clone each machine.
    Cloned(MachineTask, Vec<(Box<str>, Duration)>),
    Encoded(EncodedStates),
    Converted((Box<str>, u16), Result<(), Failure>),
}

pub(crate) struct EncodedStates {
    /// A hash of the whole states, as servers below feature level 5 compare it.
    pub(crate) hash: u64,
    /// The hash of each state without any order, if it has one.
    pub(crate) contents: Vec<Option<u64>>,
    /// The machines' section of the snapshot.
    pub(crate) section: Result<Bytes, Unsaved>,
}

/// Why there is no snapshot.
#[derive(Clone, Debug)]
pub(crate) struct Unsaved {
    pub(crate) name: Box<str>,
    pub(crate) cause: String,
    /// Whether feature level 5 is all that is missing.
    pub(crate) needs_level: bool,
}

impl Installed {
    /// Returns the task that clones the machines, which are at `zxid`.
    pub(crate) fn freeze(&mut self, zxid: Zxid, may_extend: bool) -> MachineTask {
        let share = |name: &str, slot: &mut Slot| {
            slot.history.mark(zxid);
            (Header::of(name, slot), Ok(Arc::clone(&slot.state)))
        };
        let states = self.slots.iter_mut().map(|(name, slot)| share(name, slot)).collect();
        MachineTask { zxid, work: Work::Clone(Frozen { states, may_extend }, self.registry.clone()) }
    }

    /// Returns the task that converts a clone of a machine, which is at `zxid`, to this version.
    pub(crate) fn try_upgrade(&self, name: &str, version: u16, zxid: Zxid) -> Option<MachineTask> {
        let (slot, definition) = (self.slots.get(name)?, self.registry.find(name, version)?);
        Some(MachineTask {
            zxid,
            work: Work::Convert((name.into(), version), Arc::clone(&slot.state), definition.begin),
        })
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

impl MachineTask {
    /// Does the work.
    #[must_use]
    pub fn run(self) -> MachineTaskDone {
        let Self { zxid, work } = self;
        let result = on_large_stack(|| match work {
            Work::Clone(mut frozen, program) => {
                let times = frozen.clone_states(&program);
                TaskResult::Cloned(Self { zxid, work: Work::Encode(frozen) }, times)
            }
            Work::Encode(frozen) => TaskResult::Encoded(frozen.encode()),
            Work::Convert(target, state, begin) => {
                let copy = state.copy();
                drop(state);
                TaskResult::Converted(target, copy.and_then(|copy| begin(Some(copy))).map(drop))
            }
        });
        MachineTaskDone { zxid, result }
    }
}

impl Frozen {
    fn clone_states(&mut self, program: &Machines) -> Vec<(Box<str>, Duration)> {
        let mut times = Vec::new();
        for (header, state) in &mut self.states {
            let (copy, took) = program.timed(|| state.clone()?.copy());
            *state = copy
                .map(|copy| Arc::new(AssertUnwindSafe(copy)))
                .map_err(|it| format!("`clone` panicked: {it}"));
            times.push((header.name.clone(), took));
        }
        times
    }

    /// Hashes all states, also after one could not be encoded.
    fn encode(self) -> EncodedStates {
        let (mut hash, mut contents, mut section) = (0, Vec::new(), Ok(Section::new(self.states.len())));
        for (header, state) in self.states {
            // The log is purged behind a snapshot. So this fails unless the state can be read back.
            let (hashes, bytes) = match state.and_then(|state| state.encode()) {
                Ok((hashes, bytes)) => (Some(hashes), bytes),
                Err(cause) => (None, Err(cause)),
            };
            hash = chain(hash, hashes.map_or(0, |hashes| hashes.fingerprint.unwrap_or(hashes.content)));
            contents.push(hashes.map(|hashes| hashes.content));
            let name = header.name.clone();
            section = section.and_then(|section| match bytes {
                Ok(bytes) if is_extended(&bytes) && !self.may_extend => {
                    let cause = "its values need feature level 5; upgrade quorate on all members".to_owned();
                    Err(Unsaved { name, cause, needs_level: true })
                }
                Ok(bytes) => Ok(section.with(header, &bytes)),
                Err(cause) => Err(Unsaved { name, cause, needs_level: false }),
            });
        }
        EncodedStates { hash, contents, section: section.map(Section::finish) }
    }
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
