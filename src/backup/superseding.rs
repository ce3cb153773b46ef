//! Decides whether a new backup makes an older one dispensable.
//!
//! A higher zxid does not show that, because an ensemble that has lost its data soon has one too. The new history must contain the last
//! entry of the old one.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::lineage::LineageReader;
use super::record::{self, RecordReader};
use super::{BackupError, BackupFacts, disk, timestamp};

use crate::types::{Lineage, Zxid};

/// What a whole, intact backup contains.
pub(super) struct Contents {
    pub(super) facts: BackupFacts,
    lineage: Lineage,
}

impl Contents {
    pub(super) fn read(mut records: RecordReader<impl Read>) -> Result<Self, BackupError> {
        let mut history = LineageReader::default();
        while let Some(part) = records.next()? {
            history.add(&part);
        }
        Ok(Self { facts: records.facts().clone(), lineage: history.lineage().clone() })
    }

    /// Returns whether `old` is a backup without any history, or an intact one whose whole history this one has.
    pub(super) fn supersedes_file(&self, old: &Path) -> bool {
        let Ok(old) = record::open(old) else { return false };
        if old.facts().zxid == Zxid::ZERO {
            return true;
        }
        old.facts().ensemble == self.facts.ensemble
            && Self::read(old)
                .is_ok_and(|old| old.lineage.last().is_some_and(|last| self.lineage.contains(last)))
    }

    /// Renames the file `old` to `old.before-TIME`, unless it is missing, empty or superseded by this backup. Returns the new name.
    pub(super) fn set_aside(&self, old: &Path) -> Result<Option<PathBuf>, BackupError> {
        let to_error = BackupError::io(|| format!("keeping {}", old.display()));
        let is_empty = disk::read(old).and_then(|mut file| file.read(&mut [0])).map(|found| found == 0);
        if is_empty.unwrap_or_else(|error| error.kind() == io::ErrorKind::NotFound)
            || self.supersedes_file(old)
        {
            return Ok(None);
        }
        let kept = rename_with_time(old).map_err(to_error)?;
        tracing::warn!(
            "the previous backup may have data that the new one lacks, so it was kept as {}. Unless you have restored or reset the \
             ensemble on purpose, check whether it has lost data",
            kept.display()
        );
        Ok(Some(kept))
    }
}

fn rename_with_time(file: &Path) -> io::Result<PathBuf> {
    let (dir, name) = disk::split(file)?;
    let dir = disk::directory(dir)?;
    let usual = format!("{name}.before-{}", timestamp::compact(disk::clock()?.now().wall));
    let taken = dir.list()?;
    let mut kept = usual.clone();
    let mut count = 1;
    while taken.contains(&kept) {
        count += 1;
        kept = format!("{usual}-{count}");
    }
    dir.rename(name, &kept)?;
    // Another file may take the old name next.
    disk::sync(&*dir)?;
    Ok(file.with_file_name(kept))
}
