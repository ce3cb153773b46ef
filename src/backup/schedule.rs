//! The backups that a running server saves by itself.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::disk::DiskThread;
use super::scheduled_files::ScheduledFiles;
use super::{BackupError, BackupFacts};

use crate::node::{Node, NodeConnector};

/// The delay before a failed backup is retried, unless the interval is shorter.
const RETRY_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// How often a server that is not serving checks whether it can continue the schedule.
const SERVING_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The directory, the interval and the retention of a server's [scheduled backups](crate::ServerBuilder::backups).
///
/// ```
/// use std::time::Duration;
///
/// use quorate::backup::BackupSchedule;
///
/// let hourly = BackupSchedule::new("/var/backups/app").interval(Duration::from_secs(3_600)).keep(48);
/// let builder = quorate::Server::builder("/var/lib/app").backups(hourly);
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use]
pub struct BackupSchedule {
    dir: PathBuf,
    interval: Duration,
    kept: usize,
}

/// The result of an attempt that did not fail.
enum Attempt {
    Saved(PathBuf, BackupFacts),
    DueIn(Duration),
}

impl BackupSchedule {
    /// Returns a schedule that saves a backup in `dir` every 24 hours, and keeps the newest seven.
    ///
    /// The server does not create the directory, because a missing one may be a volume that is not mounted. The servers of one
    /// ensemble may share a directory.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self { dir: dir.into(), interval: Duration::from_secs(24 * 60 * 60), kept: 7 }
    }

    /// Sets the time between two backups. It must be at least one second.
    pub fn interval(self, interval: Duration) -> Self {
        Self { interval, ..self }
    }

    /// Sets how many of its backups a server keeps. It must be at least one.
    ///
    /// With seed discovery, a server also removes the backups of former members once they are older than `count` intervals, unless they
    /// have history that its own newest backup is missing.
    pub fn keep(self, count: usize) -> Self {
        Self { kept: count, ..self }
    }

    /// Returns why a server cannot follow this schedule.
    pub(crate) fn mistake(&self) -> Option<&'static str> {
        if self.dir.as_os_str().is_empty() {
            return Some("the directory of `backups` has an empty name; name one, such as \".\"");
        }
        if self.interval < Duration::from_secs(1) {
            return Some("the interval of `backups` is less than one second; raise it");
        }
        (self.kept == 0).then_some("`backups` would keep no backup; keep at least one")
    }

    /// Saves backups and removes old ones, until the server has stopped. Keeps the server running only during a backup.
    ///
    /// The age of the newest file decides when the next backup is due, so a restart does not shift the schedule.
    pub(crate) async fn run(self, connector: NodeConnector) {
        let schedule = Arc::new(self);
        if let Some(node) = connector.upgrade() {
            set_due(&node, Duration::ZERO);
        }
        while let Some(node) = connector.upgrade() {
            let clock = node.clock();
            let Some(pause) = Arc::clone(&schedule).step(node).await else { return };
            clock.sleep(pause).await;
        }
    }

    /// Makes one attempt, and reports its result. Returns the time until the next one, or `None` if the server has stopped.
    async fn step(self: Arc<Self>, node: Node) -> Option<Duration> {
        // Until a leader has verified its machines, its backup would lack their record.
        if node.why_not_serving().await.ok()?.is_some() {
            return Some(SERVING_CHECK_INTERVAL);
        }
        let state = Arc::clone(node.host_state());
        let interval = self.interval;
        // Even a listing of the directory can hang, and this task shares its thread with the server.
        let attempt = DiskThread::for_clock(&*node.clock()).run(async move {
            let files = ScheduledFiles::new(&self.dir, node.server());
            let attempt = self.save_if_due(&node, &files).await;
            match attempt {
                Ok(Attempt::Saved(..)) => set_due(&node, self.interval),
                Ok(Attempt::DueIn(rest)) => set_due(&node, rest),
                Err(_) => {}
            }
            let newest = files.newest(node.clock().now().wall);
            node.host_state().backups.lock().last =
                newest.map_or_default(|file| file.time.as_millis() / 1_000);
            attempt
        });
        let pause = match attempt.await {
            Ok(Attempt::Saved(file, facts)) => {
                tracing::info!("saved a backup to {}: {facts}", file.display());
                interval
            }
            Ok(Attempt::DueIn(rest)) => rest,
            // A new leader may begin another epoch just after it has begun to serve.
            Err(BackupError::NotServing) => return Some(SERVING_CHECK_INTERVAL),
            Err(BackupError::Stopped(_)) => return None,
            Err(error) => {
                let pause = RETRY_INTERVAL.min(interval);
                tracing::error!("the scheduled backup has failed: {error}; trying again in {pause:?}");
                state.backups.lock().failures += 1;
                return Some(pause);
            }
        };
        state.backups.lock().failures = 0;
        Some(pause)
    }

    /// Saves a backup if the newest one is old enough.
    async fn save_if_due(&self, node: &Node, files: &ScheduledFiles) -> Result<Attempt, BackupError> {
        // An earlier attempt may have been interrupted at any step, and its remains may fill the disk.
        self.remove_old_files(node, files).await?;
        let now = node.clock().now().wall;
        let rest = files.newest(now).map(|previous| self.interval.saturating_sub(previous.age(now)));
        if let Some(rest) = rest.filter(|rest| !rest.is_zero()) {
            return Ok(Attempt::DueIn(rest));
        }
        let file = files.next(now);
        let facts = node.backup().await?.write_to(file.clone()).await?;
        self.remove_old_files(node, files).await?;
        Ok(Attempt::Saved(file, facts))
    }

    async fn remove_old_files(&self, node: &Node, files: &ScheduledFiles) -> Result<(), BackupError> {
        let now = node.clock().now().wall;
        files.remove_parts();
        files.rotate(self.kept, now);
        // A replica that is replaced has a new id, so nothing else would remove the files of the old one.
        if node.config().peer.has_seeds {
            let retention = self.interval.saturating_mul(self.kept.try_into().unwrap_or(u32::MAX));
            files.remove_of_former_members(&*node.members().await?, retention, now);
        }
        Ok(())
    }
}

/// Publishes when the next backup is due. An attempt that hangs leaves that time in the past, where an alert finds it.
fn set_due(node: &Node, rest: Duration) {
    let now = node.clock().now().wall.as_millis() / 1_000;
    node.host_state().backups.lock().due = now.saturating_add_unsigned(rest.as_secs());
}
