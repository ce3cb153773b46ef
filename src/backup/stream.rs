use std::fmt;
use std::path::PathBuf;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _};

use super::disk::DiskThread;
use super::record::{Record, encode, first, magic};
use super::{BackupError, BackupFacts, BackupFile};

use crate::node::{Node, StateReader};

/// A backup that is being made: the bytes of its file, as a stream.
///
/// It is complete only if the stream ends without an error. [`save`](Self::save) and [`check`](super::check) detect an
/// incomplete backup. Until it is dropped, this value holds a handle to the server, which keeps the server running. The
/// server keeps the data that the backup needs for up to an hour.
#[must_use = "nothing is saved unless the stream is read"]
pub struct Backup {
    facts: BackupFacts,
    bytes: BoxStream<'static, Result<Bytes, BackupError>>,
    thread: DiskThread,
}

/// # Backups
impl Node {
    /// Starts a backup of the ensemble: the state that this server has now. The server reads it from its storage, and
    /// continues to serve.
    ///
    /// The backup contains all writes that this server has applied, which includes all writes that it has acknowledged
    /// to its clients. If the backup must also include writes that other servers have just acknowledged, call
    /// [`Client::sync`](crate::Client::sync) first.
    ///
    /// # Errors
    ///
    /// Returns an error if the server has stopped, or is not connected to a quorum.
    pub async fn backup(&self) -> Result<Backup, BackupError> {
        let state = self.stored_state().await?.ok_or(BackupError::NotServing)?;
        let facts = BackupFacts {
            cluster: self.cluster(),
            ensemble: state.ensemble,
            epoch: state.status.epoch,
            zxid: state.status.applied,
            started: state.at,
            znodes: state.status.znodes,
            sessions: state.status.sessions,
            feature_level: state.status.feature_level,
            version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        let start = (self.clone(), NextPart::First(first(facts.clone(), state.machine_record), state.reader));
        let thread = DiskThread::for_clock(&*self.clock());
        Ok(Backup { facts, bytes: stream::try_unfold(start, encode_next).boxed(), thread })
    }
}

impl Backup {
    /// Returns the metadata of the backup.
    #[must_use]
    pub fn facts(&self) -> &BackupFacts {
        &self.facts
    }

    /// Saves the backup to a file that only its owner may read. A dedicated thread writes the file under a temporary
    /// name, and reads it back to verify it. Only then does the file get its final name.
    ///
    /// An older file of that name is replaced only if it is a backup of the same ensemble, and the new one has all its history. Any
    /// other, such as the last backup before a loss of data, is renamed to `FILE.before-TIME`, with a warning in the log.
    ///
    /// # Errors
    ///
    /// Returns an error if the server cannot supply the data, or if the file cannot be written or verified, or if the name
    /// is that of a pipe, a device or a symbolic link. The data of an older file is never lost.
    pub async fn save(self, file: impl Into<PathBuf>) -> Result<BackupFacts, BackupError> {
        self.thread.run(self.write_to(file.into())).await
    }

    /// Like [`save`](Self::save), but waits for the disk on this thread.
    pub(super) async fn write_to(mut self, file: PathBuf) -> Result<BackupFacts, BackupError> {
        let mut file = BackupFile::create(file)?;
        while let Some(bytes) = self.next().await {
            file.write(&bytes?)?;
        }
        Ok(file.finish()?.0)
    }
}

impl Stream for Backup {
    type Item = Result<Bytes, BackupError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.bytes.poll_next_unpin(context)
    }
}

impl fmt::Debug for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Backup").field("facts", &self.facts).finish_non_exhaustive()
    }
}

/// The part of the file to encode next.
enum NextPart {
    First(Record, StateReader),
    State(StateReader),
    Nothing,
}

/// Returns the next bytes of the file, and the part to encode after them.
async fn encode_next(
    (node, next): (Node, NextPart),
) -> Result<Option<(Bytes, (Node, NextPart))>, BackupError> {
    let (bytes, next) = match next {
        NextPart::First(record, reader) => {
            let mut bytes = BytesMut::from(&magic()[..]);
            bytes.extend_from_slice(&encode(&record)?);
            (bytes.freeze(), NextPart::State(reader))
        }
        NextPart::State(reader) => {
            let (reader, part) = node.read_state(reader).await?;
            match part.map_err(BackupError::of_reading)? {
                Some(part) => (encode(&Record::Part(part))?, NextPart::State(reader)),
                None => (encode(&Record::End)?, NextPart::Nothing),
            }
        }
        NextPart::Nothing => return Ok(None),
    };
    Ok(Some((bytes, (node, next))))
}
