//! The tasks in which the host clones the machines, and then hashes or encodes the clones.

use crate::machine::{Copies, Encoding, Installed, MachineTask, SecondCopies};
use crate::types::Zxid;

/// How many tasks of the machines may run at once. Each holds a copy of them.
const MAX_TASKS: usize = 2;

/// The tasks of the machines, from their start until the host has returned their results.
#[derive(Debug, Default)]
pub(in crate::peer) struct MachineTasks {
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
    pub(in crate::peer) fn begin(&mut self, machines: &mut Installed, applied: Zxid, encoding: Encoding) {
        debug_assert!(self.has_room());
        if let Some(task) = machines.freeze(applied, encoding, &mut self.second_copies) {
            self.waiting.push(task);
            self.cloning += 1;
        }
        self.running.push(applied);
    }

    /// Returns the next task for the host.
    pub(in crate::peer) fn poll(&mut self, machines: &mut Installed, applied: Zxid) -> Option<MachineTask> {
        if let Some(task) = self.waiting.pop() {
            return Some(task);
        }
        let task = self.second_copies.poll_task(machines, applied)?;
        if task.clones() {
            self.cloning += 1;
        }
        Some(task)
    }

    /// Continues with the task that works on the clones.
    pub(in crate::peer) fn end_cloning(&mut self, next: MachineTask) {
        self.cloning = self.cloning.saturating_sub(1);
        self.waiting.push(next);
    }

    /// Takes the second copies back from their task. `lost` is a machine whose copy has failed, with the reason.
    pub(in crate::peer) fn return_copies(
        &mut self,
        machines: &mut Installed,
        copies: Copies,
        lost: Option<(Box<str>, String)>,
    ) {
        self.second_copies.take_back(machines, copies, lost);
    }

    /// Ends a task that has hashed or encoded the machines.
    pub(in crate::peer) fn end(&mut self, zxid: Zxid) {
        if let Some(at) = self.running.iter().position(|running| *running == zxid) {
            self.running.remove(at);
        }
    }

    pub(in crate::peer) fn is_idle(&self) -> bool {
        self.running.is_empty()
    }

    pub(in crate::peer) fn has_room(&self) -> bool {
        self.running.len() < MAX_TASKS
    }

    /// Returns whether a task for this zxid can begin, or is running already.
    pub(in crate::peer) fn can_hash_at(&self, zxid: Zxid) -> bool {
        self.has_room() || self.running.contains(&zxid)
    }

    /// Returns whether a task is cloning the machines, or is about to.
    pub(in crate::peer) fn is_cloning(&self) -> bool {
        self.cloning > 0 || self.second_copies.will_clone()
    }
}
