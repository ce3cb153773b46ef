use std::collections::BTreeSet;

use super::control::{self, Control};
use super::directory::{CONTROL, Damage, Directory, SEGMENT, SNAPSHOT};
use super::log::{self, Visit};
use super::snapshot::SnapshotFile;
use super::{state, transaction};
use crate::storage::{RecoveryPolicy, StorageError};
use crate::types::{Epoch, Zxid};

/// What a directory in format 1 contains: a snapshot, the entries after it, and the epochs.
pub(super) struct History {
    /// The newest intact snapshot that belongs to the log.
    pub(super) snapshot: Option<SnapshotFile>,
    pub(super) tip: Zxid,
    /// The last entry that is known to be committed.
    pub(super) committed: Zxid,
    pub(super) accepted: Epoch,
    pub(super) current: Epoch,
    /// Why the server may have lost data.
    pub(super) maybe_lost: Option<String>,
    /// Whether a `Peer` wrote the data. A host that drives ZAB itself stores bytes of its own, which stay as they are.
    pub(super) is_tree: bool,
    control: Control,
}

impl History {
    /// Reads and checks all files, and changes none. The recovery policy decides whether damage is an error.
    pub(super) fn read(directory: &Directory<'_>) -> Result<Self, StorageError> {
        let snapshots = directory.numbered(SNAPSHOT);
        let is_strict = directory.options.recovery == RecoveryPolicy::Strict;
        if is_strict
            && !directory.contains(CONTROL)
            && directory.numbered(SEGMENT).is_empty()
            && let Some((_, name)) = snapshots.last()
        {
            let snapshot = directory.fs.display(name);
            let log = directory.fs.display("");
            return Err(StorageError::LogMissing { snapshot, log });
        }
        let describe = |Damage { file, offset, what }| format!("{file}, byte {offset}: {what}");
        let tolerate = |damage: Damage| {
            if !is_strict {
                return Ok(describe(damage));
            }
            let Damage { file, offset, what } = damage;
            Err(StorageError::Damaged { file: directory.fs.display(&file), offset: offset as u64, what })
        };

        let (control, control_damage) = control::read(directory)?;
        let mut in_log = BTreeSet::new();
        let mut committed = Zxid::ZERO;
        let mut is_tree = true;
        let extent = log::scan(directory, &control, &mut |record| {
            if snapshots.binary_search_by_key(&record.zxid.as_u64(), |(zxid, _)| *zxid).is_ok() {
                in_log.insert(record.zxid);
            }
            match transaction::committed(&record.payload) {
                Ok(zxid) => committed = committed.max(zxid.min(record.zxid)),
                Err(_) => is_tree = false,
            }
            Ok(())
        })?;
        let is_log_damaged = extent.damage.is_some();
        let damage = control_damage.or(extent.damage).map(tolerate).transpose()?;
        let mut maybe_lost =
            damage.or(extent.last_record_damage.map(describe)).or(control.maybe_lost.clone());

        // A snapshot beyond an intact log came from a leader, and was never adopted. One beyond damage replaces the log.
        let is_usable = |zxid| {
            in_log.contains(&zxid) || extent.start == Some(zxid) || (is_log_damaged && zxid > extent.tip)
        };
        let mut snapshot = newest_intact(directory, is_usable)?;
        let mut tip = extent.tip;
        if let Some(start) = extent.start.filter(|start| *start > Zxid::ZERO && snapshot.is_none()) {
            let what = format!("the log starts at {start}, and there is no intact snapshot to start from");
            maybe_lost = Some(tolerate(Damage::new(snapshots.last().map_or("", |(_, name)| name), 0, what))?);
            snapshot = newest_intact(directory, |_| true)?;
            tip = Zxid::ZERO;
            committed = Zxid::ZERO;
        }
        if let Some(snapshot) = &snapshot {
            tip = tip.max(snapshot.zxid);
            is_tree = state::is_tree(snapshot)?;
        }
        // A server accepts an epoch before it logs entries of that epoch.
        let accepted =
            if maybe_lost.is_some() { control.accepted.max(tip.epoch()) } else { control.accepted };
        let committed = if is_tree { committed } else { Zxid::ZERO };
        Ok(Self {
            snapshot,
            tip,
            committed,
            accepted,
            current: control.current,
            maybe_lost,
            is_tree,
            control,
        })
    }

    /// Reads the log again, and calls `visit` with the entries after the snapshot.
    pub(super) fn for_each_entry(
        &self,
        directory: &Directory<'_>,
        visit: Visit<'_>,
    ) -> Result<(), StorageError> {
        let mut last = self.snapshot.as_ref().map_or(Zxid::ZERO, |snapshot| snapshot.zxid);
        let extent = log::scan(directory, &self.control, &mut |record| {
            if record.zxid <= last || record.zxid > self.tip {
                return Ok(());
            }
            last = record.zxid;
            visit(record)
        })?;
        if last == self.tip {
            return Ok(());
        }
        Err(StorageError::Io {
            operation: format!("reading the log in {}", directory.fs.display("")),
            cause: format!("it ends at {}, but reached {} a moment ago", extent.tip, self.tip),
        })
    }
}

/// Returns the newest snapshot that is intact and whose zxid `is_usable`.
fn newest_intact(
    directory: &Directory<'_>,
    is_usable: impl Fn(Zxid) -> bool,
) -> Result<Option<SnapshotFile>, StorageError> {
    let snapshots = directory.numbered(SNAPSHOT).into_iter().map(|(zxid, name)| (Zxid::from_u64(zxid), name));
    let mut usable = snapshots.rev().filter(|(zxid, _)| *zxid > Zxid::ZERO && is_usable(*zxid));
    usable.find_map(|(zxid, name)| SnapshotFile::open(directory, name, zxid).transpose()).transpose()
}
