use bytes::Bytes;

use crate::client::{Client, NodeData};
use crate::types::{CreateMode, ErrorCode, ExpectedVersion, PathError, ZnodePath};

use super::RecipeError;
use super::line::{Line, local_turn};
use super::place::if_exists;

/// A value that several clients change without losing each other's updates.
///
/// ```
/// # use quorate::client::Client;
/// # use quorate::recipes::{RecipeError, SharedValue};
/// # async fn example(client: Client) -> Result<(), RecipeError> {
/// let motto = SharedValue::new(&client, "/app/motto")?;
/// motto.update(|old| Some([old.unwrap_or_default(), b"!"].concat())).await?;
/// println!("{:?}", motto.get().await?);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct SharedValue {
    pub(super) client: Client,
    pub(super) path: ZnodePath,
}

impl SharedValue {
    /// Creates a handle to the value at `path`. Does not contact the servers. The first update creates the node, and
    /// creates missing parents as containers. If the client's chroot is missing, it logs a warning and waits for it.
    ///
    /// # Errors
    ///
    /// Returns an error if the path is invalid.
    pub fn new(client: &Client, path: impl AsRef<str>) -> Result<Self, PathError> {
        Ok(Self { client: client.clone(), path: ZnodePath::parse(path)? })
    }

    /// Returns the value, which reflects every update completed before this call; `None` if the node does not exist.
    ///
    /// # Errors
    ///
    /// Returns an error if the call fails.
    pub async fn get(&self) -> Result<Option<Bytes>, RecipeError> {
        Ok(self.read().await?.map(|node| node.bytes()))
    }

    /// Replaces the value with the result of `change`. Concurrent updates take turns: if another client is first, calls
    /// `change` again with the newest value. Returns the value that was written.
    ///
    /// If `change` returns `None`, nothing is written, and this returns `None` too.
    ///
    /// # Errors
    ///
    /// Returns an error if a call fails. Unless the session has ended or the call timed out, nothing was written.
    pub async fn update<D: AsRef<[u8]>>(
        &self,
        mut change: impl FnMut(Option<&[u8]>) -> Option<D>,
    ) -> Result<Option<D>, RecipeError> {
        let _turn = local_turn(&self.client, &self.path).await?;
        let mut line = Line::new(&self.client, &self.path)?;
        loop {
            // Reads never go back in time, so only the first must ask the quorum.
            let read = self.client.get(&self.path);
            let (old, is_contended) =
                line.look_during(if line.has_joined() { read } else { read.linearizable() }).await;
            let old = if_exists(old)?;
            let Some(new) = change(old.as_ref().map(|old| old.data.as_deref().unwrap_or_default())) else {
                return Ok(None);
            };
            if is_contended && !line.has_joined() {
                line.join_and_wait().await;
                continue;
            }
            let written = match &old {
                Some(NodeData { stat, .. }) if line.has_joined() => {
                    let version = ExpectedVersion::Exactly(stat.version);
                    let data = new.as_ref();
                    line.leave_with(|| {
                        self.client.multi().set(&self.path, data, version).if_created_at(stat.czxid)
                    })
                    .await
                }
                Some(old) => self.client.compare_and_set(&self.path, &old.stat, &new).await,
                None => {
                    self.client.create_with_containers(&self.path, new.as_ref(), CreateMode::PERSISTENT).await
                }
            };
            match written.map_err(|error| (error.code(), error)) {
                Ok(()) => {
                    line.leave().await;
                    return Ok(Some(new));
                }
                Err((Some(ErrorCode::NoNode), _)) if old.is_none() => self.client.wait_for_chroot().await,
                // Another client has changed the node since it was read. Try again.
                Err((Some(ErrorCode::BadVersion | ErrorCode::NodeExists | ErrorCode::NoNode), _)) => {
                    line.join_and_wait().await
                }
                Err((_, error)) => return Err(error.into()),
            }
        }
    }

    async fn read(&self) -> Result<Option<NodeData>, RecipeError> {
        Ok(if_exists(self.client.get(&self.path).linearizable().await)?)
    }
}
