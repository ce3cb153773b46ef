//! The backups that a running server saves by itself.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU32, Ordering};
use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use quorate::Node;
use quorate::backup::{BackupError, keep_unless_superseded};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::config::BackupSettings;
use crate::console::describe_backup;

/// The delay before a failed backup is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// The format of the time in the name of a backup.
const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

/// How the scheduled backups of a server fare.
#[derive(Debug, Default)]
pub(crate) struct ScheduleState {
    /// The time of the newest backup in seconds since 1970, or 0.
    pub(crate) last: AtomicI64,
    /// How many attempts have failed since the last one that succeeded.
    pub(crate) failures: AtomicU32,
}

/// Saves backups on a schedule, and removes old ones. Returns when the server has stopped.
///
/// The age of the newest file decides when the next backup is due, so a restart does not shift the schedule.
pub(crate) async fn run_schedule(node: Node, settings: BackupSettings, state: Arc<ScheduleState>) {
    let files = BackupFiles::new(&settings.dir, node.server().number());
    while node.until(|status| status.serving).await.is_ok() {
        let pause = match save_if_due(&node, &settings, &files).await {
            Ok(pause) => {
                state.failures.store(0, Ordering::Relaxed);
                pause
            }
            // A new leader may begin another epoch just after it has begun to serve.
            Err(BackupError::NotServing) => Duration::from_secs(1),
            Err(error) => {
                state.failures.fetch_add(1, Ordering::Relaxed);
                let minutes = RETRY_INTERVAL.as_secs() / 60;
                tracing::error!(
                    "the scheduled backup has failed: {error}; trying again in {minutes} minutes"
                );
                RETRY_INTERVAL
            }
        };
        let newest = files.list("backup", Timestamp::now()).pop();
        state.last.store(newest.map_or(0, |(time, _)| time.as_second()), Ordering::Relaxed);
        sleep(pause).await;
    }
}

/// Saves a backup if the newest one is old enough. Returns how long to wait until the next one.
async fn save_if_due(
    node: &Node,
    settings: &BackupSettings,
    files: &BackupFiles,
) -> Result<Duration, BackupError> {
    let now = Timestamp::now();
    let age = files.age_of_newest(now);
    if let Some(rest) = age.and_then(|age| settings.interval.checked_sub(age)).filter(|rest| !rest.is_zero())
    {
        return Ok(rest);
    }
    let (file, previous) = (files.next(now), files.list("backup", now).pop());
    let facts = node.backup().await?.save(&file).await?;
    tracing::info!("saved a backup to {}: {}", file.display(), describe_backup(&facts));
    // After a loss of data, the last backup before it must not be rotated out.
    if let Some((_, previous)) = previous {
        let kept = spawn_blocking(move || keep_unless_superseded(&previous, &file)).await;
        // Without a result, the process is exiting.
        let Ok(kept) = kept else { return Ok(settings.interval) };
        kept?;
    }
    files.remove_all_but(settings.kept, now);
    Ok(settings.interval)
}

/// The backups of one server in a directory. Other servers may use the same directory.
struct BackupFiles {
    dir: PathBuf,
    prefix: String,
}

impl BackupFiles {
    fn new(dir: &Path, server: u64) -> Self {
        Self { dir: dir.to_owned(), prefix: format!("quorate-{server}-") }
    }

    /// Returns the path of a backup that is made now.
    fn next(&self, now: Timestamp) -> PathBuf {
        self.dir.join(format!("{}{}.backup", self.prefix, now.strftime(TIME_FORMAT)))
    }

    /// Returns the files with this extension and the times in their names, oldest first. The list is empty if the
    /// directory cannot be read.
    ///
    /// Leaves out files whose names do not have the format of this server's scheduled backups. Also leaves out those
    /// with a time after `now`, which were saved while the clock was wrong: they would count as the newest backups
    /// until that time.
    fn list(&self, extension: &str, now: Timestamp) -> Vec<(Timestamp, PathBuf)> {
        let with_time = |path: PathBuf| {
            let (time, _) = path.file_name()?.to_str()?.strip_prefix(&self.prefix)?.split_once(".backup")?;
            let time = Offset::UTC.to_timestamp(DateTime::strptime(TIME_FORMAT, time).ok()?).ok()?;
            (time <= now && path.extension()? == extension).then_some((time, path))
        };
        let files = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let mut files: Vec<_> = files.filter_map(|file| with_time(file.path())).collect();
        files.sort_unstable();
        files
    }

    /// Returns the age of the newest backup, or `None` if no backup exists.
    fn age_of_newest(&self, now: Timestamp) -> Option<Duration> {
        let (time, _) = self.list("backup", now).pop()?;
        Some(now.duration_since(time).unsigned_abs())
    }

    /// Removes all but the newest `kept` backups, and the partial files of interrupted backups.
    fn remove_all_but(&self, kept: usize, now: Timestamp) {
        let mut obsolete = self.list("backup", now);
        obsolete.truncate(obsolete.len().saturating_sub(kept));
        obsolete.extend(self.list("part", now));
        for (_, file) in obsolete {
            if let Err(error) = fs::remove_file(&file) {
                tracing::warn!("the old backup {} could not be removed: {error}", file.display());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(number: i64) -> Timestamp {
        Timestamp::from_second(number * 86_400).unwrap()
    }

    fn remaining(files: &BackupFiles) -> Vec<PathBuf> {
        let mut left: Vec<_> = fs::read_dir(&files.dir).unwrap().map(|file| file.unwrap().path()).collect();
        left.sort_unstable();
        left
    }

    #[test]
    fn only_the_newest_backups_of_this_server_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let files = BackupFiles::new(dir.path(), 1);
        assert_eq!(files.age_of_newest(day(9)), None);
        let at = |number| files.next(day(number));
        let other = BackupFiles::new(&files.dir, 11).next(day(0));
        let part = at(8).with_extension("backup.0123456789abcdef.part");
        let notes = files.dir.join("quorate-1-notes.txt");
        for file in [at(3), at(1), at(2), other.clone(), part, notes.clone()] {
            fs::write(file, "").unwrap();
        }
        files.remove_all_but(2, day(9));
        assert_eq!(remaining(&files), [at(2), at(3), notes, other]);
    }

    #[test]
    fn files_with_other_names_or_future_times_neither_delay_nor_displace_backups() {
        let dir = tempfile::tempdir().unwrap();
        let files = BackupFiles::new(dir.path(), 1);
        let named = |name| files.dir.join(format!("quorate-1-{name}.backup"));
        let all = [named("1969"), files.next(day(1)), files.next(day(365)), named("before-upgrade")];
        for file in &all {
            fs::write(file, "").unwrap();
        }
        assert_eq!(files.age_of_newest(day(2)), Some(Duration::from_secs(86_400)));
        files.remove_all_but(1, day(2));
        assert_eq!(remaining(&files), all);
    }
}
