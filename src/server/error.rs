use std::fmt;
use std::io;

use thiserror::Error;

use super::MAX_VOTERS;
use crate::backup::BackupError;
use crate::client::ClientError;
use crate::node::{EmbedError, NodeError};
use crate::peer::ConfigError;
use crate::remote::TlsError;
use crate::storage::StorageError;
use crate::transport::links::TransportError;
use crate::types::ServerId;

/// Why a [`Server`](super::Server) was not started. No port stays bound, and no data was lost.
#[derive(Error)]
#[non_exhaustive]
pub enum StartError {
    /// The settings are invalid, or the directory or the address cannot be used.
    #[error(transparent)]
    Embed(#[from] EmbedError),
    /// The certificates for clients cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The address for clients could not be bound.
    #[error("cannot accept clients at {address}: {source}")]
    Clients {
        /// The address.
        address: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A setting of the builder is missing, malformed, or does not go with another one.
    #[error("{0}")]
    Settings(String),
    /// The replica must not take part in the ensemble.
    #[error(transparent)]
    Replica(#[from] ReplicaError),
    /// The backup to bootstrap the ensemble from cannot be restored.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The server stopped while it recovered its data.
    #[error(transparent)]
    Stopped(StopReason),
}

/// Shows the message, because `main` prints its error with `Debug`.
impl fmt::Debug for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Why a replica that was started with seeds cannot start, continue, or do what it was asked.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum ReplicaError {
    /// A new replica has reached members of two ensembles, and has joined neither. Or this replica's directory is of an ensemble
    /// with another name, to which no seed leads.
    #[error(
        "{one} and {other} belong to two different ensembles, or differ in their `name`; correct the seeds, or give \
         each ensemble its own secret"
    )]
    #[non_exhaustive]
    TwoEnsembles {
        /// The address of a member of one ensemble.
        one: String,
        /// The address of a member of the other.
        other: String,
    },
    /// The replicas that would found the ensemble disagree about the number of voters.
    #[error(
        "this replica expects {own} voters, but the one at {address} expects {other}; give all the same number"
    )]
    #[non_exhaustive]
    VotersDiffer {
        /// This replica's number.
        own: usize,
        /// The other replica's number.
        other: usize,
        /// The other replica's address.
        address: String,
    },
    /// Another running replica has the address of this one.
    #[error("another running replica has the address {0}; give each replica its own address")]
    AddressInUse(String),
    /// This replica's directory is a copy of that of the running replica at this address, or the other way round.
    #[error("the replica at {0} runs on a copy of this directory; start this one with an empty directory")]
    Copied(String),
    /// An operator has removed this server from the members.
    #[error(
        "server {0} was removed from the ensemble; to join as a new replica, start with an empty directory"
    )]
    Removed(ServerId),
    /// This replica was absent for long during the bootstrap, and the other first voters have started again without it. Its
    /// directory has no write that was acknowledged.
    #[error(
        "the other founders have started again without this replica; to join them, start with an empty directory"
    )]
    Abandoned,
    /// The directory has the data of a server with a fixed list, or has lost its file `replica`.
    #[error(
        "{0} has the data of a server, but no file `replica`. If that file was lost and the other replicas serve, move the directory \
         away: the replica then joins again. If the server was not started with seeds, start it with its list of members. Otherwise \
         save its data with `backup::rescue`, and bootstrap a new ensemble from that backup"
    )]
    NotAReplica(String),
    /// `may_found(false)` forbids what `found_from` asks for. Only 0.1.4 returns this; other releases keep waiting for an ensemble.
    #[error(
        "this replica finds no ensemble, and `may_found(false)` keeps it from founding one with `found_from`. If the ensemble \
         is lost for good, start all replicas with `may_found(true)`. Otherwise start the replicas that have data, and remove \
         `found_from`"
    )]
    MayNotFound,
    /// The number of voters is out of range.
    #[error("{0} is not a number of voters; choose one from 1 to {MAX_VOTERS}")]
    VoterCount(usize),
    /// The only member cannot leave. Its data is the ensemble.
    #[error("the only member of the ensemble cannot leave it")]
    LastMember,
    /// The call needs a server that was started with seeds.
    #[error("this server has a fixed list of members; use `Client::change_members`")]
    NoSeeds,
    /// The server stopped before the call was complete.
    #[error("the server has stopped; `Server::stopped` returns the reason")]
    Stopped,
    /// The ensemble refused a write.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// Why a [`Server`](super::Server) has stopped. All writes that it acknowledged are in its storage.
#[derive(Clone, PartialEq, Error)]
#[non_exhaustive]
pub enum StopReason {
    /// The host has stopped it.
    #[error("the server was asked to stop")]
    Requested,
    /// It has failed.
    #[error(transparent)]
    Failed(NodeError),
    /// It must not take part in the ensemble.
    #[error(transparent)]
    Replica(ReplicaError),
    /// Its tokio runtime has ended, or a monitor, transport or storage of the host has panicked.
    #[error("the task of the server has ended: its runtime was shut down, or it has panicked")]
    Aborted,
}

/// Shows the message, because `main` prints its error with `Debug`.
impl fmt::Debug for StopReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl From<ConfigError> for StartError {
    fn from(error: ConfigError) -> Self {
        Self::Embed(error.into())
    }
}

impl From<StorageError> for StartError {
    fn from(error: StorageError) -> Self {
        Self::Embed(error.into())
    }
}

impl From<TransportError> for StartError {
    fn from(error: TransportError) -> Self {
        Self::Embed(error.into())
    }
}

impl From<StopReason> for StartError {
    fn from(reason: StopReason) -> Self {
        match reason {
            StopReason::Failed(NodeError::Storage(error)) => error.into(),
            StopReason::Replica(error) => error.into(),
            reason => Self::Stopped(reason),
        }
    }
}
