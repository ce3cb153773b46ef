use std::io;

use thiserror::Error;

use super::FoundingOptions;

use crate::election::Servers;
use crate::node::NodeStopped;
use crate::peer::UnsupportedLevel;
use crate::storage::StorageError;
use crate::types::{Epoch, ServerId};

/// Why a backup could not be made or restored. Existing backup files and server data are unchanged, with one exception: if
/// saving a backup failed only at the final directory sync, the new backup file is already in place.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The server has stopped.
    #[error(transparent)]
    Stopped(#[from] NodeStopped),
    /// The server has no leader, so it may not have the newest data.
    #[error("the server is not connected to a quorum, so its data may be outdated; back up another server")]
    NotServing,
    /// The server removed a snapshot or log entries that the backup had not read yet.
    #[error(
        "the server removed data that the backup still needed, because its disk is full, it has received a snapshot, or \
         the backup took more than an hour; start the backup again"
    )]
    Removed,
    /// The file is not a backup.
    #[error("this is not a quorate backup; nothing was changed")]
    Foreign,
    /// The backup has a newer format.
    #[error(
        "the backup has format {0}, which requires a newer version of quorate; restore it with the version that wrote it. Nothing was \
         changed"
    )]
    Newer(u8),
    /// The backup has a feature level that this release does not support.
    #[error(transparent)]
    FeatureLevel(#[from] UnsupportedLevel),
    /// The backup ends too early.
    #[error("the backup is incomplete: it ends after {0} bytes; use another backup. Nothing was changed")]
    Truncated(u64),
    /// The backup is damaged.
    #[error("the backup is corrupt at byte {offset}: {what}; use another backup. Nothing was changed")]
    Damaged {
        /// The offset of the damage in bytes.
        offset: u64,
        /// What is wrong.
        what: String,
    },
    /// The directory for the new ensemble contains data.
    #[error("{0} contains the data of a server; use an empty directory. Nothing was changed")]
    NotEmpty(String),
    /// The directory to recover contains no data.
    #[error("{0} has no data to recover; check whether its disk is mounted, or recover another server")]
    NoData(String),
    /// The new voters omit these old ones, and they were not named as [lost](FoundingOptions::lost).
    #[error(
        "the new list of voters omits {}. If those servers are still running, there would be two separate ensembles, so either include \
         them or declare them lost. Nothing was changed",
        Servers(.0)
    )]
    OmittedVoters(Vec<ServerId>),
    /// The [lowest epoch](FoundingOptions::min_epoch) is too large.
    #[error(
        "the epoch {0} is too large; the limit is {max}. An epoch is only the upper 32 bits of a fencing token. Nothing was changed",
        max = FoundingOptions::MAX_MIN_EPOCH
    )]
    MinEpoch(Epoch),
    /// The storage failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The operating system reported an error.
    #[error("{operation}: {cause}")]
    Io {
        /// The operation that failed, with the file.
        operation: String,
        /// The error message of the operating system.
        cause: String,
    },
    /// An empty storage of the host reports that it is intact.
    #[error(
        "{0} is empty but reports `Intact`, so its server could vote after an interrupted restore; an empty storage must report \
         `MaybeLost`. Nothing was changed"
    )]
    Formatted(String),
}

impl BackupError {
    /// Converts the error of a storage from which a backup is read.
    pub(super) fn of_reading(error: StorageError) -> Self {
        match error {
            StorageError::NotFound(_) => Self::Removed,
            error => error.into(),
        }
    }

    /// Returns a function that converts an I/O error to `Self::Io`. `operation` describes the failed operation.
    pub(super) fn io(operation: impl Fn() -> String) -> impl Fn(io::Error) -> Self {
        move |error| Self::Io { operation: operation(), cause: error.to_string() }
    }
}
