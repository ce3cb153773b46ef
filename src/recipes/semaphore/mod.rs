//! A semaphore has two lists: the holders among `leases`, and the waiters in the line `locks`.
//!
//! A contender holds a permit once fewer leases than permits are in front of its own. Waiters must not all stand there, because Curator
//! also counts the leases behind its own. But one must, or `try_acquire` would take each permit that becomes free.

mod waiter;

use std::time::Duration;

use futures::FutureExt as _;

use crate::client::{Client, ClientError, Multi, TaskKind};
use crate::types::{CreateMode, ErrorCode, PathError, ZnodePath};

use super::exclusion::Kind;
use super::place::{NameMarkers, Place, acquire_within, names, new_name};
use super::{Guard, RecipeError};

/// The marker in the node names of Curator's permits.
const PERMIT: NameMarkers = &["-lease-"];

/// A fixed number of permits, each of which one client can hold. Clients that wait get them in the order of arrival.
///
/// The permit count is not stored on the servers: all clients must use the same count. Processes with Curator's
/// `InterProcessSemaphoreV2` at the same path share the permits.
///
/// Several clients hold permits at the same time, so a larger [token](Guard::token) does not prove that an earlier
/// permit was lost. To make sure that a write happens only while the permit is held, write through the
/// [guard](Guard::write).
///
/// ```
/// # use quorate::client::Client;
/// # use quorate::recipes::{RecipeError, Semaphore};
/// # async fn example(client: Client) -> Result<(), RecipeError> {
/// let downloads = Semaphore::new(&client, "/limits/downloads", 3)?;
/// let permit = downloads.acquire().await?;
/// println!("at most two others download now");
/// permit.release().await
/// # }
/// ```
#[derive(Clone, Debug)]
#[doc(alias("InterProcessSemaphore"))]
pub struct Semaphore {
    client: Client,
    path: ZnodePath,
    /// The parent of the waiters' nodes, which look like the contenders of a lock.
    line: ZnodePath,
    /// The parent of the permits' nodes.
    leases: ZnodePath,
    permits: usize,
    name: String,
}

impl Semaphore {
    /// Creates a semaphore with this number of permits at `path`. Does not contact the servers. The nodes are created
    /// when they are needed.
    ///
    /// # Errors
    ///
    /// Returns an error if the path is invalid.
    pub fn new(client: &Client, path: impl AsRef<str>, permits: usize) -> Result<Self, PathError> {
        let path = ZnodePath::parse(path)?;
        Ok(Self {
            client: client.clone(),
            line: path.join("locks")?,
            name: String::new(),
            leases: path.join("leases")?,
            path,
            permits,
        })
    }

    /// Sets the name that people see when they look up who holds the permits.
    #[must_use]
    pub fn named(self, name: impl Into<String>) -> Self {
        Self { name: name.into(), ..self }
    }

    /// Waits until this client has a permit. Dropping the future cancels the attempt, and leaves no ephemeral node or
    /// watch behind.
    ///
    /// **Holding the guard does not stop your work when the permit is lost.** For long work, wait for [`Guard::lost`] in a `select!`.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends, or if the servers refuse a request.
    pub async fn acquire(&self) -> Result<Guard, RecipeError> {
        // The box keeps the depth of this future out of the caller's recursion limit.
        self.client.observed(TaskKind::Method("acquire"), self.wait_for_permit().boxed()).await
    }

    async fn wait_for_permit(&self) -> Result<Guard, RecipeError> {
        self.report_lost_permits().await?;
        let mut place = self.take_or_join().await?;
        if place.path().is_within(self.line.as_str()) {
            waiter::wait_for_room(self, &place).await?;
            place = place.move_to(&self.leases, PERMIT, &self.name).await?;
            if !place.is_among_at_most(self.permits).await? {
                place.wait_for_fewer(self.permits, PERMIT).await?;
            }
        }
        Ok(Guard::new(place))
    }

