use crate::client::Client;
use crate::types::{CreateMode, ErrorCode, PathError, ZnodePath};

use super::RecipeError;
use super::place::{if_exists, wait_until_deleted};

/// A barrier that holds back all clients that wait at it, until a client removes it.
///
/// The barrier is the node itself, as in Curator's `DistributedBarrier` and kazoo's `Barrier`.
///
/// ```
/// # use quorate::client::Client;
/// # use quorate::recipes::{Barrier, RecipeError};
/// # async fn example(client: Client) -> Result<(), RecipeError> {
/// let barrier = Barrier::new(&client, "/app/migration")?;
/// barrier.create().await?;
/// // Other clients call `barrier.wait().await?` before they use the tables.
/// barrier.remove().await
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Barrier {
    client: Client,
    path: ZnodePath,
}

impl Barrier {
    /// Creates a handle to the barrier at `path`. Does not contact the servers.
    ///
    /// # Errors
    ///
    /// Returns an error if the path is invalid.
    pub fn new(client: &Client, path: impl AsRef<str>) -> Result<Self, PathError> {
        Ok(Self { client: client.clone(), path: ZnodePath::parse(path)? })
    }

    /// Creates the barrier if it does not exist. It stays until a client removes it, even after this session has ended.
    /// Missing parents are created as containers.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends, or if the servers refuse a request.
    pub async fn create(&self) -> Result<(), RecipeError> {
        let Self { client, path } = self;
        loop {
            match client.create_with_containers(path, &[], CreateMode::PERSISTENT).await {
                Err(error) if error.is(ErrorCode::NodeExists) => {}
                outcome => return Ok(outcome?),
            }
            // A node without data may be the parent of another recipe, which becomes persistent only when it gets data.
            let node = match client.get(path).await {
                Ok(node) if node.data.is_none() => node,
                Err(error) if error.is(ErrorCode::NoNode) => continue,
                Err(error) if !error.is(ErrorCode::NoAuth) => return Err(error.into()),
                _ => return Ok(()),
            };
            match client.compare_and_set(path, &node.stat, []).await {
                Err(error) if error.is(ErrorCode::NoNode) || error.is(ErrorCode::BadVersion) => {}
                outcome => return Ok(outcome?),
            }
        }
    }

    /// Removes the barrier if it exists. All clients that wait at it continue.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends, or if the servers refuse a request.
    pub async fn remove(&self) -> Result<(), RecipeError> {
        if_exists(self.client.delete(&self.path).await)?;
        Ok(())
    }

    /// Waits until the barrier does not exist. If any client created the barrier before this call, the call is
    /// guaranteed to see it. So each call asks the servers again: keep the future across the turns of a `select!` loop.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends, or if the servers refuse a request.
    pub async fn wait(&self) -> Result<(), RecipeError> {
        self.client.sync().await?;
        Ok(wait_until_deleted(&self.client, &self.path).await?)
    }
}
