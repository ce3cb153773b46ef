//! The tasks in which the host clones the machines, and then hashes or encodes the clones.

use crate::machine::{Copies, Encoding, MachineTask, SecondCopies};
use crate::types::Zxid;

use super::ReplicatedState;

/// How many tasks of the machines may run at once. Each holds a copy of them.
const MAX_TASKS: usize = 2;

/// The tasks of the machines, from their start until the host has returned their results.
#[derive(Debug, Default)]
pub(super) struct MachineTasks {
    /// The tasks that the host has not taken yet.
    waiting: Vec<MachineTask>,
    /// The zxids of the tasks that have begun and not ended.
    running: Vec<Zxid>,
    /// How many tasks are cloning the machines, for a snapshot or for second copies.
    cloning: usize,
    second_copies: SecondCopies,
}

impl MachineTasks {
    /// Begins a task for the machines as they are now. There must be [room](Self::has_room) for it.
    pub(super) fn begin(&mut self, state: &mut ReplicatedState, encoding: Encoding) {
        debug_assert!(self.has_room());
        if let Some(task) = state.machines.freeze(state.applied, encoding, &mut self.second_copies) {
            self.waiting.push(task);
            self.cloning += 1;
        }
        self.running.push(state.applied);
    }

    /// Returns the next task for the host.
    pub(super) fn poll(&mut self, state: &mut ReplicatedState) -> Option<MachineTask> {
        if let Some(task) = self.waiting.pop() {
            return Some(task);
        }
        let task = self.second_copies.poll_task(&mut state.machines, state.applied)?;
        if task.clones() {
            self.cloning += 1;
        }
        Some(task)
    }

    /// Continues with the task that works on the clones.
    pub(super) fn end_cloning(&mut self, next: MachineTask) {
        self.cloning = self.cloning.saturating_sub(1);
        self.waiting.push(next);
    }

    /// Takes the second copies back from their task. `lost` is a machine whose copy has failed, with the reason.
    pub(super) fn return_copies(
        &mut self,
        state: &mut ReplicatedState,
        copies: Copies,
        lost: Option<(Box<str>, String)>,
    ) {
        self.second_copies.take_back(&mut state.machines, copies, lost);
    }

    /// Ends a task that has hashed or encoded the machines.
    pub(super) fn end(&mut self, zxid: Zxid) {
        if let Some(at) = self.running.iter().position(|running| *running == zxid) {
            self.running.remove(at);
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.running.is_empty()
    }

    pub(super) fn has_room(&self) -> bool {
        self.running.len() < MAX_TASKS
    }

    /// Returns whether a task for this zxid can begin, or is running already.
    pub(super) fn can_hash_at(&self, zxid: Zxid) -> bool {
        self.has_room() || self.running.contains(&zxid)
    }

    /// Returns whether a task is cloning the machines, or is about to.
    pub(super) fn is_cloning(&self) -> bool {
        self.cloning > 0 || self.second_copies.will_clone()
    }
}
