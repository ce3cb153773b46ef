//! Reads backups from a running server, and keeps the storage from purging data that a backup still needs.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::channel::oneshot;

use super::super::{StateReader, StoredState};
use super::{Completion, Driver, StateRead};

use crate::peer::Peer;
use crate::types::{LogOp, Now, Time, WriteBatch, Zxid};

/// How long the server keeps data for one backup. Without a limit, a backup that never ends would fill the disk.
const MAX_AGE: Duration = Duration::from_secs(60 * 60);

/// After each read, a backup pauses for the duration of the read multiplied by this factor. At full speed, the backup
/// would take a processor and the disk away from the clients' writes.
const PAUSE_AFTER_READ: u32 = 50;

/// The upper limit for that pause. A backup reads 128 KiB at a time, so with pauses this long it reads about 10 MB per
/// second.
const LONGEST_PAUSE: Duration = Duration::from_millis(10);

/// After this time a backup no longer pauses, so that a very large one ends before [`MAX_AGE`].
const FULL_SPEED_AFTER: Duration = Duration::from_secs(10 * 60);

/// The running backups. The storage must keep the data that they still read.
#[derive(Default)]
pub(super) struct Backups {
    running: Vec<RunningBackup>,
    /// The backups that cannot be read yet, because the state that they have captured is ahead of the durable log.
    waiting: Vec<(StoredState, oneshot::Sender<Option<StoredState>>)>,
}

struct RunningBackup {
    /// The zxid of the snapshot that is being read, or zero if there is no snapshot.
    from: Zxid,
    started: Time,
    /// Shows whether the backup still runs: its `StateReader` holds the strong reference.
    reader: Weak<()>,
}

impl Backups {
    /// Keeps the snapshot at `from` and all entries after it until the returned value is dropped.
    fn begin(&mut self, now: Time, from: Zxid) -> Arc<()> {
        let reader = Arc::new(());
        self.running.push(RunningBackup { from, started: now, reader: Arc::downgrade(&reader) });
        reader
    }

    /// Lets the waiting backups begin whose states are durable.
    pub(super) fn answer_if_durable(&mut self, peer: &Peer, now: Now) {
        for (state, answer) in
            self.waiting.extract_if(.., |(state, _)| state.status.applied <= peer.loaded_status(now).logged)
        {
            // Fails only if the backup was abandoned.
            drop(answer.send(Some(state)));
        }
    }

    /// Returns how long a backup may pause after a read.
    fn longest_pause(&self, now: Time) -> Duration {
        let is_late = |backup: &RunningBackup| {
            backup.reader.strong_count() > 0 && now.since(backup.started) >= FULL_SPEED_AFTER
        };
        if self.running.iter().any(is_late) { Duration::ZERO } else { LONGEST_PAUSE }
    }

    /// Lowers the zxid of each purge in `batch`, so that the storage keeps the data still needed by running backups. The peer
    /// is not notified, so the storage may keep more than the peer assumes.
    pub(super) fn restrict_purges(&mut self, now: Time, batch: &mut WriteBatch) {
        self.running.retain(|backup| backup.reader.strong_count() > 0 && now.since(backup.started) < MAX_AGE);
        let Some(oldest) = self.running.iter().map(|backup| backup.from).min() else { return };
        for op in &mut batch.ops {
            if let LogOp::PurgeUpTo(zxid) = op {
                *zxid = oldest.min(*zxid);
            }
        }
    }
}

impl Driver {
    /// Captures the state for a backup, and answers once the storage has all of it. Answers `None` if this server is not serving clients.
    pub(super) fn begin_backup(&mut self, now: Now, answer: oneshot::Sender<Option<StoredState>>) {
        let Some(state) = self.stored_state(now) else { return drop(answer.send(None)) };
        self.backups.waiting.push((state, answer));
        self.backups.answer_if_durable(&self.peer, now);
    }

    fn stored_state(&mut self, now: Now) -> Option<StoredState> {
        let status = self.peer.loaded_status(now);
        if !status.serving {
            return None;
        }
        let ensemble = self.peer.ensemble_id()?;
        let snapshot = self.peer.newest_snapshot();
        let kept = self.backups.begin(now.time, snapshot.unwrap_or_default());
        let reader = StateReader::new(snapshot, status.applied, Some(kept));
        let machine_record = self.peer.record_small_machines();
        Some(StoredState { reader, ensemble, status, machine_record, at: now.wall })
    }

    /// Reads the next part of a backup.
    pub(super) fn read_state(
        &mut self,
        now: Now,
        mut reader: StateReader,
        answer: oneshot::Sender<StateRead>,
    ) {
        let clock = Arc::clone(&self.clock);
        let longest_pause = self.backups.longest_pause(now.time);
        self.call_storage(now, "reading the data of a backup", |storage| async move {
            let part = reader.next(&*storage).await;
            let ended = clock.now().time;
            clock.sleep_until(ended + (ended.since(now.time) * PAUSE_AFTER_READ).min(longest_pause)).await;
            // Fails only if the backup was abandoned.
            drop(answer.send((reader, part)));
            Ok(Completion::Done)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_that_takes_long_continues_at_full_speed() {
        let mut backups = Backups::default();
        let running = backups.begin(Time::ZERO, Zxid::ZERO);
        assert_eq!(backups.longest_pause(Time::ZERO), LONGEST_PAUSE);
        assert_eq!(backups.longest_pause(Time::ZERO + FULL_SPEED_AFTER), Duration::ZERO);
        drop(running);
        assert_eq!(backups.longest_pause(Time::ZERO + FULL_SPEED_AFTER), LONGEST_PAUSE);
    }

    #[test]
    fn storage_keeps_what_the_oldest_running_backup_reads() {
        let at = Zxid::from_u64;
        let mut backups = Backups::default();
        let purge = |backups: &mut Backups, now| {
            let mut batch = WriteBatch { ops: vec![LogOp::PurgeUpTo(at(30))] };
            backups.restrict_purges(now, &mut batch);
            batch.ops
        };
        let first = backups.begin(Time::ZERO, at(10));
        let _second = backups.begin(Time::from_millis(1_000), at(20));
        assert_eq!(purge(&mut backups, Time::from_millis(2_000)), [LogOp::PurgeUpTo(at(10))]);
        drop(first);
        assert_eq!(purge(&mut backups, Time::from_millis(2_000)), [LogOp::PurgeUpTo(at(20))]);
        let late = Time::from_millis(1_000) + MAX_AGE;
        assert_eq!(purge(&mut backups, late), [LogOp::PurgeUpTo(at(30))], "the backup is too old");
    }
}
