//! The state of a service, which its operator, its processes and the checks share.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::ops::Deref;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use quorate::peer::Ensemble;
use quorate::types::{ClusterId, ServerId, SessionId, Time, WallTime, Zxid};

use super::combined::Progress;
use super::foundings::Foundings;
use super::replica::{Replica, ReplicaState};
use super::setup::Setup;
use crate::checks::{Holders, QueueItems};
use crate::soak::deployment::{Deployment, WriteLedger};
use crate::world::host::Conditions;
use crate::{Actor, Failure, Host, World};

/// The directory of each replica.
pub(super) const DIR: &str = "data";

/// The number of shards. The lock is the resource with this number.
pub(super) const SHARDS: u32 = 3;

/// How long a stopping voter hopes for an observer that it has heard.
const MEMORY: Duration = Duration::from_secs(30);

/// A service. Its replicas are known by their indices. A clone is another handle to the same service.
#[derive(Clone)]
pub(super) struct Service(Arc<Parts>);

pub(super) struct Parts {
    pub(super) world: World,
    pub(super) setup: Setup,
    pub(super) conditions: Conditions,
    /// The checks for each shard, and for the lock.
    pub(super) holders: Vec<Holders>,
    /// The largest zxid that a random client has seen.
    pub(super) seen: Arc<Mutex<Zxid>>,
    pub(super) ledger: WriteLedger,
    pub(super) items: QueueItems,
    pub(super) combined: Arc<Mutex<Progress>>,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    /// Every replica that was ever started.
    pub(super) replicas: Vec<Replica>,
    /// The setting `voters` of the processes that start from now on.
    pub(super) setting: usize,
    /// How many members should vote.
    pub(super) voters: usize,
    pub(super) foundings: Foundings,
    /// How many directories were lost before an ensemble served.
    pub(super) lost_while_founding: usize,
    /// Whether a replica was cloned.
    pub(super) has_clone: bool,
    pub(super) clients_rest: bool,
    /// The numbers of the remote workers that hold their locks.
    pub(super) holding_workers: BTreeSet<usize>,
    /// When a process was last killed or disturbed, or has failed.
    pub(super) last_mishap: Option<Time>,
    /// Whether a planned change is in progress that must fail no request.
    pub(super) requests_must_succeed: bool,
    /// The earliest time at which each item that was put back may be taken.
    pub(super) items_due: BTreeMap<u64, Time>,
    /// The latest due time for which the periodic job was called, and how far that run has come.
    pub(super) last_run: Option<(WallTime, RunStage)>,
    /// The sessions that a leader has found to be expired.
    pub(super) expired: BTreeSet<SessionId>,
    /// The tasks that wait for a second ensemble, or for the clients to rest.
    pub(super) waiting: Vec<Waker>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RunStage {
    Begun,
    /// Its completion may have been committed.
    Completing,
    Completed,
}

impl Service {
    pub(super) fn new(world: &World, setup: Setup, conditions: Conditions) -> Self {
        let holders = (0..=SHARDS)
            .map(|_| Holders::new(world.inner().checker().clone(), world.inner().executor().clone()));
        let state = Mutex::new(State { setting: setup.voters, voters: setup.voters, ..State::default() });
        Self(Arc::new(Parts {
            world: world.clone(),
            setup,
            conditions,
            holders: holders.collect(),
            seen: Arc::default(),
            ledger: WriteLedger::new(world),
            items: QueueItems::default(),
            combined: Arc::default(),
            state,
        }))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Calls `work` with a replica. Returns the default value once the service has ended.
    pub(super) fn with<T: Default>(&self, index: usize, work: impl FnOnce(&mut Replica) -> T) -> T {
        self.lock().replicas.get_mut(index).map(work).unwrap_or_default()
    }

    /// Returns the zone of a replica, if the replicas name any.
    pub(super) fn zone_of(&self, index: usize) -> Option<usize> {
        index.checked_rem(self.setup.zones)
    }

    /// Returns whether the world is calm, and the replicas have forgotten the last process that has ended without notice.
    pub(super) fn is_undisturbed(&self) -> bool {
        self.setup.is_calm && self.lock().last_mishap.is_none_or(|at| self.world.now().since(at) > MEMORY)
    }

    /// Kills the process of a replica, and empties its directory.
    pub(super) fn wipe(&self, index: usize) {
        if self.with(index, |replica| replica.host.is_running()) {
            self.note_mishap();
        }
        self.on_host(index, Host::wipe_disk);
        self.with(index, |replica| {
            replica.member = None;
            replica.is_restored = false;
            replica.must_be_emptied = false;
        });
        let mut state = self.lock();
        state.lost_while_founding += usize::from(state.foundings.serving().is_none());
    }

    /// Lets the clients of a replica stand still, while its server continues.
    pub(super) fn hang(&self, index: usize, duration: Duration) {
        self.world.count_fault("hung_host");
        self.note("hang", || format!("{index} for {duration:?}"));
        self.before_pause(index);
        self.on_host(index, |host| host.clients_runtime.hang_until(self.world.now() + duration));
    }

    /// Ends all faults, and starts the desired replicas that do not run.
    pub(super) fn heal_all(&self) {
        for index in self.keys() {
            self.heal(index);
            self.on_host(index, |host| host.clients_runtime.hang_until(Time::ZERO));
            self.revive(index);
        }
    }

    /// Waits until `condition` holds, for at most `limit`. Returns whether it holds.
    pub(super) async fn within(&self, limit: Duration, condition: impl Fn(&State) -> bool) -> bool {
        let end = self.world.now() + limit;
        while !condition(&self.lock()) {
            if self.world.now() >= end {
                return false;
            }
            self.world.sleep(self.conditions.tick).await;
        }
        true
    }

    /// Waits until a second ensemble serves that nothing could prevent.
    pub(super) async fn second_ensemble(&self) {
        self.until(|state| state.foundings.has_second()).await;
    }

    /// Waits until the clients must rest.
    pub(super) async fn rest(&self) {
        self.until(|state| state.clients_rest).await;
    }

    async fn until(&self, condition: impl Fn(&State) -> bool) {
        let mut known: Option<Waker> = None;
        poll_fn(|context| {
            let mut state = self.lock();
            if condition(&state) {
                return Poll::Ready(());
            }
            if !known.as_ref().is_some_and(|known| known.will_wake(context.waker())) {
                state.waiting.push(known.insert(context.waker().clone()).clone());
            }
            Poll::Pending
        })
        .await;
    }

    /// Fails the world.
    pub(super) fn violated(&self, invariant: &'static str, what: &str) {
        let state = self.lock();
        let shown = state.replicas.iter().filter(|replica| replica.is_desired || replica.host.is_running());
        let what = format!("{what}; {}", shown.map(Replica::to_string).collect::<Vec<_>>().join(", "));
        drop(state);
        self.world.inner().checker().fail(Failure::Violated { at: self.world.now(), invariant, what });
    }

    pub(super) fn note(&self, kind: &'static str, detail: impl FnOnce() -> String) {
        self.world.note(Actor::World, kind, &[], || format!("{}: {}", self.setup.domain, detail()));
    }

    /// Drops the hosts, whose programs would keep the service in memory.
    pub(super) fn end(&self) {
        let state = std::mem::take(&mut *self.lock());
        drop(state);
    }
}

impl Deployment for Service {
    type Key = usize;
    type Program = ReplicaState;

