//! A program with a machine, and its callers.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use quorate::client::{Client, ClientError};
use quorate::machine::{Machine, Machines};
use quorate::types::{ErrorCode, SeededRng};

use super::NAME;
use super::requests::{Draw, Requests, RequestsOf};
use crate::{Failure, World};

/// One release of a program, for [`check_releases`](crate::check_releases): its machine, and what its clients send.
#[derive(Clone)]
pub struct Release {
    pub(super) machines: Machines,
    /// The version that must be in effect once all servers run this release, or `None` if the machine must be gone.
    pub(super) version: Option<u16>,
    /// Makes some calls in one session.
    pub(super) call: Arc<dyn Fn(Caller) -> BoxFuture<'static, ()> + Send + Sync>,
    /// `None` for the simulator's own releases.
    pub(super) requests: Option<Arc<dyn Requests>>,
    pub(super) kind: ReleaseKind,
    /// Whether it also has the [large machine](super::ballast).
    pub(super) has_ballast: bool,
}

/// What the operator does with a release. All but the first kind are only for worlds without faults.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReleaseKind {
    /// Gives it to one server after the other.
    Ordinary,
    /// Waits until no server needs the code that it lacks, and rolls it out. Then empties one server, and restarts all.
    DropsOldCode,
    /// Gives it to one server, whose state then differs. Restarts that server a few times, and goes back.
    Diverges,
}

/// A session of a client.
pub(super) struct Caller {
    pub(super) world: World,
    pub(super) client: Client,
    pub(super) rng: SeededRng,
    /// Whether other releases run in this world too.
    pub(super) is_mixed: bool,
}

impl Release {
    /// Creates a release with the machine `M`. `command` and `query` draw what its clients send.
    #[must_use]
    pub fn new<M: Machine>(
        command: impl Fn(&mut SeededRng) -> M::Command + Send + Sync + 'static,
        query: impl Fn(&mut SeededRng) -> M::Query + Send + Sync + 'static,
    ) -> Self {
        Self::of::<M>(Arc::new(command), Some(Arc::new(query)))
    }

    /// Like [`new`](Self::new), for a release that [converts](Machines::with_upgrade) the state from another type.
    #[must_use]
    pub fn upgrading<Old: Machine, New: Machine + From<Old>>(
        command: impl Fn(&mut SeededRng) -> New::Command + Send + Sync + 'static,
        query: impl Fn(&mut SeededRng) -> New::Query + Send + Sync + 'static,
    ) -> Self {
        let machines = Machines::new().with::<Old>(NAME).with_upgrade::<Old, New>(NAME);
        Self { machines, ..Self::new::<New>(command, query) }
    }

    pub(crate) fn without_queries<M: Machine>(command: Draw<M::Command>) -> Self {
        Self::of::<M>(command, None)
    }

    fn of<M: Machine>(command: Draw<M::Command>, query: Option<Draw<M::Query>>) -> Self {
        let requests = RequestsOf::<M> { command: command.clone(), query: query.clone() };
        let call = move |caller| {
            Box::pin(call::<M>(caller, command.clone(), query.clone())) as BoxFuture<'static, ()>
        };
        Self {
            machines: Machines::new().with::<M>(NAME),
            version: Some(M::VERSION),
            call: Arc::new(call),
            requests: Some(Arc::new(requests)),
            kind: ReleaseKind::Ordinary,
            has_ballast: false,
        }
    }
}

async fn call<M: Machine>(mut caller: Caller, command: Draw<M::Command>, query: Option<Draw<M::Query>>) {
    let machine = caller.client.machine::<M>(NAME);
    for _ in 0..=caller.rng.below(30) {
        caller.pause().await;
        let result = match &query {
            Some(query) if caller.rng.chance(1, 4) => {
                let send = machine.query(query(&mut caller.rng));
                send.await.map(drop)
            }
            _ => machine.send(command(&mut caller.rng)).await.map(drop),
        };
        if result.is_err_and(|error| !caller.may_continue(&error)) {
            return;
        }
    }
}

impl Caller {
    pub(super) async fn pause(&mut self) {
        self.world.sleep(Duration::from_millis(self.rng.below(100))).await;
    }

    /// Returns whether a failed call has changed nothing. Fails the world if no fault explains the error.
    pub(super) fn may_continue(&self, error: &ClientError) -> bool {
        let is_wrong = match error.code() {
            Some(ErrorCode::OtherTypes | ErrorCode::NoMachine) => !self.is_mixed,
            Some(code) => [ErrorCode::CommandTooLarge, ErrorCode::ReplyTooLarge, ErrorCode::QueryPanicked]
                .contains(&code),
            None => matches!(error, ClientError::Unencodable(_) | ClientError::UndecodableReply(_)),
        };
        if is_wrong {
            fail(&self.world, format!("a call of the machine has failed: {error}"));
        }
        matches!(error, ClientError::Refused(_) | ClientError::TooLarge { .. })
            && !error.is(ErrorCode::AnswerForgotten)
    }
}

pub(super) fn fail(world: &World, what: String) {
    world.inner().checker().fail(Failure::Violated { at: world.now(), invariant: "MachineAnswers", what });
}

impl fmt::Debug for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Release({:?})", self.machines)
    }
}
