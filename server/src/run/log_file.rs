//! The log of a server in the background, which is its standard output and standard error.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::sleep;

/// The size at which the file is rotated, in bytes, and how many old files are kept.
const MAX_LEN: u64 = 64 << 20;
const KEPT: u32 = 4;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn path(data_dir: &Path) -> PathBuf {
    std::env::var_os("ZOO_LOG_DIR").map_or_else(|| data_dir.to_owned(), PathBuf::from).join("quorate.log")
}

pub(crate) fn open(log: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).open(log)
}

/// Starts a new file whenever the log is large, or another program has moved it away.
pub(super) async fn keep_short(log: PathBuf) {
    loop {
        if !fs::metadata(&log).is_ok_and(|file| file.len() < MAX_LEN)
            && let Err(error) = rotate(&log)
        {
            tracing::warn!("{} cannot be rotated: {error}", log.display());
            sleep(60 * CHECK_INTERVAL).await;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

fn rotate(log: &Path) -> io::Result<()> {
    let name = |age| if age == 0 { log.to_owned() } else { log.with_extension(format!("log.{age}")) };
    for age in (0..KEPT).rev().filter(|age| log.exists() && name(*age).exists()) {
        fs::rename(name(age), name(age + 1))?;
    }
    let new = open(log)?;
    rustix::stdio::dup2_stdout(&new)?;
    Ok(rustix::stdio::dup2_stderr(&new)?)
}
