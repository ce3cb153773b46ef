//! The rules of a [`Storage`](super::Storage), without any I/O.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::StorageError;
use super::outline::Outline;
use crate::types::{DiskState, LogEntry, LogOp, Membership, Recovered, SnapshotChunk, WriteBatch, Zxid};

/// Everything that a [`Storage`](super::Storage) keeps, but the bytes of its entries and snapshots. It knows all rules of that trait.
///
/// Use it for a storage on a database with transactions. Pass each call to the method of the same name. Then carry out the
/// [`Edits`] and store the catalog, both in one transaction. A call that fails changes nothing.
///
/// The default is that of an empty storage, which may have lost data. Encode it with serde, for example by
/// [`codec::encode`](crate::codec::encode). That usually takes some hundred bytes, and later releases read them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Catalog {
    format: Format,
    outline: Outline,
    membership: Membership,
    is_intact: bool,
    conflict: Option<String>,
    snapshots: BTreeMap<Zxid, StoredSnapshot>,
    unfinished: Option<(Zxid, StoredSnapshot)>,
    last_key: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
enum Format {
    #[default]
    First,
}

/// Where the bytes of a snapshot are.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StoredSnapshot {
    /// The key of its chunks. A zxid is no key, because a snapshot stays valid while another one of the same zxid is saved.
    pub key: u64,
    /// Its length in bytes.
    pub len: u64,
}

/// The changes that make the stored entries and snapshots match a [`Catalog`]. Carry them out in the order of the fields.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
#[must_use]
pub struct Edits {
    /// Remove the entries before the start of this range, and those after its end. The end may be before the start.
    pub kept_entries: RangeInclusive<Zxid>,
    /// Add these entries.
    pub new_entries: Vec<LogEntry>,
    /// Remove the chunks with these keys.
    pub removed_snapshots: Vec<u64>,
    /// Add this chunk, with this key. Unless it is the last one, it need not be durable yet.
    pub new_chunk: Option<(u64, SnapshotChunk)>,
}

impl Catalog {
    pub(super) fn of_new_server() -> Self {
        Self { is_intact: true, ..Self::default() }
    }

    /// Returns the state after a restart. Its `log` is empty: fill it with the entries after [`Recovered::prev_log_zxid`].
    ///
    /// # Errors
    ///
    /// Returns [`StorageError::Conflict`] if a conflict was recorded.
    pub fn recover(&mut self) -> Result<(Recovered, Edits), StorageError> {
        if let Some(what) = &self.conflict {
            return Err(StorageError::Conflict(what.clone()));
        }
        let edits = self.edit(|catalog, _| {
            catalog.unfinished = None;
            let outline = &mut catalog.outline;
            for stray in Vec::from_iter(outline.snapshots().filter(|at| !outline.contains(*at))) {
                outline.drop_snapshot(stray);
            }
        });
        let lost = "the storage is empty, and its data may have been lost";
        let recovered = Recovered {
            accepted_epoch: self.outline.accepted,
            current_epoch: self.outline.current,
            membership: self.membership.clone(),
            committed: self.outline.committed(),
            snapshot: self.outline.newest_snapshot(),
            log_start: self.outline.start(),
            epoch_ends: Vec::new(),
            log: Vec::new(),
            disk_state: if self.is_intact {
                DiskState::Intact
            } else {
                DiskState::MaybeLost(lost.to_owned())
            },
        };
        Ok((recovered, edits))
    }

    /// Applies a batch. It ignores [`LogOp::BackUpAfter`].
    ///
    /// # Errors
    ///
    /// Returns [`StorageError::Refused`] if a step is invalid.
    pub fn write(&mut self, batch: WriteBatch) -> Result<Edits, StorageError> {
        let mut outline = self.outline.clone();
        batch.ops.iter().try_for_each(|op| outline.apply(op)).map_err(StorageError::Refused)?;
        Ok(self.edit(|catalog, edits| {
            catalog.outline = outline;
            for op in batch.ops {
                catalog.apply(op, edits);
            }
        }))
    }

