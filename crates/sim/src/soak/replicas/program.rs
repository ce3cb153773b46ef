//! The program of a replica: it starts its server, reports when it is ready, and ends when it is asked to.

mod whole;

use std::future::pending;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::mpsc::UnboundedReceiver;
use futures::future::{Either, join, ready, select};
use futures::{FutureExt as _, StreamExt as _};

use quorate::backup::BackupSchedule;
use quorate::node::{Monitor, NodeConnector};
use quorate::peer::{Delivery, DeliveryBatch, Input, Output, PeerEvent, Role, Status};
use quorate::transport::tcp::Security;
use quorate::types::Now;
use quorate::{Node, ReplicaError, Server, ServerBuilder, StartError, StopReason};

use super::replica::{Order, Replica, ReplicaState};
use super::service::{DIR, Service};
use super::setup::WorkerPort;
use super::{clients, demands, foundings, handlers};
use crate::CoveragePoint;
use crate::soak::deployment::tally::{self, Tally};
use crate::soak::draws::DrawnSettings;

/// The port of the servers, which also accepts workers with a secret.
pub(super) const PORT: u16 = 7100;

/// The port for remote clients without a secret.
pub(super) const CLIENT_PORT: u16 = 2181;

pub(super) const SECRET: [u8; 32] = [7; 32];

/// How often a replica that was ready is asked again.
const SLOW_PROBE_PERIOD: Duration = Duration::from_secs(2);

/// The program of the replica with this index. As a monitor, it records what its server does.
#[derive(Clone)]
struct Program {
    service: Service,
    index: usize,
}

/// Adds a replica to the service, and starts it. Returns its index.
pub(super) fn add_replica(service: &Service) -> usize {
    let index = service.lock().replicas.len();
    let program = Program { service: service.clone(), index };
    let host = service.world.host(&program.name(), move |ip| program.clone().run(ip).map(Ok::<(), !>));
    let mut replica = Replica::new(host, ReplicaState::default());
    replica.begin_process(service.world.now());
    service.lock().replicas.push(replica);
    index
}

impl Program {
    fn name(&self) -> String {
        let setup = &self.service.setup;
        format!("{0}-{1}.{0}", setup.domain, (self.index + 1) * setup.name_step % 97)
    }

    fn with<T: Default>(&self, work: impl FnOnce(&mut Replica) -> T) -> T {
        self.service.with(self.index, work)
    }

    fn builder(&self, ip: IpAddr) -> ServerBuilder {
        let setup = &self.service.setup;
        let is_restored = self.with(|replica| replica.is_restored);
        let host = if setup.uses_host_names { self.name() } else { ip.to_string() };
        let state = self.service.lock();
        let mut builder = Server::builder(DIR)
            .address(format!("{host}:{PORT}"))
            .seeds([format!("{}:{PORT}", setup.domain)])
            .voters(state.setting)
            .replace_after(setup.replace_after)
            .may_found(!setup.forbids_second_founding || self.service.ledger.lock().acknowledged.is_empty())
            .waits_for_sync(is_restored)
            .limits(setup.limits())
            .session_timeout(setup.session_timeout)
            .end_previous_session(setup.ends_previous_session)
            .monitor(Arc::new(self.clone()));
        let drawn = DrawnSettings::of(self.service.world.seed()).unwrap_or_default();
        builder = drawn.of_server(self.index as u64).add_to(builder);
        if setup.is_web_service {
            builder = builder.machine::<Tally>(tally::NAME);
        }
        if self.service.world.seed().is_multiple_of(7) {
            builder =
                builder.backups(BackupSchedule::new("backups").interval(Duration::from_secs(5)).keep(2));
        }
        if setup.is_named {
            builder = builder.name(setup.domain);
        }
        if let Some(zone) = self.service.zone_of(self.index) {
            builder = builder.zone(format!("zone-{zone}"));
        }
        if setup.worker_port == WorkerPort::Open {
            builder = builder.open_clients(format!("0.0.0.0:{CLIENT_PORT}"));
        }
        if setup.uses_tls {
            builder.secret(SECRET)
        } else {
            builder.security(Security::InsecureTrustedNetwork)
        }
    }

