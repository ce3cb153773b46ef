//! Decides whether a new backup makes an older one dispensable.
//!
//! A higher zxid does not show that, because an ensemble that has lost its data soon has one too. The new history must contain the last
//! entry of the old one.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::lineage::LineageReader;
use super::record::{self, RecordReader};
use super::{BackupError, BackupFacts, disk, timestamp};

use crate::types::Lineage;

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

    /// Returns whether `old` is an intact backup, and this one has all its history.
    pub(super) fn supersedes_file(&self, old: &Path) -> bool {
        let of_ensemble = record::open(old).ok().filter(|old| old.facts().ensemble == self.facts.ensemble);
        of_ensemble
            .and_then(|old| Self::read(old).ok()?.lineage.last())
            .is_some_and(|last| self.lineage.contains(last))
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

/// Gives the backup `old` a name that ends in `.before-TIME`, unless the backup `new` has all its history. Returns that name.
/// Fails if `new` is not intact, or `old` cannot be renamed.
#[cfg(feature = "tokio-no-provider")]
pub(super) fn keep_unless_superseded(old: &Path, new: &Path) -> Result<Option<PathBuf>, BackupError> {
    Contents::read(record::open(new)?)?.set_aside(old)
}

fn rename_with_time(file: &Path) -> io::Result<PathBuf> {
    let (dir, name) = disk::split(file)?;
    let dir = disk::directory(dir)?;
    let usual = format!("{name}.before-{}", timestamp::compact(disk::clock()?.now().wall));
    let (taken, mut kept, mut count) = (dir.list()?, usual.clone(), 1);
    while taken.contains(&kept) {
        count += 1;
        kept = format!("{usual}-{count}");
    }
    dir.rename(name, &kept)?;
    Ok(file.with_file_name(kept))
}
