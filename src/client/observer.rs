//! Lets the simulator follow a client's calls and the tasks that make them, and stop its process at a call or a wait.

use std::cell::RefCell;
use std::fmt::Debug;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use super::{ClientError, SessionState};
use crate::node::Delivery;
use crate::peer::{Answer, Request};

/// Follows one client.
pub trait ClientObserver: Debug + Send + Sync {
    /// Records a call that is about to be issued. Returns its number.
    fn begin(&self, request: &Request) -> u64;

    /// Records any other event.
    fn record(&self, event: ClientEvent<'_>);

    /// Returns `false` if the connection should break in place of this delivery.
    fn admits(&self, delivery: &Delivery) -> bool;

    /// Is pending while the client must neither send a request nor return an answer.
    fn poll_running(&self, context: &mut Context<'_>) -> Poll<()>;

    /// Returns the observer for a future that is about to start.
    fn task(&self, _kind: TaskKind) -> Option<Box<dyn TaskObserver>> {
        None
    }
}

/// Follows one future, to see where it waits.
pub trait TaskObserver: Debug + Send + Sync {
    /// Calls `poll` exactly once, with a waker that wakes the task of `context`.
    fn poll(&mut self, context: &mut Context<'_>, poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>);
}

/// What an observed future does for the application.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum TaskKind {
    /// The outermost future of a process.
    Main,
    /// The work that starts again in each session.
    Session,
    /// A background task of a session.
    Background,
    /// The work of a leader.
    Job,
    /// The work for one shard.
    Shard,
    /// A recipe's own code, which may contain a job or a shard.
    Recipe,
    /// The method of a recipe with this name, whose requests are one call to the application.
    Method(&'static str),
}

/// A future whose polls pass through its observer. Outside the simulator it has none.
#[derive(Debug)]
pub struct Observed<F> {
    future: F,
    observer: Option<Box<dyn TaskObserver>>,
}

impl<F> Observed<F> {
    /// Wraps a pinned future.
    pub fn new(future: F, observer: Option<Box<dyn TaskObserver>>) -> Self {
        Self { future, observer }
    }
}

impl<F: Future + Unpin> Future for Observed<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let Self { future, observer } = &mut *self;
        let Some(observer) = observer else { return Pin::new(future).poll(context) };
        let mut result = Poll::Pending;
        observer.poll(context, &mut |context| {
            Pin::new(&mut *future).poll(context).map(|output| result = Poll::Ready(output))
        });
        result
    }
}

/// What a client reports to its observer.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum ClientEvent<'a> {
    /// The call with this number has a result.
    Answered(u64, Result<&'a Answer, &'a ClientError>),
    /// Nobody waits for the call with this number any more.
    Abandoned(u64),
    /// A recipe deletes its node with this request.
    Released(&'a Request),
    /// A request goes to a server.
    Sent(&'a Request),
    /// The client has lost its server.
    Disconnected,
    /// The session has ended in this state. `None` if the driver was dropped, so that the session will expire.
    Ended(Option<SessionState>),
}

/// Makes the observer for a new client.
pub type Observers = Arc<dyn Fn() -> Arc<dyn ClientObserver> + Send + Sync>;

thread_local! {
    static OBSERVERS: RefCell<Option<Observers>> = const { RefCell::new(None) };
}

/// Sets who observes the clients that are created on this thread. Returns the previous value.
pub fn observe_clients(observers: Option<Observers>) -> Option<Observers> {
    OBSERVERS.replace(observers)
}

/// The observer of a client. Outside the simulator there is none.
#[derive(Clone, Debug, Default)]
pub(super) struct Observer(Option<Arc<dyn ClientObserver>>);

impl Observer {
    pub(super) fn of_new_client() -> Self {
        Self(OBSERVERS.try_with(|observers| observers.borrow().as_ref().map(|new| new())).ok().flatten())
    }

    pub(super) fn get(&self) -> Option<&dyn ClientObserver> {
        self.0.as_deref()
    }

    pub(super) fn record(&self, event: ClientEvent<'_>) {
        self.get().inspect(|observer| observer.record(event));
    }

    pub(super) fn poll_running(&self, context: &mut Context<'_>) -> Poll<()> {
        self.get().map_or(Poll::Ready(()), |observer| observer.poll_running(context))
    }
}
