//! A broker's copy of the log: one file, and the same records in memory.

use std::path::{Path, PathBuf};

use quorate::codec;
use quorate::service::BoxError;
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt as _;

use crate::io::fs::{self, File};

pub const FILE: &str = "records";

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Record {
    /// The epoch of the leader that appended it. If two logs have the same epoch at one offset, they are equal up to there.
    pub epoch: u64,
    pub value: String,
}

/// Each method returns only once its change is durable. After one was cancelled, call [`recover`](Self::recover).
pub struct Log {
    path: PathBuf,
    file: File,
    records: Vec<Record>,
}

impl Log {
    pub async fn open(dir: &Path) -> Result<Self, BoxError> {
        fs::create_dir_all(dir).await?;
        let path = dir.join(FILE);
        let file = File::options().append(true).create(true).open(&path).await?;
        // A new file survives a power cut only if its directory is synced too. Windows has no such call.
        if cfg!(unix) {
            File::open(dir).await?.sync_all().await?;
        }
        Ok(Self { path, file, records: Vec::new() })
    }

    /// Reads the file, and removes a torn end. The rest may still be in the page cache only, so it is synced.
    pub async fn recover(&mut self) -> Result<(), BoxError> {
        self.file.flush().await?;
        self.records = decode(&fs::read(&self.path).await?);
        self.truncate(self.records.len()).await
    }

    pub fn records(&self) -> &[Record] {
        &self.records
    }

    /// Returns the offset of the next record.
    pub fn end(&self) -> usize {
        self.records.len()
    }

    pub async fn append(&mut self, records: Vec<Record>) -> Result<(), BoxError> {
        self.file.write_all(&encode(&records)?).await?;
        self.file.flush().await?;
        self.file.sync_data().await?;
        self.records.extend(records);
        Ok(())
    }

    pub async fn truncate(&mut self, end: usize) -> Result<(), BoxError> {
        self.records.truncate(end);
        self.file.set_len(encode(&self.records)?.len() as u64).await?;
        Ok(self.file.sync_data().await?)
    }
}

/// Each record is a frame, with its length and its checksum.
fn encode(records: &[Record]) -> Result<Vec<u8>, BoxError> {
    let mut bytes = Vec::new();
    for record in records {
        bytes.extend_from_slice(&codec::encode_frame(record)?);
    }
    Ok(bytes)
}

/// Returns the records before the first torn one. It assumes that the disk corrupts nothing that was synced.
pub fn decode(mut bytes: &[u8]) -> Vec<Record> {
    let mut records = Vec::new();
    while let Ok(len) = codec::frame_len(bytes)
        && let Some(frame) = bytes.split_off(..len)
        && let Ok(record) = codec::decode_frame(frame)
    {
        records.push(record);
    }
    records
}
