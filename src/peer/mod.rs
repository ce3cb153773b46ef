//! Layer 4: [`Peer`], one server of the quorum as a state machine. It combines the layers below, and a host drives it.
//!
//! A *step* is one call of [`handle_input`](Peer::handle_input) or [`handle_timeout`](Peer::handle_timeout), with the
//! outputs that follow.
//!
//! A peer has three parts. Each owns its fields, and knows nothing of the others:
//!
//! | folder | part |
//! |---|---|
//! | `replica` | `Replica` keeps the replicated state: applies transactions, saves snapshots, compares digests |
//! | `clients` | `Clients` serves the clients of this server: requests, watches, heartbeats |
//! | `leader` | `Leader` exists while this server leads: it validates requests, and expires sessions and nodes |
//!
//! All parts use `Core`: the configuration, the clocks, ZAB, the replicated state and the outputs. `Peer` calls the
//! parts, and passes data between them:
//!
//! | file | contents |
//! |---|---|
//! | `mod` | the methods that the host calls |
//! | `protocol` | election and ZAB: roles, messages, the log |
//! | `founding` | whether this server may found an ensemble |
//! | `acknowledged` | the record by which a leader recognises an older disk image |
//! | `leader_link` | requests to the leader, and its replies |
//! | `serving` | what a server does while it has a leader; which requests it has capacity for |
//! | `read_only` | what a server does without a leader, if it is configured to serve reads |
//! | `deliver` | applies committed transactions |
//! | `members` | which servers belong to the ensemble |
//! | `inspect` | details for operators, beyond the status |

mod acknowledged;
mod clients;
mod config;
mod core;
mod deliver;
mod ensemble;
mod founding;
mod input;
mod inspect;
mod leader;
mod leader_link;
mod leader_messages;
mod member_change;
mod members;
mod message;
mod output;
mod problem;
mod protocol;
mod read_only;
mod replica;
mod serving;
mod size;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use thiserror::Error;

use crate::election::{Election, Servers};
use crate::tree::MemoryFault;
use crate::types::{
    DiskState, EnsembleId, LogEntry, LogOp, Now, Recovered, SeededRng, ServerId, Time, WriteBatch, Zxid,
};

use self::core::Core;
use clients::Clients;
use founding::Founding;
use leader::Leader;
use leader_messages::DeferredReply;
use replica::{ApplyQueue, Replica};

pub(crate) use config::LEVELS;
pub(crate) use leader_messages::{decode_active_sessions, encode_active_sessions};
pub(crate) use members::{CONFIG, REPLICAS};
pub(crate) use size::check_write_size;

pub use config::{ConfigError, Limits, PeerConfig, Timing};
pub use ensemble::{Ensemble, EnsembleError, Member};
pub use input::{ClientRequest, Input, ReadLevel, Request, SessionRequest, WatchRequest};
pub use inspect::{Detail, Inspection, ListCursor, SessionReport, WatchReport};
pub use member_change::MemberChange;
pub use message::Message;
pub use output::{
    Answer, CloseReason, Connected, Halt, LearnerLag, Output, PeerEvent, Reply, Role, Status,
    UnsupportedLevel,
};
pub use problem::EnsembleProblem;
pub use replica::{
    BuildError, NodeCopy, ReplicatedState, RestoreError, SnapshotChunks, StateBuilder, StateRestore,
};

#[doc(hidden)]
pub use crate::deprecated::peer::*;

/// One server of the quorum, as a pure state machine.
///
/// A host passes in inputs and timeouts ([`handle_input`](Self::handle_input), [`handle_timeout`](Self::handle_timeout)).
/// Then it carries out the outputs ([`poll_output`](Self::poll_output)) in order, until there are none left. A peer
/// never reads a clock, draws entropy, touches a file or waits. The same inputs with the same configuration give the
/// same outputs, byte for byte.
///
/// A peer never sends a message before the writes that it depends on are durable: it holds the message back until
/// [`Input::Persisted`] arrives for them.
#[derive(Debug)]
pub struct Peer {
    core: Core,
    election: Election,
    founding: Founding,
    role: Role,
    /// When this server last lost its leader, or started.
    looking_since: Time,
    /// Whether to start an election as soon as no write or read of the log is in progress.
    wants_election: bool,
    halted: bool,
    /// When `tick` runs next, which it does twice per `Timing::tick`. `None` while this server does not serve clients.
    next_tick: Option<Time>,
    replica: Replica,
    clients: Clients,
    /// Present while this server leads, from when its first epoch is established.
    leader: Option<Leader>,
    /// Replies of the leader that take effect once their zxid is applied.
    leader_replies: VecDeque<DeferredReply>,
    /// The earliest time at which to warn again about a server that is unknown or belongs to another ensemble.
    next_reports: BTreeMap<ServerId, Time>,
}

