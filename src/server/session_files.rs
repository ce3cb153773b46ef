//! Proves that the process of an earlier session has ended, for [`end_previous_session`](super::ServerBuilder::end_previous_session).
//!
//! While a client runs, it holds a lock on the file `session-<session>`. The file has the session's password, followed by the
//! file's own [identity](LockedFile::identity). A start that gets the lock and finds that identity has the very lock that the client
//! had, so the client is gone. A free lock alone proves nothing: that of a copy is free while the original runs.
//!
//! The file is not synced, because the identity changes with a reboot. Its name must not be that of an unfinished
//! [close](super::closing), which any release finishes even in a copy.

use std::io;
use std::sync::Arc;

use futures::future::join;

use crate::client::ClientDriver;
use crate::platform::{FileLocks, LockedFile, Platform, off_the_runtime};
use crate::storage::fs::FileSystem;
use crate::types::{Password, SessionId};

const PREFIX: &str = "session-";

/// The session files in the directory of one server.
#[derive(Clone)]
pub(super) struct SessionFiles {
    pub(super) files: Arc<dyn FileSystem>,
    pub(super) locks: Arc<dyn FileLocks>,
    pub(super) platform: Arc<dyn Platform>,
}

impl SessionFiles {
    /// Runs `driver`, and holds the file of its session meanwhile. The session never waits for the disk.
    pub(super) async fn drive(self, mut driver: ClientDriver) {
        let Some((session, password)) = driver.run_until_session().await else { return };
        let directory = self.clone();
        let create = move || {
            directory.create(session, &password).inspect_err(|error| {
                tracing::warn!(%session, %error, "cannot write the session file; if this process crashes, its session will stay open \
                                                  until it expires");
            })
        };
        // If the runtime ends, that counts as a crash. The driver is dropped first, so the lease ends before the lock.
        let ((), lock) = join(driver, off_the_runtime(&*self.platform, create)).await;
        // Other tasks may still rely on the last lease. So while the process lives, no start may find the file unlocked.
        let remove = move || {
            if self.files.remove(&name_of(session)).is_err() {
                std::mem::forget(lock);
            }
        };
        drop(off_the_runtime(&*self.platform, remove).await);
    }

    /// Returns the password of `session`, if its file proves that its client is gone. Removes a file that can never prove that.
    pub(super) fn password_if_dead(&self, session: SessionId) -> Option<Password> {
        let name = name_of(session);
        let LockedFile { file, identity } = self.locks.lock(&name).ok()?;
        // One more byte shows whether the file is too long.
        let mut contents = vec![0; size_of::<Password>() + identity.len() + 1];
        let len = file.read_at(0, &mut contents).ok()?;
        contents.truncate(len);
        if let Some((password, stored)) = contents.split_first_chunk()
            && stored == identity.as_bytes()
        {
            return Some(Password::new(*password));
        }
        tracing::info!(%session, "leaving an earlier session to expire, because its session file is a copy, is corrupt, or predates a \
                                  reboot");
        drop(self.files.remove(&name));
        None
    }

    /// Creates the file of `session`. It gets its contents only under the lock.
    pub(super) fn create(&self, session: SessionId, password: &Password) -> io::Result<LockedFile> {
        let name = name_of(session);
        self.files.create_new(&name)?;
        let locked = self.locks.lock(&name)?;
        locked.file.write_at(0, &[password.as_bytes(), locked.identity.as_bytes()].concat())?;
        Ok(locked)
    }
}

/// Returns the session whose file has exactly this name.
pub(super) fn session_of(name: &str) -> Option<SessionId> {
    let session = SessionId::from_u64(u64::from_str_radix(name.strip_prefix(PREFIX)?, 16).ok()?);
    (name == name_of(session)).then_some(session)
}

fn name_of(session: SessionId) -> String {
    format!("{PREFIX}{:016x}", session.as_u64())
}
