use std::sync::Arc;

use parking_lot::Mutex;

use super::control::{Control, ControlFile};
use super::index::{Index, Segment};
use super::record::{Records, put_record, record_len};
use super::segment::{SEGMENT_HEADER_LEN, SegmentHeader, SegmentKind, segment_name, segment_seed};
use super::snapshot::{received_name, snapshot_name};
use super::{FileStorageOptions, io_error};
use crate::storage::StorageError;
use crate::storage::fs::{File, FileSystem};
use crate::types::{EntryId, LogEntry, LogOp, Zxid};

/// The file that marks a conflict: this server's history contradicts the quorum's. The storage cannot be recovered
/// while this file exists.
pub(super) const CONFLICT: &str = "conflict";

/// Zeros for preallocation, written in pieces of this length.
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];
/// Preallocation is skipped after a batch of at least this length, in bytes.
const LARGE_BATCH: u64 = 64 << 10;
/// The log is evicted from the page cache in pieces of this length, in bytes.
const EVICTED_AT_ONCE: u64 = 4 << 20;

/// Writes the log and the control record. There is only one writer.
///
/// Do not use a `Log` after any of its methods has failed. It is then unknown which data reached the disk, and a repeated
/// sync could succeed although data was lost.
pub(super) struct Log {
    pub(super) fs: Arc<dyn FileSystem>,
    pub(super) options: FileStorageOptions,
    pub(super) control: Control,
    pub(super) control_file: ControlFile,
    pub(super) index: Arc<Mutex<Index>>,
    /// The segment that is written to.
    pub(super) active: ActiveSegment,
    pub(super) tip: Zxid,
    pub(super) next_number: u64,
    /// Everything up to this zxid is committed. Each log record and control record stores the value that this field had
    /// when the record was written.
    pub(super) committed: Zxid,
    /// Whether a record on disk contains `committed`.
    pub(super) is_commit_saved: bool,
    pub(super) records: Records,
}

/// The segment that the next record is written to.
pub(super) struct ActiveSegment {
    pub(super) file: Arc<dyn File>,
    pub(super) number: u64,
    /// The offset after the last durable record.
    pub(super) end: u64,
    /// The offset up to which the file contains records or zeros.
    pub(super) allocated: u64,
    /// The checksum of the last record.
    pub(super) chain: u32,
}

impl Log {
    /// Applies operations in order; the caller has validated them. Consecutive operations that change the same file are
    /// written together. A commit point is saved with the next record that is written. A purge is left to the caller.
    /// Apart from that, each operation is durable before the next one starts. Returns the zxid up to which the log
    /// should be purged, if `ops` contains a purge.
    pub(super) fn apply(&mut self, ops: Vec<LogOp>) -> Result<Option<Zxid>, StorageError> {
        let mut purge = None;
        let mut entries: Vec<LogEntry> = Vec::new();
        let mut new_control = None;
        for op in ops {
            if let LogOp::Committed(zxid) = op {
                // The pending entries will record this commit point.
                self.is_commit_saved &= zxid <= self.committed;
                self.committed = self.committed.max(zxid);
                continue;
            }
            let is_append = matches!(op, LogOp::Append(_));
            let is_control =
                matches!(op, LogOp::AcceptedEpoch(_) | LogOp::CurrentEpoch(_) | LogOp::Membership(_));
            if !is_append {
                self.append(std::mem::take(&mut entries))?;
            }
            if !is_control && let Some(control) = new_control.take() {
                self.write_control(control)?;
            }
            match op {
                LogOp::Append(more) if entries.is_empty() => entries = more,
                LogOp::Append(more) => entries.extend(more),
                LogOp::AcceptedEpoch(epoch) => {
                    new_control.get_or_insert_with(|| self.control.clone()).accepted = epoch;
                }
                LogOp::CurrentEpoch(epoch) => {
                    let control = new_control.get_or_insert_with(|| self.control.clone());
                    control.current = epoch;
                    control.maybe_lost = None;
                }
                LogOp::Membership(membership) => {
                    new_control.get_or_insert_with(|| self.control.clone()).membership = membership;
                }
                LogOp::BackUpAfter(zxid) => self.save_removed(zxid)?,
                LogOp::TruncateAfter(zxid) => self.truncate(zxid)?,
                LogOp::ResetTo(zxid) => self.reset(zxid)?,
                LogOp::PurgeUpTo(zxid) => purge = purge.max(Some(zxid)),
                LogOp::Conflict(what) => self.write_conflict(&what)?,
                LogOp::Committed(_) => {}
            }
        }
        self.append(entries)?;
        let unsaved = (!self.is_commit_saved || self.is_floor_behind()).then(|| self.control.clone());
        if let Some(control) = new_control.or(unsaved) {
            self.write_control(control)?;
        }
        Ok(purge)
    }

