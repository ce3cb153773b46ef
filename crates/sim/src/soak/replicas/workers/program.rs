//! The program of a worker: it acquires a lock and holds it. It exits when it loses the lock, and is then restarted.

use std::future::pending;
use std::iter::repeat_with;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, join, join4, select};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};

use quorate::Client;
use quorate::client::SessionState;
use quorate::recipes::{Guard, Lock};
use quorate::remote::ConnectError;
use quorate::service::BoxError;

use super::super::draws::{millis, seconds};
use super::balancer::{PROXY_NAME, VIRTUAL_IP};
use super::outages::LEASE;
use super::profile::{Entry, Reads};
use super::worker::Worker;
use super::{await_ensemble, client_builder};
use crate::CoveragePoint;
use crate::checks::Asked;

/// How long a worker tries to connect, and then to acquire its lock, before it restarts with the present list of replicas.
const START_TIME: Duration = seconds(15);

/// The number of reads in a burst. With the largest node, that saturates the slowest link for longer than a lease.
const BURST_READS: u32 = 128;

/// The least time between the starts of two bursts. It limits the CPU time of a world with fast links.
const BURST_PERIOD: Duration = seconds(20);

impl Worker {
    pub(super) async fn run(self: Arc<Self>) {
        let world = &self.service.world;
        await_ensemble(&self.service).await;
        // The delay spreads the heartbeats of the workers.
        world.sleep(millis(world.fork_rng().below(2_000))).await;
        if let Err(error) = self.run_session().await {
            self.note(|| format!("exits: {error}"));
        }
    }

    async fn run_session(&self) -> Result<(), BoxError> {
        let world = &self.service.world;
        let names = self.names();
        self.resolver.begin_client(&names);
        let connecting = client_builder(&self.service, &names)?.into_future();
        let connected = world.timeout(START_TIME, connecting).await.ok_or("no server accepts it")?;
        if let Err(error @ (ConnectError::NoReplica { .. } | ConnectError::NotQuorate { .. })) = &connected {
            self.service
                .violated("WorkerKeepsLock", &format!("a worker with a correct address gives up: {error}"));
        }
        let client = connected?;
        let (asked, guard) =
            world.timeout(START_TIME, self.acquire(&client)).await.ok_or("it has no lock")??;
        self.hold(&client, &names, asked, &guard).await;
        world.timeout(seconds(1), client.close()).await;
        Ok(())
    }

    /// Returns the names or IP addresses that the operator gives a worker which starts now.
    fn names(&self) -> Vec<String> {
        match self.profile.entry {
            Entry::List => self.desired_replicas(),
            Entry::OneName => vec![self.service.setup.domain.to_owned()],
            Entry::VirtualIp => vec![VIRTUAL_IP.to_string()],
            Entry::BothServices => vec![self.service.setup.domain.to_owned(), VIRTUAL_IP.to_string()],
            Entry::Proxy => vec![PROXY_NAME.to_owned()],
        }
    }

    fn desired_replicas(&self) -> Vec<String> {
        let state = self.service.lock();
        let desired = state.replicas.iter().filter(|replica| replica.is_desired);
        desired.map(|replica| replica.host.name().to_owned()).collect()
    }

    async fn acquire(&self, client: &Client) -> Result<(Asked, Guard), BoxError> {
        if let Some(reads) = self.profile.reads {
            client.put(self.data_path(), vec![7; reads.node_len as usize]).await?;
        }
        let asked = self.lock.holders.ask();
        Ok((asked, Lock::new(client, self.lock.path())?.acquire().await?))
    }

