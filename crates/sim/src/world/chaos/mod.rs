//! Faults that are aimed at a user's processes and calls.
//!
//! | file | contents |
//! |---|---|
//! | `strike` | the faults that a seed draws |
//! | `explore` | the faults that are aimed at the distinct calls and waits of a program |
//! | `observer`, `state` | how a fault meets a call |
//! | `injection`, `victim`, `blackout` | what it does to a server, a process or a host, and how it is healed |
//! | `shrink` | the search for the faults that matter |

#[cfg(feature = "tokio-no-provider")]
mod blackout;
mod explore;
mod injection;
mod observer;
mod shrink;
mod state;
mod strike;
mod victim;

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::{Either, select};

use quorate::peer::{Role, Status};
use quorate::types::{SeededRng, Time};

use crate::{Actor, Failure, World};
use state::{POLL, Restriction};
use strike::Moment;
use victim::Victim;

#[cfg(feature = "tokio-no-provider")]
pub(crate) use explore::{kind::Place, points::IoPoint};
pub(crate) use shrink::{shorten, shrink};
pub(crate) use state::Chaos;
pub(crate) use strike::Strike;

/// The time for elections and reconnects, beside that for sessions to expire.
const RECOVERY: Duration = Duration::from_secs(10);

/// How long the processes run undisturbed at the end, so that they can react to the last expiry.
const QUIET: Duration = Duration::from_secs(1);

/// How many expiries after the end of the duration are followed by aftershocks, and for how long. Most sessions outlive a short
/// chaos, so the code that takes over from them would otherwise meet no fault.
const LATE_EXPIRIES: usize = 2;
const AFTERSHOCKS: Duration = Duration::from_secs(2);

const NOTHING_HIT: &str =
    "the chaos has hit nothing; start the hosts or servers first, and give it some seconds";

/// How the faults of a round are chosen.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    Chaos,
    Explore,
}

impl World {
    /// Searches your code for bugs: injects faults at its calls and waits for at least `duration`, and heals them.
    ///
    /// Call it in place of [`chaos`](Self::chaos), and run at least twenty consecutive seeds, because they take turns with the kinds of
    /// fault. Further seeds combine those in new ways. Each seed is independent of the others, and replays alone.
    ///
    /// Each distinct call to quorate and each wait between two calls has a similar chance of a fault, however short it is. That
    /// covers workers, the `main` of hosts, jobs, shards and the tasks of a session. The waits of a task from `tokio::spawn` cannot be
    /// observed, so faults strike at its calls and in the 40 ms after them. Beside a worker or a host, the tasks of
    /// [`Process::spawn`](crate::Process::spawn) are treated as the test's own, and get faults only in the seeds of ordinary chaos.
    ///
    /// Processes are paused or cut off, briefly or until their sessions have expired. They are killed, get SIGTERM, and get back work
    /// that they had lost. Some faults overlap, so that a paused process misses the restart or the whole term of a different one. An outage
    /// of all servers ends the leases while the sessions survive. The faults of `chaos` are mixed in, and every seventh seed is an ordinary
    /// chaos, as is a world that has no running worker or host yet. All of quorate's guarantees hold throughout, so correct code passes.
    ///
    /// If the hosts use the modules `net` or `fs`, faults also strike between a write and its sync, between a sync and the
    /// reply, and at each kind of message. Hosts lose power, alone or together, and their syncs stall. A host is cut off from its *peers*, the hosts
    /// that listen at a port, while its clients still reach it. Some cuts go one way, or spare quorate's own links. These faults add up to
    /// seven session timeouts and 90 seconds. [Spare](crate::Process::spare) your load generators, so that they attract none.
    ///
    /// From this call on, a worker that returns `Ok` after its session has expired starts again, as it does in production.
    ///
    /// It returns once all clients are connected, and the sessions of killed processes have expired. That usually takes two to four session
    /// timeouts longer than `duration`, and at most four of the longest session timeouts and 90 seconds. The added time does not count
    /// towards [`time_limit`](crate::WorldConfig::time_limit). If you drop the future, no further fault begins.
    ///
    /// The world fails as [`Misused`](Failure::Misused) in the same cases as with `chaos`.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use quorate::client::{Client, ClientError};
    ///
    /// async fn announce(client: Client) -> Result<(), ClientError> {
    ///     client.put("/address", "10.0.0.1:80").await?;
    ///     std::future::pending().await
    /// }
    ///
    /// quorate_sim::check(0..2, async |world: quorate_sim::World| {
    ///     world.process().spawn_worker(announce);
    ///     world.explore(Duration::from_secs(10)).await;
    ///     assert!(world.client().exists("/address").linearizable().await.unwrap().is_some());
    /// });
    /// ```
    pub async fn explore(&self, duration: Duration) {
        self.inner().chaos.lock().points.get_or_insert_default();
        let round = self.start_round(Method::Explore, duration);
        select(pin!(round), pin!(self.suspend_time_limit(duration))).await;
    }