    /// Adds the next chunk of a snapshot.
    ///
    /// # Errors
    ///
    /// Returns [`StorageError::Refused`] if the chunk neither begins a snapshot, nor continues the unfinished one.
    pub fn save_snapshot(&mut self, chunk: SnapshotChunk) -> Result<Edits, StorageError> {
        let key = match self.unfinished {
            _ if chunk.offset == 0 => self.last_key.wrapping_add(1),
            Some((zxid, stored)) if (zxid, stored.len) == (chunk.zxid, chunk.offset) => stored.key,
            _ => return Err(chunk_refused(&chunk)),
        };
        Ok(self.edit(|catalog, edits| {
            let stored = StoredSnapshot { key, len: chunk.offset + chunk.bytes.len() as u64 };
            catalog.last_key = key;
            catalog.unfinished = (!chunk.last).then_some((chunk.zxid, stored));
            if chunk.last {
                catalog.snapshots.insert(chunk.zxid, stored);
                catalog.outline.add_snapshot(chunk.zxid);
            }
            edits.new_chunk = Some((key, chunk));
        }))
    }

    /// Returns the answer to a read. `stored` has the stored entries after `after`, in order.
    ///
    /// # Errors
    ///
    /// Returns [`StorageError::NotFound`] if `after` is not in the history, or the first error of `stored`.
    pub fn read_log<E: From<StorageError>>(
        &self,
        after: Zxid,
        limit: usize,
        stored: impl IntoIterator<Item = Result<LogEntry, E>>,
    ) -> Result<Vec<LogEntry>, E> {
        if !self.outline.contains(after) {
            return Err(StorageError::NotFound(format!("the log after {after}")).into());
        }
        let mut entries = Vec::new();
        let mut remaining = limit;
        for entry in stored {
            let entry = entry?;
            if !entries.is_empty() && entry.payload.len() > remaining {
                break;
            }
            remaining = remaining.saturating_sub(entry.payload.len());
            entries.push(entry);
        }
        Ok(entries)
    }

    /// Returns the snapshot to read from.
    ///
    /// # Errors
    ///
    /// Returns [`StorageError::NotFound`] if there is no snapshot of `at`, or it ends before `offset`.
    pub fn read_snapshot(&self, at: Zxid, offset: u64) -> Result<StoredSnapshot, StorageError> {
        let found = self.snapshots.get(&at).copied().filter(|stored| offset <= stored.len);
        found.ok_or_else(|| StorageError::NotFound(format!("byte {offset} of the snapshot of {at}")))
    }

    /// Applies the part of a step that the outline does not cover.
    fn apply(&mut self, op: LogOp, edits: &mut Edits) {
        match op {
            LogOp::Append(entries) => edits.new_entries.extend(entries),
            LogOp::CurrentEpoch(_) => self.is_intact = true,
            LogOp::Membership(membership) => self.membership = membership,
            LogOp::Conflict(what) => self.conflict = Some(what),
            LogOp::TruncateAfter(at) => self.cut(Some(at), edits),
            LogOp::ResetTo(_) => self.cut(None, edits),
            LogOp::AcceptedEpoch(_) | LogOp::Committed(_) | LogOp::BackUpAfter(_) | LogOp::PurgeUpTo(_) => {}
        }
    }

    /// Removes the entries and the unfinished snapshot after `end`, or all of them.
    fn cut(&mut self, end: Option<Zxid>, edits: &mut Edits) {
        self.unfinished.take_if(|(zxid, _)| Some(*zxid) > end);
        edits.new_entries.retain(|entry| Some(entry.zxid) <= end);
        edits.kept_entries = Zxid::ZERO..=end.unwrap_or_default().min(*edits.kept_entries.end());
    }

    /// Runs `change`, and then removes what the outline no longer has.
    fn edit(&mut self, change: impl FnOnce(&mut Self, &mut Edits)) -> Edits {
        let kept_entries = Zxid::ZERO..=self.outline.tip();
        let removed_snapshots = self.keys().collect();
        let mut edits = Edits { kept_entries, new_entries: Vec::new(), removed_snapshots, new_chunk: None };
        change(self, &mut edits);
        self.snapshots.retain(|at, _| self.outline.has_snapshot(*at));
        edits.removed_snapshots.retain(|key| self.keys().all(|kept| kept != *key));
        let first = Zxid::from_u64(self.outline.start().as_u64().saturating_add(1));
        edits.new_entries.retain(|entry| entry.zxid >= first);
        Edits { kept_entries: first..=*edits.kept_entries.end(), ..edits }
    }

    fn keys(&self) -> impl Iterator<Item = u64> {
        self.snapshots
            .values()
            .chain(self.unfinished.iter().map(|(_, stored)| stored))
            .map(|stored| stored.key)
    }
}

/// Returns the error for a chunk that does not continue the unfinished snapshot.
pub(super) fn chunk_refused(chunk: &SnapshotChunk) -> StorageError {
    StorageError::Refused(format!(
        "the chunk at byte {} does not continue the snapshot of {}; start again at byte 0",
        chunk.offset, chunk.zxid
    ))
}
