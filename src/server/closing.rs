//! Closes the sessions of [`Server::coordinate`](super::Server::coordinate), if need be at the next start.
//!
//! The last replica that stops has no quorum for its close. Its shards and locks would stay taken for a session timeout after the
//! next start. So it leaves the file `closing-<session>`, which has the session's password.
//!
//! A client has no lease once its close has begun, so any process may finish that close. No other session is known to be over: its
//! client may still run, in a clone or with another server. The file is only a hint, and is not synced.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, select};

use super::local_options;
use crate::client::{Client, ClientError, SessionState};
use crate::node::Node;
use crate::platform::{Platform, off_the_runtime};
use crate::recipes::{ENDING_PATIENCE, give_up};
use crate::storage::fs::FileSystem;
use crate::types::{Password, SessionId};

const PREFIX: &str = "closing-";

/// How long a close may take while its client is connected.
const CLOSE_LIMIT: Duration = Duration::from_secs(5);

/// How long the file may take.
const WRITE_LIMIT: Duration = Duration::from_millis(500);

/// The closes of one server.
pub(super) struct Closing {
    /// `None` if the host has its own storage.
    pub(super) files: Option<Arc<dyn FileSystem>>,
    pub(super) platform: Arc<dyn Platform>,
}

impl Closing {
    /// Closes the session of `client`, or else leaves that to the next start.
    pub(super) fn close(&self, client: Client) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let was_connected = client.state() == SessionState::Connected;
            tokio::select! {
                biased;
                // A client that has been without a server for long ends its session only for itself.
                _ = client.close() => if was_connected { return },
                () = give_up(&client, ENDING_PATIENCE, CLOSE_LIMIT) => {}
            }
            let session = client.session().filter(|_| client.is_closing());
            let Some(((session, password), files)) = session.zip(self.files.clone()) else { return };
            let write = move || {
                files
                    .create_new(&format!("{PREFIX}{:016x}", session.as_u64()))?
                    .write_at(0, password.as_bytes())
            };
            let late = client.clock().sleep_until(client.clock().now().time + WRITE_LIMIT);
            // Without the file, the session expires.
            select(Box::pin(off_the_runtime(&*self.platform, write)), late).await;
        })
    }

    /// Starts a task for each close that an earlier run has left. The tasks do not keep `node` running.
    pub(super) fn finish_earlier(&self, node: &Node) {
        let Some(files) = &self.files else { return };
        for name in files.list().unwrap_or_default() {
            let Some(session) = name.strip_prefix(PREFIX).and_then(|id| u64::from_str_radix(id, 16).ok())
            else {
                continue;
            };
            let (Ok(password), Ok((client, driver))) =
                (read(&**files, &name), Client::new([node], node.clock(), local_options()))
            else {
                continue;
            };
            tokio::spawn(driver.resume((SessionId::from_u64(session), password)));
            let (files, platform) = (Arc::clone(files), Arc::clone(&self.platform));
            tokio::spawn(async move {
                // A close alone would give up while there is no quorum.
                let close = async {
                    client.connected().await?;
                    client.close().await
                };
                if let Ok(()) | Err(ClientError::SessionExpired | ClientError::OtherHistory) = close.await {
                    drop(off_the_runtime(&*platform, move || files.remove(&name)).await);
                }
            });
        }
    }
}

/// Reads a password. The servers refuse a damaged one like that of an expired session.
fn read(files: &dyn FileSystem, name: &str) -> io::Result<Password> {
    let mut password = [0; 16];
    files.open(name)?.read_at(0, &mut password)?;
    Ok(Password::new(password))
}
