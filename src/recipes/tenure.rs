//! The work that belongs to one term of a job, or to one attempt at a shard.
//!
//! The tasks, consumers, jobs and shards that are started inside such work end with it. A task-local value connects them, because the call
//! that starts them gets neither the term nor the shard.

use std::iter::successors;
use std::ops::Deref;
use std::sync::Arc;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::Pools;
use super::context::Stage;
use crate::client::Client;

tokio::task_local! {
    static CURRENT: Tenure;
}

#[derive(Clone, Debug)]
pub(crate) struct Tenure(Arc<State>);

#[derive(Debug)]
struct State {
    parent: Option<Tenure>,
    /// From then on, consumers and periodic jobs begin nothing new.
    winding_down: CancellationToken,
    ended: CancellationToken,
    /// The adopted tasks, and the duties. Both include those of nested tenures.
    tasks: TaskTracker,
    duties: TaskTracker,
    has_had_duty: CancellationToken,
    has_had_task: CancellationToken,
    /// The consumers of a tenure share no dispatcher with others, so that no claim outlives it.
    pools: Pools,
}

/// Ends its tenure when it is dropped.
pub(super) struct TenureOwner(Tenure);

/// Work that stops by itself in a drain, and has not yet: a consumer, a periodic job, or a member of shards.
pub(crate) struct Duty {
    _tokens: Vec<TaskTrackerToken>,
}

impl TenureOwner {
    /// Begins a tenure within the caller's, if there is one.
    pub(super) fn new() -> Self {
        let parent = Tenure::current();
        let child = |token: fn(&State) -> &CancellationToken| {
            parent.as_ref().map_or_else(CancellationToken::new, |parent| token(&parent.0).child_token())
        };
        let state = State {
            winding_down: child(|state| &state.winding_down),
            ended: child(|state| &state.ended),
            tasks: TaskTracker::new(),
            duties: TaskTracker::new(),
            has_had_duty: CancellationToken::new(),
            has_had_task: CancellationToken::new(),
            pools: Pools::default(),
            parent,
        };
        state.tasks.close();
        state.duties.close();
        Self(Tenure(Arc::new(state)))
    }

    /// Makes the duties stop after their current items and runs, and waits for that.
    pub(super) async fn wind_down(&self) {
        self.0.0.winding_down.cancel();
        self.0.0.duties.wait().await;
    }

    /// Drops the adopted tasks. Returns once the deletions of their nodes precede the next request of `client`.
    pub(super) async fn end(self, client: &Client) {
        let state = &self.0.0;
        state.ended.cancel();
        if state.has_had_task.is_cancelled() {
            state.tasks.wait().await;
            // A claim that is still in flight is released when its answer arrives.
            drop(client.sync().await);
        }
    }
}

impl Deref for TenureOwner {
    type Target = Tenure;

    fn deref(&self) -> &Tenure {
        &self.0
    }
}

impl Drop for TenureOwner {
    fn drop(&mut self) {
        self.0.0.ended.cancel();
    }
}

impl Tenure {
    /// Returns the tenure inside which the caller runs.
    pub(crate) fn current() -> Option<Self> {
        CURRENT.try_with(Self::clone).ok()
    }

    pub(super) fn enter<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), work)
    }

    /// Returns a future that runs `task` inside this tenure, and drops it at the end.
    pub(crate) fn adopt<F: Future>(&self, task: F) -> impl Future<Output = Option<F::Output>> + use<F> {
        for state in self.lineage() {
            state.has_had_task.cancel();
        }
        let tokens = Vec::from_iter(self.lineage().map(|state| state.tasks.token()));
        let ended = self.0.ended.clone();
        let task = self.enter(task);
        async move {
            let result = tokio::select! {
                biased;
                () = ended.cancelled() => None,
                result = task => Some(result),
            };
            drop(tokens);
            result
        }
    }

    pub(crate) fn has_tasks(&self) -> bool {
        !self.0.tasks.is_empty()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.0.ended.is_cancelled()
    }

    pub(crate) fn pools(&self) -> &Pools {
        &self.0.pools
    }

    pub(crate) fn duty(&self) -> Duty {
        for state in self.lineage() {
            state.has_had_duty.cancel();
        }
        Duty { _tokens: self.lineage().map(|state| state.duties.token()).collect() }
    }

    /// Waits until the duties should stop, because this tenure winds down or the service of `client` drains.
    pub(crate) async fn stopping(&self, client: &Client) {
        tokio::select! {
            biased;
            () = client.service_reached(Stage::Draining) => {}
            () = self.0.winding_down.cancelled() => {}
        }
    }

    /// Waits until this tenure has had duties, and all have stopped for good.
    pub(super) async fn relieved(&self, client: &Client) {
        self.0.has_had_duty.cancelled().await;
        self.stopping(client).await;
        self.0.duties.wait().await;
    }

    fn lineage(&self) -> impl Iterator<Item = &State> {
        successors(Some(&*self.0), |state| state.parent.as_ref().map(|parent| &*parent.0))
    }
}