    /// Takes a permit if one is free and nobody waits. Otherwise joins the line, in the same write.
    async fn take_or_join(&self) -> Result<Place, RecipeError> {
        let Self { client, line, name, .. } = self;
        let markers = Kind::Lock.markers();
        if let Some(take) = self.with_free_lease(client.multi().check_children(line, 0)).await? {
            let waiter = line.join(&new_name(client, markers).await?)?;
            let multi = take.end_alternative().create(waiter, name, CreateMode::EPHEMERAL_SEQUENTIAL);
            match Place::created_by(client, multi).await {
                // Parents are missing, or the disks are full.
                Err(ClientError::Refused(_)) => {}
                place => return Ok(place?),
            }
        }
        Place::join(client, line, markers, name).await
    }

    /// Like [`acquire`](Self::acquire), but fails with [`Busy`](RecipeError::Busy) if this takes longer than `timeout`.
    ///
    /// # Errors
    ///
    /// Also returns the same errors as [`acquire`](Self::acquire).
    pub async fn acquire_within(&self, timeout: Duration) -> Result<Guard, RecipeError> {
        acquire_within(&self.client, &self.path, timeout, self.acquire()).await
    }

    /// Acquires a permit if one is free. Otherwise fails with [`Busy`](RecipeError::Busy).
    ///
    /// # Errors
    ///
    /// Also returns the same errors as [`acquire`](Self::acquire). While the disks are full, it fails with
    /// [`DiskFull`](crate::ErrorCode::DiskFull).
    pub async fn try_acquire(&self) -> Result<Guard, RecipeError> {
        // Skips the line. A permit can be free although a client stands there, which may be about to take one of several.
        let mut place = self.take_if_free().await?;
        // A holder may just have dropped its guard. One more round trip lets that deletion arrive.
        if place.is_none()
            && self
                .client
                .exists(&self.leases)
                .await?
                .is_none_or(|leases| (leases.num_children.unsigned_abs() as usize) < self.permits)
        {
            place = self.take_if_free().await?;
        }
        if place.is_none() {
            self.report_lost_permits().await?;
        }
        place.map(Guard::new).ok_or_else(|| RecipeError::Busy(self.path.clone()))
    }

    /// Adds no lease unless a permit is free, because the first waiter would wait for that lease too.
    async fn take_if_free(&self) -> Result<Option<Place>, RecipeError> {
        let Self { client, leases, name, permits, .. } = self;
        let Some(multi) = self.with_free_lease(client.multi()).await? else { return Ok(None) };
        match Place::created_by(client, multi).await {
            Err(error) if error.is(ErrorCode::NotEmpty) => return Ok(None),
            // Parents are missing.
            Err(ClientError::Refused(_)) => {}
            place => return Ok(Some(place?)),
        }
        let place = Place::try_join(client, leases, PERMIT, name).await?;
        if place.count_in_front(PERMIT).await? < *permits {
            return Ok(Some(place));
        }
        place.leave().await.map(|()| None)
    }

    /// Adds the creation of a lease, on the condition that a permit is free. Returns `None` if there are no permits.
    async fn with_free_lease(&self, multi: Multi) -> Result<Option<Multi>, RecipeError> {
        let Some(others) = self.permits.checked_sub(1) else { return Ok(None) };
        let lease = self.leases.join(&new_name(&self.client, PERMIT).await?)?;
        let multi = multi.check_children(&self.leases, u32::try_from(others).unwrap_or(u32::MAX));
        Ok(Some(multi.create(lease, &self.name, CreateMode::EPHEMERAL_SEQUENTIAL)))
    }

    /// Logs the lost permits that this client has not dropped, if no permit is free.
    async fn report_lost_permits(&self) -> Result<(), RecipeError> {
        let client = &self.client;
        if client.has_lost_guard_below(&self.leases) {
            let holders = names(client, &self.leases).await?;
            if holders.len() >= self.permits {
                client.report_lost_guards(&self.leases, &holders);
            }
        }
        Ok(())
    }
}