    async fn run(self, ip: IpAddr) {
        let Some(mut orders) = self.with(|replica| replica.process.inbox.take()) else { return };
        let builder = self.builder(ip);
        #[cfg(feature = "axum-no-provider")]
        let builder = if self.service.setup.is_in_http_port() {
            match crate::soak::deployment::serve_http(PORT) {
                Ok(streams) => builder.streams(streams),
                Err(error) => return self.stopped(&error),
            }
        } else {
            builder
        };
        if self.service.setup.is_whole {
            return self.run_whole(ip, builder, orders).await;
        }
        let ended = orders.by_ref().any(|order| ready(matches!(order, Order::Stop | Order::Leave)));
        let server = match select(pin!(builder.start()), ended).await {
            Either::Left((Ok(server), _)) => server,
            Either::Left((Err(StartError::Replica(error)), _)) => return self.refused(&error),
            Either::Left((Err(error), _)) => return self.stopped(&error),
            Either::Right(_) => return,
        };
        match self.serve(&server, orders).await {
            // The operator kills a replica that cannot leave, and the last member stays.
            Ok(Order::Leave) => {
                let has_left = server.leave().await.is_ok();
                self.with(|replica| replica.process.has_left = has_left);
            }
            Ok(_) => self.stop(server).await,
            Err(StopReason::Replica(error)) => self.refused(&error),
            Err(reason) => self.stopped(&reason),
        }
    }

    /// Works until the replica must end. Returns that order, or else why the server has stopped.
    async fn serve(&self, server: &Server, orders: UnboundedReceiver<Order>) -> Result<Order, StopReason> {
        let work = pin!(
            join(self.probe(server.node()), clients::work(&self.service, self.index, server))
                .then(|_| pending())
        );
        let stopped = pin!(server.stopped().map(Err));
        let obeyed = pin!(self.obey(server, orders).map(Ok));
        let ended = select(stopped, obeyed).map(|ended| ended.factor_first().0);
        select(ended, work).await.factor_first().0
    }

    async fn obey(&self, server: &Server, orders: UnboundedReceiver<Order>) -> Order {
        let mut orders = pin!(orders.peekable());
        loop {
            match orders.next().await.unwrap_or(Order::Stop) {
                Order::SetVoters(voters) => {
                    // The call waits for a quorum, so the order to end must interrupt it.
                    let must_end = pin!(async {
                        if !matches!(orders.as_mut().peek().await, Some(Order::Stop | Order::Leave)) {
                            pending::<()>().await;
                        }
                    });
                    match select(pin!(server.set_voters(voters)), must_end).await {
                        Either::Left((Ok(()), _)) => self.service.lock().voters = voters,
                        Either::Left((Err(error), _)) => {
                            self.service.violated("VotesMove", &format!("`set_voters` fails: {error}"));
                        }
                        Either::Right(_) => {}
                    }
                }
                Order::FindWrites => {
                    if let Ok(client) = server.client() {
                        clients::find_writes(&self.service, self.index, &client).await
                    }
                }
                order @ (Order::Stop | Order::Leave) => return order,
            }
        }
    }

    /// Asks the server again and again whether it is ready.
    async fn probe(&self, node: &Node) {
        let world = &self.service.world;
        let mut was_ready = false;
        loop {
            let asked = world.now();
            let Ok(is_ready) = node.is_ready().await else { return };
            let has_served =
                self.with(|replica| replica.process.serving_since.is_some_and(|since| since < asked));
            // A whole service also needs its session.
            if was_ready && has_served && !is_ready && !self.service.setup.is_whole {
                self.service
                    .violated("StaysReady", &format!("{} serves, but is no longer ready", self.name()));
            }
            if is_ready && !was_ready {
                self.service.note("ready", || self.name());
                self.with(|replica| replica.process.is_ready = true);
                demands::next_may_go(&self.service, self.index);
            }
            was_ready |= is_ready;
            world.sleep(if was_ready { SLOW_PROBE_PERIOD } else { self.service.setup.probe_period }).await;
        }
    }

