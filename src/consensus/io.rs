//! What passes between a [`Consensus`](super::Consensus) and its host.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::election::Notification;
use crate::types::{EnsembleId, Epoch, Lane, ServerId, VoterList, Zxid};
use crate::zab::{CONFLICT_HELP, Conflict, MAX_PAYLOAD_LEN, ZabMessage};

use super::storage_task::{StorageDone, StorageTask};

/// An input that a host passes to its [`Consensus`](super::Consensus).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ConsensusInput {
    /// A message arrived.
    Message {
        /// The sender.
        from: ServerId,
        /// The message.
        message: ConsensusMessage,
    },
    /// The answer to [`ConsensusOutput::Store`].
    Stored(StorageDone),
    /// The answer to [`ConsensusOutput::TakeSnapshot`].
    Snapshot {
        /// The requested zxid.
        zxid: Zxid,
        /// The encoded state.
        state: Bytes,
    },
    /// The process of another server has ended. With this optional hint, the servers replace a leader without waiting for a
    /// timeout. A wrong hint loses no data, but can cause a needless election.
    PeerGone(ServerId),
    /// These servers are the members from now on, voters and observers. Tell each server, and put them in its configuration for
    /// the next start. The voters in effect stay members, even if they are missing here.
    SetMembers(BTreeSet<ServerId>),
    /// Asks the leader to change the voters; other servers ignore it. The new voters must be members, and at least one needs a
    /// weight above 0. The change is safe between any two lists, and takes effect if quorums of both are synced.
    ///
    /// The leader keeps committing until a quorum of the new voters is synced, and only then starts the change. It forgets the request
    /// if that quorum is disconnected for half the [`sync_timeout`](super::ConsensusConfig::sync_timeout), so ask again until
    /// [`voters`](super::Consensus::voters) shows the change. A later request replaces one that is waiting; to cancel that one,
    /// request the current voters.
    ChangeVoters(VoterList),
    /// The host is about to stop this server. This is optional. With it, a leader names its successor. Carry out the remaining
    /// outputs.
    Stop,
}

/// An instruction from a [`Consensus`](super::Consensus) to its host. Carry out the outputs in order. Variants that later
/// releases add may be ignored.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
#[must_use]
pub enum ConsensusOutput {
    /// Send a message. It may be lost.
    Send {
        /// The destination.
        to: ServerId,
        /// The lane: urgent messages should not wait for bulk ones.
        lane: Lane,
        /// The message.
        message: ConsensusMessage,
    },
    /// Call the storage, and answer with [`ConsensusInput::Stored`].
    Store(StorageTask),
    /// Apply this entry to the state. It is committed, and all servers get the same entries in the same order. The state starts
    /// empty for each new `Consensus`.
    Deliver {
        /// The position of the entry.
        zxid: Zxid,
        /// The entry, as it was proposed.
        payload: Bytes,
    },
    /// Encode the state as it is now, and answer with [`ConsensusInput::Snapshot`]. To keep the loop short, copy the state now,
    /// and answer later.
    TakeSnapshot {
        /// The last entry that was delivered.
        zxid: Zxid,
    },
    /// Replace the state by this snapshot, which this server or another one has taken.
    Restore {
        /// The last entry that the snapshot includes.
        zxid: Zxid,
        /// The encoded state.
        state: Bytes,
    },
    /// The server has a leader and is up to date, so it accepts proposals. This is repeated when a leader begins another epoch.
    Serving {
        /// The current epoch.
        epoch: Epoch,
    },
    /// The server has lost its leader.
    NotServing,
    /// The server must not continue. This is the last output.
    Halt(ConsensusError),
}

/// A message between the servers. Encode it with serde, for example by [`codec::encode_frame`](crate::codec::encode_frame).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ConsensusMessage(pub(crate) Content);

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Content {
    Vote { ensemble: Option<EnsembleId>, notification: Notification },
    Zab(ZabMessage),
}

/// Why a [`Consensus`](super::Consensus) does not start, or does not continue.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum ConsensusError {
    /// The configuration is invalid.
    #[error("invalid configuration: {0}")]
    Config(&'static str),
    /// The storage did not return a snapshot that it had reported, or the snapshot is not one of a `Consensus`.
    #[error(
        "the snapshot at {0} is missing or was not written by a `Consensus`; check that the storage belongs to this server"
    )]
    Snapshot(Zxid),
    /// The storage did not return the entries after this zxid, which it had reported as committed.
    #[error(
        "the storage returned no entries after {0}, although it reported them as committed; test it with the conformance suite"
    )]
    LogGap(Zxid),
    /// The log of the only voter ends before an entry that this server has delivered. All intact entries are unchanged.
    #[error(
        "committed entries are lost: the log in {location} ends at {tip}, but this server has acknowledged {acknowledged}, and there is no \
         other voter. Check the disk. To continue without those entries, delete the file `acknowledged`"
    )]
    #[non_exhaustive]
    WritesLost {
        /// Where the storage is.
        location: String,
        /// The end of the log.
        tip: Zxid,
        /// The last entry that the server has recorded as acknowledged.
        acknowledged: Zxid,
    },
    /// The quorum's history conflicts with this server's.
    #[error("{0}. {CONFLICT_HELP}")]
    Conflict(Conflict),
    /// The largest epoch has been used.
    #[error("the data has the largest possible epoch, so no server can lead")]
    EpochsExhausted,
    /// The ensemble uses this feature level, which this release does not support.
    #[error(
        "the ensemble uses feature level {0}, which this release does not support; install the release that the other servers run"
    )]
    FeatureLevel(u16),
}

/// Why a proposal was refused. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum ProposalError {
    /// The server has no leader.
    #[error("the server has no leader; retry the proposal once it is serving")]
    NotServing,
    /// Too many proposals wait to be committed.
    #[error("too many proposals are waiting to be committed; retry after the next entry is delivered")]
    Busy,
    /// The entry does not fit into a message.
    #[error("an entry may have at most {MAX_PAYLOAD_LEN} bytes; split it")]
    TooLarge,
}