/// Why a peer could not be created. Nothing was started.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum PeerError {
    /// The configuration is invalid.
    #[error("invalid configuration: {0}")]
    Config(#[from] ConfigError),
    /// The given state is not that of the storage's newest snapshot.
    #[error("the storage's newest snapshot has zxid {expected:?}, but the given state has {found:?}")]
    State {
        /// The zxid of the newest snapshot, if there is one.
        expected: Option<Zxid>,
        /// The zxid of the given state, if there is one.
        found: Option<Zxid>,
    },
    /// The server is configured to run alone, but its data belongs to an ensemble with these other voters.
    #[error(
        "this server is configured to run alone, but its data belongs to an ensemble with {}. Nothing was changed. Restore \
         the list of servers in its configuration",
        Servers(.0)
    )]
    NotAlone(Vec<ServerId>),
}

impl Peer {
    /// Creates a peer from its durable state. It starts to look for a leader. `state` is the state that
    /// [`StateRestore`] built from the snapshot named in `recovered`, or `None` if there is no snapshot.
    ///
    /// # Errors
    ///
    /// Returns an error if the configuration is invalid or contradicts the data, or if `state` does not match the snapshot.
    pub fn new(
        config: PeerConfig,
        mut recovered: Recovered,
        state: Option<ReplicatedState>,
        now: Now,
    ) -> Result<Self, PeerError> {
        config.validate()?;
        founding::check_standalone(&config, &recovered.membership)?;
        if config.waits_for_sync {
            recovered.disk_state = DiskState::MaybeLost("it was started without a vote".to_owned());
        }
        let found = state.as_ref().map(ReplicatedState::applied);
        if recovered.snapshot != found {
            return Err(PeerError::State { expected: recovered.snapshot, found });
        }
        let replay_to = recovered.prev_log_zxid();
        let mut rng = SeededRng::new(config.seed);
        let election = Election::new(config.election_config(), rng.fork());
        let mut core = Core::new(config, recovered, state, now, rng);
        let mut peer = Self {
            election,
            founding: Founding::default(),
            role: Role::Looking,
            looking_since: now.time,
            wants_election: true,
            halted: false,
            next_tick: None,
            replica: Replica::new(&core, replay_to),
            clients: Clients::new(&mut core),
            leader: None,
            leader_replies: VecDeque::new(),
            next_reports: BTreeMap::new(),
            core,
        };
        peer.refresh_members();
        peer.count_as_new_if_all_are();
        peer.begin_election();
        Ok(peer)
    }

    /// Returns the zxid after which [`replay`](Self::replay) needs entries, or `None` if it needs no more.
    #[must_use]
    pub fn replay_after(&self) -> Option<Zxid> {
        self.replica.replay_after(&self.core).filter(|_| !self.halted)
    }

    /// Applies committed log entries to close the gap between the snapshot and the tail of the log, which
    /// [`new`](Self::new) received in `recovered`. The entries can be passed in several batches, so that they need not
    /// fit in memory. The peer has no outputs until all of them are applied.
    pub fn replay(&mut self, entries: Vec<LogEntry>) {
        for LogEntry { zxid, payload, .. } in entries {
            if self.replica.replay_after(&self.core).is_some_and(|after| zxid.follows(after)) {
                self.deliver(zxid, payload);
            }
        }
        if self.replay_after().is_none() {
            self.refresh_members();
        }
    }

    /// Handles an input. Call [`poll_output`](Self::poll_output) to get the resulting outputs.
    pub fn handle_input(&mut self, now: Now, input: Input) {
        self.core.now = now;
        self.replica.apply_queue.begin_step();
        if self.halted {
            return;
        }
        match input {
            Input::Message { from, message } => self.handle_message(from, message),
            Input::PeerGone(peer) => {
                self.election.handle_peer_gone(now.time, peer);
                self.core.zab.handle_peer_gone(now.time, peer);
                self.prepare_read_only();
            }
            Input::Persisted(id) => {
                if let Some(ticket) = self.replica.persist_queue.persisted(id) {
                    self.core.zab.handle_persisted(now.time, ticket);
                }
            }
            Input::LogRead { after, entries } => self.core.zab.handle_log_read(now.time, after, entries),
            Input::SnapshotRead { learner, chunk } => {
                self.core.zab.handle_snapshot_read(now.time, learner, chunk)
            }
            Input::SnapshotSaved { zxid, offset } => {
                if self.replica.handle_snapshot_saved(&mut self.core, zxid, offset) {
                    self.clients.forget_changes(&self.core);
                }
            }
            Input::SnapshotNotSaved { zxid, offset } => {
                self.replica.handle_snapshot_not_saved(&mut self.core, zxid, offset);
            }
            Input::DiskFull(full) => {
                self.replica.disk_full = full;
                self.report_disk_full();
            }
            Input::Connect(client, request) => self.handle_connect(client, request),
            Input::Request(request) => {
                let client = request.client;
                if let Some(request) = self.clients.handle_request(&mut self.core, request) {
                    self.forward(client, request);
                }
            }
            Input::KeepAlive(client) => self.clients.keep_alive(client),
            Input::Stop => self.step_down(),
            Input::Disconnect(client) => self.clients.handle_disconnect(&mut self.core, client),
        }
    }