    /// Injects random faults into the servers, processes and hosts for `duration`, and heals them. To test your own code, prefer
    /// [`explore`](Self::explore), which finds more bugs with the same seeds.
    ///
    /// They crash and restart, lose power, pause, lag, and are cut off. Some faults last until the victim's sessions have expired.
    /// About half strike just before or after a call, or lose its reply. None destroys synced data or changes a clock, so all of
    /// quorate's guarantees hold. Healing a victim's links also ends the test's own cuts of them.
    ///
    /// Two hosts can also be cut off from each other only. A host that waits for `shutdown_signal` can get that signal. It starts again
    /// once it has exited, or is killed after 30 s.
    ///
    /// Sessions often expire only after `duration`. Up to two such expiries are followed by two more seconds of faults, which hit
    /// the recovery. They spare processes without a worker, such as those of the test's own clients.
    /// The time that this adds does not count towards [`time_limit`](crate::WorldConfig::time_limit).
    ///
    /// It returns once all clients are connected, and the sessions of killed processes have expired. That can be some session
    /// timeouts after `duration`.
    ///
    /// A [`Process`](crate::Process) is killed only if it has a [worker](crate::Process::spawn_worker) to start again. One without a
    /// task is spared unless it makes a call, so the test can keep a client for its last checks.
    ///
    /// The world fails as [`Misused`](Failure::Misused) if it hits nothing, or if another chaos is running. It also fails if
    /// hosts have started servers, and none of those has served by the end of the run, or a minute after the chaos.
    pub async fn chaos(&self, duration: Duration) {
        self.start_round(Method::Chaos, duration).await;
    }

    async fn start_round(&self, method: Method, duration: Duration) {
        let misuse = if duration < POLL {
            NOTHING_HIT
        } else if std::mem::replace(&mut self.inner().chaos.lock().is_running, true) {
            "a chaos is running already; await it first"
        } else {
            // A task of its own heals the faults also if the caller stops waiting.
            let caller = Arc::new(());
            let task = self.spawn(self.clone().run_round(method, duration, Arc::downgrade(&caller)));
            return task.await.unwrap_or_default();
        };
        self.inner().checker().fail(Failure::Misused(misuse.to_owned()));
    }

