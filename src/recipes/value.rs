use bytes::Bytes;

use crate::client::{Client, NodeData};
use crate::types::{CreateMode, ErrorCode, PathError, ZnodePath};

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
    client: Client,
    path: ZnodePath,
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
            let (old, is_contended) = line.look_during(self.read()).await;
            let old = old?;
            let Some(new) = change(old.as_ref().map(|old| old.data.as_deref().unwrap_or_default())) else {
                return Ok(None);
            };
            if is_contended && !line.has_joined() {
                line.join_and_wait().await;
                continue;
            }
            let written = match &old {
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

/// A number that several clients change. Each addition is applied exactly once, even if the connection breaks.
///
/// The number is stored as text. It is compatible with kazoo's `Counter` at the same path.
///
/// ```
/// # use quorate::client::Client;
/// # use quorate::recipes::{Counter, RecipeError};
/// # async fn example(client: Client) -> Result<(), RecipeError> {
/// let invoice = Counter::new(&client, "/app/invoices")?.add(1).await?;
/// println!("invoice {invoice}");
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[doc(alias("DistributedAtomicLong"))]
pub struct Counter(SharedValue);

impl Counter {
    /// Creates a handle to the counter at `path`. Does not contact the servers. A counter whose node does not exist is 0.
    ///
    /// # Errors
    ///
    /// Returns an error if the path is invalid.
    pub fn new(client: &Client, path: impl AsRef<str>) -> Result<Self, PathError> {
        SharedValue::new(client, path).map(Self)
    }

    /// Returns the value, which reflects every addition completed before this call.
    ///
    /// # Errors
    ///
    /// Returns an error if the call fails, or if the node contains no number.
    pub async fn get(&self) -> Result<i64, RecipeError> {
        self.decode(self.0.get().await?.as_deref())
    }

    /// Adds `amount`, which may be negative. Returns the new value.
    ///
    /// Do not retry after a timeout, because the first attempt may still add its amount. Keep waiting for it instead.
    ///
    /// # Errors
    ///
    /// Returns an error if a call fails, the node contains no number, or the sum does not fit into `i64`. Unless the
    /// session has ended or the call timed out, nothing was added.
    pub async fn add(&self, amount: i64) -> Result<i64, RecipeError> {
        let mut sum = Ok(0);
        let add = |data: Option<&[u8]>| {
            let added = self.decode(data).map(|number| number.checked_add(amount));
            sum = added.and_then(|sum| sum.ok_or_else(|| RecipeError::Overflow(self.0.path.clone())));
            sum.as_ref().ok().map(i64::to_string)
        };
        self.0.update(add).await?;
        sum
    }

    fn decode(&self, data: Option<&[u8]>) -> Result<i64, RecipeError> {
        let Some(data) = data.filter(|data| !data.is_empty()) else { return Ok(0) };
        let text = String::from_utf8_lossy(data);
        text.parse().map_err(|error| RecipeError::undecodable(&self.0.path, format!("`{text}`: {error}")))
    }
}
