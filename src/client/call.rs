use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::FutureExt as _;

use super::queued_call::{CallOutcome, Operation, OutcomeReceiver, QueuedCall};
use super::shared::{DirectRead, Shared};
use super::{Client, ClientError};

use crate::node::{Clock, Sleep};
use crate::peer::Request;

/// A call to the quorum, as a future. It is issued when it is polled for the first time, and resolves with the
/// quorum's answer. For a write, an answer means that the write was executed and is durable on a quorum.
///
/// Calls of one client are executed and answered in the order in which they were issued, except that a `local` read may
/// overtake earlier calls. An issued call continues whether it is polled or not. Dropping a call that was sent does not
/// cancel it. A call might not be sent at all if it is dropped while waiting for the first session, or for space in the
/// client's [window](super::ClientOptions::window).
///
/// Some calls need several requests, such as a create `with_parents`. Such a call issues its next request only when it
/// is polled, so later calls may be executed in between.
#[must_use = "a call does nothing unless it is awaited"]
pub struct Call<T> {
    state: CallState,
    finish: Option<Finish<T>>,
    /// The future of a call that consists of several requests. Such a call does not use `state` and `finish`.
    composed: Option<Composed<T>>,
    deadline: Deadline,
}

type Composed<T> = Pin<Box<dyn Future<Output = Result<T, ClientError>> + Send>>;

/// How long a call may take, counted from when it is polled for the first time.
enum Deadline {
    None,
    In(Duration, Arc<dyn Clock>),
    At(Sleep),
}

type Finish<T> = Box<dyn FnOnce(CallOutcome) -> Result<T, ClientError> + Send>;

enum CallState {
    /// Not issued yet. The client handle keeps the session open.
    New {
        client: Client,
        call: QueuedCall,
        answer: OutcomeReceiver,
    },
    /// Issued. `number` is the id with which the call can be withdrawn. The call continues whether it is polled or not.
    Issued {
        shared: Arc<Shared>,
        number: u64,
        answer: OutcomeReceiver,
    },
    /// Answered by a direct read, after which the task has yielded.
    Answered(CallOutcome),
    Failed(ClientError),
    Done,
}

impl<T> Call<T> {
    pub(super) fn new(
        client: Client,
        operation: Operation,
        finish: impl FnOnce(CallOutcome) -> Result<T, ClientError> + Send + 'static,
    ) -> Self {
        let (call, answer) = QueuedCall::new(operation);
        Self {
            deadline: client.deadline(),
            state: CallState::New { client, call, answer },
            finish: Some(Box::new(finish)),
            composed: None,
        }
    }

    /// Creates a call that consists of several requests. `make` returns the future that issues them one after the
    /// other.
    pub(super) fn composed<F>(client: &Client, make: impl FnOnce(Client) -> F) -> Self
    where
        F: Future<Output = Result<T, ClientError>> + Send + 'static,
    {
        // The timeout applies to the whole call, not to each request.
        let composed = Some(Box::pin(make(client.without_timeout())) as Composed<T>);
        Self { state: CallState::Done, finish: None, composed, deadline: client.deadline() }
    }

    pub(super) fn failed(error: ClientError) -> Self {
        Self { state: CallState::Failed(error), finish: None, composed: None, deadline: Deadline::None }
    }

    fn poll_answer(&mut self, context: &mut Context<'_>) -> Poll<Result<T, ClientError>> {
        if let Some(composed) = &mut self.composed {
            let answer = ready!(composed.as_mut().poll(context));
            self.composed = None;
            return Poll::Ready(answer);
        }
        loop {
            match std::mem::replace(&mut self.state, CallState::Done) {
                CallState::New { client, call, answer } => {
                    if let Some(DirectRead { outcome, should_yield }) = client.read_directly(&call.operation)
                    {
                        if !should_yield {
                            return Poll::Ready(self.finish(outcome));
                        }
                        self.state = CallState::Answered(outcome);
                        context.waker().wake_by_ref();
                        return Poll::Pending;
                    }
                    let shared = Arc::clone(client.shared());
                    self.state = match shared.issue(call) {
                        Ok(number) => CallState::Issued { shared, number, answer },
                        Err(error) => CallState::Failed(error),
                    };
                }
                CallState::Issued { shared, number, mut answer } => {
                    let Poll::Ready(outcome) = answer.poll_unpin(context) else {
                        self.state = CallState::Issued { shared, number, answer };
                        return Poll::Pending;
                    };
                    let outcome = outcome.unwrap_or(Err(ClientError::Stopped));
                    return Poll::Ready(outcome.and_then(|outcome| self.finish(outcome)));
                }
                CallState::Answered(outcome) => return Poll::Ready(self.finish(outcome)),
                CallState::Failed(error) => return Poll::Ready(Err(error)),
                CallState::Done => return Poll::Pending,
            }
        }
    }

    fn finish(&mut self, outcome: CallOutcome) -> Result<T, ClientError> {
        self.finish.take().ok_or(ClientError::Stopped)?(outcome)
    }

    /// Stops waiting for the answer. If the call is still waiting for space in the client's window, it is never sent.
    fn give_up(&mut self) {
        if let CallState::Issued { shared, number, .. } = std::mem::replace(&mut self.state, CallState::Done)
        {
            shared.withdraw(number);
        }
        self.composed = None;
    }
}

impl<T> Future for Call<T> {
    type Output = Result<T, ClientError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(answer) = self.poll_answer(context) {
            return Poll::Ready(answer);
        }
        if let Deadline::In(timeout, clock) = &self.deadline {
            self.deadline = Deadline::At(clock.sleep_until(clock.now().time + *timeout));
        }
        match &mut self.deadline {
            Deadline::At(sleep) => {
                ready!(sleep.poll_unpin(context));
                self.deadline = Deadline::None;
                self.give_up();
                Poll::Ready(Err(ClientError::TimedOut))
            }
            Deadline::None | Deadline::In(..) => Poll::Pending,
        }
    }
}

impl<T> Drop for Call<T> {
    fn drop(&mut self) {
        self.give_up();
    }
}

impl<T> fmt::Debug for Call<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.state {
            _ if self.composed.is_some() => "Call(under way)",
            CallState::New { .. } => "Call(not issued)",
            CallState::Issued { .. } | CallState::Answered(_) => "Call(under way)",
            CallState::Failed(_) | CallState::Done => "Call(done)",
        })
    }
}

impl Client {
    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.handle.shared
    }

    /// Answers a read on this thread, if the server is in this process and the read has nothing to wait for.
    fn read_directly(&self, operation: &Operation) -> Option<DirectRead> {
        let Operation::Request(request @ (Request::Read { watch: false, .. } | Request::Query(..))) =
            operation
        else {
            return None;
        };
        self.handle.shared.read_directly(&*self.handle.clock, request)
    }

    fn deadline(&self) -> Deadline {
        self.timeout.map_or(Deadline::None, |timeout| Deadline::In(timeout, Arc::clone(&self.handle.clock)))
    }

    /// Returns a client that shares this session, but has no timeout for its calls.
    pub(crate) fn without_timeout(&self) -> Self {
        Self { timeout: None, ..self.clone() }
    }
}