    /// Does the work that is due at `now`, and continues deferred work. Calling it too early is harmless.
    pub fn handle_timeout(&mut self, now: Now) {
        self.core.now = now;
        self.replica.apply_queue.begin_step();
        if self.halted {
            return;
        }
        self.election.handle_timeout(now.time);
        self.core.zab.handle_timeout(now.time);
        if let Some(leader) = &mut self.leader {
            leader.expire_sessions(&mut self.core, || self.clients.take_active());
        }
        if self.next_tick.is_some_and(|tick| tick <= now.time) {
            self.tick();
        }
        self.clients.continue_deferred(&mut self.core);
    }

    /// Returns the next output for the host to carry out. Call it until it returns `None`. Several `handle_` calls may
    /// precede the first poll; their writes then form one larger batch.
    pub fn poll_output(&mut self) -> Option<Output> {
        if self.replay_after().is_some() {
            return None;
        }
        if let Some(output) = self.core.outputs.pop_front() {
            return Some(output);
        }
        if self.halted {
            return None;
        }
        self.run_components();
        self.core.outputs.pop_front()
    }

    /// Returns when [`handle_timeout`](Self::handle_timeout) is due. Only a `handle_` call or draining the outputs can
    /// change it. Once `handle_timeout` has run at `now` and the outputs are drained, the returned time is later than `now`.
    ///
    /// If answers were deferred to keep the step short, the returned time is only a microsecond later. In that case,
    /// first pass in the inputs that have arrived, so that they do not wait for those answers.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Time> {
        if self.halted {
            return None;
        }
        let expiry = self.leader.as_ref().and_then(|leader| leader.next_expiry(&self.core));
        let due = [
            self.election.poll_timeout(),
            self.core.zab.poll_timeout(),
            self.next_tick,
            expiry,
            self.replica.apply_queue.next_step(),
            self.clients.deferred_work_due(),
            self.clients.heartbeats_due(),
        ];
        Time::earliest(due)
    }

    /// Returns the status of the server.
    #[must_use]
    pub fn status(&self, now: Now) -> Status {
        Status {
            server: self.core.config.server,
            members: Arc::clone(self.core.members.in_effect()),
            next_members: self.core.members.next.clone(),
            role: self.role,
            serving: self.is_serving(),
            read_only: self.is_read_only(now.time),
            missing: self.election.missing_voters().filter(|_| !self.is_serving()),
            leader: if self.role == Role::Looking { None } else { self.core.zab.leader() },
            epoch: self.core.zab.current_epoch(),
            logged: self.core.zab.durable_tip(),
            committed: self.core.zab.committed(),
            applied: self.core.state.applied,
            has_pending_events: self.clients.has_pending_events(),
            digest: self.core.state.digest(),
            feature_level: self.core.state.feature_level,
            znodes: self.core.state.tree.len() as u64,
            sessions: self.core.state.sessions.live_count() as u64,
            clients: self.clients.len() as u64,
            watches: self.clients.watches().count() as u64,
            learners: self.learner_lags(now),
        }
    }

    /// Returns the conditions that an operator has to end. Usually there are none.
    #[must_use]
    pub fn problems(&self, now: Now) -> Vec<EnsembleProblem> {
        self.founding_problem(now.time).into_iter().collect()
    }

    /// Returns how much work the server has done since it started, in visited nodes and outputs. A step takes time in
    /// proportion to its work. Unlike time, this count is the same on every machine.
    #[must_use]
    pub fn work_done(&self) -> u64 {
        self.core.work_done()
    }

    /// Returns the final batch for the storage when the host stops the peer in an orderly way. It records the commit
    /// point, for the next start. Returns `None` if nothing is committed, if a write is still in flight, or if the peer
    /// has halted.
    #[must_use]
    pub fn final_batch(&self) -> Option<WriteBatch> {
        let committed = self.core.zab.committed();
        let is_recordable = committed > Zxid::ZERO && self.core.zab.is_settled() && !self.halted;
        is_recordable.then(|| WriteBatch { ops: vec![LogOp::Committed(committed)] })
    }

    /// Returns the replicated state.
    #[must_use]
    pub fn state(&self) -> &ReplicatedState {
        &self.core.state
    }

    /// Returns the ensemble that this server belongs to, or `None` if it has not joined one.
    pub(crate) fn ensemble(&self) -> Option<EnsembleId> {
        self.core.zab.ensemble()
    }

    /// Returns the zxid of the newest saved snapshot, if there is one.
    pub(crate) fn newest_snapshot(&self) -> Option<Zxid> {
        self.core.zab.newest_snapshot()
    }

    /// Flips a bit in the tree, as faulty memory could.
    pub(crate) fn flip_bit(&mut self, fault: &MemoryFault) {
        self.core.state.tree.flip_bit(fault);
    }

    fn halt_on_error(&mut self, result: Result<(), Halt>) {
        if let Err(why) = result {
            self.halt(why);
        }
    }

    fn halt(&mut self, why: Halt) {
        self.replica.apply_queue = ApplyQueue::default();
        self.stop_serving();
        self.halted = true;
        self.core.outputs.push_back(Output::Halt(why));
    }
}
