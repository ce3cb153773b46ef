//! Drives the autopilot under tokio. It keeps the time, makes and answers the calls, and passes all other outputs on.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use super::autopilot::{Autopilot, Failure, Input, Output, Report, Target};
use crate::transport::links::{CallError, Callee, Endpoint, FIRST_LOOKUP_TIMEOUT, Port};
use crate::types::{Time, UPGRADE_ADVICE};

/// The autopilot, for the driver, the tasks that answer calls, and the host.
pub(super) struct Shared {
    autopilot: Mutex<Autopilot>,
    /// The moment of `Time::ZERO`.
    origin: Instant,
    /// The runtime whose clock counts. The host calls from another one, whose time may be paused.
    runtime: Handle,
    was_fed: Notify,
}

pub(super) struct Driver {
    pub(super) shared: Arc<Shared>,
    endpoint: Arc<Endpoint>,
    /// The work in progress. Each ends with an input.
    tasks: FuturesUnordered<BoxFuture<'static, Option<Input>>>,
}

impl Shared {
    pub(super) fn feed(&self, input: Input) {
        let mut autopilot = self.autopilot.lock();
        autopilot.handle_input(self.now(), input);
        self.was_fed.notify_one();
    }

    fn now(&self) -> Time {
        let _entered = self.runtime.enter();
        Time::ZERO + self.origin.elapsed()
    }
}

impl Driver {
    /// Starts to answer the calls at `port`. The time of `autopilot` must be zero.
    pub(super) fn new(autopilot: Autopilot, port: &Port) -> Self {
        let shared = Arc::new(Shared {
            autopilot: Mutex::new(autopilot),
            origin: Instant::now(),
            runtime: Handle::current(),
            was_fed: Notify::new(),
        });
        let answering = Arc::clone(&shared);
        port.answer_calls(move |question| {
            answering.feed(Input::Called(Report::decode(&question)?));
            let answer = answering.autopilot.lock().answer();
            answer.encode()
        });
        Self { shared, endpoint: Arc::clone(&port.endpoint), tasks: FuturesUnordered::new() }
    }

    /// Runs `task` beside the calls, and passes its result to the autopilot.
    pub(super) fn spawn(&self, task: impl Future<Output = Option<Input>> + Send + 'static) {
        self.tasks.push(task.boxed());
    }

    /// Runs until the autopilot has an output that concerns the directory or the server.
    pub(super) async fn next(&mut self) -> Output {
        loop {
            let (output, deadline) = {
                let mut autopilot = self.shared.autopilot.lock();
                (autopilot.poll_output(), autopilot.poll_timeout())
            };
            let endpoint = Arc::clone(&self.endpoint);
            match output {
                Some(Output::Resolve(name)) => self.spawn(resolve(endpoint, name).map(Some)),
                Some(Output::Call(target, question)) => {
                    self.spawn(call(endpoint, target, question).map(Some))
                }
                Some(Output::Log(waiting)) if waiting.is_error() => {
                    tracing::error!(unanswered = ?waiting.unanswered, "{waiting}");
                }
                Some(Output::Log(waiting)) => tracing::warn!(unanswered = ?waiting.unanswered, "{waiting}"),
                Some(output) => return output,
                None => self.wait(deadline).await,
            }
        }
    }

    async fn wait(&mut self, deadline: Option<Time>) {
        let shared = &self.shared;
        let timer = async {
            match deadline {
                Some(deadline) => {
                    sleep_until(shared.origin + Duration::from_micros(deadline.as_micros())).await
                }
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            Some(input) = self.tasks.next() => {
                if let Some(input) = input {
                    shared.feed(input);
                }
            }
            () = shared.was_fed.notified() => {}
            () = timer => {
                let mut autopilot = shared.autopilot.lock();
                autopilot.handle_timeout(shared.now());
            }
        }
    }
}

async fn resolve(endpoint: Arc<Endpoint>, name: Target) -> Input {
    let limit = FIRST_LOOKUP_TIMEOUT.max(endpoint.limits.connect * 2);
    let found = match timeout(limit, endpoint.network.resolve_each(&name.address)).await {
        Ok(found) => found.map_err(|error| failure(error.to_string())),
        Err(_) => Err(failure("the DNS lookup timed out".to_owned())),
    };
    Input::Resolved(name, found)
}

async fn call(endpoint: Arc<Endpoint>, target: Target, question: Box<Report>) -> Input {
    let answer = match endpoint.call(&target.address, &question.encode().unwrap_or_default()).await {
        Ok(answer) => Report::decode(&answer).ok_or_else(|| Failure {
            cause: format!("its report is invalid; if it runs an older release, {UPGRADE_ADVICE}"),
            callee: Callee::Stranger,
        }),
        Err(CallError { error, callee }) => Err(Failure { cause: error.to_string(), callee }),
    };
    Input::Answered(target, answer)
}

const fn failure(cause: String) -> Failure {
    Failure { cause, callee: Callee::Unknown }
}
