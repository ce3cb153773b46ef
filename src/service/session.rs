//! The tasks that end with a session.
//!
//! The futures that need no type of the host are boxed, so that they are not compiled again at each edit of the host's program.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::mpsc;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use tokio::runtime::Handle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::BoxError;
use super::work::{self, Phases, Work};
use crate::client::Client;
use crate::recipes::{Leadership, RecipeError, Router, Shard, Shards, Term};

/// How long a shutdown waits for aborted tasks that are blocked.
const LINGER: Duration = Duration::from_secs(1);

type Task = AbortOnDropHandle<Result<(), BoxError>>;

/// One session of a [service](super::ServiceHandle), as its set-up gets it.
#[derive(Clone, Debug)]
pub struct SessionScope {
    client: Client,
    phases: Phases,
    /// The service's runtime. It runs the tasks of callers that have none.
    runtime: Handle,
    /// Each with whether it ends by itself at the shutdown.
    tasks: mpsc::UnboundedSender<(Task, bool)>,
}

/// The tasks of a session. Dropping this aborts them.
pub(super) struct Tasks {
    pub(super) phases: Phases,
    new: mpsc::UnboundedReceiver<(Task, bool)>,
    members: FuturesUnordered<Task>,
    others: FuturesUnordered<Task>,
}

impl SessionScope {
    pub(super) fn new(client: Client) -> (Self, Tasks) {
        let (tasks, new) = mpsc::unbounded();
        let (members, others) = Default::default();
        let phases = Phases::default();
        let scope = Self { client, phases: phases.clone(), runtime: Handle::current(), tasks };
        (scope, Tasks { phases, new, members, others })
    }

    /// Returns the client of this session.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Runs `task` until the session ends. If it returns an error or panics while the session lives, the service ends with that
    /// error. For a job that only one replica runs, use [`lead`](Self::lead).
    ///
    /// A task that returns `Ok` is not started again while the session lives. A guard can be [lost](crate::recipes::Guard::lost) although
    /// its session survives, so do not return then: drop the guard, and acquire it again in a loop.
    pub fn spawn(&self, task: impl Future<Output = Result<(), BoxError>> + Send + 'static) {
        self.add(task.boxed(), false);
    }

    /// Runs a singleton job: `job` runs on the one replica that has the `leadership`, and is dropped when that is lost.
    ///
    /// A job that returns an error or panics is logged. After a pause, the next replica in line starts it again. The pause begins
    /// at 0.1 seconds, and doubles up to 30. A job that returns `Ok` is done until the leadership moves. With
    /// `panic = "abort"`, a panic ends the process instead.
    ///
    /// Tasks that the job spawns, and flags that it sets, outlive its term; see [`Leadership::lead`]. Create the `leadership` with
    /// [`client`](Self::client) itself. With a [timeout](Client::with_timeout), a long outage of the quorum would end the service.
    pub fn lead<F: Future<Output = Result<(), BoxError>> + Send + 'static>(
        &self,
        leadership: Leadership,
        job: impl Fn(Term) -> F + Send + Sync + 'static,
    ) {
        self.add_job(leadership, Arc::new(move |term| job(term).boxed()));
    }

    /// Makes this process a member of `shards` until the session ends, and hands its shards over at the shutdown. `address` and
    /// `work` are as for [`Shards::serve_in_tasks`]. Returns the router for the handlers.
    ///
    /// The process gets shards once the set-up has returned. If that takes more than two seconds, it gets them meanwhile, so a
    /// set-up may wait for its own shards. While another replica is ready, it keeps them only for trials of 4, 8, 16 … seconds.
    /// Beside replicas that are all unready, the trials are 16 times as long.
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
        self.join_shards(shards, address.into(), Arc::new(move |shard| work(shard).boxed())).await
    }

    fn add_job(&self, leadership: Leadership, job: Work<Term>) {
        self.add(work::lead(self.client.clone(), leadership, job).boxed(), false);
    }

    fn join_shards(
        &self,
        shards: Shards,
        address: String,
        work: Work<Shard>,
    ) -> BoxFuture<'_, Result<Router, RecipeError>> {
        Box::pin(async move {
            let router = shards.router().await?;
            self.add(work::serve(shards, address, work, self.phases.clone()).boxed(), true);
            Ok(router)
        })
    }

    fn add(&self, task: BoxFuture<'static, Result<(), BoxError>>, is_member: bool) {
        let runtime = Handle::try_current().unwrap_or_else(|_| self.runtime.clone());
        // If the session has ended, this drops the task.
        drop(self.tasks.unbounded_send((AbortOnDropHandle::new(runtime.spawn(task)), is_member)));
    }
}

impl Tasks {
    /// Waits until the shutdown has begun, or returns the error of a task that fails before.
    pub(super) fn run_until(&mut self, stopping: CancellationToken) -> BoxFuture<'_, Result<(), BoxError>> {
        Box::pin(async {
            tokio::select! {
                biased;
                () = stopping.cancelled_owned() => Ok(()),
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

    /// Waits until the shards are handed over.
    pub(super) async fn hand_over(&mut self) {
        self.phases.hands_over.cancel();
        self.new.close();
        while let Some(new) = self.new.next().await {
            self.push(new);
        }
        join_all(std::mem::take(&mut self.members)).await;
    }

    /// Ends the other tasks.
    pub(super) async fn abort(self) {
        self.others.iter().for_each(Task::abort);
        drop(timeout(LINGER, join_all(self.others)).await);
    }

    fn push(&mut self, (task, is_member): (Task, bool)) {
        if is_member { &self.members } else { &self.others }.push(task);
    }
}