    async fn run_round(self, method: Method, duration: Duration, caller: Weak<()>) {
        let chaos = &self.inner().chaos;
        let began = self.now();
        chaos.lock().round += 1;
        chaos.lock().with_server.clear();
        let round = chaos.lock().round;
        if chaos.lock().ends_trace {
            self.trace().keep_nothing();
        }
        let script = chaos.lock().script.clone();
        if let Some(mut script) = script {
            script.retain(|strike| strike.round == round);
            let end = match script.last() {
                Some(last) if last.after >= duration => last.after + AFTERSHOCKS,
                _ => duration,
            };
            if end > duration {
                self.allow_overtime(end - duration);
            }
            self.inject_all(began, script, end).await;
        } else if method == Method::Chaos || !self.run_scenarios(duration, &caller).await {
            let longest = duration.min(self.inner().config.time_limit);
            if method == Method::Explore {
                chaos.lock().restriction = Some(Restriction { caller: caller.clone(), targets: None });
            }
            self.inject_all(began, Strike::draw_all(self.seed(), round, longest), duration).await;
            chaos.lock().restriction = None;
            if method == Method::Chaos || caller.strong_count() > 0 {
                self.demand_hit();
            }
            self.inject_aftershocks(began, duration.min(AFTERSHOCKS), &caller).await;
        }
        while !chaos.lock().victims.is_empty() {
            self.sleep(POLL).await;
        }
        self.await_sessions(|| self.has_settled()).await;
        self.sleep(QUIET).await;
        #[cfg(feature = "tokio-no-provider")]
        self.demand_service();
        chaos.lock().is_running = false;
    }

    /// Fails the world if no fault of this round has struck.
    fn demand_hit(&self) {
        if self.inner().chaos.lock().has_missed() {
            self.inner().checker().fail(Failure::Misused(NOTHING_HIT.to_owned()));
        }
    }

    /// Injects faults for the time `length` after each of the next expiries. A caller that has stopped waiting expects no more faults.
    async fn inject_aftershocks(&self, began: Time, length: Duration, caller: &Weak<()>) {
        let chaos = &self.inner().chaos;
        let timeline = &self.inner().timeline;
        let round = chaos.lock().round;
        for _ in 0..LATE_EXPIRIES {
            let mut counted = self.now();
            let is_over = || {
                let now = self.now();
                chaos.lock().overtime += now.since(std::mem::replace(&mut counted, now));
                let is_healed = chaos.lock().victims.is_empty();
                caller.strong_count() == 0 || is_healed && self.has_settled()
            };
            if let Either::Right(_) = select(timeline.next_expiry(), pin!(self.await_sessions(is_over))).await
            {
                return;
            }
            self.allow_overtime(length);
            self.restrict_faults(caller);
            let expiry = self.now().since(began);
            // The world's own generator must yield the same numbers in a run that follows a script.
            let mut rng = SeededRng::seed_from_u64(self.seed().rotate_left(32) ^ self.now().as_micros());
            let strikes = Strike::draw_aftershocks(&mut rng, round, expiry, length);
            self.inject_all(began, strikes, expiry + length).await;
            chaos.lock().restriction = None;
        }
    }

    /// Spares the test's own clients from now on, and everybody once the `caller` has stopped waiting.
    fn restrict_faults(&self, caller: &Weak<()>) {
        let mut targets = self.workers_and_hosts();
        targets.extend(self.servers().iter().map(|server| Actor::Server(server.id())));
        self.inner().chaos.lock().restriction =
            Some(Restriction { caller: caller.clone(), targets: Some(targets) });
    }

    /// Returns the processes at work, except those that are running without a worker.
    fn workers_and_hosts(&self) -> BTreeSet<Actor> {
        let chaos = self.inner().chaos.lock();
        let mut all = &chaos.at_work - &chaos.exempt;
        drop(chaos);
        all.retain(
            |actor| !matches!(Victim::of(self, *actor), Some(Victim::Process(it)) if !it.has_worker()),
        );
        all
    }

    /// Keeps the time from `after` on from counting towards the time limit. Never returns.
    async fn suspend_time_limit(&self, after: Duration) {
        self.sleep(after).await;
        loop {
            self.inner().chaos.lock().overtime += QUIET;
            self.sleep(QUIET).await;
        }
    }

    /// Extends the time limit by `length`, by a fault that lasts until an expiry, and by the wait for the last sessions.
    fn allow_overtime(&self, length: Duration) {
        let recovery = 2 * self.longest_expiry();
        self.inner().chaos.lock().overtime += length + recovery;
    }

    /// Returns how long a session can take to expire.
    fn longest_expiry(&self) -> Duration {
        self.longest_timeout() + RECOVERY
    }