    /// Returns whether nothing would show the loss of the newest segment: it has entries, the floor does not reach into it, and it is
    /// not the only one.
    fn is_floor_behind(&self) -> bool {
        match self.index.lock().segments.as_slice() {
            [_, .., newest] => self.control.floor <= newest.start && newest.start < self.tip,
            _ => false,
        }
    }

    /// Writes the `CONFLICT` file, which makes the next recovery fail. The file describes the conflict for an operator.
    fn write_conflict(&self, what: &str) -> Result<(), StorageError> {
        let to_error = io_error(|| format!("writing {}", self.fs.display(CONFLICT)));
        let file = self.fs.create_new(CONFLICT).map_err(&to_error)?;
        file.write_at(0, what.as_bytes()).map_err(&to_error)?;
        file.sync_data().map_err(&to_error)?;
        self.fs.sync_dir().map_err(&to_error)
    }

    /// Removes obsolete segments from the index and returns them. The caller must delete their files. A segment is
    /// obsolete if it has no entry after `oldest_kept`, the zxid of the oldest snapshot to keep.
    pub(super) fn purge(&mut self, oldest_kept: Zxid) -> Result<Vec<Segment>, StorageError> {
        let first = self.index.lock().segment_of_next(oldest_kept);
        if first.number == self.control.first_segment {
            return Ok(Vec::new());
        }
        // Record the new first segment before any file is removed. After a power cut, some removed files may reappear,
        // and the recovery must ignore them.
        let control = Control { first_segment: first.number, ..self.control.clone() };
        self.write_control(control)?;
        let mut index = self.index.lock();
        index.outline.cut_front(first.start);
        let kept = index.segments.iter().position(|segment| segment.number == first.number);
        Ok(index.segments.drain(..kept.unwrap_or_default()).collect())
    }

    fn append(&mut self, entries: Vec<LogEntry>) -> Result<(), StorageError> {
        let mut staged: Vec<(EntryId, u64, u64)> = Vec::with_capacity(entries.len());
        let mut chain = self.active.chain;
        let mut tip = self.tip;
        let mut seed = self.seed(self.active.number);
        for entry in entries {
            let len = record_len(entry.payload.len());
            let mut at = self.active.end + self.records.len();
            if at > SEGMENT_HEADER_LEN && at + len > self.options.segment_len {
                self.flush(std::mem::take(&mut staged), chain, tip)?;
                self.roll()?;
                at = SEGMENT_HEADER_LEN;
                seed = self.seed(self.active.number);
            }
            // This cast is lossless: a segment is at most 1 GiB long, plus one record.
            let durable = self.active.end as u32;
            chain = put_record(&mut self.records, seed, at, chain, durable, self.committed, &entry);
            tip = entry.zxid;
            staged.push((entry.id(), at, at + len));
        }
        self.flush(staged, chain, tip)
    }

    /// Writes the records, makes them durable, and makes the new entries visible to readers.
    fn flush(&mut self, staged: Vec<(EntryId, u64, u64)>, chain: u32, tip: Zxid) -> Result<(), StorageError> {
        if staged.is_empty() {
            return Ok(());
        }
        let number = self.active.number;
        let to_error = io_error(|| format!("appending to {}", self.fs.display(&segment_name(number))));
        let end = self.active.end + self.records.len();
        self.records.write_to(&*self.active.file, self.active.end).map_err(&to_error)?;
        if end > self.active.allocated {
            // Do not preallocate after a large batch. Such batches extend the file anyway, and writing zeros first would
            // double what the disk has to write.
            let is_large = end - self.active.end >= LARGE_BATCH;
            let ahead = if is_large { end } else { end.next_multiple_of(self.options.preallocate) };
            let filled = ahead.min(self.options.segment_len).max(end);
            write_zeros(&*self.active.file, end, filled).map_err(&to_error)?;
            self.active.allocated = filled;
        }
        self.active.file.sync_data().map_err(&to_error)?;
        drop(to_error);
        let evicted = end - end % EVICTED_AT_ONCE;
        if evicted > self.active.end {
            self.active.file.evict(evicted);
        }
        self.active.end = end;
        self.active.chain = chain;
        self.tip = tip;
        self.is_commit_saved = true;
        let mut index = self.index.lock();
        index.outline.add_committed(self.committed);
        for (entry, begin, end) in staged {
            index.outline.push(entry).map_err(StorageError::Refused)?;
            if let Some(segment) = index.segments.last_mut() {
                segment.add_record(entry.zxid, begin, end);
            }
        }
        Ok(())
    }

