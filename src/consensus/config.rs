use std::collections::BTreeSet;
use std::time::Duration;

use crate::election::ElectionConfig;
use crate::quorum::Quorum;
use crate::types::{ServerId, VoterList};
use crate::zab::ZabConfig;

use super::founding::{Founders, FoundingPolicy};
use super::io::ConsensusError;
use super::protocol::ProtocolConfig;

/// The configuration of a [`Consensus`](super::Consensus). The default timeouts suit servers on one network.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ConsensusConfig {
    /// This server.
    pub server: ServerId,
    /// The voters of a new ensemble, the same on all servers. An existing ensemble has stored its own.
    pub voters: VoterList,
    /// The other members. They get the log, but do not vote unless the [voters change](super::ConsensusInput::ChangeVoters).
    pub observers: BTreeSet<ServerId>,
    /// The seed of all random numbers. Use fresh [entropy](crate::node::entropy) at every start.
    pub seed: [u8; 32],
    /// The interval between two heartbeats of a leader; 100 ms by default.
    pub heartbeat: Duration,
    /// How long a peer may be silent; 1 s by default.
    pub sync_timeout: Duration,
    /// How long the synchronisation of a learner may take without progress; 2 s by default.
    pub init_timeout: Duration,
    /// How long a server waits for a better vote, and before it first sends its own again; 50 ms by default.
    pub election_wait: Duration,
    /// How many entries are delivered between two snapshots; 100,000 by default.
    pub snapshot_every: u64,
    /// Whether a server whose storage is empty and [possibly lost](crate::types::DiskState::MaybeLost) votes once all other members have
    /// reported that they have no data either. By default it waits for a leader, as a `Peer` does. Set this for the first start.
    pub founds_when_all_are_new: bool,
    /// Whether the server withholds its vote until a leader has synchronised it. Set this for one start, after its disk was
    /// restored from an older image.
    pub waits_for_sync: bool,
    /// Whether a leader hands over to a voter that reaches more members, or reaches a quorum much faster; by default it does.
    pub gives_way: bool,
}

impl ConsensusConfig {
    /// Creates the configuration of `server` in an ensemble in which a majority of `voters` decides.
    #[must_use]
    pub fn new(server: ServerId, voters: impl IntoIterator<Item = ServerId>, seed: [u8; 32]) -> Self {
        let ZabConfig { voters, heartbeat, sync_timeout, init_timeout, .. } =
            ZabConfig::majority(server, voters);
        Self {
            server,
            voters,
            observers: BTreeSet::new(),
            seed,
            heartbeat,
            sync_timeout,
            init_timeout,
            election_wait: ElectionConfig::majority(server, []).finalize_wait,
            snapshot_every: 100_000,
            founds_when_all_are_new: false,
            waits_for_sync: false,
            gives_way: true,
        }
    }

    pub(super) fn validate(&self) -> Result<(), ConsensusError> {
        let problems = [
            (self.voters.is_empty(), "there are no `voters`"),
            (self.voters.len() > VoterList::MAX_LEN, "there are too many `voters`"),
            (!self.members().contains(&self.server), "the `server` is neither a voter nor an observer"),
            (self.heartbeat.min(self.election_wait) < Duration::from_millis(1), "an interval is below 1 ms"),
            (self.sync_timeout <= self.heartbeat, "`sync_timeout` must be longer than `heartbeat`"),
            (self.init_timeout < self.sync_timeout, "`init_timeout` must not be shorter than `sync_timeout`"),
            (self.snapshot_every == 0, "`snapshot_every` is zero"),
        ];
        let problem = problems.into_iter().find(|(is_present, _)| *is_present);
        problem.map_or(Ok(()), |(_, problem)| Err(ConsensusError::Config(problem)))
    }

    pub(super) fn members(&self) -> BTreeSet<ServerId> {
        self.voters.iter().map(|voter| voter.server).chain(self.observers.iter().copied()).collect()
    }

    pub(super) fn protocol(&self) -> ProtocolConfig {
        let defaults = ElectionConfig::majority(self.server, self.members());
        let founders = if self.founds_when_all_are_new { Founders::AllVoters } else { Founders::Declared };
        ProtocolConfig {
            election: ElectionConfig {
                quorum: Quorum::from(&self.voters),
                finalize_wait: self.election_wait,
                notification_min: self.election_wait,
                notification_max: defaults.notification_max.max(self.election_wait),
                ..defaults
            },
            zab: ZabConfig {
                voters: self.voters.clone(),
                heartbeat: self.heartbeat,
                sync_timeout: self.sync_timeout,
                init_timeout: self.init_timeout,
                ..ZabConfig::majority(self.server, self.members())
            },
            cluster: None,
            gives_way: self.gives_way,
            founding: FoundingPolicy { waits_for_sync: self.waits_for_sync, ..FoundingPolicy::new(founders) },
        }
    }
}
