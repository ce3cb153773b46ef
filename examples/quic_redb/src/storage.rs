//! A storage on redb. A `Catalog` has the rules, and each call that changes something is one transaction.

use std::ops::Bound::{Excluded, Unbounded};
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use quorate::storage::{Catalog, Edits, Storage, StorageError};
use quorate::types::{LogEntry, Recovered, SnapshotChunk, WriteBatch};
use quorate::{Zxid, codec};
use redb::{Database, Durability, ReadableDatabase as _, ReadableTable as _, TableDefinition};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use crate::Result;

/// The catalog, and the record of acknowledgements.
const VALUES: TableDefinition<&str, &[u8]> = TableDefinition::new("values");

/// The entries, by their zxids. They are frames, because redb does not check what it reads.
const LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("log");

/// The chunks as frames, by the key of their snapshot and the offset of their end.
const CHUNKS: TableDefinition<(u64, u64), &[u8]> = TableDefinition::new("chunks");

pub struct RedbStorage {
    /// `None` after an error, because nobody knows what is on the disk then.
    store: Arc<Mutex<Option<Store>>>,
}

struct Store {
    database: Database,
    catalog: Catalog,
}

impl RedbStorage {
    /// Opens a file, or creates it.
    pub async fn open(file: PathBuf) -> Result<Self, StorageError> {
        let open = move || -> Result<_> {
            let database = Database::create(&file)?;
            // A new file survives a power cut only if its directory is synced too.
            #[cfg(unix)]
            std::fs::File::open(file.with_file_name("."))?.sync_all()?;
            Ok(Self::new(database))
        };
        spawn_blocking(open).await.map_err(failed)?.map_err(failed)
    }

    pub fn new(database: Database) -> Self {
        Self { store: Arc::new(Mutex::new(Some(Store { database, catalog: Catalog::default() }))) }
    }

    /// Runs `work` on another thread, after all earlier calls.
    async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Store) -> Result<T> + Send + 'static,
    ) -> Result<T, StorageError> {
        let mut slot = self.store.clone().lock_owned().await;
        let run = move || {
            let mut store = slot.take().ok_or(StorageError::Poisoned("redb has failed".to_owned()))?;
            let result = match work(&mut store) {
                Ok(value) => Ok(value),
                // The catalog or `work` has chosen this error, and the storage keeps working.
                Err(error) => Err(*error.downcast::<StorageError>().map_err(failed)?),
            };
            *slot = Some(store);
            result
        };
        spawn_blocking(run).await.map_err(failed)?
    }
}

#[async_trait]
impl Storage for RedbStorage {
    async fn recover(&self) -> Result<Recovered, StorageError> {
        self.with(|store| {
            store.catalog =
                store.value("catalog")?.map_or(Ok(Catalog::default()), |it| codec::decode_frame(&it))?;
            let (recovered, edits) = store.catalog.recover()?;
            store.commit(edits)?;
            Ok(Recovered { log: store.read_log(recovered.prev_log_zxid(), usize::MAX)?, ..recovered })
        })
        .await
    }

    async fn write(&self, batch: WriteBatch) -> Result<(), StorageError> {
        self.with(|store| store.catalog.write(batch).map(|edits| store.commit(edits))?).await
    }

    async fn read_log(&self, after: Zxid, limit: usize) -> Result<Vec<LogEntry>, StorageError> {
        self.with(move |store| store.read_log(after, limit)).await
    }

    async fn save_snapshot(&self, chunk: SnapshotChunk) -> Result<(), StorageError> {
        self.with(|store| store.catalog.save_snapshot(chunk).map(|edits| store.commit(edits))?).await
    }

