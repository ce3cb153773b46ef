use serde::{Deserialize, Serialize};

use crate::election::Notification;
use crate::types::{EnsembleId, Lane, Zxid};
use crate::zab::ZabMessage;

use super::Ensemble;

/// A message between the servers of an ensemble.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Message {
    /// A vote. A server that looks for a leader sends it to the voters, and other servers answer with their own.
    Election {
        /// The ensemble that the sender's history belongs to. Servers of other ensembles ignore the vote.
        ensemble: Option<EnsembleId>,
        /// The zxid of the last membership change known to the sender.
        members: Zxid,
        /// The vote.
        notification: Notification,
    },
    /// The members of the ensemble, sent to a server that looks for a leader and has missed the last membership change.
    /// Without this message, that server might not know that it was removed, or how to reach the leader.
    Members {
        /// The zxid of the last membership change known to the sender.
        version: Zxid,
        /// The members.
        members: Ensemble,
    },
    /// A ZAB message, for discovery, synchronisation and broadcast.
    Zab(ZabMessage),
}

impl Message {
    /// Returns the lane for the message: urgent messages never wait for bulk ones.
    #[must_use]
    pub fn lane(&self) -> Lane {
        match self {
            Self::Election { .. } | Self::Members { .. } => Lane::Urgent,
            Self::Zab(message) => message.lane(),
        }
    }
}
