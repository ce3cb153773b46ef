//! Work that the client's driver does on behalf of a recipe, so that the recipe needs no executor.

use std::convert::Infallible;
use std::task::{Context, Poll};

use futures::channel::{mpsc, oneshot};
use futures::future::{BoxFuture, select};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};

use super::observer::TaskKind;
use super::unawaited::{self, ToDriver, free_driver};
use super::{Client, ClientError};

/// A task of the client's driver. It is dropped with this value, or when the session ends.
#[derive(Debug)]
pub(crate) struct Background {
    alive: Option<oneshot::Sender<Infallible>>,
}

impl Drop for Background {
    fn drop(&mut self) {
        self.alive = None;
        free_driver();
    }
}

/// The tasks of a driver.
pub(super) struct Tasks {
    new: mpsc::UnboundedReceiver<BoxFuture<'static, ()>>,
    running: FuturesUnordered<BoxFuture<'static, ()>>,
}

pub(super) fn channel() -> (ToDriver<BoxFuture<'static, ()>>, Tasks) {
    let (sender, new) = unawaited::channel();
    (sender, Tasks { new, running: FuturesUnordered::new() })
}

impl Client {
    /// Lets the driver run `task`. The driver sends no heartbeats while it polls the task, so each poll must be short.
    pub(crate) fn in_background(&self, task: impl Future<Output = ()> + Send + 'static) -> Background {
        let (alive, dropped) = oneshot::channel();
        let task = self.observed(TaskKind::Recipe, Box::pin(task));
        self.handle.background.send(select(dropped, task).map(drop).boxed());
        Background { alive: Some(alive) }
    }

    /// Waits until the session has ended, and returns the error of its calls.
    pub(crate) async fn ended(&self) -> ClientError {
        let mut states = self.states();
        while states.next().await.is_some() {}
        self.final_error()
    }

    /// Returns why the driver has dropped a task that was still wanted.
    pub(crate) fn final_error(&self) -> ClientError {
        self.shared().ended().cloned().unwrap_or(ClientError::Stopped)
    }
}

impl Tasks {
    /// Drops all tasks, and those that come later.
    pub(super) fn end(&mut self) {
        *self = channel().1;
    }

    /// Polls the tasks that were woken.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(Some(task)) = self.new.poll_next_unpin(context) {
            self.running.push(task);
        }
        while !self.running.is_empty() && self.running.poll_next_unpin(context).is_ready() {}
    }
}
