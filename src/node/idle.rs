//! Keeps the driver between two polls where the clients in this process can read its peer.

use std::future::{Future as _, poll_fn};
use std::pin::Pin;
use std::task::Poll;

use parking_lot::Mutex;

use super::NodeError;
use super::direct::Readable;
use super::driver::Driver;

use crate::load::Budget;
use crate::load::limits::{DIRECT_READ_WORK, SLOW_REQUEST};
use crate::peer::{Reply, Request};
use crate::types::ClientId;

/// The driver while it is not polled, and the work that readers may still do before it is polled again.
///
/// The driver is taken out for a poll, so a reader never waits for a turn. The budget bounds how long the driver waits for
/// readers, whether they hold the lock or occupy its thread.
#[derive(Default)]
pub(super) struct IdleDriver(Mutex<Option<(Box<Driver>, Budget)>>);

/// Drops the driver when its future ends or is dropped.
struct Running<'a>(&'a IdleDriver);

impl IdleDriver {
    /// Runs the driver to its end.
    pub(super) async fn run(&self, driver: Box<Driver>) -> Result<(), NodeError> {
        let _running = Running(self);
        self.put(driver);
        poll_fn(|context| {
            let Some(mut driver) = self.take() else { return Poll::Ready(Ok(())) };
            let end = Pin::new(&mut *driver).poll(context);
            if end.is_pending() {
                self.put(driver);
            }
            end
        })
        .await
    }

    fn put(&self, driver: Box<Driver>) {
        *self.0.lock() = Some((driver, Budget::new(DIRECT_READ_WORK)));
    }

    fn take(&self) -> Option<Box<Driver>> {
        self.0.lock().take().map(|(driver, _)| driver)
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        drop(self.0.take());
    }
}

impl Readable for IdleDriver {
    fn read(&self, client: ClientId, events: u64, request: &Request) -> Option<(Reply, u64)> {
        let mut idle = self.0.try_lock_for(SLOW_REQUEST)?;
        let (driver, budget) = idle.as_mut().filter(|(_, budget)| !budget.is_spent())?;
        driver.read_directly(client, events, request).inspect(|(_, work)| budget.spend(*work))
    }
}
