//! The directories of a server: their lock, their markers, and how their data is replaced.

mod had_data;
mod next_steps;
mod pid_file;
mod replace;
mod split;

use std::path::Path;
use std::sync::Arc;

use quorate::storage::fs::{FileSystem, OsFileSystem};

use self::split::SplitFileSystem;
use crate::config::Directories;
use crate::error::RunError;

pub(crate) use had_data::write_had_data;
pub(crate) use next_steps::DataSource;
pub(crate) use pid_file::pid_file_contains;
pub use pid_file::{Holder, PidFile, find_holder};
pub(crate) use replace::{
    ensure_no_data, ensure_not_interrupted, finish_interrupted, move_away_removed, move_data_away,
    replace_data, show_progress,
};

/// Opens the directories of a server, and creates them if they are missing.
pub(crate) fn file_system(directories: &Directories) -> Result<Arc<dyn FileSystem>, RunError> {
    let directory = |dir: &Path| {
        OsFileSystem::new(dir).map_err(|source| RunError::DataDirectory { dir: dir.to_owned(), source })
    };
    let Some(log) = &directories.log else {
        return Ok(Arc::new(directory(&directories.snapshots)?));
    };
    let old_control = directories.snapshots.join("control");
    if old_control.exists() {
        let conflict = std::io::Error::other(format!(
            "{} has a transaction log from before dataLogDir was set: stop the server, and move the file `control` and all log-* files \
             to {}",
            directories.snapshots.display(),
            log.display()
        ));
        return Err(RunError::DataDirectory { dir: directories.data.clone(), source: conflict });
    }
    Ok(Arc::new(SplitFileSystem::new(directory(&directories.snapshots)?, directory(log)?)))
}
