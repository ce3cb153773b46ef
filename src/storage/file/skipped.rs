//! The file that lists the transactions that the machines do not get: one frame of [`codec`].

use std::io;

use super::control::CONTROL;
use super::{io_error, lock_directory};
use crate::codec;
use crate::storage::StorageError;
use crate::storage::fs::FileSystem;
use crate::types::Zxid;

const SKIPPED: &str = "skipped";
const NEW_SKIPPED: &str = "skipped.new";

/// Marks a transaction on which a machine [panics](crate::machine::MachineError::Panicked), in the directory of a stopped server.
/// From its next start on, the server keeps that transaction from its machines. Do this for every server of the ensemble.
/// Returns all transactions that the server skips.
///
/// A skipped command is answered with [`CommandSkipped`](crate::ErrorCode::CommandSkipped). A session whose end is skipped still
/// ends. Nothing checks that the machine panics on this transaction. To correct a wrong zxid, remove the file `skipped` before the
/// server starts. If all servers skip a command that was executed, its effect is lost.
///
/// # Errors
///
/// Returns an error if the directory is not that of a server, if the server runs, or if the file cannot be written.
pub fn skip_transaction(dir: &dyn FileSystem, zxid: Zxid) -> Result<Vec<Zxid>, StorageError> {
    dir.open(CONTROL)
        .map_err(|_| StorageError::NotFound(format!("a server's data in {}", dir.display(""))))?;
    let _lock = lock_directory(dir)?;
    let mut skipped = load(dir)?;
    skipped.retain(|other| *other != zxid);
    skipped.push(zxid);
    let save = || {
        let _usually_missing = dir.remove(NEW_SKIPPED);
        let file = dir.create_new(NEW_SKIPPED)?;
        file.write_at(0, &codec::encode_frame(&skipped).map_err(io::Error::other)?)?;
        file.sync_data()?;
        dir.rename(NEW_SKIPPED, SKIPPED)?;
        dir.sync_dir()
    };
    save().map_err(io_error(|| format!("writing {}", dir.display(SKIPPED))))?;
    Ok(skipped)
}

pub(super) fn load(dir: &dyn FileSystem) -> Result<Vec<Zxid>, StorageError> {
    let read = || {
        let file = match dir.open(SKIPPED) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            file => file?,
        };
        let mut bytes = vec![0; file.len()?.min(codec::MAX_BODY_LEN as u64) as usize];
        file.read_at(0, &mut bytes)?;
        codec::decode_frame(&bytes).map_err(io::Error::other)
    };
    read().map_err(io_error(|| format!("reading {}", dir.display(SKIPPED))))
}
