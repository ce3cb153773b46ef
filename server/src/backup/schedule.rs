use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use jiff::Timestamp;
use quorate::Node;
use quorate::backup::BackupError;
use tokio::time::sleep;

use super::describe;
use crate::config::BackupSettings;

/// The delay before a failed backup is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// Saves backups on a schedule, and removes old ones. Returns when the server has stopped.
///
/// The age of the newest file decides when the next backup is due, so a restart does not shift the schedule.
pub(crate) async fn run_schedule(node: Node, settings: BackupSettings) {
    let files = BackupFiles::new(&settings.dir, node.server().number());
    while node.until(|status| status.serving).await.is_ok() {
        let pause = match save_if_due(&node, &settings, &files).await {
            Ok(pause) => pause,
            Err(error) => {
                let minutes = RETRY_INTERVAL.as_secs() / 60;
                tracing::error!(
                    "the scheduled backup has failed: {error}; trying again in {minutes} minutes"
                );
                RETRY_INTERVAL
            }
        };
        sleep(pause).await;
    }
}

/// Saves a backup if the newest one is old enough. Returns how long to wait until the next one.
async fn save_if_due(
    node: &Node,
    settings: &BackupSettings,
    files: &BackupFiles,
) -> Result<Duration, BackupError> {
    let age = files.age_of_newest();
    if let Some(rest) = age.and_then(|age| settings.interval.checked_sub(age)).filter(|rest| !rest.is_zero())
    {
        return Ok(rest);
    }
    let file = files.next(Timestamp::now());
    let facts = node.backup().await?.save(&file).await?;
    tracing::info!("saved a backup to {}: {}", file.display(), describe(&facts));
    files.remove_all_but(settings.kept);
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

    /// Returns the path of a backup that is made now. The file names sort chronologically.
    fn next(&self, now: Timestamp) -> PathBuf {
        self.dir.join(format!("{}{}.backup", self.prefix, now.strftime("%Y%m%dT%H%M%SZ")))
    }

    /// Returns the complete backups, oldest first. The list is empty if the directory cannot be read.
    fn all(&self) -> Vec<PathBuf> {
        let mut files = self.with_extension("backup");
        files.sort_unstable();
        files
    }

    fn with_extension(&self, extension: &str) -> Vec<PathBuf> {
        let files = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let own = files.filter(|file| file.file_name().to_string_lossy().starts_with(&self.prefix));
        own.map(|file| file.path())
            .filter(|path| path.extension().is_some_and(|own| own == extension))
            .collect()
    }

    /// Returns the age of the newest backup, or `None` if no backup exists.
    fn age_of_newest(&self) -> Option<Duration> {
        let written = fs::metadata(self.all().last()?).and_then(|file| file.modified()).ok()?;
        // `written` is in the future if the clock was set back. The age is then zero.
        Some(written.elapsed().unwrap_or_default())
    }

    /// Removes all but the newest `kept` backups, and the partial files of interrupted backups.
    fn remove_all_but(&self, kept: usize) {
        let mut obsolete = self.all();
        obsolete.truncate(obsolete.len().saturating_sub(kept));
        obsolete.extend(self.with_extension("part"));
        for file in obsolete {
            if let Err(error) = fs::remove_file(&file) {
                tracing::warn!("the old backup {} could not be removed: {error}", file.display());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_backups_of_this_server_are_kept() {
        let dir = std::env::temp_dir().join(format!("quorate-schedule-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let files = BackupFiles::new(&dir, 1);
        assert_eq!(files.age_of_newest(), None);
        let at = |day: i64| files.next(Timestamp::from_second(day * 86_400).unwrap());
        let other = BackupFiles::new(&dir, 11).next(Timestamp::UNIX_EPOCH);
        let part = at(9).with_extension("backup.part");
        let notes = dir.join("quorate-1-notes.txt");
        for file in [at(3), at(1), at(2), other.clone(), part, notes.clone()] {
            fs::write(file, "").unwrap();
        }
        files.remove_all_but(2);
        assert_eq!(files.all(), [at(2), at(3)]);
        assert!(files.age_of_newest().is_some());
        let mut left: Vec<_> = fs::read_dir(&dir).unwrap().map(|file| file.unwrap().path()).collect();
        left.sort_unstable();
        assert_eq!(left, [at(2), at(3), notes, other]);
        fs::remove_dir_all(dir).unwrap();
    }
}
