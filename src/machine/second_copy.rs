//! Second copies of the machines, from which snapshots are encoded while the first ones go on executing commands.
//!
//! A task clones each machine once. From then on, the machine records its calls in a [`Journal`]. Tasks repeat them on the second
//! copy, one task at a time, and check that the replies are the same. The journals are cut at the zxid of a snapshot, so its task
//! finds the copies at exactly that zxid.
//!
//! If a copy fails or falls too far behind, the server gives all copies up, and clones its machines for the next snapshots.
//!
//! A second copy follows the log all the time, and not only at a snapshot. Otherwise the commands of a whole interval would
//! stay in memory, and a slow `apply` would outlast the comparison of the states.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;

use crate::load::limits::WORK_PER_MICROSECOND;

use super::Context;
use super::instance::{Call, Failure, Instance, Rules, hash_of};

/// A task repeats a journal once its calls have cost this much work, or their commands have this many bytes.
const LONG_WORK: u64 = 200_000;
const LONG_LEN: usize = 1 << 20;

/// A copy is given up if it lacks a minute of calls, because its snapshots would come too late for a comparison. The same holds if
/// its journal has this many bytes.
const MAX_WORK: u64 = 60_000_000 * WORK_PER_MICROSECOND;
const MAX_LEN: usize = 1 << 30;

/// Like `LONG_WORK`, in the simulator, whose worlds have few commands.
const SIMULATED_WORK: u64 = 40;

type State = AssertUnwindSafe<Box<dyn Instance>>;

/// The calls of a machine that its second copy lacks.
#[derive(Default)]
pub(super) struct Journal {
    calls: Vec<Recorded>,
    /// The commands of the calls, one after the other.
    commands: Vec<u8>,
    work: u64,
}

struct Recorded {
    at: Context,
    /// The length of the command and its rules, or `None` for the end of a session.
    command: Option<(usize, Rules)>,
    reply: u64,
}

impl Journal {
    /// Records a call that has changed the state, with the hash of its reply and its cost.
    pub(super) fn record(&mut self, call: Call<'_>, at: Context, reply: u64, work: u64) {
        let command = match call {
            Call::Command(bytes, rules) => {
                self.commands.extend_from_slice(bytes);
                Some((bytes.len(), rules))
            }
            _ => None,
        };
        self.calls.push(Recorded { at, command, reply });
        self.work += work;
    }

    pub(super) fn is_long(&self, is_simulated: bool) -> bool {
        self.work >= if is_simulated { SIMULATED_WORK } else { LONG_WORK } || self.commands.len() >= LONG_LEN
    }

    pub(super) fn is_too_long(&self) -> bool {
        self.work >= MAX_WORK || self.commands.len() + size_of_val(&self.calls[..]) >= MAX_LEN
    }

    /// Repeats the calls on the machine's copy, and returns the copy.
    fn repeat(self, copy: Result<State, Failure>) -> Result<State, Failure> {
        let mut copy = copy?;
        let mut commands = &self.commands[..];
        for Recorded { at, command, reply } in self.calls {
            let call = command.map_or(Call::SessionEnded, |(len, rules)| {
                Call::Command(commands.split_off(..len).unwrap_or_default(), rules)
            });
            if !copy.call(call, None, &at).is_ok_and(|outcome| hash_of(&outcome) == reply) {
                let input = copy.describe(call, &at);
                let zxid = at.zxid;
                return Err(format!(
                    "its second copy has another reply to {input} at {zxid}; check `apply` and `Clone`"
                ));
            }
        }
        Ok(copy)
    }
}

/// The second copy of each machine, or why it is lost.
#[derive(Default)]
pub(crate) struct Copies(BTreeMap<Box<str>, Result<State, Failure>>);

impl Copies {
    /// Begins the copy of a machine with a clone of its state. An older copy is dropped first.
    pub(super) fn begin(&mut self, name: &str, state: &dyn Instance) {
        self.0.remove(name);
        let copy = state.copy().map(AssertUnwindSafe).map_err(|panic| format!("`clone` panicked: {panic}"));
        self.0.insert(name.into(), copy);
    }

    /// Repeats the journals. The copies of machines without one are dropped.
    pub(super) fn catch_up(mut self, journals: Vec<(Box<str>, Journal)>) -> Self {
        let repeat = |(name, journal): (Box<str>, Journal)| {
            let copy = self.0.remove(&name).unwrap_or_else(|| Err("it has no second copy".to_owned()));
            (name, journal.repeat(copy))
        };
        Self(journals.into_iter().map(repeat).collect())
    }

    pub(super) fn get(&self, name: &str) -> Result<&dyn Instance, Failure> {
        let copy = self.0.get(name).ok_or("it has no second copy")?;
        copy.as_ref().map(|state| &*state.0).map_err(Clone::clone)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the name of a machine whose copy is lost, and the reason.
    pub(super) fn find_lost(&self) -> Option<(Box<str>, Failure)> {
        self.0.iter().find_map(|(name, copy)| Some((name.clone(), copy.as_ref().err()?.clone())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{SessionId, WallTime, Zxid};

    #[test]
    fn journal_of_a_gibibyte_is_too_long() {
        // Zeroes take no memory until they are written.
        let mut journal = Journal { commands: vec![0; (1 << 30) - 1], ..Journal::default() };
        assert!(!journal.is_too_long());
        let at = Context::new(Zxid::ZERO, SessionId::NONE, WallTime::default());
        journal.record(Call::SessionEnded, at, 0, 0);
        assert!(journal.is_too_long());
    }
}
