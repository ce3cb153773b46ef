//! The clients inside a replica.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;

use futures::future::{join3, select};

use quorate::Server;
use quorate::client::{Client, ClientError};
use quorate::recipes::{Lock, RecipeError, Shards};
use quorate::types::Zxid;

use super::draws::{millis, up_to};
use super::handlers;
use super::service::{SHARDS, Service};
use crate::checks::Asked;
use crate::soak::deployment::Deployment as _;
use crate::{CoveragePoint, Workload};

/// The number of the lock among the resources.
pub(super) const LOCK: u32 = SHARDS;

#[derive(Clone, Copy)]
pub(super) struct Clients<'a> {
    pub(super) service: &'a Service,
    pub(super) index: usize,
}

/// Works until the clients must rest.
pub(super) async fn work(service: &Service, index: usize, server: &Server) {
    let clients = Clients { service, index };
    let sessions = async {
        while let Ok(client) = server.client() {
            let writes = clients.write(&client);
            let lock = clients.lock(&client);
            let shards = clients.own_shards(&client);
            // Each ends with its session.
            let _errors = join3(writes, lock, shards).await;
            service.world.sleep(millis(100)).await;
        }
    };
    let all = join3(sessions, clients.work_at_random(server), handlers::work(service, index, server));
    let Some(host) = service.host(index) else { return };
    select(pin!(service.rest()), pin!(host.clients_runtime.run(Box::pin(all)))).await;
}

/// Checks that the server has all writes that were acknowledged so far.
pub(super) async fn find_writes(service: &Service, index: usize, client: &Client) {
    let Ok(lost) = service.ledger.find_lost(client, service.setup.is_web_service).await else { return };
    match lost {
        Some(lost) => service
            .violated("AckedIsKept", &format!("replica {index} lacks write {lost}, which was acknowledged")),
        None => service.with(index, |replica| replica.process.has_found_writes = true),
    }
}

impl Clients<'_> {
    /// Runs a random client in every second replica.
    async fn work_at_random(self, server: &Server) {
        let service = self.service;
        if service.setup.has_random_clients && self.index.is_multiple_of(2) {
            let workload = Workload { pause: millis(2_000), pipeline: 4, ..Workload::default() };
            workload.work_in_host(&service.world, server, Arc::clone(&service.seen)).await;
        }
    }

    /// Keeps writing, until a write fails.
    pub(super) async fn write(self, client: &Client) -> Result<(), ClientError> {
        let service = self.service;
        let mut rng = self.service.world.fork_rng();
        loop {
            service.ledger.write(client, service.setup.is_web_service && rng.chance(1, 2)).await?;
            service.world.sleep(millis(500 + rng.below(1_000))).await;
        }
    }

    async fn lock(self, client: &Client) -> Result<(), RecipeError> {
        let world = &self.service.world;
        let mut rng = self.service.world.fork_rng();
        let (true, Some(holders)) = (self.service.setup.uses_recipes, self.service.holders.last()) else {
            return Ok(());
        };
        let lock = Lock::new(client, "/lock")?;
        loop {
            let asked = holders.ask();
            let guard = lock.acquire().await?;
            world.inner().coverage.sometimes(CoveragePoint::LockHeld);
            let duration = millis(500) + up_to(&mut rng, millis(8_000));
            select(pin!(guard.lost()), pin!(world.timeout(duration, self.hold(LOCK, asked, guard.token()))))
                .await;
        }
    }

    async fn own_shards(self, client: &Client) -> Result<(), RecipeError> {
        if !self.service.setup.uses_recipes {
            return Ok(());
        }
        let asked: Vec<_> = self.service.holders.iter().map(|holders| holders.ask()).collect();
        let work = |number: u32, token| {
            let asked = asked.get(number as usize).copied();
            async move {
                if let Some(asked) = asked {
                    self.hold(number, asked, token).await;
                }
            }
        };
        Shards::new(client, "/shards", SHARDS)?
            .serve(self.index.to_string(), |shard| work(shard.number(), shard.token()))
            .await
    }

    /// Acts as the holder of a resource, until the future is dropped.
    pub(super) async fn hold(self, resource: u32, asked: Asked, token: Zxid) {
        let Some(holders) = self.service.holders.get(resource as usize) else { return };
        let name = if resource == LOCK { "the lock".to_owned() } else { format!("shard {resource}") };
        let holding = holders.enter(self.index as u64, &name, asked, token);
        self.service.with(self.index, |replica| drop(replica.process.holdings.insert(resource, holding)));
        let _held = Held { clients: self, resource };
        pending().await
    }
}

/// A resource that a replica holds until this value is dropped.
struct Held<'a> {
    clients: Clients<'a>,
    resource: u32,
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        let Clients { service, index } = self.clients;
        service.with(index, |replica| drop(replica.process.holdings.remove(&self.resource)));
    }
}
