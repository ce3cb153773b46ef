use thiserror::Error;

use crate::election::MissingVoters;
use crate::types::ServerId;

use super::EnsembleProblem;

/// Why a server accepts no clients. Its readiness check, its problems, its metrics and its log all give this reason.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub(crate) enum NotServing {
    #[error(
        "this server is not a member; if it was removed from the ensemble, stop it, add it again, or move its data away"
    )]
    NotAMember,
    #[error("{0}")]
    NoLeader(MissingVoters),
    /// There is no leader, and this server does not vote.
    #[error(
        "{}. This server may have lost data: {cause}. If the voters with intact data are no quorum, start a new ensemble from the \
         newest data: with `quorate recover --accept-loss`, or for an embedded server with `backup::rescue` or `backup::Survivor`",
        without_advice(.missing)
    )]
    MayHaveLostData { missing: MissingVoters, cause: String },
    /// There is no leader, and the data of other servers is in the way.
    #[error("{1} ({0})")]
    OtherData(MissingVoters, EnsembleProblem),
    #[error("the server loads its data, or its disk hangs")]
    AwaitsDisk,
    #[error("this server was elected, and synchronises the others")]
    Elected,
    #[error("this server gets the data of server {0}")]
    Joining(ServerId),
    #[error("{0}")]
    LargeFramesLost(EnsembleProblem),
    #[error(
        "it is far behind the leader, and serves no clients until it has caught up; check its disk, CPU and link"
    )]
    FarBehind,
    #[error("this server waits until its machines have been compared with those of a quorum")]
    ComparesMachines,
}

impl NotServing {
    /// Returns the label for metrics.
    pub(crate) const fn label(&self) -> &'static str {
        match self {
            Self::NotAMember => "not_a_member",
            Self::NoLeader(_) | Self::MayHaveLostData { .. } => "no_leader",
            Self::OtherData(..) => "other_data",
            Self::AwaitsDisk => "disk",
            Self::Elected | Self::Joining(_) => "synchronising",
            Self::LargeFramesLost(_) => "large_frames_lost",
            Self::FarBehind => "far_behind",
            Self::ComparesMachines => "comparing_machines",
        }
    }

    /// Returns the problem to report if this reason lasts.
    pub(crate) fn problem(&self) -> Option<EnsembleProblem> {
        match self {
            Self::NotAMember | Self::NoLeader(_) | Self::MayHaveLostData { .. } | Self::FarBehind => {
                Some(EnsembleProblem::NotServing { reason: self.to_string() })
            }
            // These have problems of their own.
            Self::OtherData(..) | Self::AwaitsDisk | Self::LargeFramesLost(_) => None,
            // These take long with a large state, and need no operator.
            Self::Elected | Self::Joining(_) | Self::ComparesMachines => None,
        }
    }
}

/// Describes the missing voters. If no voter has intact data, their own text would advise formatting.
fn without_advice(missing: &MissingVoters) -> String {
    if missing.without_data.len() == missing.voter_count {
        "there is no leader".to_owned()
    } else {
        missing.to_string()
    }
}
