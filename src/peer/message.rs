use serde::{Deserialize, Serialize};

use crate::election::Notification;
use crate::types::{EnsembleId, Lane, Zxid};
use crate::zab::ZabMessage;

use super::Ensemble;

/// A message between the servers of an ensemble.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Message {
    /// A vote, sent to servers that look for a leader.
    Election {
        /// The ensemble that the sender's history belongs to. Servers of other ensembles ignore the vote.
        ensemble: Option<EnsembleId>,
        /// The zxid of the last change of the members that the sender knows.
        members: Zxid,
        /// The vote.
        notification: Notification,
    },
    /// The members of the ensemble, sent to a server that looks for a leader and does not know the last change. Without
    /// this message, that server might not know the address of the leader, or that it was removed.
    Members {
        /// The zxid of the last change that the sender knows.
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