    fn longest_timeout(&self) -> Duration {
        let longest = self.inner().timeline.lock().sessions.values().map(|session| session.timeout).max();
        longest.unwrap_or_default()
    }

    /// Injects each fault when it is due, or when it meets its call. Returns at `end`, counted from the start.
    async fn inject_all(&self, began: Time, strikes: Vec<Strike>, end: Duration) {
        let chaos = &self.inner().chaos;
        for strike in strikes {
            self.inject_hits(began, strike.after).await;
            if strike.moment == Moment::AtOnce {
                let victim = strike.victim.or_else(|| self.choose_victim(strike.lot));
                let victim = victim.filter(|victim| chaos.lock().may_strike(*victim));
                self.inject(began, Strike { victim, ..strike }, "");
            } else {
                chaos.lock().armed.push(strike);
            }
        }
        self.inject_hits(began, end).await;
        chaos.lock().armed.clear();
    }

    /// Injects the faults that meet their calls, until `after` the start.
    async fn inject_hits(&self, began: Time, after: Duration) {
        let chaos = &self.inner().chaos;
        let executor = self.inner().executor();
        let hit = || poll_fn(|context| chaos.poll(context, |state| !state.hits.is_empty()));
        while let Either::Left(_) = select(hit(), executor.sleep_until(began + after)).await {
            let hits = chaos.lock().take_hits();
            for (strike, call) in hits {
                self.inject(began, strike, &call);
            }
        }
    }

    /// Chooses the leader, any server, or any process.
    fn choose_victim(&self, lot: u64) -> Option<Actor> {
        let mut rng = SeededRng::seed_from_u64(lot);
        let servers = self.running_servers();
        let chaos = self.inner().chaos.lock();
        let wanted = rng.below(6);
        let is_wanted = |actor: &Actor| match wanted {
            0 => servers.get(actor).is_some_and(|status| status.role == Role::Leading),
            1..3 => servers.contains_key(actor),
            _ => chaos.at_work.contains(actor),
        };
        let all: BTreeSet<_> = servers.keys().chain(&chaos.at_work).copied().collect();
        let possible =
            all.into_iter().filter(|actor| chaos.may_strike(*actor) && Victim::of(self, *actor).is_some());
        possible.max_by_key(|actor| (is_wanted(actor), rng.next_u64()))
    }

    /// Waits for `condition`, at most for as long as a session can take to expire. The test's own faults may prevent it.
    async fn await_sessions(&self, mut condition: impl FnMut() -> bool) {
        let deadline = self.now() + self.longest_expiry();
        while !condition() && self.now() < deadline {
            select(self.inner().timeline.next_expiry(), self.sleep(POLL)).await;
        }
    }

    /// Returns whether all servers serve, and the sessions are exactly those of the connected clients.
    fn has_settled(&self) -> bool {
        if !self.is_serving() {
            return false;
        }
        let timeline = self.inner().timeline.lock();
        let of_clients =
            timeline.clients.values().map(|client| if client.is_connected { client.session } else { None });
        of_clients.collect::<BTreeSet<_>>() == timeline.sessions.keys().copied().map(Some).collect()
    }

    /// Returns whether all servers serve, including those of the hosts that are starting.
    fn is_serving(&self) -> bool {
        #[cfg(feature = "tokio-no-provider")]
        if !self.hosts_without_service().is_empty() {
            return false;
        }
        let servers = self.running_servers();
        let is_starting = |actor: &Actor| !servers.contains_key(actor) && Victim::of(self, *actor).is_some();
        if self.inner().chaos.lock().with_server.iter().any(is_starting) {
            return false;
        }
        servers.values().all(|status| status.serving)
    }

    /// Returns the status of each running server, by the actor that runs it.
    fn running_servers(&self) -> BTreeMap<Actor, Status> {
        let own = self
            .servers()
            .into_iter()
            .filter_map(|server| Some((Actor::Server(server.id()), server.status()?)));
        #[cfg(feature = "tokio-no-provider")]
        let own = own.chain(self.inner().hosts.servers());
        own.collect()
    }
}
