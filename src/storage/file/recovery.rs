use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

use super::control::{BLOCK_STRIDE, BLOCKS, CONTROL, Control, ControlFile, LoadedControl, NEW_CONTROL};
use super::index::Index;
use super::io_error;
use super::log::{ActiveSegment, CONFLICT, Log, create_segment};
use super::options::{FileStorageOptions, IfEmpty, RecoveryPolicy};
use super::record::Records;
use super::segment::{SEGMENT_HEADER_LEN, SegmentHeader, SegmentKind, segment_name, segment_number};
use super::snapshot::{
    SnapshotIdentity, SnapshotReader, UNFINISHED, received_name, received_zxid, snapshot_name, snapshot_zxid,
};
use super::survey::{Problem, Survey, holds_records, read_header, survey, wrong_owner};
use super::version::{READABLE, START_LEN, version};
use crate::storage::StorageError;
use crate::storage::fs::{File, FileSystem};
use crate::types::{DiskState, Epoch, Membership, Recovered, Zxid};

/// How many bytes are copied at a time.
const PIECE_LEN: usize = 256 << 10;
/// How many bytes of the conflict file are read.
const MAX_CONFLICT: usize = 4 << 10;

/// Initialises an empty directory for a server in a new ensemble.
///
/// If the power fails in the middle, the directory still counts as empty, and the call can be repeated.
pub(super) fn format(fs: Arc<dyn FileSystem>, options: &FileStorageOptions) -> Result<(), StorageError> {
    let recovery = Recovery { fs, options, uses_threads: false };
    let files = recovery.list()?;
    recovery.check_versions(&files)?;
    let not_empty = || StorageError::NotEmpty(recovery.fs.display(""));
    if !recovery.holds_nothing(&files)? {
        return Err(not_empty());
    }
    if !files.names.iter().any(|name| name == CONTROL) {
        recovery.check_owner_of_segments(&files)?;
        return recovery.initialise_directory(&files, None).map(drop);
    }
    // There is a control file, but no data. A server may have opened the empty directory with `SyncBeforeVoting` and
    // never reached a leader. Only in that case can the directory still be formatted.
    let Some((mut file, control)) = recovery.load_control(&files)? else { return Err(not_empty()) };
    let blank = recovery.blank_control(control.first_segment, control.maybe_lost.clone());
    if control.maybe_lost.is_none() || control != blank {
        return Err(not_empty());
    }
    let to_error = io_error(|| format!("writing {}", recovery.fs.display(CONTROL)));
    file.write(&Control { maybe_lost: None, ..control }).map_err(to_error)
}

/// Reads and checks the stored state, makes it durable, and returns it.
///
/// Nothing is changed until it is certain that the directory belongs to this server and that the recovery policy allows
/// the server to continue. The only exception is an interrupted reset of the log to a leader's snapshot, which is completed
/// first. If the power fails in the middle, the next recovery repeats the work.
pub(super) fn recover(
    fs: Arc<dyn FileSystem>,
    options: &FileStorageOptions,
    uses_threads: bool,
) -> Result<(Log, Recovered), StorageError> {
    Recovery { fs, options, uses_threads }.run()
}

struct Recovery<'a> {
    fs: Arc<dyn FileSystem>,
    options: &'a FileStorageOptions,
    uses_threads: bool,
}

/// The files in the directory, by kind.
struct Files {
    names: Vec<String>,
    segments: Vec<u64>,
    snapshots: BTreeSet<Zxid>,
}

