//! The session of [`Server::shared_client`](super::Server::shared_client).
//!
//! Its driver belongs to no runtime, because a runtime may be idle for long, as one that runs only within `block_on`. It must not run
//! on the server's thread either, because a host that hangs must lose its session. So each runtime that has asked for the client has a
//! task, and whichever of these tasks runs first polls the driver.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};

use futures::FutureExt as _;
use parking_lot::Mutex;
use tokio::runtime::{Handle, Id};

use crate::client::{Client, ClientDriver, ClientError};

/// The current session; none until the first use.
#[derive(Default)]
pub(super) struct SharedSession(Mutex<Option<(Client, Weak<SharedDriver>)>>);

/// A driver that is dropped with the last of its tasks.
struct SharedDriver {
    /// `None` once the session has ended.
    driver: Mutex<Option<ClientDriver>>,
    tasks: Arc<Tasks>,
}

/// The waker of the driver. It wakes all tasks.
struct Tasks {
    /// Whether the driver was woken, and no task has begun to poll it since.
    is_due: AtomicBool,
    /// The runtime of each task, and the task's waker unless that has been used.
    wakers: Mutex<Vec<(Id, Option<Waker>)>>,
}

/// The task of one runtime.
struct Task {
    runtime: Id,
    shared: Arc<SharedDriver>,
}

impl SharedSession {
    /// Returns the client, and lets `runtime` drive it from now on. Calls `open` if there is no session, or it has ended.
    /// Only that needs a runtime.
    pub(super) fn client(
        &self,
        runtime: Result<Handle, ClientError>,
        open: impl FnOnce() -> Result<(Client, ClientDriver), ClientError>,
    ) -> Result<Client, ClientError> {
        let mut current = self.0.lock();
        // A session that only may have expired is kept. Otherwise its late writes could overtake those of the next one.
        if let Some((client, driver)) = &*current
            && !client.is_closing()
            && let Some(driver) = driver.upgrade()
        {
            if let Ok(runtime) = runtime {
                driver.run_on(&runtime);
            }
            return Ok(client.clone());
        }
        let runtime = runtime?;
        let (client, driver) = open()?;
        let tasks = Arc::new(Tasks { is_due: AtomicBool::new(true), wakers: Mutex::default() });
        let driver = Arc::new(SharedDriver { driver: Mutex::new(Some(driver)), tasks });
        *current = Some((client.clone(), Arc::downgrade(&driver)));
        driver.run_on(&runtime);
        Ok(client)
    }
}

impl SharedDriver {
    /// Spawns a task on `runtime`, unless it has one.
    fn run_on(self: Arc<Self>, runtime: &Handle) {
        let id = runtime.id();
        let mut wakers = self.tasks.wakers.lock();
        if wakers.iter().any(|(known, _)| *known == id) {
            return;
        }
        wakers.push((id, None));
        // A runtime that has ended drops the task at once, which takes the lock.
        drop(wakers);
        runtime.spawn(Task { runtime: id, shared: self });
    }
}

impl Wake for Tasks {
    fn wake(self: Arc<Self>) {
        self.is_due.store(true, Ordering::SeqCst);
        // A wake can drop a task too, so the lock must be free by then.
        let wakers: Vec<_> = self.wakers.lock().iter_mut().filter_map(|(_, waker)| waker.take()).collect();
        for waker in wakers {
            waker.wake();
        }
    }
}

impl Future for Task {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let SharedDriver { driver, tasks } = &*self.shared;
        if let Some((_, waker)) = tasks.wakers.lock().iter_mut().find(|(id, _)| *id == self.runtime) {
            *waker = Some(context.waker().clone());
        }
        if !tasks.is_due.swap(false, Ordering::SeqCst) {
            return Poll::Pending;
        }
        // This waits for a poll on another thread. To leave the work to that thread would stall it if its runtime then went idle.
        let mut driver = driver.lock();
        let waker = Waker::from(Arc::clone(tasks));
        if let Some(running) = &mut *driver
            && running.poll_unpin(&mut Context::from_waker(&waker)).is_pending()
        {
            return Poll::Pending;
        }
        *driver = None;
        // The next task ends in the same way.
        waker.wake();
        Poll::Ready(())
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.shared.tasks.wakers.lock().retain(|(id, _)| *id != self.runtime);
    }
}
