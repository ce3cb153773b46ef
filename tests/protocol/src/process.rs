//! A running `Consensus` or `Peer`, behind one interface.

use std::assert_matches;

use quorate::consensus::{Consensus, ConsensusConfig, ConsensusInput, ConsensusOutput};
use quorate::consensus::{Role, StorageDone, StorageTask};
use quorate::hooks::{no_records, peer_without_records};
use quorate::peer::{Input, Message, Output, Peer, PeerConfig, PeerEvent};
use quorate::storage::{Storage, perform};
use quorate::types::{ClusterId, Epoch, Lane, Now, ServerId, Time, Zxid};

use crate::disk::{Disk, finish};
use crate::invariants::{Invariant, Verdict, ensure};
use crate::message::{from_consensus, to_consensus};
use crate::setup::{Setup, Subject, server_id, server_index};

pub enum Process {
    Consensus(Box<Consensus>),
    Peer(Box<Peer>),
}

/// An output of either subject.
#[derive(Debug)]
pub enum Effect {
    Send(ServerId, Lane, Message),
    Store(StorageTask),
    Role(Role),
    Serving(Epoch),
    NotServing,
    /// A `Consensus` delivers an entry with this payload.
    Deliver(Zxid, Vec<u8>),
    /// A `Consensus` restores a snapshot.
    Restore(Zxid),
    /// The state of a `Peer` includes the entries up to this one, and has this digest.
    Applied(Zxid, u64),
    /// Any other output of a `Peer`.
    Output(Output),
}

impl Process {
    pub fn start(setup: &Setup, id: ServerId, disk: &Disk, seed: [u8; 32], now: Now) -> Verdict<Self> {
        let recovered = finish(disk.storage.recover())?;
        if setup.subject == Subject::Consensus {
            let mut config = ConsensusConfig::new(id, [], seed);
            config.voters = setup.voters.clone();
            config.observers = (0..setup.servers).map(server_id).collect();
            config.observers.retain(|server| !setup.voters.contains(*server));
            config.founds_when_all_are_new = true;
            config.snapshot_every = setup.limits.snapshot_every;
            let consensus = Consensus::new(config, recovered, now).expect("the configuration is valid");
            return Ok(Self::Consensus(Box::new(consensus)));
        }
        let mut config = PeerConfig::new(ClusterId::new(1), id, setup.ensemble(&setup.voters), seed);
        config.limits = setup.limits.clone();
        config.set_keeps_clients_during_election(setup.keeping.contains(&server_index(id)));
        config.set_answers_before_local_sync(setup.answering_early.contains(&server_index(id)));
        let mut peer =
            peer_without_records(config, recovered, now).expect("the configuration matches the data");
        // The data loads at once, so the claims are not needed.
        while peer.is_loading() {
            match peer.poll_output() {
                Some(Output::Store(read)) => {
                    peer.handle_input(now, Input::Stored(finish(perform(&disk.storage, read))?))
                }
                output => assert_matches!(output, Some(Output::Send { .. })),
            }
            while let Some(decoding) = peer.poll_decoding() {
                peer.handle_decoded(now, decoding.run());
            }
        }
        Ok(Self::Peer(Box::new(peer)))
    }

    /// Handles an input. A `Consensus` ignores those that only a `Peer` has.
    pub fn handle_input(&mut self, now: Now, input: Input) {
        match self {
            Self::Peer(peer) => peer.handle_input(now, input),
            Self::Consensus(consensus) => {
                let input = match input {
                    Input::Message { from, message } => {
                        ConsensusInput::Message { from, message: to_consensus(message) }
                    }
                    Input::PeerGone(peer) => ConsensusInput::PeerGone(peer),
                    Input::Stop => ConsensusInput::Stop,
                    _ => return,
                };
                consensus.handle_input(now, input);
            }
        }
    }

    pub fn handle_stored(&mut self, now: Now, done: StorageDone) {
        match self {
            Self::Consensus(consensus) => consensus.handle_input(now, ConsensusInput::Stored(done)),
            Self::Peer(peer) => peer.handle_input(now, Input::Stored(done)),
        }
    }

    pub fn handle_timeout(&mut self, now: Now) {
        match self {
            Self::Consensus(consensus) => consensus.handle_timeout(now),
            Self::Peer(peer) => peer.handle_timeout(now),
        }
    }

    pub fn poll_timeout(&self) -> Option<Time> {
        match self {
            Self::Consensus(consensus) => consensus.poll_timeout(),
            Self::Peer(peer) => peer.poll_timeout(),
        }
    }

    pub fn poll_effects(&mut self, setup: &Setup, now: Now) -> Verdict<Vec<Effect>> {
        match self {
            Self::Consensus(consensus) => poll_consensus(consensus, setup, now),
            Self::Peer(peer) => Ok(poll_peer(peer)),
        }
    }
}

fn poll_consensus(consensus: &mut Consensus, setup: &Setup, now: Now) -> Verdict<Vec<Effect>> {
    // The history determines the application's state, so a snapshot needs nothing but its zxid.
    let state_at = |zxid: Zxid| zxid.as_u64().to_le_bytes().repeat(setup.snapshot_len / 8);
    let mut effects = Vec::new();
    while let Some(output) = consensus.poll_output() {
        match output {
            ConsensusOutput::Send { to, lane, message } => {
                effects.push(Effect::Send(to, lane, from_consensus(&message)));
            }
            ConsensusOutput::Store(StorageTask::ReadRecords) => {
                consensus.handle_input(now, ConsensusInput::Stored(no_records()))
            }
            ConsensusOutput::Store(StorageTask::SaveAcknowledged(_)) => {}
            ConsensusOutput::Store(task) => effects.push(Effect::Store(task)),
            ConsensusOutput::Deliver { zxid, payload } => effects.push(Effect::Deliver(zxid, payload.into())),
            ConsensusOutput::TakeSnapshot { zxid } => {
                consensus.handle_input(now, ConsensusInput::Snapshot { zxid, state: state_at(zxid).into() });
            }
            ConsensusOutput::Restore { zxid, state } => {
                ensure!(state == state_at(zxid), Agreement, "the snapshot at {zxid} has a different state");
                effects.push(Effect::Restore(zxid));
            }
            ConsensusOutput::Serving { epoch } => {
                effects.extend([Effect::Role(consensus.role()), Effect::Serving(epoch)]);
            }
            ConsensusOutput::NotServing => effects.push(Effect::NotServing),
            ConsensusOutput::Halt(error) => return Err(Invariant::NoFalseAlarm.violated(error)),
            _ => {}
        }
    }
    effects.push(Effect::Role(consensus.role()));
    Ok(effects)
}

fn poll_peer(peer: &mut Peer) -> Vec<Effect> {
    let outputs = std::iter::from_fn(|| peer.poll_output());
    let effects = outputs
        .filter(|output| !matches!(output, Output::Store(StorageTask::SaveAcknowledged(_))))
        .map(|output| match output {
            Output::Send { to, lane, message } => Effect::Send(to, lane, message),
            Output::Store(task) => Effect::Store(task),
            Output::Event(PeerEvent::RoleChanged { role, .. }) => Effect::Role(role),
            Output::Event(PeerEvent::Serving { epoch }) => Effect::Serving(epoch),
            Output::Event(PeerEvent::NotServing) => Effect::NotServing,
            _ => Effect::Output(output),
        });
    let mut effects: Vec<_> = effects.collect();
    // The new state comes first, because the responses among the outputs are compared with it.
    if let Some(state) = peer.state() {
        effects.insert(0, Effect::Applied(state.applied(), state.digest()));
    }
    effects
}
