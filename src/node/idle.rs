//! Keeps the driver between two polls where the clients in this process can read its peer.
//!
//! A direct read borrows the peer between two turns. The tree needs no locks of its own and no second copy, and the reader
//! sees only states whose outputs were carried out. It must have handled every event that its connection was sent. The
//! price is that readers send their reads while the server is busy, and that the server waits for the reads that have
//! begun. To avoid that wait, every change would have to copy a part of the tree, and of the machines.

use std::future::{Future as _, poll_fn};
use std::pin::Pin;
use std::sync::atomic::{AtomicI16, AtomicU64, Ordering};
use std::task::Poll;

use parking_lot::{Mutex, RwLock};

use super::NodeError;
use super::direct::Readable;
use super::driver::Driver;
use super::priority::Priority;

use crate::load::limits::DIRECT_READ_WORK;
use crate::machine::QueryTime;
use crate::peer::{Reply, Request};
use crate::types::ClientId;

/// The driver while it is not polled.
///
/// The driver is taken out for a poll, so a reader never waits for a turn, and readers do not wait for each other. But the driver
/// waits for the reads that have begun. So their work is limited, and a thread that the scheduler may leave waiting for longer than
/// the driver's does not begin one.
#[derive(Default)]
pub(super) struct IdleDriver {
    idle: RwLock<Option<Idle>>,
    /// The [`Priority`] of the thread that has polled the driver last.
    priority: AtomicI16,
}

struct Idle {
    driver: Box<Driver>,
    /// The work of the readers since the last poll.
    work: AtomicU64,
    /// Their queries, which the machines have not counted yet.
    queries: Mutex<Vec<QueryTime>>,
}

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
        self.priority.store(Priority::of_this_thread().0, Ordering::Relaxed);
        *self.idle.write() = Some(Idle { driver, work: AtomicU64::new(0), queries: Mutex::default() });
    }

    fn take(&self) -> Option<Box<Driver>> {
        let Idle { mut driver, queries, .. } = self.idle.write().take()?;
        driver.count_queries(queries.into_inner());
        Some(driver)
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        drop(self.0.take());
    }
}

impl Readable for IdleDriver {
    fn read(&self, client: ClientId, events: u64, request: &Request) -> Option<(Reply, u64)> {
        if Priority::of_this_thread() < Priority(self.priority.load(Ordering::Relaxed)) {
            return None;
        }
        let idle = self.idle.try_read()?;
        let idle = idle.as_ref().filter(|idle| idle.work.load(Ordering::Relaxed) < DIRECT_READ_WORK)?;
        let (reply, work, query) = idle.driver.read_directly(client, events, request)?;
        idle.work.fetch_add(work, Ordering::Relaxed);
        if let Some(query) = query {
            idle.queries.lock().push(query);
        }
        Some((reply, work))
    }
}