    /// Starts the next segment early, so that a snapshot can replace the current one. Does nothing if that would gain little, or
    /// the new segment might not fit.
    pub(super) fn roll_for_space(&mut self) -> Result<(), StorageError> {
        let cost = 2 * self.options.preallocate;
        if self.active.end > cost && self.fs.free_bytes().is_none_or(|free| free > cost) {
            self.roll()
        } else {
            Ok(())
        }
    }

    /// Starts the next segment. The current one is already durable.
    fn roll(&mut self) -> Result<(), StorageError> {
        self.active.file.evict(self.active.allocated);
        let start = self.tip;
        let chain = self.active.chain;
        let (active, segment) = self.create_segment(SegmentKind::Continues, start, chain)?;
        self.active = active;
        self.index.lock().segments.push(segment);
        Ok(())
    }

    /// Creates a segment without records, durably.
    pub(super) fn create_segment(
        &mut self,
        kind: SegmentKind,
        start: Zxid,
        chain: u32,
    ) -> Result<(ActiveSegment, Segment), StorageError> {
        let number = self.next_number;
        self.next_number += 1;
        let created = create_segment(&*self.fs, &self.options, number, kind, start, chain)?;
        Ok((
            ActiveSegment {
                file: created.file.clone(),
                number,
                end: SEGMENT_HEADER_LEN,
                allocated: self.options.preallocate,
                chain,
            },
            created,
        ))
    }

    fn truncate(&mut self, zxid: Zxid) -> Result<(), StorageError> {
        let beyond: Vec<Zxid> =
            self.index.lock().outline.snapshots().filter(|snapshot| *snapshot > zxid).collect();
        if zxid != self.tip {
            self.cut_log(zxid)?;
        }
        self.remove_snapshots(&beyond)?;
        if zxid != self.tip {
            self.tip = zxid;
        }
        self.sync_dir()?;
        if self.control.truncating.is_some() {
            let control = Control { truncating: None, ..self.control.clone() };
            self.write_control(control)?;
        }
        Ok(())
    }

    fn cut_log(&mut self, zxid: Zxid) -> Result<(), StorageError> {
        self.save_removed(zxid)?;
        // A truncation needs several writes. It takes effect with this control record: if the power fails afterwards, the
        // recovery completes the truncation.
        let control = Control { truncating: Some(zxid), floor: zxid, ..self.control.clone() };
        self.put_control(control)?;
        let (kept, last, removed) = {
            let mut index = self.index.lock();
            let kept = index.segment_of(zxid);
            let removed: Vec<u64> = index.segments.drain(kept + 1..).map(|segment| segment.number).collect();
            let last = index.segments.last().cloned();
            // A check of this segment that runs now would take the truncation for damage.
            if let Some(segment) = index.segments.last_mut() {
                segment.unchecked_to = None;
            }
            (kept, last, removed)
        };
        let Some(segment) = last else {
            return Err(StorageError::Refused(format!("no segment contains {zxid}")));
        };
        let (end, chain) = Index::end_of(&segment, zxid, &self.options)?;
        for number in removed.into_iter().rev() {
            self.remove(&segment_name(number))?;
        }
        let to_error = io_error(|| format!("truncating {}", self.fs.display(&segment_name(segment.number))));
        segment.file.set_len(end).map_err(&to_error)?;
        segment.file.sync_data().map_err(&to_error)?;
        drop(to_error);
        self.active =
            ActiveSegment { file: segment.file, number: segment.number, end, allocated: end, chain };
        let mut index = self.index.lock();
        if let Some(segment) = index.segments.get_mut(kept) {
            segment.truncate(end);
        }
        index.outline.apply(&LogOp::TruncateAfter(zxid)).map_err(StorageError::Refused)
    }

