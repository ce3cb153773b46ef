//! The tasks that end with a session.
//!
//! The futures that need no type of the host are boxed, so that they are not compiled again at each edit of the host's program.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use futures::channel::{mpsc, oneshot};
use futures::future::{BoxFuture, Shared, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::BoxError;
use crate::client::Client;
use crate::recipes::{RecipeError, Router, Shard, Shards};

/// How long a shutdown waits for aborted tasks that are blocked.
const LINGER: Duration = Duration::from_secs(1);

/// Completes when the shutdown has begun.
pub(super) type Stopping = Shared<oneshot::Receiver<Infallible>>;

type Work = BoxFuture<'static, Result<(), BoxError>>;

type Task = AbortOnDropHandle<Result<(), BoxError>>;

/// One session of a [service](super::ServiceHandle), as its set-up gets it.
#[derive(Clone, Debug)]
pub struct SessionScope {
    client: Client,
    stopping: Stopping,
    /// Each with whether it ends by itself at the shutdown.
    tasks: mpsc::UnboundedSender<(Task, bool)>,
}

/// The tasks of a session. Dropping this aborts them.
pub(super) struct Tasks {
    new: mpsc::UnboundedReceiver<(Task, bool)>,
    members: FuturesUnordered<Task>,
    others: FuturesUnordered<Task>,
}

impl SessionScope {
    pub(super) fn new(client: Client, stopping: Stopping) -> (Self, Tasks) {
        let (tasks, new) = mpsc::unbounded();
        let (members, others) = Default::default();
        (Self { client, stopping, tasks }, Tasks { new, members, others })
    }

    /// Returns the client of this session.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Runs `task` until the session ends, for example to [lead](crate::recipes::Leadership::lead). If it returns an error or panics
    /// while the session lives, the service ends with that error.
    pub fn spawn(&self, task: impl Future<Output = Result<(), BoxError>> + Send + 'static) {
        self.add(task.boxed(), false);
    }

    /// Makes this process a member of `shards` until the session ends, and hands its shards over at the shutdown. `address` and
    /// `work` are as for [`Shards::serve_in_tasks`]. Returns the router for the handlers.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Shards::router`].
    pub async fn serve_shards<F: Future<Output = Result<(), BoxError>> + Send + 'static>(
        &self,
        shards: Shards,
        address: impl Into<String>,
        work: impl Fn(Shard) -> F + Send + Sync + 'static,
    ) -> Result<Router, RecipeError> {
        self.join_shards(shards, address.into(), Box::new(move |shard| work(shard).boxed())).await
    }

    fn join_shards(
        &self,
        shards: Shards,
        address: String,
        work: Box<dyn Fn(Shard) -> Work + Send + Sync>,
    ) -> BoxFuture<'_, Result<Router, RecipeError>> {
        Box::pin(async move {
            let (router, stop) = (shards.router().await?, self.stopping.clone().map(drop));
            self.add(async move { Ok(shards.serve_in_tasks(address, stop, work).await?) }.boxed(), true);
            Ok(router)
        })
    }

    fn add(&self, task: Work, is_member: bool) {
        // If the session has ended, this drops the task.
        drop(self.tasks.unbounded_send((AbortOnDropHandle::new(tokio::spawn(task)), is_member)));
    }
}

impl Tasks {
    /// Waits until the shutdown has begun, or returns the error of a task that fails before.
    pub(super) fn run_until(&mut self, stopping: Stopping) -> BoxFuture<'_, Result<(), BoxError>> {
        Box::pin(async {
            tokio::select! {
                biased;
                _ = stopping => Ok(()),
                error = self.failure() => Err(error),
            }
        })
    }

    async fn failure(&mut self) -> BoxError {
        loop {
            let ended = tokio::select! {
                biased;
                Some(new) = self.new.next() => {
                    self.push(new);
                    continue;
                }
                Some(ended) = self.members.next() => ended,
                Some(ended) = self.others.next() => ended,
                else => pending().await,
            };
            if let Err(error) = ended.unwrap_or_else(|panic| Err(panic.into())) {
                return error;
            }
        }
    }

    /// Waits until the shards are handed over, and then ends the other tasks.
    pub(super) fn finish(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.new.close();
            while let Some(new) = self.new.next().await {
                self.push(new);
            }
            join_all(self.members).await;
            self.others.iter().for_each(Task::abort);
            drop(timeout(LINGER, join_all(self.others)).await);
        })
    }

    fn push(&mut self, (task, is_member): (Task, bool)) {
        if is_member { &self.members } else { &self.others }.push(task);
    }
}
