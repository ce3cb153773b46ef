use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::election::Notification;
use crate::types::{EnsembleId, Lane, Zxid};
use crate::zab::{Body, ZabMessage};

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

    /// Returns the entries, requests or chunk of a snapshot that the message carries, in order.
    pub(crate) fn payloads(&self) -> impl Iterator<Item = &Bytes> {
        let body = if let Self::Zab(message) = self { Some(&message.body) } else { None };
        let (entries, others) = match body {
            Some(Body::Propose { entries, .. } | Body::Inform { entries }) => (&entries[..], &[][..]),
            Some(Body::Forward { payloads }) => (&[][..], &payloads[..]),
            Some(Body::Chunk(chunk)) => (&[][..], std::slice::from_ref(&chunk.bytes)),
            _ => (&[][..], &[][..]),
        };
        entries.iter().map(|entry| &entry.payload).chain(others)
    }
}