    /// Works as the holder of the lock, until the lock is lost or the operator replaces the worker.
    async fn hold(&self, client: &Client, names: &[String], asked: Asked, guard: &Guard) {
        let number = self.lock.worker;
        let _holding = self.lock.holders.enter(number as u64, &self.lock.path(), asked, guard.token());
        self.note(|| "holds its lock".to_owned());
        self.cover(CoveragePoint::WorkerHoldsLock);
        self.service.lock().holding_workers.insert(number);
        let work = join4(
            self.count_reconnects(client),
            self.cause_dns_outages(),
            self.read_in_bursts(client),
            self.keep_writing(guard),
        );
        let work = pin!(work.then(|_| pending::<()>()));
        let replaced = pin!(self.await_outdated(names));
        if let Either::Left((loss, _)) = select(pin!(guard.lost()), select(replaced, work)).await {
            self.judge(loss);
        }
        self.service.lock().holding_workers.remove(&number);
    }

    /// Waits until the worker has a list, and the operator has removed all replicas in that list.
    async fn await_outdated(&self, names: &[String]) {
        if self.profile.entry != Entry::List {
            return pending().await;
        }
        while self.desired_replicas().iter().any(|name| names.contains(name)) {
            self.service.world.sleep(millis(500)).await;
        }
        self.note(|| "is replaced, because its list is outdated".to_owned());
    }

    async fn count_reconnects(&self, client: &Client) {
        let mut states = client.states();
        while let Some(state) = states.next().await {
            self.note(|| format!("is {state:?}"));
            if state == SessionState::Connected {
                self.cover(CoveragePoint::WorkerReconnects);
                if self.resolver.outage().is_some() && self.profile.entry != Entry::VirtualIp {
                    self.cover(CoveragePoint::WorkerReconnectsWithoutDns);
                }
            }
        }
    }

    async fn cause_dns_outages(&self) {
        let Some(fault) = self.profile.dns_fault else { return };
        let world = &self.service.world;
        let mut rng = self.service.world.fork_rng();
        loop {
            world.sleep(millis(500 + rng.below(5_000))).await;
            let end = world.now() + millis(5_000 + rng.below(20_000));
            world.count_fault("dns_outage");
            self.note(|| format!("has a DNS outage until {end}: {fault:?}"));
            self.resolver.begin_outage(fault, end);
            world.sleep_until(end).await;
        }
    }

    async fn keep_writing(&self, guard: &Guard) {
        let Some(len) = self.profile.write_len else { return };
        let world = &self.service.world;
        let mut rng = self.service.world.fork_rng();
        let path = format!("/worker-progress-{}", self.lock.worker);
        loop {
            world.sleep(millis(rng.below(3_000))).await;
            if let Err(error) = guard.write(|multi| multi.put(&path, vec![7; len])).await {
                self.note(|| format!("cannot write: {error}"));
            }
        }
    }

    async fn read_in_bursts(&self, client: &Client) {
        let Some(reads) = self.profile.reads else { return };
        let world = &self.service.world;
        world.sleep(millis(world.fork_rng().below(4_000))).await;
        loop {
            self.note(|| "begins a burst of reads".to_owned());
            join(self.read_burst(client, reads), world.sleep(BURST_PERIOD)).await;
        }
    }

    async fn read_burst(&self, client: &Client, reads: Reads) {
        let read = || client.get(self.data_path()).into_future();
        let time_for = |count: u32| self.link.transmission_time(u64::from(count * reads.node_len));
        let has_long_backlog = time_for(reads.depth) > LEASE / 2;
        let mut in_flight: FuturesUnordered<_> = repeat_with(read).take(reads.depth as usize).collect();
        let mut answered = 0;
        // A read fails only if the session has ended, which the guard reports.
        while let Some(Ok(_)) = in_flight.next().await {
            answered += 1;
            if answered + reads.depth <= BURST_READS {
                in_flight.push(read());
            }
            if has_long_backlog && time_for(answered - 1) < LEASE && LEASE <= time_for(answered) {
                self.cover(CoveragePoint::WorkerOutlastsBacklog);
            }
        }
    }

    fn data_path(&self) -> String {
        format!("/worker-data-{}", self.lock.worker)
    }
}
