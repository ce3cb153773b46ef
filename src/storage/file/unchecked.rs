//! Checks the segments that a recovery has not read, because they end before the newest snapshot.
//!
//! The server's own state does not need them. They are read only for a learner that lags, or if the snapshot is damaged later. So
//! damage in them loses nothing: the log then starts after the damaged segment.
//!
//! A recovery does read the headers of all segments, those in which an epoch begins, and the whole log after an interrupted
//! truncation. Damage that it finds there counts like any other.

use std::sync::Arc;

use parking_lot::Mutex;

use super::FileStorageOptions;
use super::index::{Index, Segment};

/// Checks the segments of one log. It does not keep the directory locked.
pub(super) struct SegmentCheck {
    pub(super) index: Arc<Mutex<Index>>,
    pub(super) options: FileStorageOptions,
    /// The directory, for messages.
    pub(super) location: String,
}

impl SegmentCheck {
    /// Checks the segments, newest first, for as long as `is_wanted` returns `true`. Returns whether none is left.
    pub(super) fn all_while(&self, is_wanted: impl Fn() -> bool) -> bool {
        while let Some((segment, next)) = self.newest_unchecked(|_| true) {
            if !is_wanted() {
                return false;
            }
            self.check(&segment, &next);
        }
        true
    }

    /// Checks the segment with this number, if it still needs that.
    pub(super) fn one(&self, number: u64) {
        if let Some((segment, next)) = self.newest_unchecked(|segment| segment.number == number) {
            self.check(&segment, &next);
        }
    }

    /// Returns the newest unchecked segment that is still in use and meets the condition, and the one after it.
    fn newest_unchecked(&self, condition: impl Fn(&Segment) -> bool) -> Option<(Segment, Segment)> {
        let Index { outline, segments } = &*self.index.lock();
        let is_due = |(segment, _): &(&Segment, _)| {
            segment.unchecked_to.is_some_and(|last| last > outline.start()) && condition(segment)
        };
        let (segment, next) = segments.iter().zip(segments.iter().skip(1)).rfind(is_due)?;
        Some((segment.clone(), next.clone()))
    }

    fn check(&self, segment: &Segment, next: &Segment) {
        let outcome = segment.check(next.chain, &self.options);
        segment.file.evict(segment.end);
        let Index { outline, segments } = &mut *self.index.lock();
        // The segment may have been purged, truncated or checked meanwhile.
        let is_same = |known: &&mut Segment| known.number == segment.number && known.unchecked_to.is_some();
        match (segments.iter_mut().find(is_same), outcome) {
            (None, _) => {}
            (Some(known), Ok(checked)) => *known = checked,
            (Some(_), Err(error)) => {
                let cause = error.to_string();
                // The rest of the message is advice for a server that cannot start.
                let cause = cause.split(". ").next().unwrap_or_default();
                tracing::warn!(
                    directory = %self.location, %cause,
                    "an old part of the log cannot be read. Nothing is lost, because a snapshot contains it; check the disk"
                );
                outline.cut_front(next.start);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use futures::executor::block_on;

    use super::*;
    use crate::storage::fs::OsFileSystem;
    use crate::storage::{FileStorage, IfEmpty, Storage as _};
    use crate::types::{
        ClusterId, Epoch, LeadershipId, LogEntry, LogOp, ServerId, SnapshotChunk, WriteBatch, Zxid,
    };

    #[test]
    fn check_makes_way_for_a_purge_and_resumes() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("data");
        let mut options =
            FileStorageOptions::new(ClusterId::new(1), ServerId::new(1), IfEmpty::SyncBeforeVoting);
        options.segment_len = 4_096;
        options.reserve = 0;
        let open = || {
            let files = Arc::new(OsFileSystem::new(dir.clone()).unwrap());
            let storage = FileStorage::open_inline(files, options.clone()).unwrap();
            block_on(storage.recover()).unwrap();
            storage
        };
        let write = |storage: &FileStorage, ops| block_on(storage.write(WriteBatch { ops })).unwrap();
        let zxid = |counter| Zxid::new(Epoch::new(1), counter);
        let entry = |counter| LogEntry {
            zxid: zxid(counter),
            leadership: LeadershipId::new(1),
            payload: vec![0; 3_000].into(),
        };
        let storage = open();
        write(
            &storage,
            vec![LogOp::AcceptedEpoch(Epoch::new(1)), LogOp::Append((1..=4).map(entry).collect())],
        );
        let snapshot = SnapshotChunk { zxid: zxid(4), offset: 0, bytes: "state".into(), last: true };
        block_on(storage.save_snapshot(snapshot)).unwrap();
        drop(storage);

        let storage = open();
        let is_done = || storage.core.segment_check().unwrap().all_while(|| false);
        let hurry = storage.pace.hurry();
        write(&storage, Vec::new());
        assert!(!is_done());
        drop(hurry);
        write(&storage, Vec::new());
        assert!(is_done() && !storage.is_check_due.load(Ordering::Relaxed));
    }
}