    async fn stop(&self, server: Server) {
        let world = &self.service.world;
        let began = self.service.world.now();
        let limit = demands::stop_time(&self.service);
        if world.timeout(limit, server.stop()).await.is_none()
            && self.with(|replica| replica.paused_until < began)
        {
            self.service
                .violated("StopsInTime", &format!("{} needs more than {limit:?} to stop", self.name()));
        }
    }

    /// Handles a replica that must not take part.
    fn refused(&self, error: &ReplicaError) {
        let state = self.service.lock();
        let is_expected = match error {
            ReplicaError::Copied(_) => state.has_clone,
            ReplicaError::TwoEnsembles { .. } => state.foundings.has_second(),
            ReplicaError::Abandoned => !self.service.setup.is_calm,
            _ => false,
        };
        drop(state);
        self.service.note("refused", || format!("{}: {error}", self.name()));
        self.with(|replica| replica.must_be_emptied = true);
        if !is_expected {
            self.stopped(error);
        }
    }

    fn stopped(&self, reason: &dyn std::fmt::Display) {
        self.service.violated("NodeRuns", &format!("{} stopped by itself: {reason}", self.name()));
    }
}

impl Monitor for Program {
    fn attach(&self, connector: NodeConnector) {
        let Some(node) = connector.upgrade() else { return };
        let service = &self.service;
        let cluster = node.cluster();
        let now = self.service.world.now();
        let is_own = service
            .world
            .inner()
            .hosts
            .checks_of(cluster)
            .is_none_or(|checks| checks.is_only_in(service.setup.domain));
        if !is_own {
            service.violated("NoMixing", &format!("{} is a member of its neighbour's ensemble", self.name()));
        }
        let mut state = service.lock();
        let is_first_founder = !state.foundings.contains(cluster);
        if is_first_founder && let Some(own) = state.replicas.get(self.index) {
            let known = state
                .replicas
                .iter()
                .filter_map(|other| foundings::witnessed(own, other, now, &service.conditions));
            let known = known.collect();
            state.foundings.add(cluster, known);
        }
        drop(state);
        service.note("member", || {
            format!("replica {} ({}) is S{} of {cluster:?}", self.index, self.name(), node.server())
        });
        self.with(|replica| {
            replica.member = Some((cluster, node.server()));
            replica.process.server = Some((now, connector));
            replica.process.is_first_founder = is_first_founder;
        });
    }

    fn input(&self, _: Now, _: &Input) {}

    fn output(&self, _: Now, output: &Output) {
        if let Output::Deliver(_, DeliveryBatch::One(Delivery::Connected(connected))) = output
            && connected.resumed
        {
            demands::lease_is_kept(&self.service, self.index, connected.session);
        }
        if let Output::Event(PeerEvent::SessionExpired { session }) = output {
            handlers::handle_expiry(&self.service, *session);
        }
    }

    fn turn(&self, _: Now, status: &Status) {
        let service = &self.service;
        let now = self.service.world.now();
        let begins_to_serve = self.with(|replica| {
            let leads = status.serving && status.role == Role::Leading && status.next_members.is_none();
            replica.process.leads = leads.then(|| (status.epoch, Arc::clone(&status.members)));
            let leader = if status.serving { status.leader } else { None };
            replica.process.serves_under = leader.map(|leader| (leader, Arc::clone(&status.members)));
            replica.is_restored &= !status.serving;
            let since = replica.process.serving_since;
            replica.process.serving_since = status.serving.then(|| since.unwrap_or(now));
            if status.serving && since.is_none() { replica.member } else { None }
        });
        let Some((cluster, _)) = begins_to_serve else { return };
        let mut state = service.lock();
        if state.foundings.serves(cluster) {
            state.rest_clients();
            service.world.inner().coverage.sometimes(CoveragePoint::FoundedUnaware);
            service.world.inner().hosts.allow_second_ensemble(service.setup.domain);
        }
    }
}
