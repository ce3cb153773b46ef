//! The machines that are in effect.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use crate::load::limits::{CALL_COST, REPLY_PER_UNIT, SLOW_REQUEST, WORK_PER_MICROSECOND};
use crate::types::{Encoded, ErrorCode, SessionId, WallTime, Zxid, pop_front_if};

use super::audit::audit;
use super::fingerprint::{chain, fingerprint};
use super::instance::{Call, Decoded, Failure, Instance, Outcome};
use super::{Context, MachineError, MachineStatus, Machines};

/// The machines that are in effect, as part of the replicated state.
#[derive(Debug, Default)]
pub(crate) struct Installed {
    pub(super) program: Machines,
    pub(super) slots: BTreeMap<Box<str>, Slot>,
    /// The size of the machines in the last snapshot, in bytes.
    pub(super) saved_len: u64,
    /// A running count of the work done. The host's code is timed, because its work cannot be counted.
    work_done: u64,
}

/// A state that a task may be cloning. A change at that time clones it too.
pub(super) type SharedState = Arc<AssertUnwindSafe<Box<dyn Instance>>>;

/// A machine in effect.
pub(super) struct Slot {
    pub(super) version: u16,
    /// A server stops after a panic, so it never uses a state that the panic has left broken.
    pub(super) state: SharedState,
    /// A running hash of the versions and replies.
    pub(super) history: u64,
    /// The open sessions that have sent a command.
    pub(super) sessions: BTreeSet<SessionId>,
    pub(super) status: MachineStatus,
    /// Whether there was a query, and the last one was quick.
    has_quick_queries: bool,
    /// The commands that this server has proposed, as it decoded them for the check.
    decoded: VecDeque<(Zxid, Decoded)>,
}

impl Installed {
    pub(crate) fn new(program: &Machines) -> Self {
        Self { program: program.clone(), ..Self::default() }
    }

    /// Puts a version of a machine into effect.
    pub(crate) fn install(&mut self, name: &str, version: u16, zxid: Zxid) -> Result<(), MachineError> {
        let before = self.version(name);
        let definition =
            self.program.find(name, version).filter(|new| before.is_none() || new.offer.upgrades == before);
        let definition =
            definition.ok_or_else(|| MachineError::Missing { name: name.to_owned(), version })?;
        let (state, history, sessions, status) = match self.slots.remove(name) {
            Some(Slot { state, history, sessions, status, .. }) => {
                let state = Arc::try_unwrap(state).map_or_else(|shared| shared.copy(), |state| Ok(state.0));
                (Some(state.map_err(failed(name, zxid, "cloned"))?), history, sessions, status)
            }
            None => (None, fingerprint(name).unwrap_or_default(), BTreeSet::new(), MachineStatus::default()),
        };
        let state = (definition.begin)(state).map_err(failed(name, zxid, "created or upgraded"))?;
        let history = chain(history, version.into());
        let slot = Slot::new(version, Arc::new(AssertUnwindSafe(state)), history, sessions);
        self.slots.insert(name.into(), Slot { status, ..slot });
        Ok(())
    }

    /// Keeps the command that is proposed at `zxid`, so that it need not be decoded again.
    pub(crate) fn keep_decoded(&mut self, name: &str, zxid: Zxid, command: Decoded) {
        if let Some(slot) = self.slots.get_mut(name) {
            slot.decoded.push_back((zxid, command));
        }
    }

    /// Drops the decoded commands, because they may never be committed.
    pub(crate) fn forget_decoded(&mut self) {
        self.slots.values_mut().for_each(|slot| slot.decoded.clear());
    }

    /// Executes a command, and returns its reply.
    pub(crate) fn execute(
        &mut self,
        name: &str,
        command: &[u8],
        at: &Context,
    ) -> Result<Outcome, MachineError> {
        let Some(slot) = self.slots.get_mut(name) else { return Ok(Err(ErrorCode::NoMachine)) };
        slot.sessions.insert(at.session);
        slot.status.commands += 1;
        slot.change(name, Call::Command(command), at, &self.program, &mut self.work_done)
    }

    /// Passes the end of a session to the machines to which it has sent a command. Returns their names and versions.
    pub(crate) fn end_session(&mut self, at: &Context) -> Result<Vec<(Box<str>, u16)>, MachineError> {
        let mut called = Vec::new();
        for (name, slot) in &mut self.slots {
            if slot.sessions.remove(&at.session) {
                let _no_reply =
                    slot.change(name, Call::SessionEnded, at, &self.program, &mut self.work_done)?;
                called.push((name.clone(), slot.version));
            }
        }
        Ok(called)
    }

    /// Answers a query. `zxid` is that of the state.
    pub(crate) fn query(&mut self, name: &str, query: &[u8], zxid: Zxid) -> Result<Outcome, MachineError> {
        let Some(slot) = self.slots.get_mut(name) else { return Ok(Err(self.absence(name))) };
        let at = Context::new(zxid, SessionId::NONE, WallTime::default());
        let (outcome, took) = slot.call(name, Call::Query(query), &at, &self.program, &mut self.work_done)?;
        slot.has_quick_queries = took < SLOW_REQUEST;
        slot.status.queries += 1;
        slot.status.longest_query = slot.status.longest_query.max(took);
        Ok(outcome.unwrap_or(Err(ErrorCode::QueryPanicked)))
    }

