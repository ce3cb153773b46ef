//! Work that the client's driver does for a higher layer, which then needs no executor of its own.

use std::task::{Context, Poll};

use futures::StreamExt as _;
use futures::channel::mpsc;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;

use super::Client;
use super::unawaited::{self, ToDriver};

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
    pub(crate) fn spawn_on_driver(&self, task: BoxFuture<'static, ()>) {
        self.handle.background.send(task);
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