    async fn read_snapshot(
        &self,
        at: Zxid,
        offset: u64,
        limit: usize,
    ) -> Result<SnapshotChunk, StorageError> {
        self.with(move |store| {
            let (snapshot, mut bytes) = (store.catalog.read_snapshot(at, offset)?, Vec::new());
            let table = store.database.begin_read()?.open_table(CHUNKS)?;
            let mut chunks = table.range((snapshot.key, offset + 1)..(snapshot.key + 1, 0))?;
            while bytes.len() < limit
                && let Some(stored) = chunks.next()
            {
                let damaged = |_| StorageError::NotFound(format!("an intact snapshot of {at}"));
                let chunk: SnapshotChunk = codec::decode_frame(stored?.1.value()).map_err(damaged)?;
                bytes.extend_from_slice(&chunk.bytes[offset.saturating_sub(chunk.offset) as usize..]);
            }
            bytes.truncate(limit);
            Ok(SnapshotChunk {
                zxid: at,
                offset,
                last: offset + bytes.len() as u64 == snapshot.len,
                bytes: bytes.into(),
            })
        })
        .await
    }

    async fn save_acknowledged(&self, record: Bytes) -> Result<(), StorageError> {
        self.with(move |store| Ok(store.save_hint("acknowledged", &record).map_err(failed)?)).await
    }

    async fn acknowledged(&self) -> Option<Bytes> {
        self.with(|store| store.value("acknowledged")).await.ok()?
    }

    async fn save_last_stop(&self, record: Bytes) -> Result<(), StorageError> {
        self.with(move |store| Ok(store.save_hint("last-stop", &record).map_err(failed)?)).await
    }

    async fn last_stop(&self) -> Option<Bytes> {
        self.with(|store| store.value("last-stop")).await.ok()?
    }

    async fn close(&self) {
        let store = self.store.lock().await.take();
        let _ = spawn_blocking(|| drop(store)).await;
    }
}

impl Store {
    /// Stores a record that need not be durable before the next commit, or before the database is closed.
    fn save_hint(&self, key: &str, record: &[u8]) -> Result<()> {
        let mut transaction = self.database.begin_write()?;
        transaction.set_durability(Durability::None)?;
        transaction.open_table(VALUES)?.insert(key, record)?;
        Ok(transaction.commit()?)
    }

    /// Carries out the edits and stores the catalog, all or nothing. Each chunk is synced too, so that no write has to wait for a
    /// whole snapshot.
    fn commit(&self, edits: Edits) -> Result<()> {
        let mut transaction = self.database.begin_write()?;
        // With one phase, redb takes a damaged last commit for an unfinished one, and silently returns to the commit before.
        transaction.set_two_phase_commit(true);
        {
            let (mut log, mut chunks) = (transaction.open_table(LOG)?, transaction.open_table(CHUNKS)?);
            let (first, last) = edits.kept_entries.into_inner();
            while log.first()?.is_some_and(|(zxid, _)| zxid.value() < first.as_u64()) {
                log.pop_first()?;
            }
            while log.last()?.is_some_and(|(zxid, _)| zxid.value() > last.as_u64()) {
                log.pop_last()?;
            }
            for entry in edits.new_entries {
                log.insert(entry.zxid.as_u64(), &*codec::encode_frame(&entry)?)?;
            }
            for key in edits.removed_snapshots {
                chunks.retain_in((key, 0)..(key + 1, 0), |_, _| false)?;
            }
            if let Some((key, chunk)) = edits.new_chunk.filter(|(_, chunk)| !chunk.bytes.is_empty()) {
                chunks
                    .insert((key, chunk.offset + chunk.bytes.len() as u64), &*codec::encode_frame(&chunk)?)?;
            }
            transaction.open_table(VALUES)?.insert("catalog", &*codec::encode_frame(&self.catalog)?)?;
        }
        Ok(transaction.commit()?)
    }

    fn read_log(&self, after: Zxid, limit: usize) -> Result<Vec<LogEntry>> {
        let table = self.database.begin_read()?.open_table(LOG)?;
        let stored = table.range((Excluded(after.as_u64()), Unbounded))?;
        self.catalog.read_log(after, limit, stored.map(|entry| Ok(codec::decode_frame(entry?.1.value())?)))
    }

    fn value(&self, name: &str) -> Result<Option<Bytes>> {
        match self.database.begin_read()?.open_table(VALUES) {
            Err(redb::TableError::TableDoesNotExist(_)) => Ok(None),
            values => Ok(values?.get(name)?.map(|value| Bytes::copy_from_slice(value.value()))),
        }
    }
}

fn failed(cause: impl ToString) -> StorageError {
    StorageError::Io { operation: "using redb".to_owned(), cause: cause.to_string() }
}
