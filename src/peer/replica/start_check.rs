//! What a server knows of its machines between its start and their [first comparison](super::super::start_check).
//!
//! This is also the way back from a held version. While that version waits, a client of the new program may send a new command.
//! It should have no effect yet, but it is in the log, and the old program does not understand it. So the old program *passes
//! over* what it cannot decode. It halts unless a quorum that has executed the whole command then has the same state.

use std::time::Duration;

use crate::machine::{MachineError, Rules, hold_mark};
use crate::types::{Time, Transaction, Txn, Zxid};

use super::ReplicatedState;

#[derive(Debug, Default)]
pub(in crate::peer) struct StartCheck {
    /// Since when the server has had its present leader.
    since: Option<Time>,
    phase: Phase,
    /// The error of the first command that was passed over, and the zxid of the last one.
    passed_over: Option<(MachineError, Zxid)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Phase {
    /// The server has not told its present leader that it has started.
    #[default]
    Joining,
    /// The server asks for a full comparison, or takes part in one.
    Asking,
    /// One has ended without a result under the present leader.
    Undecided,
    /// One has had a result, which covers all commands that were passed over.
    Over,
}

impl StartCheck {
    /// Returns whether a full comparison has ended in which no quorum agreed.
    pub(in crate::peer) const fn has_disagreed(&self) -> bool {
        matches!(self.phase, Phase::Undecided)
    }

    pub(super) const fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over)
    }

    /// Returns whether to ask the leader for a comparison now. The first request also tells it that this server has started, so only
    /// the later ones depend on `is_idle`: whether the server is in no full comparison, and could answer one.
    pub(in crate::peer) fn poll_request(&mut self, is_idle: bool) -> bool {
        match self.phase {
            Phase::Joining => {
                self.phase = Phase::Asking;
                true
            }
            Phase::Asking => is_idle,
            Phase::Undecided | Phase::Over => false,
        }
    }

    /// Returns whether no comparison has had a result, and the present leader has had less than `limit` for it.
    pub(in crate::peer) fn is_waiting(&mut self, now: Time, limit: Duration) -> bool {
        self.phase != Phase::Over && now.since(*self.since.get_or_insert(now)) < limit
    }

    /// Returns why the server has to halt if nothing confirms its state.
    pub(in crate::peer) fn error(&self) -> Option<&MachineError> {
        self.passed_over.as_ref().map(|(error, _)| error)
    }

    /// Returns the transaction to apply instead of one that has failed with `error`, if it may be passed over. In that one, the
    /// machine drops unknown fields, and ignores a command that it cannot decode.
    pub(super) fn pass_over(
        &mut self,
        state: &ReplicatedState,
        transaction: &Transaction,
        error: &MachineError,
    ) -> Option<Transaction> {
        let MachineError::NotUnderstood { name, zxid, .. } = error else { return None };
        state.tree.lookup(&hold_mark(name, state.machines.version(name)?))?;
        let mut lenient = transaction.clone();
        let Txn::SetData { version, .. } = &mut lenient.txn else { return None };
        *version = Rules::Lenient.to_version();
        self.passed_over.get_or_insert_with(|| (error.clone(), *zxid)).1 = *zxid;
        Some(lenient)
    }

    /// Handles the result of a full comparison at `zxid`. `is_confirmed` is whether the quorum is known to have this state.
    ///
    /// # Errors
    ///
    /// Returns an error if a command was passed over, and the state is not confirmed.
    pub(super) fn handle_result(&mut self, zxid: Zxid, is_confirmed: bool) -> Result<(), MachineError> {
        if !is_confirmed && let Some(error) = self.error() {
            return Err(error.clone());
        }
        self.passed_over.take_if(|(_, last)| *last <= zxid);
        if self.passed_over.is_none() {
            self.phase = Phase::Over;
        }
        Ok(())
    }

    /// Handles a full comparison in which no quorum has agreed.
    pub(super) fn handle_disagreement(&mut self) {
        if self.phase != Phase::Over {
            self.phase = Phase::Undecided;
        }
    }

    pub(super) fn handle_leader_lost(&mut self) {
        self.since = None;
        if self.phase != Phase::Over {
            self.phase = Phase::Joining;
        }
    }
}