    /// Returns whether the next query of this machine is likely to be quick.
    pub(crate) fn has_quick_queries(&self, name: &str) -> bool {
        self.slots.get(name).is_some_and(|slot| slot.has_quick_queries)
    }

    /// Returns the refusal for a machine that is not in effect.
    pub(crate) fn absence(&self, name: &str) -> ErrorCode {
        let is_known = self.program.offers().any(|offer| *offer.name == *name);
        if is_known { ErrorCode::MachineNotReady } else { ErrorCode::NoMachine }
    }

    pub(crate) fn version(&self, name: &str) -> Option<u16> {
        self.slots.get(name).map(|slot| slot.version)
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.slots.keys().map(ToString::to_string).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Returns whether the machines did not get the transaction at `zxid`.
    pub(crate) fn skips(&self, zxid: Zxid) -> bool {
        self.program.skips(zxid)
    }

    /// Returns a digest of the versions and replies; 0 without machines.
    pub(crate) fn digest(&self) -> u64 {
        self.slots.values().fold(0, |sum, slot| sum.wrapping_add(slot.history))
    }

    pub(crate) fn saved_len(&self) -> u64 {
        self.saved_len
    }

    pub(crate) fn work_done(&self) -> u64 {
        self.work_done
    }

    /// Returns the status of each machine that the program has.
    pub(crate) fn statuses(&self) -> Vec<MachineStatus> {
        let mut newest = BTreeMap::new();
        for offer in self.program.offers() {
            let version = newest.entry(&offer.name).or_insert(offer.version);
            *version = offer.version.max(*version);
        }
        let status = |name: &str, newest_version| {
            let counts = self.slots.get(name).map(|slot| slot.status.clone()).unwrap_or_default();
            MachineStatus { name: name.to_string(), version: self.version(name), newest_version, ..counts }
        };
        newest.into_iter().map(|(name, version)| status(name, version)).collect()
    }
}

impl Slot {
    pub(super) fn new(version: u16, state: SharedState, history: u64, sessions: BTreeSet<SessionId>) -> Self {
        let (status, decoded) = Default::default();
        Self { version, state, history, sessions, status, has_quick_queries: false, decoded }
    }

    /// Removes and returns the decoded command at `zxid`. Drops earlier ones, which were skipped.
    fn take_decoded(&mut self, zxid: Zxid) -> Option<Decoded> {
        let mut due = std::iter::from_fn(|| pop_front_if(&mut self.decoded, |(at, _)| *at <= zxid));
        due.find_map(|(at, command)| (at == zxid).then_some(command))
    }

    /// Runs a call that may change the state, and adds its reply to the history.
    fn change(
        &mut self,
        name: &str,
        call: Call<'_>,
        at: &Context,
        program: &Machines,
        work_done: &mut u64,
    ) -> Result<Outcome, MachineError> {
        let (outcome, took) = if program.skips(at.zxid) {
            (Ok(Err(ErrorCode::CommandSkipped)), Duration::ZERO)
        } else {
            self.call(name, call, at, program, work_done)?
        };
        self.status.longest_apply = self.status.longest_apply.max(took);
        let outcome = outcome.map_err(|message| {
            let input = self.state.describe(call, at);
            MachineError::Panicked { name: name.to_owned(), zxid: at.zxid, input, message }
        })?;
        let hash = outcome.as_ref().map_or_else(|code| *code as u64, |Encoded { hash, .. }| *hash);
        self.history = chain(self.history, hash);
        if program.is_simulated {
            // So the simulator compares the whole states after each command.
            let state = self.state.fingerprint().map_err(failed(name, at.zxid, "encoded"))?;
            self.history = chain(self.history, state);
        }
        Ok(outcome)
    }

    /// Runs a call. Returns its outcome or its panic, and how long it took.
    fn call(
        &mut self,
        name: &str,
        call: Call<'_>,
        at: &Context,
        program: &Machines,
        work_done: &mut u64,
    ) -> Result<(Result<Outcome, Failure>, Duration), MachineError> {
        if program.is_simulated
            && let Some(cause) =
                audit(&***self.state, call, at).map_err(failed(name, at.zxid, "encoded and decoded"))?
        {
            let input = self.state.describe(call, at);
            return Err(MachineError::NotDeterministic {
                name: name.to_owned(),
                zxid: at.zxid,
                input,
                cause,
            });
        }
        let decoded = self.take_decoded(at.zxid);
        let (outcome, took) = program.timed(|| match (call, Arc::get_mut(&mut self.state)) {
            (Call::Query(query), _) => self.state.answer(query),
            (_, Some(state)) => state.call(call, decoded, at),
            (_, None) => {
                let mut copy = self.state.copy()?;
                let outcome = copy.call(call, decoded, at);
                self.state = Arc::new(AssertUnwindSafe(copy));
                outcome
            }
        });
        self.status.slow_calls += u64::from(took >= MachineStatus::SLOW);
        let len = if let Ok(Ok(reply)) = &outcome { reply.bytes.len() } else { 0 };
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        *work_done +=
            (CALL_COST + len as u64 / REPLY_PER_UNIT).max(micros.saturating_mul(WORK_PER_MICROSECOND));
        Ok((outcome, took))
    }
}

impl fmt::Debug for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Slot").field("version", &self.version).finish_non_exhaustive()
    }
}

pub(super) fn failed(name: &str, zxid: Zxid, action: &'static str) -> impl Fn(Failure) -> MachineError {
    move |cause| MachineError::State { name: name.to_owned(), zxid, action, cause }
}
