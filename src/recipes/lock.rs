use std::time::Duration;

use crate::client::Client;
use crate::types::{PathError, ZnodePath};

use super::place::{LOCK, NameMarkers, Place, within};
use super::{Guard, RecipeError};

/// A lock that one client holds at a time, in the order of arrival.
///
/// The lock is not re-entrant: a client that holds it and acquires it again waits for itself.
///
/// It can be shared with processes that use Curator's `InterProcessMutex` at the same path, or kazoo's `Lock` with
/// `extra_lock_patterns=["-lock-"]`. But do not use Curator and kazoo at the same path: Curator's lock ignores holders
/// that use kazoo.
///
/// ```
/// # use quorate::client::Client;
/// # use quorate::recipes::{Lock, RecipeError};
/// # async fn example(client: Client) -> Result<(), RecipeError> {
/// let guard = Lock::new(&client, "/locks/build")?.acquire().await?;
/// println!("held with token {}", guard.token());
/// guard.release().await
/// # }
/// ```
#[derive(Clone, Debug)]
#[doc(alias("mutex"))]
pub struct Lock {
    pub(super) client: Client,
    pub(super) path: ZnodePath,
    /// The contender's human-readable name, stored as the data of its node.
    pub(super) name: String,
}

impl Lock {
    /// Creates a lock at `path`. Does not contact the servers. The node and its parents are created as containers when
    /// they are needed.
    ///
    /// # Errors
    ///
    /// Returns an error if the path is invalid.
    pub fn new(client: &Client, path: impl AsRef<str>) -> Result<Self, PathError> {
        Ok(Self { client: client.clone(), path: ZnodePath::parse(path)?, name: String::new() })
    }

    /// Sets the name that people see when they look up who holds the lock.
    #[must_use]
    pub fn named(self, name: impl Into<String>) -> Self {
        Self { name: name.into(), ..self }
    }

    /// Waits until this client holds the lock. Dropping the future cancels the attempt, and leaves no ephemeral node or
    /// watch behind.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends, or if the servers refuse a request.
    pub async fn acquire(&self) -> Result<Guard, RecipeError> {
        self.acquire_as(LOCK, LOCK).await
    }

    /// Like [`acquire`](Self::acquire), but returns `None` if this takes longer than `timeout`.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`acquire`](Self::acquire).
    pub async fn acquire_within(&self, timeout: Duration) -> Result<Option<Guard>, RecipeError> {
        within(&self.client, timeout, self.acquire()).await
    }

    /// Acquires the lock if no client holds it or waits for it. Otherwise returns `None`.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`acquire`](Self::acquire). While the disks are full, it fails with
    /// [`DiskFull`](crate::ErrorCode::DiskFull).
    pub async fn try_acquire(&self) -> Result<Option<Guard>, RecipeError> {
        self.try_acquire_as(LOCK, LOCK).await
    }

    /// Creates a contender node whose name has the first marker in `own`. Then waits until no earlier node has a marker
    /// in `blocking`.
    pub(super) async fn acquire_as(
        &self,
        own: NameMarkers,
        blocking: NameMarkers,
    ) -> Result<Guard, RecipeError> {
        let place = Place::join(&self.client, &self.path, own, &self.name).await?;
        place.wait_for_turn(blocking).await?;
        Ok(Guard::new(place))
    }

    /// Like [`acquire_as`](Self::acquire_as), but returns `None` instead of waiting.
    pub(super) async fn try_acquire_as(
        &self,
        own: NameMarkers,
        blocking: NameMarkers,
    ) -> Result<Option<Guard>, RecipeError> {
        let place = Place::try_join(&self.client, &self.path, own, &self.name).await?;
        if place.previous(blocking).await?.is_none() {
            return Ok(Some(Guard::new(place)));
        }
        place.leave().await?;
        Ok(None)
    }
}
