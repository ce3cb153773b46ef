//! Work that the client's driver does on behalf of a recipe, so that the recipe needs no executor.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::channel::{mpsc, oneshot};
use futures::future::{BoxFuture, select};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};

use super::Client;

use crate::types::ZnodePath;

/// A task of the client's driver. It is dropped with this value, or when the session ends.
#[derive(Debug)]
pub(crate) struct Background {
    _alive: oneshot::Sender<Infallible>,
}

/// The tasks of a driver.
pub(super) struct Tasks {
    new: mpsc::UnboundedReceiver<Task>,
    running: FuturesUnordered<Task>,
}

pub(super) struct Task {
    work: BoxFuture<'static, ()>,
    /// The type and the path of the local copy that the task keeps up to date.
    updates: Option<(&'static str, ZnodePath)>,
}

pub(super) fn channel() -> (mpsc::UnboundedSender<Task>, Tasks) {
    let (sender, new) = mpsc::unbounded();
    (sender, Tasks { new, running: FuturesUnordered::new() })
}

impl Client {
    /// Lets the driver run `task`. The driver sends no heartbeats while it polls the task, so each poll must be short.
    pub(crate) fn in_background(&self, task: impl Future<Output = ()> + Send + 'static) -> Background {
        self.start_task(task.boxed(), None)
    }

    /// Like [`in_background`](Self::in_background), for the task that updates a `recipe`'s copy of `path`. The copy still answers
    /// after the session has expired, so the driver then warns that it is frozen.
    pub(crate) fn update_in_background(
        &self,
        recipe: &'static str,
        path: ZnodePath,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Background {
        self.start_task(task.boxed(), Some((recipe, path)))
    }

    fn start_task(
        &self,
        work: BoxFuture<'static, ()>,
        updates: Option<(&'static str, ZnodePath)>,
    ) -> Background {
        let (alive, dropped) = oneshot::channel();
        let task = Task { work: select(dropped, work).map(drop).boxed(), updates };
        // This fails only if the session has ended.
        drop(self.handle.background.unbounded_send(task));
        Background { _alive: alive }
    }
}

impl Tasks {
    /// Polls the tasks that were woken.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(Some(task)) = self.new.poll_next_unpin(context) {
            self.running.push(task);
        }
        while !self.running.is_empty() && self.running.poll_next_unpin(context).is_ready() {}
    }

    /// Warns of each local copy that is still in use.
    pub(super) fn report_expiry(&self) {
        for (recipe, path) in self.running.iter().filter_map(|task| task.updates.as_ref()) {
            tracing::warn!(
                path = ?path.as_str(),
                "the session has expired, so its `{recipe}` is no longer updated. Do not keep it beyond its session; create a \
                 new one in each session"
            );
        }
    }
}

impl Future for Task {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.work.poll_unpin(context)
    }
}
