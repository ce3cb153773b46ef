//! The files of scheduled backups. Their names have the form `quorate-SERVER-TIME.backup`.

use std::cell::LazyCell;
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::superseding::Contents;
use super::{BackupError, disk, record, timestamp};

use crate::peer::Ensemble;
use crate::types::{ServerId, WallTime};

/// The backups of one server in a directory. Other servers may use the same directory.
pub(super) struct ScheduledFiles {
    dir: PathBuf,
    server: ServerId,
}

/// A file with the name of a scheduled backup.
pub(super) struct ScheduledFile {
    pub(super) time: WallTime,
    pub(super) path: PathBuf,
    server: ServerId,
}

impl ScheduledFile {
    pub(super) fn age(&self, now: WallTime) -> Duration {
        Duration::from_millis(now.as_millis().abs_diff(self.time.as_millis()))
    }

    fn remove(&self) {
        // Several servers may remove the file of a former member.
        if let Err(error) = disk::split(&self.path).and_then(|(dir, name)| disk::directory(dir)?.remove(name))
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!("the old backup {} could not be removed: {error}", self.path.display());
        }
    }
}

impl ScheduledFiles {
    pub(super) fn new(dir: &Path, server: ServerId) -> Self {
        Self { dir: dir.to_owned(), server }
    }

    /// Returns the path of a backup that is made now.
    pub(super) fn next(&self, now: WallTime) -> PathBuf {
        self.dir.join(format!("quorate-{}-{}.backup", self.server.number(), timestamp::compact(now)))
    }

    pub(super) fn newest(&self, now: WallTime) -> Option<ScheduledFile> {
        self.own("backup", now).pop()
    }

    /// Removes the partial files of this server's interrupted backups.
    pub(super) fn remove_parts(&self) {
        // A wrong clock may have named them.
        for part in self.own("part", WallTime::from_millis(i64::MAX)) {
            part.remove();
        }
    }

    /// Leaves this server's newest `kept` backups. Removes each older one if the next intact backup has all its history, and otherwise
    /// sets it aside, because it may be the last one before a loss of data. Can be interrupted and repeated.
    pub(super) fn rotate(&self, kept: usize, now: WallTime) {
        let mut backups = VecDeque::from(self.own("backup", now));
        while backups.len() > kept
            && let Some(old) = backups.pop_front()
        {
            if let Err(error) = self.retire(&old, &backups) {
                tracing::warn!("the old backup {} could not be removed: {error}", old.path.display());
            }
        }
    }

    fn retire(&self, old: &ScheduledFile, later: &VecDeque<ScheduledFile>) -> Result<(), BackupError> {
        // An interrupted attempt may have left the successor's name volatile.
        disk::directory(&self.dir)
            .and_then(|dir| disk::sync(&*dir))
            .map_err(BackupError::io(|| format!("syncing {}", self.dir.display())))?;
        let mut failure = None;
        for successor in later {
            match record::open(&successor.path).and_then(Contents::read) {
                Ok(successor) => {
                    if successor.set_aside(&old.path)?.is_none() {
                        old.remove();
                    }
                    return Ok(());
                }
                Err(error) => failure = Some(error),
            }
        }
        failure.map_or(Ok(()), Err)
    }

    /// Removes the files of servers that are not among the `members`, if they are older than `retention`. Keeps each backup that this
    /// server's newest one does not supersede, because it may belong to another ensemble, or precede a loss of data.
    pub(super) fn remove_of_former_members(&self, members: &Ensemble, retention: Duration, now: WallTime) {
        let expired = |extension| {
            let is_former = |server| server != self.server && members.member(server).is_none();
            self.list(extension, now)
                .into_iter()
                .filter(move |file| is_former(file.server) && file.age(now) > retention)
        };
        for part in expired("part") {
            part.remove();
        }
        let newest = LazyCell::new(|| {
            disk::sync(&*disk::directory(&self.dir).ok()?).ok()?;
            record::open(&self.newest(now)?.path).and_then(Contents::read).ok()
        });
        for old in expired("backup") {
            if newest.as_ref().is_some_and(|new| new.supersedes_file(&old.path)) {
                old.remove();
            }
        }
    }

    fn own(&self, extension: &str, now: WallTime) -> Vec<ScheduledFile> {
        self.list(extension, now).into_iter().filter(|file| file.server == self.server).collect()
    }