    fn world(&self) -> &World {
        &self.world
    }

    fn keys(&self) -> Vec<usize> {
        (0..self.lock().replicas.len()).collect()
    }

    fn computer(&self, index: usize) -> Option<MappedMutexGuard<'_, Replica>> {
        MutexGuard::try_map(self.lock(), |state| state.replicas.get_mut(index)).ok()
    }

    fn before_restart(&self, index: usize) {
        if !self.setup.has_disks || self.with(index, |replica| replica.must_be_emptied) {
            self.wipe(index);
        }
        self.with(index, |replica| replica.begin_process(self.world.now()));
    }

    /// A paused process cannot notice that its leases end, so it no longer counts as a holder.
    fn before_pause(&self, index: usize) {
        self.with(index, |replica| replica.process.holdings.clear());
    }

    fn note_mishap(&self) {
        self.lock().last_mishap = Some(self.world.now());
    }
}

impl Deref for Service {
    type Target = Parts;

    fn deref(&self) -> &Parts {
        &self.0
    }
}

impl State {
    /// Ends the work of all clients.
    pub(super) fn rest_clients(&mut self) {
        self.clients_rest = true;
        for waker in self.waiting.iter() {
            waker.wake_by_ref();
        }
    }

    /// Returns whether all desired replicas are ready.
    pub(super) fn is_ready(&self) -> bool {
        self.replicas.iter().filter(|replica| replica.is_desired).all(Replica::is_ready)
    }

    /// Returns the index of the newest leader of `cluster`, and its members.
    pub(super) fn leader_of(&self, cluster: ClusterId) -> Option<(usize, &Ensemble)> {
        let running =
            self.replicas.iter().enumerate().filter(|(_, replica)| replica.running_in(cluster).is_some());
        let leaders = running.filter_map(|(index, replica)| Some((index, replica.process.leads.as_ref()?)));
        leaders.max_by_key(|(_, (epoch, _))| *epoch).map(|(index, (_, members))| (index, &**members))
    }

    /// Returns the running members of the ensemble: the index and the id of each, and whether it votes. Returns none without a
    /// leader.
    pub(super) fn present(&self) -> Vec<(usize, ServerId, bool)> {
        let Some(cluster) = self.foundings.serving() else { return Vec::new() };
        let Some((_, members)) = self.leader_of(cluster) else { return Vec::new() };
        let member = |(index, replica): (usize, &Replica)| {
            let server = replica.running_in(cluster)?;
            Some((index, server, members.member(server)?.voting))
        };
        self.replicas.iter().enumerate().filter_map(member).collect()
    }
}
