//! Reads a directory in file format 1, which 0.1.0 wrote, and converts it to today's format.
//!
//! Format 1 never changes, so this folder has its own readers, and shares no parser with today's files. `control`, `log`
//! and `snapshot` read the files, and `history` decides what they contain. `state` and `transaction` translate the
//! content. `switch` replaces the old files by the new ones, and keeps the old ones.
//!
//! Each server of an ensemble converts its own directory. The servers have snapshots at different zxids, and logs of
//! different lengths whose ends may never have been committed. So the conversion follows two rules:
//!
//! 1. An entry after the snapshot stays an entry, with its zxid. The next leader commits or removes it, as after any
//!    restart.
//! 2. Translating a snapshot gives the same state as applying the translated entries that led to it. Otherwise the
//!    servers would find that their digests differ.
//!
//! The input is not trusted. The time is linear in the size of the files. The memory holds one segment, one record of the
//! snapshot, its ACLs and its sessions.

mod control;
mod directory;
mod history;
mod log;
mod snapshot;
mod state;
mod switch;
mod transaction;

use std::mem;
use std::sync::Arc;

use self::directory::{CONTROL, Directory};
use self::history::History;
use self::snapshot::SnapshotFile;
use super::log::Log;
use super::snapshot::{SnapshotIdentity, SnapshotWriter, received_name};
use super::{FileStorageOptions, io_error, recovery};
use crate::storage::StorageError;
use crate::storage::fs::FileSystem;
use crate::types::{EntryId, LeadershipId, LogEntry, LogOp, Zxid};

/// How many bytes of the old log are appended to the new one at a time.
const BATCH_LEN: usize = 1 << 20;

/// Returns whether the directory has data in format 1, or a conversion that is not complete.
pub(crate) fn has_format_1(fs: &dyn FileSystem, options: &FileStorageOptions) -> Result<bool, StorageError> {
    let directory = Directory::list(fs, options)?;
    Ok(switch::is_unfinished(&directory) || old_file(&directory)?.is_some())
}

/// Converts the directory if it has format 1. The caller holds its lock.
///
/// If the call fails or the power is cut, the next call continues. The old files are never changed, only renamed.
pub(super) fn convert(fs: &Arc<dyn FileSystem>, options: &FileStorageOptions) -> Result<(), StorageError> {
    let directory = Directory::list(&**fs, options)?;
    if switch::has_happened(&directory)? {
        switch::finish(&directory)?;
        return match old_file(&Directory::list(&**fs, options)?)? {
            Some(name) => Err(StorageError::MixedFormats { file: fs.display(&name) }),
            None => Ok(()),
        };
    }
    if old_file(&directory)?.is_none() {
        // If the old data was removed during a conversion, a later start must not complete that conversion.
        return switch::discard(&directory);
    }
    let history = History::read(&directory)?;
    tracing::info!(directory = %fs.display(""), tip = %history.tip, "converting the data of an earlier release");
    switch::replace(fs, options, |new| write(&directory, &history, new))?;
    tracing::info!(
        directory = %fs.display(""),
        "the data was converted; the old files have the suffix `{}`, and can be deleted once the ensemble is healthy",
        switch::KEPT
    );
    Ok(())
}

/// Returns the name of a file that has data in format 1, apart from those that a conversion has kept.
fn old_file(directory: &Directory<'_>) -> Result<Option<String>, StorageError> {
    for name in &directory.names {
        if control::is_control(directory, name)? {
            return Ok(Some(name.clone()));
        }
        let is_old = || Ok(log::has_records(directory, name)? || snapshot::is_snapshot(directory, name)?);
        match is_old() {
            Ok(true) => return Ok(Some(name.clone())),
            Ok(false) => {}
            // The control file shows the format, and the state may not need this one.
            Err(StorageError::Io { .. }) if directory.contains(CONTROL) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

/// Writes `history` to the empty directory `new`.
fn write(old: &Directory<'_>, history: &History, new: Arc<dyn FileSystem>) -> Result<(), StorageError> {
    recovery::format(Arc::clone(&new), old.options)?;
    let (mut log, _) = recovery::recover(new, old.options, false)?;
    if let Some(snapshot) = &history.snapshot {
        write_snapshot(snapshot, history.is_tree, &mut log)?;
    }
    log.apply(vec![LogOp::Committed(history.committed)])?;
    let mut batch = Vec::new();
    let mut len = 0;
    history.for_each_entry(old, &mut |record| {
        let payload = if history.is_tree {
            transaction::translate(&record.payload).map_err(|what| record.unconvertible(old, what))?
        } else {
            record.payload.clone()
        };
        len += payload.len() + size_of::<LogEntry>();
        batch.push(LogEntry { zxid: record.zxid, leadership: entry_id(record.zxid).leadership, payload });
        if len >= BATCH_LEN {
            len = 0;
            log.apply(vec![LogOp::Append(mem::take(&mut batch))])?;
        }
        Ok(())
    })?;
    // `LogOp::CurrentEpoch` would clear `maybe_lost`, so both are set directly. The last step writes them.
    log.control.current = history.current;
    log.control.maybe_lost.clone_from(&history.maybe_lost);
    log.apply(vec![LogOp::Append(batch), LogOp::AcceptedEpoch(history.accepted)]).map(drop)
}

/// Writes the snapshot, and makes it the start of `log`.
fn write_snapshot(snapshot: &SnapshotFile, is_tree: bool, log: &mut Log) -> Result<(), StorageError> {
    let zxid = snapshot.zxid;
    let fs = Arc::clone(&log.fs);
    let name = received_name(zxid);
    let to_error = io_error(|| format!("writing {}", fs.display(&name)));
    let identity = SnapshotIdentity { cluster: log.options.cluster, server: log.options.server, zxid };
    let file = fs.create_new(&name).map_err(&to_error)?;
    let mut writer = SnapshotWriter::begin(file.into(), identity).map_err(&to_error)?;
    let mut push = |bytes: &[u8]| writer.push(bytes).map_err(&to_error);
    if is_tree {
        state::translate(snapshot, entry_id(zxid), &mut push)?;
    } else {
        snapshot.for_each_block(&mut push)?;
    }
    writer.finish().map_err(&to_error)?;
    log.index.lock().outline.add_snapshot(zxid);
    log.apply(vec![LogOp::ResetTo(zxid)]).map(drop)
}

/// Returns the id of an entry. Format 1 has no ids of leaderships, so each epoch gets one that all servers agree on.
fn entry_id(zxid: Zxid) -> EntryId {
    EntryId { zxid, leadership: LeadershipId::new(zxid.epoch().number().into()) }
}