impl Recovery<'_> {
    fn run(&self) -> Result<(Log, Recovered), StorageError> {
        let files = self.list()?;
        if files.names.iter().any(|name| name == CONFLICT) {
            return Err(self.read_conflict()?);
        }
        self.check_versions(&files)?;
        let (control_file, mut control) = match self.load_control(&files)? {
            Some((file, control)) => (file, control),
            None => self.initialise_directory(&files, Some(self.empty_directory_reason()?))?,
        };
        self.finish_reset(&control, &files)?;
        // Listed again: the steps above may have created and renamed files.
        let files = self.list()?;
        let whole = self.survey(&control, &files);
        let mut survey = match self.survey_after_damage(&whole, &control, &files)? {
            Some((first_segment, rest)) => {
                control.first_segment = first_segment;
                rest
            }
            None => whole?,
        };
        self.warn_of_damaged_snapshot(&survey, &files);
        self.assess(&mut control, &mut survey, &files)?;
        self.finish(control_file, control, survey, &files)
    }

    /// Reads the `conflict` file, which explains how this server's history contradicts the quorum's. Returns the text as an error.
    fn read_conflict(&self) -> Result<StorageError, StorageError> {
        let file = self.open(CONFLICT)?;
        let mut what = vec![0; MAX_CONFLICT];
        let len = file
            .read_at(0, &mut what)
            .map_err(io_error(|| format!("reading {}", self.fs.display(CONFLICT))))?;
        what.truncate(len);
        let what = String::from_utf8_lossy(&what);
        Ok(StorageError::Conflict(format!("{what} (recorded in {})", self.fs.display(CONFLICT))))
    }

    /// Fails if a file has a format version that this release cannot read. Such a file must not count as damaged.
    fn check_versions(&self, files: &Files) -> Result<(), StorageError> {
        for name in &files.names {
            let blocks = match name.as_str() {
                CONTROL => BLOCKS,
                name if segment_number(name).or(snapshot_zxid(name).map(Zxid::as_u64)).is_some() => 1,
                _ => continue,
            };
            match self.check_version(name, blocks) {
                // If the state needs this file, a later read fails too.
                Err(StorageError::Io { .. }) if name != CONTROL => {}
                checked => checked?,
            }
        }
        Ok(())
    }

    fn check_version(&self, name: &str, blocks: u64) -> Result<(), StorageError> {
        let to_error = io_error(|| format!("reading {}", self.fs.display(name)));
        let file = self.open(name)?;
        for block in 0..blocks {
            let mut start = [0; START_LEN];
            file.read_at(block * BLOCK_STRIDE, &mut start).map_err(&to_error)?;
            if let Some(found) = version(&start).filter(|found| !READABLE.contains(*found)) {
                return Err(StorageError::Version { file: self.fs.display(name), found, readable: READABLE });
            }
        }
        Ok(())
    }

    fn list(&self) -> Result<Files, StorageError> {
        let names = self.fs.list().map_err(io_error(|| "listing the directory".to_owned()))?;
        let mut segments: Vec<u64> = names.iter().filter_map(|name| segment_number(name)).collect();
        segments.sort_unstable();
        let snapshots = names.iter().filter_map(|name| snapshot_zxid(name)).collect();
        Ok(Files { names, segments, snapshots })
    }

    /// Completes a reset that was interrupted: if the log starts at the zxid of a snapshot received from a leader, renames
    /// that snapshot so that it becomes part of this history.
    fn finish_reset(&self, control: &Control, files: &Files) -> Result<(), StorageError> {
        for zxid in files.names.iter().filter_map(|name| received_zxid(name)) {
            let from = received_name(zxid);
            let to = snapshot_name(zxid);
            let first = segment_name(control.first_segment);
            if !files.names.contains(&first) {
                continue;
            }
            let to_error = io_error(|| format!("reading {}", self.fs.display(&first)));
            let mut header = [0; SEGMENT_HEADER_LEN as usize];
            self.open(&first)?.read_at(0, &mut header).map_err(to_error)?;
            if SegmentHeader::decode(&header).is_some_and(|header| header.start == zxid) {
                self.fs
                    .rename(&from, &to)
                    .map_err(io_error(|| format!("renaming {}", self.fs.display(&from))))?;
            }
        }
        Ok(())
    }

    /// Returns the control record, or `None` if the directory is empty. If the record is lost and the recovery policy
    /// allows it, writes a replacement.
    fn load_control(&self, files: &Files) -> Result<Option<(ControlFile, Control)>, StorageError> {
        let to_error = io_error(|| format!("reading {}", self.fs.display(CONTROL)));
        let loaded = match self.fs.open(CONTROL) {
            Ok(file) => Some(ControlFile::load(file.into()).map_err(&to_error)?),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
            Err(error) => return Err(to_error(error)),
        };
        if matches!(loaded, None | Some(LoadedControl::MaybeOutdated(None))) {
            self.check_owner_of_segments(files)?;
        }
        let (file, what) = match loaded {
            Some(LoadedControl::Intact(file)) => (Some(file), None),
            Some(LoadedControl::MaybeOutdated(Some(file))) => {
                (Some(file), Some("a newer record may have been lost"))
            }
            Some(LoadedControl::MaybeOutdated(None)) => (None, Some("no record can be read")),
            None if self.holds_nothing(files)? => return Ok(None),
            None if files.segments.is_empty() && self.options.recovery == RecoveryPolicy::Strict => {
                let snapshot = files.snapshots.last().map(|at| self.fs.display(&snapshot_name(*at)));
                let log = self.fs.display("");
                return Err(StorageError::LogMissing { snapshot: snapshot.unwrap_or_default(), log });
            }
            None => (None, Some("the file is missing")),
        };
        let mut control =
            file.as_ref().map_or_else(|| self.rebuild_control(files), |file| file.record().clone());
        if (control.cluster, control.server) != (self.options.cluster, self.options.server) {
            return Err(wrong_owner(self.options, control.cluster, control.server));
        }
        if let Some(what) = what {
            let problem = Problem { file: CONTROL.to_owned(), offset: 0, what: what.to_owned() };
            control.maybe_lost = Some(self.tolerate_damage(problem)?);
        }
        match file {
            Some(file) => Ok(Some((file, control))),
            None => Ok(Some((self.create_control(&control)?, control))),
        }
    }

    /// Fails if a segment belongs to another server. Checksums depend on the owner, so such a segment would look empty.
    fn check_owner_of_segments(&self, files: &Files) -> Result<(), StorageError> {
        for name in files.segments.iter().map(|number| segment_name(*number)) {
            read_header(&*self.open(&name)?, &self.fs.display(&name), self.options)?;
        }
        Ok(())
    }

    /// Returns a replacement for a lost control record. The accepted epoch is derived from the log later; the current
    /// epoch and the voters are lost.
    fn rebuild_control(&self, files: &Files) -> Control {
        Control {
            first_segment: files.segments.first().copied().unwrap_or_default(),
            ..self.blank_control(0, None)
        }
    }

    fn blank_control(&self, first_segment: u64, maybe_lost: Option<String>) -> Control {
        Control {
            cluster: self.options.cluster,
            server: self.options.server,
            accepted: Epoch::ZERO,
            current: Epoch::ZERO,
            membership: Membership::default(),
            first_segment,
            floor: Zxid::ZERO,
            committed: Zxid::ZERO,
            truncating: None,
            maybe_lost,
        }
    }

    /// Returns whether the directory is empty, apart from files left by an interrupted first start.
    fn holds_nothing(&self, files: &Files) -> Result<bool, StorageError> {
        if !files.snapshots.is_empty() {
            return Ok(false);
        }
        for number in &files.segments {
            if holds_records(&self.open(&segment_name(*number))?, self.options, *number)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the reason why a server with an empty directory must not vote. Fails if `if_empty` forbids the server to start.
    fn empty_directory_reason(&self) -> Result<String, StorageError> {
        match self.options.if_empty {
            IfEmpty::Refuse => Err(StorageError::Unformatted(self.fs.display(""))),
            IfEmpty::SyncBeforeVoting => {
                Ok("the directory was empty, and its data may have been lost".to_owned())
            }
        }
    }

    fn initialise_directory(
        &self,
        files: &Files,
        maybe_lost: Option<String>,
    ) -> Result<(ControlFile, Control), StorageError> {
        for number in &files.segments {
            self.remove(&segment_name(*number))?;
        }
        let number = files.segments.last().map_or(1, |last| last + 1);
        create_segment(&*self.fs, self.options, number, SegmentKind::Begins, Zxid::ZERO, 0)?;
        let control = self.blank_control(number, maybe_lost);
        Ok((self.create_control(&control)?, control))
    }

    fn create_control(&self, control: &Control) -> Result<ControlFile, StorageError> {
        let to_error = io_error(|| format!("creating {}", self.fs.display(CONTROL)));
        match self.fs.remove(NEW_CONTROL) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(to_error(error)),
            _ => {}
        }
        let file = self.fs.create_new(NEW_CONTROL).map_err(&to_error)?;
        let created = ControlFile::create(file.into(), control).map_err(&to_error)?;
        self.fs.rename(NEW_CONTROL, CONTROL).map_err(&to_error)?;
        self.fs.sync_dir().map_err(&to_error)?;
        Ok(created)
    }

    /// Verifies the snapshot that the server will start from, and reads the log after it.
    ///
    /// Older snapshots and segments usually make up most of the data, so they are not read now. A purge verifies the snapshots
    /// before relying on them, and the segments are [checked later](super::unchecked). If anything is wrong, the whole log is read,
    /// because a repair must start at the first damage.
    fn survey(&self, control: &Control, files: &Files) -> Result<Survey, StorageError> {
        let with = |snapshots, skip_before| {
            survey(&*self.fs, self.options, control, &files.segments, snapshots, skip_before)
        };
        let snapshots = self.complete_snapshots(files, 1)?;
        let newest = snapshots.last().copied();
        let start = if control.truncating.is_none() { newest } else { None };
        let mut survey = with(&snapshots, start.unwrap_or_default())?;
        let is_sound = survey.problem.is_none() && survey.outline.newest_snapshot() == newest;
        if !is_sound && survey.segments.iter().any(|segment| segment.unchecked_to.is_some()) {
            survey = with(&snapshots, Zxid::ZERO)?;
        }
        if survey.outline.newest_snapshot() == newest {
            return Ok(survey);
        }
        // The newest snapshot does not belong to this log. The server may have to start from an older one, so verify
        // all of them.
        let verified = self.complete_snapshots(files, usize::MAX)?;
        if verified == snapshots { Ok(survey) } else { with(&verified, Zxid::ZERO) }
    }

    /// Reads only the log after the newest snapshot, if the `whole` survey has failed before that snapshot, and the policy tolerates
    /// damage. Returns the first segment that the state needs, and the survey from there on.
    fn survey_after_damage(
        &self,
        whole: &Result<Survey, StorageError>,
        control: &Control,
        files: &Files,
    ) -> Result<Option<(u64, Survey)>, StorageError> {
        let ends_early = match whole {
            Ok(survey) => survey.problem.is_some() && survey.snapshot_after_end().is_some(),
            Err(error) => matches!(error, StorageError::Io { .. }),
        };
        if !ends_early || self.options.recovery == RecoveryPolicy::Strict || control.truncating.is_some() {
            return Ok(None);
        }
        let Some(snapshot) = self.complete_snapshots(files, 1)?.pop_last() else { return Ok(None) };
        for &first_segment in files.segments.iter().rev().filter(|number| **number > control.first_segment) {
            let name = segment_name(first_segment);
            let header = read_header(&*self.open(&name)?, &self.fs.display(&name), self.options)?;
            if header.is_some_and(|it| it.kind == SegmentKind::Continues && it.start <= snapshot) {
                let rest = self.survey(&Control { first_segment, ..control.clone() }, files)?;
                if rest.outline.newest_snapshot() != Some(snapshot) {
                    break;
                }
                tracing::warn!(
                    directory = %self.fs.display(""),
                    "an old part of the log cannot be read. Nothing is lost, because a snapshot contains it; check the disk"
                );
                return Ok(Some((first_segment, rest)));
            }
        }
        Ok(None)
    }

    fn warn_of_damaged_snapshot(&self, survey: &Survey, files: &Files) {
        if let Some(&newest) = files.snapshots.last()
            && !survey.outline.has_snapshot(newest)
        {
            let file = self.fs.display(&snapshot_name(newest));
            tracing::warn!(%file, "the newest snapshot is corrupt, so the server recovers from older data instead; check the disk");
        }
    }

    /// Returns the complete snapshots of this server. Verifies their checksums, newest first, and stops verifying once the
    /// number of intact snapshots reaches `verified`. For the remaining snapshots, checks only the header, the trailer and the
    /// length. One that cannot be read is left out if a newer one is intact.
    fn complete_snapshots(&self, files: &Files, verified: usize) -> Result<BTreeSet<Zxid>, StorageError> {
        let mut sound = BTreeSet::new();
        for zxid in files.snapshots.iter().rev() {
            match self.is_complete(*zxid, sound.len() < verified) {
                Ok(true) => {
                    sound.insert(*zxid);
                }
                Ok(false) => {}
                Err(error @ StorageError::Io { .. }) if !sound.is_empty() => {
                    tracing::warn!(%error, "an old snapshot cannot be read. Nothing is lost, because a newer one is intact");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(sound)
    }

    fn is_complete(&self, zxid: Zxid, verifies: bool) -> Result<bool, StorageError> {
        let name = snapshot_name(zxid);
        let to_error = io_error(|| format!("reading {}", self.fs.display(&name)));
        let identity = SnapshotIdentity { cluster: self.options.cluster, server: self.options.server, zxid };
        match SnapshotReader::open(self.open(&name)?, identity).map_err(&to_error)? {
            Some(reader) if verifies => reader.verify(self.uses_threads).map_err(&to_error),
            reader => Ok(reader.is_some()),
        }
    }

    /// Decides what to do about the problems that were found, and updates the control record.
    fn assess(&self, control: &mut Control, survey: &mut Survey, files: &Files) -> Result<(), StorageError> {
        let mut is_damaged = true;
        if let Some(problem) = survey.problem.take() {
            control.maybe_lost = Some(self.tolerate_damage(problem)?);
            survey.cut = true;
            if survey.is_lost() {
                survey.restart();
            }
        } else if let Some(what) = survey.last_record_damage.take() {
            control.maybe_lost = Some(what);
        } else if survey.tip() < control.floor {
            let what = format!(
                "the log ends at {}, but it previously reached {}; the rest of this file is missing, or a later one",
                survey.tip(),
                control.floor
            );
            control.maybe_lost = Some(self.tolerate_damage(survey.problem_at_end(what))?);
        } else {
            is_damaged = false;
        }
        if control.truncating.is_none()
            && let Some(snapshot) = survey.snapshot_after_end()
        {
            if !is_damaged {
                let log_end = survey.tip();
                let what = format!("the log ends at {log_end}, before this snapshot");
                let file = snapshot_name(snapshot);
                control.maybe_lost = Some(match self.options.recovery {
                    RecoveryPolicy::Strict => {
                        return Err(StorageError::LogBehind {
                            log_end,
                            snapshot,
                            file: self.fs.display(&file),
                        });
                    }
                    RecoveryPolicy::Resynchronise => format!("{file}: {what}"),
                });
            }
            // The snapshot is newer than the log, so it replaces the log.
            survey.restart();
        }
        if survey.outline.start() != Zxid::ZERO && survey.outline.newest_snapshot().is_none() {
            let first_segment = || segment_name(control.first_segment);
            let file = files.snapshots.last().map_or_else(first_segment, |at| snapshot_name(*at));
            let start = survey.outline.start();
            let what = format!("the log starts at {start}, and there is no intact snapshot to start from");
            control.maybe_lost = Some(self.tolerate_damage(Problem { file, offset: 0, what })?);
            survey.restart();
        }
        Ok(())
    }

    /// Applies the recovery policy to `problem`. Returns a description of the damage if the server may continue, or an error if not.
    fn tolerate_damage(&self, problem: Problem) -> Result<String, StorageError> {
        let Problem { file, offset, what } = problem;
        match self.options.recovery {
            RecoveryPolicy::Strict => {
                Err(StorageError::Damaged { file: self.fs.display(&file), offset, what })
            }
            RecoveryPolicy::Resynchronise => Ok(format!("{file}, byte {offset}: {what}")),
        }
    }

    /// Makes the recovered state durable and removes obsolete files. Returns the open log and the recovered state.
    fn finish(
        &self,
        mut control_file: ControlFile,
        mut control: Control,
        mut survey: Survey,
        files: &Files,
    ) -> Result<(Log, Recovered), StorageError> {
        let writing = io_error(|| format!("writing {}", self.fs.display(CONTROL)));
        let mut next_number = files.segments.last().map_or(1, |last| last + 1);
        let tip = survey.tip();
        if control.maybe_lost.is_some() {
            // A server accepts an epoch before it logs entries of that epoch. So the epoch of the last entry was
            // accepted, whatever else was lost.
            control.accepted = control.accepted.max(tip.epoch());
            control.floor = control.floor.min(tip);
            control.committed = control.committed.min(survey.outline.last_committed_entry());
        }
        if survey.is_lost() {
            let start = survey.outline.start();
            let created =
                create_segment(&*self.fs, self.options, next_number, SegmentKind::Begins, start, 0)?;
            next_number += 1;
            control.first_segment = created.number;
            control.truncating = None;
            survey.segments = vec![created];
        } else if survey.cut && control.maybe_lost.is_some() {
            // The entries that are about to be removed may have been acknowledged. Record the truncation first, so that
            // the next recovery still reports the possible loss if the power fails now.
            control.truncating = Some(tip);
        }
        control_file.persist().map_err(&writing)?;
        if control != *control_file.record() {
            control_file.write(&control).map_err(&writing)?;
        }

        let active = self.persist_tail(&survey)?;
        for name in &files.names {
            if survey.is_obsolete(name) || [UNFINISHED, NEW_CONTROL].contains(&name.as_str()) {
                self.remove(name)?;
            }
        }
        self.fs.sync_dir().map_err(io_error(|| "syncing the directory".to_owned()))?;
        if control.truncating.take().is_some() {
            control_file.write(&control).map_err(&writing)?;
        }

        survey.outline.accepted = control.accepted;
        survey.outline.current = control.current;
        survey.drop_foreign_snapshots();
        let recovered = Recovered {
            accepted_epoch: control.accepted,
            current_epoch: control.current,
            membership: control.membership.clone(),
            committed: survey.outline.committed(),
            snapshot: survey.outline.newest_snapshot(),
            log_start: survey.outline.start(),
            epoch_ends: survey.outline.epoch_ends(survey.outline.committed()),
            log: survey.entries.into(),
            disk_state: control.maybe_lost.clone().map_or(DiskState::Intact, DiskState::MaybeLost),
        };
        let committed = survey.outline.last_committed_entry();
        let index = Arc::new(Mutex::new(Index { outline: survey.outline, segments: survey.segments }));
        let log = Log {
            committed,
            fs: self.fs.clone(),
            options: self.options.clone(),
            control,
            control_file,
            index,
            active,
            tip,
            next_number,
            is_commit_saved: true,
            records: Records::default(),
        };
        Ok((log, recovered))
    }

    /// Removes the invalid end of the last segment and makes the rest of it durable.
    ///
    /// A sync alone is not enough: after a failed sync, the operating system treats the pages as written. So the data
    /// of the last write is written again. Earlier data is known to be durable, because each record stores how much of
    /// the segment was durable before the record was written.
    fn persist_tail(&self, survey: &Survey) -> Result<ActiveSegment, StorageError> {
        let Some(segment) = survey.segments.last() else {
            return Err(StorageError::Refused("the log has no segment".to_owned()));
        };
        let name = segment_name(segment.number);
        let to_error = io_error(|| format!("writing the end of {} again", self.fs.display(&name)));
        let file = &segment.file;
        // A file that was cut within the padding of its header is too short.
        if survey.cut || file.len().map_err(&to_error)? < segment.end {
            file.set_len(segment.end).map_err(&to_error)?;
        }
        for (from, to) in [(0, SEGMENT_HEADER_LEN), (survey.maybe_unsynced_from, segment.end)] {
            copy_in_place(&**file, from, to).map_err(&to_error)?;
        }
        file.sync_data().map_err(&to_error)?;
        let allocated = file.len().map_err(&to_error)?.max(segment.end);
        Ok(ActiveSegment {
            file: file.clone(),
            number: segment.number,
            end: segment.end,
            allocated,
            chain: survey.chain,
        })
    }

    fn open(&self, name: &str) -> Result<Arc<dyn File>, StorageError> {
        let file = self.fs.open(name).map_err(io_error(|| format!("opening {}", self.fs.display(name))))?;
        Ok(file.into())
    }

    fn remove(&self, name: &str) -> Result<(), StorageError> {
        self.fs.remove(name).map_err(io_error(|| format!("removing {}", self.fs.display(name))))
    }
}

/// Reads a part of a file and writes it back to the same place.
fn copy_in_place(file: &dyn File, from: u64, to: u64) -> std::io::Result<()> {
    let mut bytes = vec![0; PIECE_LEN.min(to.saturating_sub(from) as usize)];
    let mut at = from;
    while at < to {
        let wanted = bytes.len().min((to - at) as usize);
        let piece = bytes.get_mut(..wanted).unwrap_or_default();
        let count = file.read_at(at, piece)?;
        if count == 0 {
            return Err(std::io::ErrorKind::UnexpectedEof.into());
        }
        file.write_at(at, piece.get(..count).unwrap_or_default())?;
        at += count as u64;
    }
    Ok(())
}
