//! Contenders for what several clients can hold at once: a lock to read, or the permits of a semaphore.

use std::pin::pin;

use futures::future::{Either, select};

use quorate::client::Client;
use quorate::recipes::{RecipeError, RwLock, Semaphore};

use super::{Contender, last_write, unless_busy};
use crate::CoveragePoint;
use crate::checks::Access;

const RW_LOCK: &str = "/recipes/rw-lock";
const SEMAPHORE: &str = "/recipes/semaphore";
const PERMITS: usize = 2;

impl Contender {
    pub(super) async fn read_or_write(&mut self, client: &Client) -> Result<(), RecipeError> {
        let lock = RwLock::new(client, RW_LOCK)?;
        if self.rng.chance(1, 2) { self.read(&lock).await } else { self.write(client, &lock).await }
    }

    async fn read(&mut self, lock: &RwLock) -> Result<(), RecipeError> {
        let asked = self.world.inner().holders.ask();
        let patience = self.duration();
        let guard = match self.rng.below(8) {
            0 => unless_busy(lock.try_read().await)?,
            1 => unless_busy(lock.read_within(patience).await)?,
            _ => Some(lock.read().await?),
        };
        let Some(guard) = guard else { return Ok(()) };
        self.hold(Access::Read, RW_LOCK, asked, &guard).await;
        if self.rng.chance(1, 2) { guard.release().await } else { Ok(()) }
    }

    /// Acts as the writer. Sometimes continues as a reader, without a moment in which another writer may enter.
    async fn write(&mut self, client: &Client, lock: &RwLock) -> Result<(), RecipeError> {
        let asked = self.world.inner().holders.ask();
        let patience = self.duration();
        let duration = self.duration();
        let writer = match self.rng.below(8) {
            0 => unless_busy(lock.try_write().await)?,
            1 => unless_busy(lock.write_within(patience).await)?,
            _ => Some(lock.write().await?),
        };
        let Some(writer) = writer else { return Ok(()) };
        let writing = async {
            let holding = self.enter(Access::Exclusive, RW_LOCK, asked, writer.token());
            self.work_for(duration, writer.write(last_write)).await;
            holding
        };
        let Some(holding) = self.unless_lost(&writer, writing).await else { return Ok(()) };
        if self.rng.chance(1, 2) {
            drop(holding);
            return writer.release().await;
        }
        holding.downgrade();
        let reader = match select(pin!(client.session_lost()), pin!(writer.downgrade())).await {
            Either::Left(_) => return Ok(()),
            Either::Right((reader, _)) => reader?,
        };
        self.sometimes(CoveragePoint::WriteLockDowngraded);
        self.unless_lost(&reader, self.work_for(duration, reader.write(last_write))).await;
        Ok(())
    }

    pub(super) async fn use_permit(&mut self, client: &Client) -> Result<(), RecipeError> {
        let semaphore = Semaphore::new(client, SEMAPHORE, PERMITS)?;
        let asked = self.world.inner().holders.ask();
        let patience = self.duration();
        let permit = match self.rng.below(8) {
            0 | 1 => unless_busy(semaphore.try_acquire().await)?,
            2 => unless_busy(semaphore.acquire_within(patience).await)?,
            _ => Some(semaphore.acquire().await?),
        };
        let Some(permit) = permit else { return Ok(()) };
        self.hold(Access::Permit(PERMITS), SEMAPHORE, asked, &permit).await;
        if self.rng.chance(1, 2) { permit.release().await } else { Ok(()) }
    }
}
