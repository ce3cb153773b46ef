use std::time::Duration;

use crate::client::Client;
use crate::types::{PathError, ZnodePath};

use super::place::{NameMarkers, Place, acquire_within, names};
use super::{Guard, Lock, RecipeError};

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
    path: ZnodePath,
    /// Only the client that holds this lock waits for a permit. Releasing a permit therefore wakes only one client.
    turn: Lock,
    /// The parent of the permits' nodes.
    leases: ZnodePath,
    permits: usize,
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
            turn: Lock::new(client, path.join("locks")?)?,
            leases: path.join("leases")?,
            path,
            permits,
        })
    }

    /// Sets the name that people see when they look up who holds the permits.
    #[must_use]
    pub fn named(self, name: impl Into<String>) -> Self {
        Self { turn: self.turn.named(name), ..self }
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
        self.report_lost_permits().await?;
        let _turn = self.turn.acquire().await?;
        let place = Place::join(&self.turn.client, &self.leases, PERMIT, &self.turn.name).await?;
        place.wait_for_fewer(self.permits, PERMIT).await?;
        Ok(Guard::new(place))
    }

    /// Like [`acquire`](Self::acquire), but fails with [`Busy`](RecipeError::Busy) if this takes longer than `timeout`.
    ///
    /// # Errors
    ///
    /// Also returns the same errors as [`acquire`](Self::acquire).
    pub async fn acquire_within(&self, timeout: Duration) -> Result<Guard, RecipeError> {
        acquire_within(&self.turn.client, &self.path, timeout, self.acquire()).await
    }

    /// Acquires a permit if one is free. Otherwise fails with [`Busy`](RecipeError::Busy).
    ///
    /// # Errors
    ///
    /// Also returns the same errors as [`acquire`](Self::acquire). While the disks are full, it fails with
    /// [`DiskFull`](crate::ErrorCode::DiskFull).
    pub async fn try_acquire(&self) -> Result<Guard, RecipeError> {
        // Skips the `turn` lock. A permit can be free even while another client holds that lock: that client may be
        // about to take one of several free permits.
        let place = Place::try_join(&self.turn.client, &self.leases, PERMIT, &self.turn.name).await?;
        if place.count_in_front(PERMIT).await? < self.permits {
            return Ok(Guard::new(place));
        }
        place.leave().await?;
        self.report_lost_permits().await?;
        Err(RecipeError::Busy(self.path.clone()))
    }

    /// Logs the lost permits that this client has not dropped, if no permit is free.
    async fn report_lost_permits(&self) -> Result<(), RecipeError> {
        let client = &self.turn.client;
        if client.has_lost_guard_below(&self.leases) {
            let holders = names(client, &self.leases).await?;
            if holders.len() >= self.permits {
                client.report_lost_guards(&self.leases, &holders);
            }
        }
        Ok(())
    }
}
