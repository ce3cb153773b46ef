//! [`Consensus`], the election and ZAB as one state machine. It gives all servers the same log of opaque entries.
//!
//! Use it to replicate a state without the tree, sessions or an executor. To replicate a state beside the tree, with retries
//! that are safe and without any glue, use a `Machine` instead.

// | file | contents |
// |---|---|
// | `protocol` | wires the election, ZAB, `founding` and `health` together; a `Peer` runs on it too |
// | `founding` | whether a server may found an ensemble |
// | `health` | what happens if a server or a link half works |
// | `view` | what `founding` and `health` may know about their server |
// | `persist_queue` | batches the writes to the log |
// | `acknowledged` | the record by which a leader recognises an older disk image |
// | `records` | what a start concludes from that record |
// | `voter_request` | when a `Consensus` starts a requested membership change |
// | `loading` | the reads at the start; a `Peer` makes the same |
// | `restoring`, `running`, `snapshots` | a `Consensus` while it reads its storage, and afterwards |

mod acknowledged;
mod config;
mod founding;
pub(crate) mod health;
mod io;
mod loading;
mod logging;
mod persist_queue;
mod problem;
mod protocol;
mod records;
mod restoring;
mod role;
mod running;
mod snapshots;
mod storage_task;
#[cfg(test)]
mod tests;
mod view;
mod voter_request;

use std::collections::VecDeque;

use bytes::Bytes;

use crate::types::{Now, Recovered, ServerId, Time, VoterList};
use crate::zab::{MAX_PAYLOAD_LEN, Zab};

use restoring::Restoring;
use running::Running;

pub(crate) use founding::{Founders, FoundingPolicy, epoch_by_clock, other_voters};
pub(crate) use health::is_about_health;
pub(crate) use io::Content;
pub(crate) use loading::{Gap, Loaded, Loading};
pub(crate) use protocol::{Fatal, Notice, Notices, Protocol, ProtocolConfig, loss_to_report};
pub(crate) use records::{LostWrites, Records};

pub use config::ConsensusConfig;
pub use io::{ConsensusError, ConsensusInput, ConsensusMessage, ConsensusOutput, ProposalError};
pub use problem::EnsembleProblem;
pub use role::Role;
pub use storage_task::{StorageDone, StorageTask};

/// One server of a replicated log, as a pure state machine.
///
/// It never reads a clock, touches a file or waits. Its host does this, in a loop:
///
/// 1. Call [`poll_output`](Self::poll_output) until it returns `None`, and carry out each output in order.
/// 2. Wait for an input, or until the time of [`poll_timeout`](Self::poll_timeout).
/// 3. Call [`handle_input`](Self::handle_input) for what has arrived, and [`handle_timeout`](Self::handle_timeout) if that
///    time has come. Call [`propose`](Self::propose) at any point.
///
/// That is all, also after a restart: the first outputs read the storage, and bring the host's state up to date. The host cannot
/// send a message too early, because none is output before the writes that it depends on are durable. If the storage fails, drop
/// the `Consensus`, the state, and the answers of all unfinished tasks. Wait for these tasks, open the storage again, and start with
/// an empty state.
///
/// A storage on a real disk cannot tell a first start from the loss of its data, so an empty server waits for a leader. Set
/// [`founds_when_all_are_new`](ConsensusConfig::founds_when_all_are_new) to bootstrap an ensemble.
///
/// The network may lose, repeat, delay and reorder messages, but must name their true sender. Heartbeats are outputs too, so the
/// host must not block for longer than a fraction of the [`sync_timeout`](ConsensusConfig::sync_timeout).
///
/// It logs with `tracing` why a role has ended, why a link was reset, and which voters an election waits for.
///
/// # Changing the servers
///
/// 1. Start each new server with the *old* [`voters`](ConsensusConfig::voters), with the new servers as
///    [`observers`](ConsensusConfig::observers), and without
///    [`founds_when_all_are_new`](ConsensusConfig::founds_when_all_are_new). Servers that know only each other would bootstrap a second
///    ensemble.
/// 2. Pass the old and the new servers to every server, in [`SetMembers`](ConsensusInput::SetMembers).
/// 3. Pass [`ChangeVoters`](ConsensusInput::ChangeVoters) to the leader, until [`voters`](Self::voters) shows the change and
///    [`leader`](Self::leader) is one of the new voters. A leader that loses its vote first transfers its leadership, and stopping it
///    before that stalls the writes for a sync timeout.
/// 4. Pass the remaining servers in `SetMembers`, and stop the others.
#[derive(Debug)]
pub struct Consensus {
    stage: Stage,
    outputs: VecDeque<ConsensusOutput>,
}

#[derive(Debug)]
enum Stage {
    Loading(Box<Restoring>),
    Running(Box<Running>),
    Halted,
}

