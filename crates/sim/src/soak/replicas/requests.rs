//! The requests of a whole service. None may fail during a planned change.

use std::sync::OnceLock;
use std::time::Duration;

use quorate::recipes::{Route, Router, Shard};
use quorate::service::{BoxError, ServiceHandle};
use quorate::{Node, Zxid};

use super::draws::{millis, seconds};
use super::service::Service;

/// A request that fails the world if it is dropped without a result, as when its process ends.
pub(super) struct Open {
    service: Service,
    index: usize,
    failure: Option<String>,
}

/// Sends requests to a replica as a load balancer does: while it is ready, and for most of the drain's pause afterwards.
pub(super) async fn send(service: &Service, index: usize, handle: &ServiceHandle<Router>, node: &Node) {
    let world = &service.world;
    let mut rng = service.world.fork_rng();
    let mut until = None;
    loop {
        world.sleep(millis(1 + rng.below(500))).await;
        // If all replicas stop, the shards get no new owners.
        let all_stop = service.with(index, |replica| replica.process.saving.is_some());
        if all_stop || !service.lock().requests_must_succeed {
            continue;
        }
        if node.is_ready().await == Ok(true) {
            until = Some(world.now() + service.setup.drain_pause * 3 / 4);
        }
        if until.is_some_and(|until| world.now() <= until) {
            let open = Open::new(service, index);
            let answer = answer(service.clone(), handle.clone(), rng.next_u64(), millis(rng.below(800)));
            tokio::spawn(async move { open.end(answer.await) });
        }
    }
}

/// Works for `duration`, and then writes.
fn answer(
    service: Service,
    handle: ServiceHandle<Router>,
    key: u64,
    duration: Duration,
) -> impl Future<Output = Result<(), BoxError>> {
    let router = handle.current();
    async move {
        let route = router?.route_within(key.to_be_bytes(), seconds(3)).await;
        let client = handle.client()?;
        tokio::time::sleep(duration).await;
        match route {
            Route::Mine(shard) => {
                check_state(&service, &shard);
                shard.write(|multi| multi.put("/request", "")).await?;
            }
            Route::There(_) => drop(client.put("/request", "").await?),
            _ => return Err("its shard has no owner".into()),
        }
        Ok(())
    }
}

/// Fails the world if the state of `shard` is from a different period of ownership.
pub(super) fn check_state(service: &Service, shard: &Shard) {
    let token = *shard.state::<OnceLock<Zxid>>().get_or_init(|| shard.token());
    if token != shard.token() {
        service.violated(
            "ShardStateIsOwn",
            &format!("the owner {} has the state of the owner {token}", shard.token()),
        );
    }
}

impl Open {
    pub(super) fn new(service: &Service, index: usize) -> Self {
        Self { service: service.clone(), index, failure: Some("its process has ended".to_owned()) }
    }

    pub(super) fn end(mut self, result: Result<(), BoxError>) {
        self.failure = result.err().map(|error| error.to_string());
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        let must_succeed = self.service.lock().requests_must_succeed;
        if must_succeed && let Some(failure) = self.failure.as_ref() {
            self.service.violated(
                "RequestsSucceed",
                &format!("a request at replica {} fails: {failure}", self.index),
            );
        }
    }
}
