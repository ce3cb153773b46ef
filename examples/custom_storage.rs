//! A custom storage: a journal in one file, and a `MemoryStorage` with the state that the journal describes.
//!
//! A single call checks the storage against the conformance suite. Then a server stores its data in the journal, stops, and
//! recovers the data. Unlike `FileStorage`, this journal is never compacted, and recovery truncates it at the first damaged
//! record. In an ensemble of several servers, report that as [possibly lost](quorate::types::DiskState::MaybeLost) instead.

use std::fs::{File, create_dir_all, remove_dir_all};
use std::io::{Read as _, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::{error::Error, iter, path::PathBuf, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures::executor::{ThreadPool, block_on};
use futures::{future::join, lock::Mutex};
use quorate::client::{Client, ClientOptions};
use quorate::node::{Node, SystemClock, entropy};
use quorate::peer::{Ensemble, PeerConfig};
use quorate::storage::{MemoryStorage, Storage, StorageError, conformance};
use quorate::transport::Hub;
use quorate::types::{LogEntry, LogOp, Recovered, SnapshotChunk, WriteBatch};
use quorate::{ClusterId, ServerId, Zxid, codec};
use serde::{Deserialize, Serialize};

type Result<T, E = Box<dyn Error + Send + Sync>> = std::result::Result<T, E>;

/// A record of the journal.
#[derive(Serialize, Deserialize)]
enum Record {
    /// The server started. Replaying this record calls `MemoryStorage::recover`, which drops any state that does not survive a
    /// restart.
    Started,
    Operation(LogOp),
    Chunk(SnapshotChunk),
}

struct Journal {
    path: PathBuf,
    /// The state after all records of the journal.
    memory: MemoryStorage,
    /// The open journal file. `None` before recovery, and also after a failed write, which leaves the file's content unknown.
    file: Mutex<Option<File>>,
}

impl Journal {
    fn new(path: PathBuf) -> Self {
        Self { path, memory: MemoryStorage::with_lost_data(), file: Mutex::new(None) }
    }

    /// Makes records durable. This blocks the caller; with a slow disk, use a thread.
    fn append(file: &mut Option<File>, records: impl Iterator<Item = Record>) -> Result<(), StorageError> {
        let mut open = file.take().ok_or(StorageError::Poisoned("the journal has failed before".into()))?;
        for record in records {
            open.write_all(&codec::encode_frame(&record).map_err(io)?).map_err(io)?;
        }
        open.sync_data().map_err(io)?;
        *file = Some(open);
        Ok(())
    }

    /// Saves a record in a file of its own, so that it can show that the journal has lost its end.
    fn save_beside(&self, extension: &str, record: &Bytes) -> Result<(), StorageError> {
        std::fs::write(self.path.with_extension(extension), codec::encode_frame(record).map_err(io)?)
            .map_err(io)
    }

    /// Returns `None` if the file is missing or incomplete.
    fn read_beside(&self, extension: &str) -> Option<Bytes> {
        codec::decode_frame(&std::fs::read(self.path.with_extension(extension)).ok()?).ok()
    }
}

fn io(cause: impl Error) -> StorageError {
    StorageError::Io { operation: "accessing the journal".into(), cause: cause.to_string() }
}

#[async_trait]
impl Storage for Journal {
    async fn recover(&self) -> Result<Recovered, StorageError> {
        let mut file = File::options().read(true).append(true).create(true).open(&self.path).map_err(io)?;
        let (mut bytes, mut at) = (Vec::new(), 0);
        file.read_to_end(&mut bytes).map_err(io)?;
        // The last write before a power failure may be incomplete. It was never reported as durable.
        while let Ok(len) = codec::frame_len(&bytes[at..])
            && let Some(frame) = bytes.get(at..at + len)
            && let Ok(record) = codec::decode_frame(frame)
        {
            match record {
                Record::Started => drop(self.memory.recover().await?),
                Record::Operation(op) => self.memory.write(WriteBatch { ops: vec![op] }).await?,
                Record::Chunk(chunk) => self.memory.save_snapshot(chunk).await?,
            }
            at += len;
        }
        // Windows refuses to truncate through a handle that appends.
        File::options().write(true).open(&self.path).and_then(|file| file.set_len(at as u64)).map_err(io)?;
        // A new file survives a power failure only if its directory was synced too.
        #[cfg(unix)]
        self.path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all()).map_err(io)?;
        let mut open = self.file.lock().await;
        *open = Some(file);
        Self::append(&mut open, iter::once(Record::Started))?;
        self.memory.recover().await
    }

    async fn write(&self, batch: WriteBatch) -> Result<(), StorageError> {
        let mut file = self.file.lock().await;
        // `MemoryStorage` rejects invalid operations, so they never reach the journal.
        self.memory.write(batch.clone()).await?;
        let records = batch.ops.into_iter().flat_map(|op| match op {
            // Write one record per entry, because a whole batch could exceed the size limit of a record.
            LogOp::Append(entries) => entries.into_iter().map(|entry| LogOp::Append(vec![entry])).collect(),
            op => vec![op],
        });
        Self::append(&mut file, records.map(Record::Operation))
    }

    async fn read_log(&self, after: Zxid, limit: usize) -> Result<Vec<LogEntry>, StorageError> {
        self.memory.read_log(after, limit).await
    }

    async fn save_snapshot(&self, chunk: SnapshotChunk) -> Result<(), StorageError> {
        let mut file = self.file.lock().await;
        self.memory.save_snapshot(chunk.clone()).await?;
        Self::append(&mut file, iter::once(Record::Chunk(chunk)))
    }

    async fn read_snapshot(&self, at: Zxid, from: u64, limit: usize) -> Result<SnapshotChunk, StorageError> {
        self.memory.read_snapshot(at, from, limit).await
    }

    async fn save_acknowledged(&self, record: Bytes) -> Result<(), StorageError> {
        let _in_order = self.file.lock().await;
        self.save_beside("acknowledged", &record)
    }

    async fn acknowledged(&self) -> Option<Bytes> {
        self.read_beside("acknowledged")
    }

    async fn save_last_stop(&self, record: Bytes) -> Result<(), StorageError> {
        self.save_beside("last-stop", &record)
    }

    async fn last_stop(&self) -> Option<Bytes> {
        self.read_beside("last-stop")
    }
}

/// Starts a single server on the journal at `path`, creates a node, lists all nodes, and stops the server.
async fn run_once(path: PathBuf, pool: &ThreadPool) -> Result<()> {
    let (hub, server) = (Hub::new(ClusterId::new(1)), ServerId::new(1));
    let mut config = PeerConfig::new(hub.cluster(), server, Ensemble::majority([server]), entropy()?);
    // An empty journal may have been wiped, so a server votes with it only if all voters are empty.
    config.set_founds_when_all_are_new(true);
    let (transport, storage) = (Arc::new(hub.join(server)), Arc::new(Journal::new(path)));
    let (node, server) = Node::start(config.into(), transport, storage, Arc::new(SystemClock::new()?))?;
    let (client, driver) = Client::new([&node], node.clock(), ClientOptions::new(entropy()?))?;
    pool.spawn_ok(driver);
    let session = async {
        let made = client.create("/run-", "").sequential().await;
        let all = client.children("/").await;
        node.shutdown();
        println!("created {}, all nodes: {:?}; the server stops", made?.path, all?.names);
        Ok(())
    };
    let (end, result) = join(server, session).await;
    end?;
    result
}

fn main() -> Result<()> {
    let dir = std::env::temp_dir().join(format!("quorate-journal-{}", std::process::id()));
    create_dir_all(&dir)?;
    let cases = AtomicU64::new(0);
    conformance::check(&|| {
        let path = dir.join(format!("case-{}", cases.fetch_add(1, Ordering::Relaxed)));
        Box::new(move || Box::new(Journal::new(path.clone())) as Box<dyn Storage>)
    });
    println!("the journal passes the conformance suite");
    for _ in 0..3 {
        block_on(run_once(dir.join("journal"), &ThreadPool::new()?))?;
    }
    Ok(remove_dir_all(dir)?)
}
