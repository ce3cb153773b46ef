use thiserror::Error;

use crate::election::{MissingVoters, Servers};
use crate::machine::MachineError;
use crate::types::{ClusterId, ServerId};

use super::super::EnsembleProblem;

/// Why a server accepts no clients, as a message for its operator.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error(transparent)]
pub struct NotServing(pub(in crate::peer) Reason);

/// A server's readiness check, its problems, its metrics and its log all give this reason.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub(in crate::peer) enum Reason {
    #[error(
        "this server is not a member; if it was removed from the ensemble, either stop it, add it back, or move its data aside"
    )]
    NotAMember,
    #[error("{0}")]
    NoLeader(MissingVoters),
    /// There is no leader, and this server does not vote.
    #[error(
        "{}. This server may have lost data: {cause}. If the voters with intact data cannot form a quorum, bootstrap a new ensemble \
         from the newest data: run `quorate recover --accept-loss` or, for an embedded server, use `backup::rescue` or \
         `backup::Survivor`",
        .missing.facts()
    )]
    MayHaveLostData { missing: MissingVoters, cause: String },
    /// There is no leader, and this server neither has data nor may bootstrap an ensemble.
    #[error(
        "{}. This server's storage is empty, so it waits for a leader that has the data. If the ensemble is new, allow it to be \
         bootstrapped: with `may_found`, `PeerConfig::set_founds_when_all_are_new` or, for the `quorate` binary, a file `initialize`",
        .0.facts()
    )]
    Empty(MissingVoters),
    /// There is no leader, because this server cannot count the voters that have lost acknowledged writes.
    #[error(
        "{}. An attempt to lead failed, because acknowledged writes are missing on {}. Start any voters that are down. If all voters \
         were restored from volume snapshots or copied files, stop them, delete the file `acknowledged` of each, and start the one \
         with the longest log first; see \"Files were copied\" in docs/operate/lost-data.md",
        .missing.facts(),
        Servers(.servers)
    )]
    VotersLostWrites { missing: MissingVoters, servers: Vec<ServerId> },
    /// There has been no leader for a while, and the current attempt to lead or join has made no progress either.
    #[error(
        "there is no leader, or this server cannot join it; the logs of the other voters may say why. If they were restored from \
         volume snapshots or copied files, see \"Files were copied\" in docs/operate/lost-data.md. Otherwise check their network \
         and their disks, and that a custom transport does not await a response for each frame"
    )]
    AttemptsFail,
    #[error(
        "there is no leader, and server {peer} has the cluster id {other}, but this server has {own}. Correct its address, or configure \
         the same cluster id on all servers of the ensemble"
    )]
    OtherCluster { peer: ServerId, other: ClusterId, own: ClusterId },
    /// There is no leader, and the data of other servers is in the way.
    #[error("{1} ({0})")]
    OtherData(MissingVoters, EnsembleProblem),
    /// There is no leader, and this server does not vote, because its machines differ from their record.
    #[error("{0}")]
    ReplayDiffers(MachineError),
    #[error("the server is still loading its data, or its disk is not responding")]
    AwaitsDisk,
    #[error("this server was elected leader, and is synchronising its followers")]
    Elected,
    #[error("this server is synchronising with the leader, server {0}")]
    Joining(ServerId),
    #[error("{0}")]
    LargeFramesLost(EnsembleProblem),
    #[error(
        "it is far behind the leader, and will not serve clients until it has caught up; check its disk, its CPU and its link to the \
         leader"
    )]
    FarBehind,
    #[error("this server is waiting for its state machines to be verified against a quorum")]
    ComparesMachines,
    #[error(
        "this server has waited for over a minute to verify its state machines, and is still hashing its own. It serves once that is \
         done. If the state is small, check that its `Clone` and `Serialize` return; otherwise give this server more CPU and memory"
    )]
    HashingOverdue,
    #[error(
        "this server has waited for over a minute for the leader, server {0}, and a quorum of the voters to hash their state machines. \
         It serves once they have confirmed its state. The leader's log names the slow voters, so give those more CPU and memory; if it \
         names none after several minutes, restart the leader"
    )]
    VerdictOverdue(ServerId),
    #[error(
        "the state machines of the running servers differ, and no quorum agrees on one state, so this server cannot verify its own. \
         Start the voters that are down. If this server runs a new build, roll it back"
    )]
    StateDisputed,
}

