use std::time::Duration;

use futures::future::{join_all, try_join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};

use crate::client::{Client, Multi, TaskKind};
use crate::types::{PathError, WriteResult, ZnodePath};

use super::exclusion::{Kind, Verdict, verdict};
use super::guard::write_while_held;
use super::place::acquire_within;
use super::{Guard, Lock, Loss, RecipeError};

/// Several [`Lock`]s that a client holds together: either all of them, or none.
///
/// Free locks are acquired together. If one is busy, the client releases those after it in the sorted order of their paths, and waits.
/// So clients that need some of the same locks cannot deadlock, in whatever order they list the paths. Other programs must
/// acquire the locks in this order too.
///
/// ```
/// # use quorate::ExpectedVersion;
/// # use quorate::client::Client;
/// # use quorate::recipes::{MultiLock, RecipeError};
/// # async fn example(client: Client) -> Result<(), RecipeError> {
/// let accounts = MultiLock::new(&client, ["/locks/ann", "/locks/bob"])?;
/// let held = accounts.acquire().await?;
/// let any = ExpectedVersion::Any;
/// held.write(|multi| multi.set("/accounts/ann", "10", any).set("/accounts/bob", "30", any)).await?;
/// held.release().await
/// # }
/// ```
#[derive(Clone, Debug)]
#[doc(alias("InterProcessMultiLock"))]
pub struct MultiLock {
    client: Client,
    locks: Vec<Lock>,
}

impl MultiLock {
    /// Creates the locks at these paths. Duplicate paths are ignored. Does not contact the servers.
    ///
    /// # Errors
    ///
    /// Returns an error if a path is invalid.
    pub fn new(client: &Client, paths: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self, PathError> {
        let mut paths = paths.into_iter().map(ZnodePath::parse).collect::<Result<Vec<_>, _>>()?;
        paths.sort_unstable();
        paths.dedup();
        let locks = paths.iter().map(|path| Lock::new(client, path)).collect::<Result<_, _>>()?;
        Ok(Self { client: client.clone(), locks })
    }

    /// Sets the name that people see when they look up who holds the locks.
    #[must_use]
    pub fn named(mut self, name: impl Into<String>) -> Self {
        let name = name.into();
        self.locks = self.locks.into_iter().map(|lock| lock.named(name.clone())).collect();
        self
    }

    /// Waits until this client holds all locks. Dropping the future cancels the attempt, and leaves no ephemeral node
    /// or watch behind.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends, if the servers refuse a request, or if a lock is lost while the client waits for the
    /// next one. After an error, the client holds none of the locks.
    pub async fn acquire(&self) -> Result<MultiGuard, RecipeError> {
        self.client.observed(TaskKind::Method("acquire"), self.take_all().boxed()).await
    }

    /// Joins all lines at once, which acquires the free locks. From the first busy one on, it acquires them one by one.
    async fn take_all(&self) -> Result<MultiGuard, RecipeError> {
        let joining: Vec<_> = self.locks.iter().map(|lock| lock.join(Kind::Lock).boxed()).collect();
        let mut places = try_join_all(joining).await?;
        let busy =
            places.iter().position(|(own, line)| verdict(line, own.path().name()) != Some(Verdict::Hold));
        if let Some(busy) = busy {
            // A place at a later lock could deadlock while the client waits for an earlier one.
            places.truncate(busy + 1);
        }
        let mut held = self.none();
        for (lock, (place, line)) in self.locks.iter().zip(places) {
            held.guards.push(lock.wait_for_turn(Kind::Lock, place, line).await?.0);
        }
        for lock in self.locks.iter().skip(held.guards.len()) {
            held.guards.push(lock.acquire().await?);
        }
        if busy.is_some() { held.checked().await } else { Ok(held) }
    }

    /// Like [`acquire`](Self::acquire), but fails with [`Busy`](RecipeError::Busy) if this takes longer than `timeout`. The error
    /// has the first path.
    ///
    /// # Errors
    ///
    /// Also returns the same errors as [`acquire`](Self::acquire).
    pub async fn acquire_within(&self, timeout: Duration) -> Result<MultiGuard, RecipeError> {
        let first = self.locks.first().map_or_else(ZnodePath::root, |lock| lock.path.clone());
        acquire_within(&self.client, &first, timeout, self.acquire()).await
    }

    /// Acquires the locks if no client holds or waits for any of them. Otherwise fails with [`Busy`](RecipeError::Busy).
    ///
    /// # Errors
    ///
    /// Also returns the same errors as [`acquire`](Self::acquire).
    pub async fn try_acquire(&self) -> Result<MultiGuard, RecipeError> {
        let mut held = self.none();
        for lock in &self.locks {
            match lock.try_acquire().await {
                Err(busy @ RecipeError::Busy(_)) => {
                    held.release().await?;
                    return Err(busy);
                }
                guard => held.guards.push(guard?),
            }
        }
        held.checked().await
    }

    fn none(&self) -> MultiGuard {
        MultiGuard { client: self.client.clone(), guards: Vec::new() }
    }
}

/// The locks of a [`MultiLock`], all held by this client. Dropping the guard releases them, in the background.
#[derive(Debug)]
#[must_use = "dropping the guard releases what it holds"]
pub struct MultiGuard {
    client: Client,
    guards: Vec<Guard>,
}

impl MultiGuard {
    /// Returns the guards of the locks, in the order of the locks' paths. Each lock has its own [token](Guard::token).
    pub fn guards(&self) -> &[Guard] {
        &self.guards
    }

    /// Waits until one of the locks is lost, like [`Guard::lost`]. Drop this guard before you acquire the locks again.
    pub async fn lost(&self) -> Loss {
        let mut losses: FuturesUnordered<_> = self.guards.iter().map(Guard::lost).collect();
        if let Some(loss) = losses.next().await {
            for guard in self.guards.iter() {
                guard.mark_lost();
            }
            return loss;
        }
        // Without any locks, only the session can be lost.
        self.client.session_lost().await;
        Loss::Session
    }

    /// Writes in one transaction, only if all locks are still held.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Guard::write`].
    pub async fn write(&self, add: impl FnOnce(Multi) -> Multi) -> Result<Vec<WriteResult>, RecipeError> {
        let nodes: Vec<_> = self.guards.iter().map(Guard::node).collect();
        write_while_held(&self.client, &nodes, add).await
    }

    /// Releases all locks, and waits until that is done. They are released even if the caller stops waiting.
    ///
    /// # Errors
    ///
    /// Returns an error if the session has ended. The end of the session also releases the locks.
    pub async fn release(self) -> Result<(), RecipeError> {
        join_all(self.guards.into_iter().map(Guard::release)).await.into_iter().collect()
    }

    /// Checks that all locks are held at the same time. An earlier lock may have been lost while the client waited for
    /// a later one.
    async fn checked(self) -> Result<Self, RecipeError> {
        self.write(|multi| multi).await?;
        Ok(self)
    }
}