impl Consensus {
    /// Creates a server from what its storage has recovered.
    ///
    /// # Errors
    ///
    /// Returns an error if the configuration is invalid.
    pub fn new(config: ConsensusConfig, recovered: Recovered, now: Now) -> Result<Self, ConsensusError> {
        config.validate()?;
        let loading = Restoring::new(config, recovered);
        let mut outputs = VecDeque::new();
        loading.announce(&mut outputs);
        let mut consensus = Self { stage: Stage::Loading(Box::new(loading)), outputs };
        consensus.continue_loading(now);
        Ok(consensus)
    }

    /// Handles an input. Until the storage is read, the server only answers other servers that it has data, so that they found
    /// no second ensemble. It ignores all other inputs but [`Stored`](ConsensusInput::Stored).
    pub fn handle_input(&mut self, now: Now, input: ConsensusInput) {
        let result = match (&mut self.stage, input) {
            (Stage::Running(running), input) => return running.handle_input(now, input, &mut self.outputs),
            (Stage::Loading(loading), ConsensusInput::Stored(done)) if loading.awaits(&done) => {
                loading.handle(done, &mut self.outputs)
            }
            (Stage::Loading(loading), ConsensusInput::Message { from, message }) => {
                return loading.answer(from, &message.0, &mut self.outputs);
            }
            (Stage::Loading(_) | Stage::Halted, _) => return,
        };
        match result {
            Ok(()) => self.continue_loading(now),
            Err(error) => self.halt(error),
        }
    }

    /// Does the work that is due at `now`. Calling it too early is harmless.
    pub fn handle_timeout(&mut self, now: Now) {
        if let Stage::Running(running) = &mut self.stage {
            running.handle_timeout(now);
        }
    }

    /// Returns the next output. Several inputs and proposals may precede the first poll; their writes then form one batch.
    #[must_use]
    pub fn poll_output(&mut self) -> Option<ConsensusOutput> {
        if let (Stage::Running(running), true) = (&mut self.stage, self.outputs.is_empty())
            && let Err(error) = running.advance(&mut self.outputs)
        {
            self.halt(error);
        }
        self.outputs.pop_front()
    }

    /// Returns when [`handle_timeout`](Self::handle_timeout) is due. Ask again whenever the outputs have been drained.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Time> {
        self.running()?.poll_timeout()
    }

    /// Proposes an entry, on any server that serves. A learner forwards it to the leader.
    ///
    /// The proposals of one server are delivered in order, each at most once. All are delivered unless
    /// [`NotServing`](ConsensusOutput::NotServing) follows. Then those that are still missing may or may not be delivered later.
    /// To retry one safely, give it an id, and let the state ignore the ids that it has seen.
    ///
    /// For a linearizable read, propose an entry that changes nothing, and read when it is delivered. It needs an id that no server
    /// has used before, such as a random one, so that an older entry is not taken for it.
    ///
    /// # Errors
    ///
    /// Returns an error if nothing was proposed.
    pub fn propose(&mut self, payload: Bytes) -> Result<(), ProposalError> {
        match &mut self.stage {
            _ if payload.len() > MAX_PAYLOAD_LEN => Err(ProposalError::TooLarge),
            Stage::Running(running) => running.propose(payload),
            Stage::Loading(_) | Stage::Halted => Err(ProposalError::NotServing),
        }
    }

    /// Returns the role of this server.
    #[must_use]
    pub fn role(&self) -> Role {
        self.running().map_or(Role::Looking, |running| running.protocol.role())
    }

    /// Returns the leader, if one is known.
    #[must_use]
    pub fn leader(&self) -> Option<ServerId> {
        self.running()?.protocol.leader()
    }

    /// Returns the voters as far as this server knows, or `None` while they change or before it belongs to an ensemble.
    #[must_use]
    pub fn voters(&self) -> Option<&VoterList> {
        let membership = self.running()?.protocol.zab().membership();
        (membership.ensemble.is_some() && membership.previous.is_none()).then_some(&membership.voters)
    }

    /// Returns the conditions that an operator has to end. Usually there are none.
    #[must_use]
    pub fn problems(&self, now: Now) -> Vec<EnsembleProblem> {
        self.running().map(|running| running.protocol.problems(now.time)).unwrap_or_default()
    }

    pub(crate) fn zab(&self) -> Option<&Zab> {
        Some(self.running()?.protocol.zab())
    }

    fn running(&self) -> Option<&Running> {
        if let Stage::Running(running) = &self.stage { Some(running) } else { None }
    }

    /// Requests the next read of the storage, or starts to look for a leader if none is needed.
    fn continue_loading(&mut self, now: Now) {
        let Stage::Loading(loading) = std::mem::replace(&mut self.stage, Stage::Halted) else { return };
        self.stage = match loading.next_read() {
            Some(read) => {
                self.outputs.push_back(ConsensusOutput::Store(read));
                Stage::Loading(loading)
            }
            None => Stage::Running(Box::new(loading.finish(now))),
        };
    }

    fn halt(&mut self, error: ConsensusError) {
        self.stage = Stage::Halted;
        self.outputs.push_back(ConsensusOutput::Halt(error));
    }
}
