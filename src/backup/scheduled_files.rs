//! The files of scheduled backups. Their names have the form `quorate-SERVER-TIME.backup`.

use std::cell::LazyCell;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::superseding::Contents;
use super::{disk, record, timestamp};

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

    /// Removes all but the newest `kept` backups, and the partial files of interrupted backups.
    pub(super) fn remove_all_but(&self, kept: usize, now: WallTime) {
        let mut obsolete = self.own("backup", now);
        obsolete.truncate(obsolete.len().saturating_sub(kept));
        obsolete.iter().chain(&self.own("part", now)).for_each(ScheduledFile::remove);
    }

    /// Removes the files of servers that are not among the `members`, if they are older than `retention`. Keeps each backup that the
    /// backup `newest` does not supersede, because it may belong to another ensemble, or precede a loss of data.
    pub(super) fn remove_of_former_members(
        &self,
        members: &Ensemble,
        retention: Duration,
        newest: &Path,
        now: WallTime,
    ) {
        let expired = |extension| {
            let is_former = |server| server != self.server && members.member(server).is_none();
            self.list(extension, now)
                .into_iter()
                .filter(move |file| is_former(file.server) && file.age(now) > retention)
        };
        expired("part").for_each(|file| file.remove());
        let newest = LazyCell::new(|| record::open(newest).and_then(Contents::read));
        expired("backup")
            .filter(|old| newest.as_ref().is_ok_and(|new| new.supersedes_file(&old.path)))
            .for_each(|old| old.remove());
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
            let (time, path) = (timestamp::parse_compact(time)?, self.dir.join(name));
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

    use super::*;

    fn day(number: i64) -> WallTime {
        WallTime::from_millis(number * 86_400_000)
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
            fs::write(file, "").unwrap();
        }
        files.remove_all_but(2, day(9));
        assert_eq!(remaining(&files), [at(2), at(3), notes, other]);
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
        files.remove_all_but(1, day(2));
        assert_eq!(remaining(&files), all);
    }
}