    /// Returns the files of all servers with this extension, oldest first. The list is empty if the directory cannot be read.
    ///
    /// Leaves out files whose names do not have the format of scheduled backups. Also leaves out those with a time after `now`, which
    /// were saved while the clock was wrong: they would count as the newest backups until that time.
    fn list(&self, extension: &str, now: WallTime) -> Vec<ScheduledFile> {
        let parse = |name: &String| {
            let (server, time) = name.strip_prefix("quorate-")?.split_once(".backup")?.0.split_once('-')?;
            let number = server.parse().ok().filter(|number: &u64| number.to_string() == server)?;
            let time = timestamp::parse_compact(time)?;
            let path = self.dir.join(name);
            (time <= now && path.extension()? == extension).then(|| ScheduledFile {
                time,
                path,
                server: ServerId::new(number),
            })
        };
        let names = disk::directory(&self.dir).and_then(|dir| dir.list()).unwrap_or_default();
        let mut files: Vec<_> = names.iter().filter_map(parse).collect();
        files.sort_by_key(|file| file.time);
        files
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::BackupFacts;
    use super::super::record::Record;
    use super::*;
    use crate::node::StatePart;
    use crate::types::{ClusterId, EnsembleId, Epoch, LeadershipId, LogEntry, Zxid};

    fn day(number: i64) -> WallTime {
        WallTime::from_millis(number * 86_400_000)
    }

    /// Writes a backup with this many entries of one leadership.
    fn write_backup(file: &Path, leadership: u64, count: u32) {
        let zxid = |counter: u32| Zxid::new(Epoch::new(counter.min(1)), counter);
        let leadership = LeadershipId::new(leadership);
        let entry = |counter| LogEntry { zxid: zxid(counter), leadership, payload: "x".into() };
        let facts = BackupFacts {
            cluster: ClusterId::new(1),
            ensemble: EnsembleId::new(1),
            epoch: Epoch::new(1),
            zxid: zxid(count),
            started: day(0),
            znodes: 1,
            sessions: 0,
            feature_level: 1,
            version: String::new(),
        };
        let entries = (1..=count).map(|counter| Record::Part(StatePart::Entries(vec![entry(counter)])));
        let mut bytes = record::magic();
        for record in [Record::Facts(facts)].into_iter().chain(entries).chain([Record::End]) {
            bytes.extend(record::encode(&record).unwrap());
        }
        fs::write(file, bytes).unwrap();
    }

    fn remaining(files: &ScheduledFiles) -> Vec<PathBuf> {
        let mut left: Vec<_> = fs::read_dir(&files.dir).unwrap().map(|file| file.unwrap().path()).collect();
        left.sort_unstable();
        left
    }

    #[test]
    fn only_the_newest_backups_of_this_server_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let files = ScheduledFiles::new(dir.path(), ServerId::new(1));
        assert!(files.newest(day(9)).is_none());
        let at = |number| files.next(day(number));
        let other = ScheduledFiles::new(&files.dir, ServerId::new(11)).next(day(0));
        let part = at(8).with_extension("backup.0123456789abcdef.part");
        let notes = files.dir.join("quorate-1-notes.txt");
        for file in [at(3), at(1), at(2), other.clone(), part, notes.clone()] {
            write_backup(&file, 7, 1);
        }
        files.remove_parts();
        files.rotate(2, day(9));
        assert_eq!(remaining(&files), [at(2), at(3), notes, other]);
    }

    #[test]
    fn backup_is_removed_only_if_it_is_empty_or_the_next_intact_one_has_its_history() {
        let dir = tempfile::tempdir().unwrap();
        let files = ScheduledFiles::new(dir.path(), ServerId::new(1));
        // The ensemble loses its data after the fourth backup.
        for (number, (leadership, count)) in (1..).zip([(0, 0), (7, 1), (7, 2), (7, 3), (8, 5), (8, 6)]) {
            write_backup(&files.next(day(number)), leadership, count);
        }
        fs::write(files.next(day(3)), "corrupt").unwrap();
        files.rotate(1, day(9));
        let name = |file: &PathBuf| file.to_str().unwrap().split(".before-").next().unwrap().to_owned();
        let left: Vec<_> = remaining(&files).iter().map(name).collect();
        assert_eq!(left, [3, 4, 6].map(|number| name(&files.next(day(number)))));
        assert_eq!(files.own("backup", day(9)).len(), 1, "the others are set aside");
    }

    #[test]
    fn files_with_other_names_or_future_times_neither_delay_nor_displace_backups() {
        let dir = tempfile::tempdir().unwrap();
        let files = ScheduledFiles::new(dir.path(), ServerId::new(1));
        let named = |name| files.dir.join(format!("quorate-1-{name}.backup"));
        let all = [named("1969"), named("19700102T000000Z"), files.next(day(365)), named("before-upgrade")];
        for file in &all {
            fs::write(file, "").unwrap();
        }
        assert_eq!(files.newest(day(2)).unwrap().age(day(2)), Duration::from_secs(86_400));
        files.rotate(1, day(2));
        assert_eq!(remaining(&files), all);
    }
}
