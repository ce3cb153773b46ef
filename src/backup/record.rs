//! The format of a backup: eight magic bytes with the format's name and version, then records, each in a frame of
//! [`codec`].
//!
//! | records | each contains |
//! |---|---|
//! | one | the [`BackupFacts`], and the [record of the machines](crate::machine::LastStop) if there is one |
//! | any number | a chunk of a snapshot of the state |
//! | any number | entries of the log after the snapshot |
//! | one | the end |

use std::fmt;
use std::io::{self, BufReader, Read};
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{BackupError, disk, timestamp};

use crate::codec::{self, CodecError, HEADER_LEN};
use crate::node::StatePart;
use crate::peer::{LEVELS, UnsupportedLevel};
use crate::types::{ClusterId, EnsembleId, EntryId, Epoch, LogEntry, SnapshotChunk, WallTime, Zxid};

/// The name of the format, without the version.
const NAME: &[u8; 7] = b"QRTBAK\0";
/// The version of the format.
const VERSION: u8 = 1;

/// Follows the text of the stored `version`, with the record of the machines in Base64. The format has no other room for that record,
/// and a new format would keep 0.2.0 from restoring the backups that were saved before a rollback.
const MACHINES: &str = "+machines:";

/// The metadata of a backup, stored in its first record.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackupFacts {
    /// The configured id of the ensemble.
    pub cluster: ClusterId,
    /// The random id of the ensemble.
    pub ensemble: EnsembleId,
    /// The epoch in which the backup was made.
    pub epoch: Epoch,
    /// The last transaction that the backup contains.
    pub zxid: Zxid,
    /// When the backup was started.
    pub started: WallTime,
    /// The number of nodes; 0 in a [rescued](super::rescue) backup.
    pub znodes: u64,
    /// The number of sessions; 0 in a rescued backup.
    pub sessions: u64,
    /// The feature level of the state. A server that does not support it cannot use the backup.
    pub feature_level: u16,
    /// The version of quorate that made the backup.
    pub version: String,
}

/// Describes the content and the time of the backup, for messages.
impl fmt::Display for BackupFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Every tree has some nodes, but a rescue does not count them.
        match self.znodes {
            0 => f.write_str("rescued data")?,
            nodes => write!(f, "{nodes} nodes and {} sessions", self.sessions)?,
        }
        write!(f, " as of {}, up to zxid {:#x}", timestamp::readable(self.started), self.zxid.as_u64())
    }
}

/// A part of a backup.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Record {
    Facts(BackupFacts),
    Part(StatePart),
    End,
}

/// Returns the bytes before the first record.
pub(super) fn magic() -> Vec<u8> {
    [&NAME[..], &[VERSION]].concat()
}

/// Returns the first record of a backup.
pub(super) fn first(mut facts: BackupFacts, machines: Option<Bytes>) -> Record {
    if let Some(machines) = machines {
        facts.version = format!("{}{MACHINES}{}", facts.version, BASE64_STANDARD.encode(machines));
    }
    Record::Facts(facts)
}

/// Returns the frame of a record.
pub(super) fn encode(record: &Record) -> Result<Bytes, BackupError> {
    codec::encode_frame(record)
        .map_err(|error| BackupError::io(|| "encoding the backup".to_owned())(io::Error::other(error)))
}

/// Reads the records of a backup. The input is not trusted.
pub(super) struct RecordReader<R> {
    input: R,
    offset: u64,
    facts: BackupFacts,
    machines: Option<Bytes>,
    /// The zxid and the offset that the next snapshot chunk must have. `None` before the first chunk and after the
    /// last.
    snapshot: Option<(Zxid, u64)>,
    /// The last zxid covered by the snapshot and the log entries read so far.
    tip: Zxid,
    /// The last log entry read so far.
    last: Option<EntryId>,
    is_complete: bool,
}

impl<R: Read> RecordReader<R> {
    /// Reads and checks the magic bytes and the metadata record.
    pub(super) fn new(mut input: R) -> Result<Self, BackupError> {
        let mut magic = [0; NAME.len() + 1];
        let found = fill(&mut input, &mut magic)?;
        let Some((version, _)) = magic.split_last().filter(|(_, name)| found == magic.len() && *name == NAME)
        else {
            return Err(BackupError::Foreign);
        };
        if *version > VERSION {
            return Err(BackupError::Newer(*version));
        }
        let mut offset = magic.len() as u64;
        match read(&mut input, &mut offset)? {
            Record::Facts(mut facts) => {
                UnsupportedLevel::check(facts.feature_level, LEVELS)?;
                let mut machines = None;
                if let Some((version, record)) = facts.version.split_once(MACHINES) {
                    machines = BASE64_STANDARD.decode(record).ok().map(Bytes::from);
                    facts.version = version.to_owned();
                }
                Ok(Self {
                    input,
                    offset,
                    facts,
                    machines,
                    snapshot: None,
                    tip: Zxid::ZERO,
                    last: None,
                    is_complete: false,
                })
            }
            _ => Err(damaged(magic.len() as u64, "the backup's metadata is missing")),
        }
    }