/// What a server has learned in its attempts to lead or to join a leader.
#[derive(Debug, Default)]
pub(in crate::peer) struct Attempts {
    steps: u64,
    /// The voters that were missing acknowledged writes when this server tried to lead, since the last progress.
    with_lost_writes: Vec<ServerId>,
}

/// How far a server has come on its way to serving.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::peer) struct Progress {
    /// Grows whenever the server begins to synchronise a learner, or begins to serve.
    pub(in crate::peer) steps: u64,
    /// Whether its leader has begun to synchronise it. The first data can take long to arrive.
    pub(in crate::peer) is_being_synchronised: bool,
    /// The server that this one is joining, if it reports that it is an established leader.
    pub(in crate::peer) established_leader: Option<ServerId>,
}

impl Attempts {
    /// Records that the server begins to synchronise a learner, or begins to serve.
    pub(super) fn record_progress(&mut self) {
        self.steps += 1;
        self.with_lost_writes.clear();
    }

    pub(super) fn record_lost_writes(&mut self, voter: ServerId) {
        if let Err(index) = self.with_lost_writes.binary_search(&voter) {
            self.with_lost_writes.insert(index, voter);
        }
    }

    pub(in crate::peer) const fn steps(&self) -> u64 {
        self.steps
    }

    pub(super) fn with_lost_writes(&self) -> &[ServerId] {
        &self.with_lost_writes
    }
}

impl Reason {
    /// Returns whether the server is in an election.
    pub(in crate::peer) const fn is_looking(&self) -> bool {
        matches!(
            self,
            Self::NotAMember
                | Self::NoLeader(_)
                | Self::MayHaveLostData { .. }
                | Self::Empty(_)
                | Self::VotersLostWrites { .. }
                | Self::OtherCluster { .. }
                | Self::OtherData(..)
                | Self::ReplayDiffers(_)
        )
    }

    /// Returns whether the server is trying to lead or to join a leader, or is between such an attempt and the next election.
    pub(in crate::peer) const fn is_attempt(&self) -> bool {
        matches!(self, Self::Elected | Self::Joining(_) | Self::AwaitsDisk)
    }

    /// Returns the problem to report if this reason lasts.
    pub(in crate::peer) fn problem(&self) -> Option<EnsembleProblem> {
        match self {
            Self::NotAMember
            | Self::NoLeader(_)
            | Self::MayHaveLostData { .. }
            | Self::Empty(_)
            | Self::VotersLostWrites { .. }
            | Self::OtherCluster { .. }
            | Self::AttemptsFail
            | Self::FarBehind
            | Self::HashingOverdue
            | Self::VerdictOverdue(_)
            | Self::StateDisputed
            | Self::ReplayDiffers(_) => Some(EnsembleProblem::NotServing { reason: self.to_string() }),
            // These have problems of their own.
            Self::OtherData(..) | Self::AwaitsDisk | Self::LargeFramesLost(_) => None,
            // These take long with a large state, and need no operator. If attempts keep failing, the reason is a different one.
            Self::Elected | Self::Joining(_) | Self::ComparesMachines => None,
        }
    }
}

impl NotServing {
    /// Returns the label for metrics.
    pub(crate) const fn label(&self) -> &'static str {
        match self.0 {
            Reason::NotAMember => "not_a_member",
            Reason::NoLeader(_)
            | Reason::MayHaveLostData { .. }
            | Reason::Empty(_)
            | Reason::VotersLostWrites { .. }
            | Reason::ReplayDiffers(_)
            | Reason::OtherCluster { .. }
            | Reason::AttemptsFail => "no_leader",
            Reason::OtherData(..) => "other_data",
            Reason::AwaitsDisk => "disk",
            Reason::Elected | Reason::Joining(_) => "synchronising",
            Reason::LargeFramesLost(_) => "large_frames_lost",
            Reason::FarBehind => "far_behind",
            Reason::ComparesMachines
            | Reason::HashingOverdue
            | Reason::VerdictOverdue(_)
            | Reason::StateDisputed => "comparing_machines",
        }
    }
}