    fn reset(&mut self, zxid: Zxid) -> Result<(), StorageError> {
        let (active, segment) = self.create_segment(SegmentKind::Begins, zxid, 0)?;
        // Once this record is written, the new segment is the log. The old files are then obsolete.
        let control =
            Control { first_segment: active.number, truncating: None, floor: zxid, ..self.control.clone() };
        self.committed = zxid;
        self.put_control(control)?;
        let (segments, snapshots) = {
            let mut index = self.index.lock();
            let snapshots: Vec<Zxid> = index.outline.snapshots().filter(|at| *at != zxid).collect();
            index.outline.apply(&LogOp::ResetTo(zxid)).map_err(StorageError::Refused)?;
            (std::mem::replace(&mut index.segments, vec![segment]), snapshots)
        };
        self.active = active;
        self.tip = zxid;
        self.adopt_snapshot(zxid)?;
        for segment in segments {
            self.remove(&segment_name(segment.number))?;
        }
        self.remove_snapshots(&snapshots)?;
        self.sync_dir()
    }

    pub(super) fn remove_snapshots(&self, snapshots: &[Zxid]) -> Result<(), StorageError> {
        for zxid in snapshots {
            self.index.lock().outline.drop_snapshot(*zxid);
            match self.fs.remove(&received_name(*zxid)) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                    self.remove(&snapshot_name(*zxid))?;
                }
                removed => removed.map_err(io_error(|| format!("removing the snapshot of {zxid}")))?,
            }
        }
        Ok(())
    }

    /// Gives a snapshot received from the leader its regular file name, now that this server's history starts with it.
    fn adopt_snapshot(&self, zxid: Zxid) -> Result<(), StorageError> {
        match self.fs.rename(&received_name(zxid), &snapshot_name(zxid)) {
            // There is no `.received` file: the snapshot already belonged to this history.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            renamed => renamed.map_err(io_error(|| format!("renaming {}", received_name(zxid)))),
        }
    }

    pub(super) fn remove(&self, name: &str) -> Result<(), StorageError> {
        self.fs.remove(name).map_err(io_error(|| format!("removing {}", self.fs.display(name))))
    }

    fn sync_dir(&self) -> Result<(), StorageError> {
        self.fs.sync_dir().map_err(io_error(|| "syncing the directory".to_owned()))
    }

    fn write_control(&mut self, control: Control) -> Result<(), StorageError> {
        let floor = self.tip;
        self.put_control(Control { floor, ..control })
    }

    fn put_control(&mut self, control: Control) -> Result<(), StorageError> {
        let control = Control { committed: self.committed, ..control };
        self.control_file
            .write(&control)
            .map_err(io_error(|| format!("writing {}", self.fs.display(super::control::CONTROL))))?;
        let mut index = self.index.lock();
        index.outline.accepted = control.accepted;
        index.outline.current = control.current;
        index.outline.add_committed(control.committed);
        drop(index);
        self.is_commit_saved = true;
        self.control = control;
        Ok(())
    }

    fn seed(&self, number: u64) -> u32 {
        segment_seed(self.options.cluster, self.options.server, number)
    }
}

/// Creates a segment without records, durably.
pub(super) fn create_segment(
    fs: &dyn FileSystem,
    options: &FileStorageOptions,
    number: u64,
    kind: SegmentKind,
    start: Zxid,
    chain: u32,
) -> Result<Segment, StorageError> {
    let name = segment_name(number);
    let to_error = io_error(|| format!("creating {}", fs.display(&name)));
    let file: Arc<dyn File> = fs.create_new(&name).map_err(&to_error)?.into();
    let header =
        SegmentHeader { cluster: options.cluster, server: options.server, number, kind, chain, start };
    file.write_at(0, &header.encode()).map_err(&to_error)?;
    write_zeros(&*file, SEGMENT_HEADER_LEN, options.preallocate).map_err(&to_error)?;
    file.sync_data().map_err(&to_error)?;
    fs.sync_dir().map_err(&to_error)?;
    Ok(Segment::new(number, start, chain, file))
}

fn write_zeros(file: &dyn File, from: u64, to: u64) -> std::io::Result<()> {
    let mut at = from;
    while at < to {
        let len = ZEROS.len().min((to - at) as usize);
        file.write_at(at, ZEROS.get(..len).unwrap_or_default())?;
        at += len as u64;
    }
    Ok(())
}
