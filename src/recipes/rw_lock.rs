use std::ops::Deref;
use std::time::Duration;

use crate::client::Client;
use crate::types::PathError;

use super::exclusion::Kind;
use super::place::acquire_within;
use super::{Guard, Lock, RecipeError};

/// A lock that is held either by any number of readers or by one writer. Clients acquire it in the order of arrival.
///
/// Readers wait only for writers that came before them. The lock is not re-entrant: a client that holds it to write,
/// and acquires it again, waits for itself. A writer needs no read lock to read, and can become a reader by
/// [`downgrade`](WriteGuard::downgrade). A reader cannot become a writer, because two readers that both tried would
/// wait for each other. A [`Lock`] or a [`Leadership`](super::Leadership) at the same path counts as a writer.
///
/// Curator or kazoo clients can share the lock if they use the same path. Never use both: they do not exclude each other. For
/// kazoo, the client needs [persistent parents](Client::with_persistent_parents). With Curator, use
/// `InterProcessReadWriteLock`. With kazoo, set `extra_lock_patterns` to `["__WRIT__"]` for a `ReadLock`, and to
/// `["__READ__", "__WRIT__"]` for a `WriteLock`.
///
/// ```
/// # use quorate::client::Client;
/// # use quorate::recipes::{RecipeError, RwLock};
/// # async fn example(client: Client) -> Result<(), RecipeError> {
/// let lock = RwLock::new(&client, "/locks/index")?;
/// let writer = lock.write().await?;
/// println!("alone, with token {}", writer.token());
/// let reader = writer.downgrade().await?;
/// println!("others can read now");
/// reader.release().await
/// # }
/// ```
#[derive(Clone, Debug)]
#[doc(alias("read_write_lock", "InterProcessReadWriteLock"))]
pub struct RwLock(Lock);

impl RwLock {
    /// Creates a lock at `path`. Does not contact the servers. The node and its parents are created as containers when
    /// they are needed.
    ///
    /// # Errors
    ///
    /// Returns an error if the path is invalid.
    pub fn new(client: &Client, path: impl AsRef<str>) -> Result<Self, PathError> {
        Lock::new(client, path).map(Self)
    }

    /// Sets the name that people see when they look up who holds the lock.
    #[must_use]
    pub fn named(self, name: impl Into<String>) -> Self {
        Self(self.0.named(name))
    }

    /// Waits until this client can read. Dropping the future cancels the attempt, and leaves no ephemeral node or watch behind.
    ///
    /// Several readers can hold the lock at once, with different [tokens](Guard::token). So a resource that checks
    /// tokens should refuse a reader only if it has seen a larger token from a writer.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends, or if the servers refuse a request.
    pub async fn read(&self) -> Result<Guard, RecipeError> {
        self.0.acquire_as(Kind::Reader).await
    }

    /// Like [`read`](Self::read), but fails with [`Busy`](RecipeError::Busy) if this takes longer than `timeout`.
    ///
    /// # Errors
    ///
    /// Also returns the same errors as [`read`](Self::read).
    pub async fn read_within(&self, timeout: Duration) -> Result<Guard, RecipeError> {
        acquire_within(&self.0.client, &self.0.path, timeout, self.read()).await
    }

    /// Acquires the lock to read, if no client writes or waits to write. Otherwise fails with [`Busy`](RecipeError::Busy).
    ///
    /// # Errors
    ///
    /// Also returns the same errors as [`read`](Self::read).
    pub async fn try_read(&self) -> Result<Guard, RecipeError> {
        self.0.try_acquire_as(Kind::Reader).await
    }

    /// Waits until this client can write: until all clients that came before it have released the lock. Dropping the
    /// future cancels the attempt, and leaves no ephemeral node or watch behind.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends, or if the servers refuse a request.
    pub async fn write(&self) -> Result<WriteGuard, RecipeError> {
        Ok(self.writer(self.0.acquire_as(Kind::Writer).await?))
    }

    /// Like [`write`](Self::write), but fails with [`Busy`](RecipeError::Busy) if this takes longer than `timeout`.
    ///
    /// # Errors
    ///
    /// Also returns the same errors as [`write`](Self::write).
    pub async fn write_within(&self, timeout: Duration) -> Result<WriteGuard, RecipeError> {
        acquire_within(&self.0.client, &self.0.path, timeout, self.write()).await
    }

    /// Acquires the lock to write, if no client holds it or waits for it. Otherwise fails with [`Busy`](RecipeError::Busy).
    ///
    /// # Errors
    ///
    /// Also returns the same errors as [`write`](Self::write).
    pub async fn try_write(&self) -> Result<WriteGuard, RecipeError> {
        Ok(self.writer(self.0.try_acquire_as(Kind::Writer).await?))
    }

    fn writer(&self, guard: Guard) -> WriteGuard {
        WriteGuard { guard, name: self.0.name.clone() }
    }
}

/// A [`Guard`] that holds a [`RwLock`] for writing.
#[derive(Debug)]
#[must_use = "dropping the guard releases what it holds"]
pub struct WriteGuard {
    guard: Guard,
    name: String,
}

impl WriteGuard {
    /// Turns the writer into a reader, in one transaction: no other client can write in between. The
    /// [token](Guard::token) stays the same.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends, or if the lock was lost. The lock is released if this call fails, or if
    /// the caller stops waiting.
    pub async fn downgrade(self) -> Result<Guard, RecipeError> {
        self.guard.change_kind("__WRIT__", "__READ__", &self.name).await
    }

    /// Releases the lock, like [`Guard::release`].
    ///
    /// # Errors
    ///
    /// Returns an error if the session has ended. The end of the session also releases the lock.
    pub async fn release(self) -> Result<(), RecipeError> {
        self.guard.release().await
    }
}

impl Deref for WriteGuard {
    type Target = Guard;

    fn deref(&self) -> &Guard {
        &self.guard
    }
}
