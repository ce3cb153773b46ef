//! What the operator and the checks know about one replica.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::mpsc;

use quorate::node::NodeConnector;
use quorate::peer::Ensemble;
use quorate::recipes::Router;
use quorate::service::ServiceHandle;
use quorate::types::{ClusterId, Epoch, ServerId, SessionId, Time};

use crate::checks::Holding;
use crate::soak::deployment::Computer;

/// A computer of a service.
pub(super) type Replica = Computer<ReplicaState>;

/// The directory and the process of a replica.
#[derive(Default)]
pub(super) struct ReplicaState {
    /// The member whose data is in the directory.
    pub(super) member: Option<(ClusterId, ServerId)>,
    /// Whether the directory is an older image that no leader has synchronised yet.
    pub(super) is_restored: bool,
    /// Whether it has stopped with the advice to empty its directory.
    pub(super) must_be_emptied: bool,
    /// The bug of its release, if it runs a whole service.
    pub(super) flaw: Option<Flaw>,
    /// The last process.
    pub(super) process: Process,
}

/// One run of a replica's program.
#[derive(Default)]
pub(super) struct Process {
    /// The number of earlier runs.
    pub(super) number: u64,
    pub(super) started: Time,
    pub(super) orders: Option<mpsc::UnboundedSender<Order>>,
    /// The other end of `orders`, until the program takes it.
    pub(super) inbox: Option<mpsc::UnboundedReceiver<Order>>,
    /// When its server has started, and that server.
    pub(super) server: Option<(Time, NodeConnector)>,
    /// Whether its server was the first of its ensemble.
    pub(super) is_first_founder: bool,
    /// Since when its server serves.
    pub(super) serving_since: Option<Time>,
    /// The epoch and the members, while its server leads and no change of members is in progress.
    pub(super) leads: Option<(Epoch, Arc<Ensemble>)>,
    /// The leader and the members that its server knows, while it serves.
    pub(super) serves_under: Option<(ServerId, Arc<Ensemble>)>,
    pub(super) is_ready: bool,
    /// Its service, if it runs a whole one.
    pub(super) handle: ServiceHandle<Router>,
    /// Whether `leave` has succeeded.
    pub(super) has_left: bool,
    /// Whether it has found all writes that were acknowledged before [`Order::FindWrites`].
    pub(super) has_found_writes: bool,
    /// What its clients hold, by the number of the resource.
    pub(super) holdings: BTreeMap<u32, Holding>,
    /// The session and the start of its last successful write with `shared_client`.
    pub(super) shared_write: Option<(SessionId, Time)>,
    /// When its whole service was asked to end.
    pub(super) signalled_at: Option<Time>,
    /// Its work in a stop of all replicas.
    pub(super) saving: Option<Saving>,
}

/// The shards that a process must save before it ends.
pub(super) struct Saving {
    /// How long it works before it writes.
    pub(super) duration: Duration,
    pub(super) unsaved: BTreeSet<u32>,
}

/// A bug of a release.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Flaw {
    SetUpHangs,
    SetUpPanics,
    /// The service ends with an error soon after it gets the job.
    TaskFails,
}

/// What the operator asks a process to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Order {
    Stop,
    Leave,
    SetVoters(usize),
    FindWrites,
}

impl Replica {
    /// Prepares for a process that starts now.
    pub(super) fn begin_process(&mut self, now: Time) {
        let (orders, inbox) = mpsc::unbounded();
        let number = self.process.number + 1;
        self.process =
            Process { number, started: now, orders: Some(orders), inbox: Some(inbox), ..Process::default() };
        self.paused_until = self.paused_until.min(now);
    }

    pub(super) fn order(&self, order: Order) {
        // A process that has ended needs no orders.
        let _ended = self.process.orders.as_ref().map(|orders| orders.unbounded_send(order));
    }

    pub(super) fn is_ready(&self) -> bool {
        self.host.is_running() && self.process.is_ready && self.process.serving_since.is_some()
    }

    /// Returns its id in `cluster`, if its process runs.
    pub(super) fn running_in(&self, cluster: ClusterId) -> Option<ServerId> {
        self.member.filter(|(own, _)| *own == cluster && self.host.is_running()).map(|(_, server)| server)
    }
}

/// Describes the replica in the message of a violation.
impl fmt::Display for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = match &self.process {
            _ if !self.host.is_running() => "is down",
            Process { server: None, .. } => "waits",
            Process { serving_since: None, .. } => "does not serve",
            Process { is_ready: false, .. } => "is not ready",
            Process { leads: None, .. } => "is ready",
            Process { .. } => "leads",
        };
        match self.member {
            Some((_, server)) => write!(f, "{} (S{server}) {state}", self.host.name()),
            None => write!(f, "{} {state}", self.host.name()),
        }
    }
}