    pub(super) fn facts(&self) -> &BackupFacts {
        &self.facts
    }

    /// Returns the record of the machines, if the backup has one.
    pub(super) fn machines(&self) -> Option<Bytes> {
        self.machines.clone()
    }

    /// Returns the next part of the state, or `None` at the end of a complete backup.
    pub(super) fn next(&mut self) -> Result<Option<StatePart>, BackupError> {
        if self.is_complete {
            return Ok(None);
        }
        let start = self.offset;
        let record = read(&mut self.input, &mut self.offset)?;
        let is_valid = match &record {
            Record::Facts(_) => false,
            Record::Part(StatePart::Snapshot(chunk)) => self.admit_chunk(chunk),
            Record::Part(StatePart::Entries(entries)) => self.admit_entries(entries),
            Record::End => {
                self.is_complete = true;
                self.snapshot.is_none()
                    && self.tip == self.facts.zxid
                    && fill(&mut self.input, &mut [0])? == 0
            }
        };
        match record {
            Record::Part(part) if is_valid => Ok(Some(part)),
            Record::End if is_valid => Ok(None),
            _ => Err(damaged(start, "the record is out of sequence")),
        }
    }

    fn admit_chunk(&mut self, chunk: &SnapshotChunk) -> bool {
        let expected = self.snapshot.unwrap_or((chunk.zxid, 0));
        self.snapshot =
            (!chunk.last).then(|| (chunk.zxid, chunk.offset.saturating_add(chunk.bytes.len() as u64)));
        let is_first_snapshot = self.tip == Zxid::ZERO;
        if chunk.last {
            self.tip = chunk.zxid;
        }
        is_first_snapshot && (chunk.zxid, chunk.offset) == expected
    }

    fn admit_entries(&mut self, entries: &[LogEntry]) -> bool {
        let is_valid = self.snapshot.is_none()
            && entries.iter().all(|entry| {
                let before = std::mem::replace(&mut self.tip, entry.zxid);
                let last = self.last.replace(entry.id());
                last.map_or(entry.zxid.follows(before), |last| entry.id().follows(last))
            });
        is_valid && !entries.is_empty()
    }
}

/// Reads a record and adds its length to `offset`.
fn read(input: &mut impl Read, offset: &mut u64) -> Result<Record, BackupError> {
    let start = *offset;
    let to_error = |error: CodecError| damaged(start, &error.to_string());
    let mut frame = vec![0; HEADER_LEN];
    let mut found = fill(input, &mut frame)?;
    if found == HEADER_LEN {
        let len = codec::frame_len(&frame).map_err(to_error)?;
        frame.resize(len, 0);
        found += fill(input, frame.get_mut(HEADER_LEN..).unwrap_or_default())?;
    }
    *offset += found as u64;
    if found < frame.len() {
        return Err(BackupError::Truncated(*offset));
    }
    codec::decode_frame_shared(frame.into()).map_err(to_error)
}

/// Reads until `buffer` is full or the input ends. Returns the number of bytes read.
fn fill(input: &mut impl Read, buffer: &mut [u8]) -> Result<usize, BackupError> {
    let mut found = 0;
    while let Some(rest) = buffer.get_mut(found..).filter(|rest| !rest.is_empty()) {
        match input.read(rest) {
            Ok(0) => break,
            Ok(count) => found += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(BackupError::io(|| "reading the backup".to_owned())(error)),
        }
    }
    Ok(found)
}

fn damaged(offset: u64, what: &str) -> BackupError {
    BackupError::Damaged { offset, what: what.to_owned() }
}

/// Opens a backup.
pub(super) fn open(file: &Path) -> Result<RecordReader<impl Read + use<>>, BackupError> {
    let opened = disk::read(file).map_err(BackupError::io(|| format!("opening {}", file.display())))?;
    RecordReader::new(BufReader::new(opened))
}
