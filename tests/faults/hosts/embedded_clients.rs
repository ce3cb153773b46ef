//! The world's clients and workers, with servers that run on hosts.

use std::assert_matches;
use std::future::pending;
use std::time::Duration;

use quorate::service::BoxError;
use quorate::{Client, Server};
use quorate_sim::{Failure, Host, World, WorldConfig, check_with};

fn start_replicas(world: &World, domain: &'static str) -> [Host; 3] {
    let main = move |ip| async move {
        let builder = Server::builder("data").address(format!("{ip}:7100")).seeds([format!("{domain}:7100")]);
        let _server = builder.secret([7; 32]).start().await?;
        pending::<Result<(), BoxError>>().await
    };
    [0, 1, 2].map(|number| world.host(&format!("{domain}-{number}.{domain}"), main))
}

fn check(seeds: u64, test: impl AsyncFn(World)) {
    check_with(0..seeds, &WorldConfig::without_servers(), |world| test(world));
}

#[test]
fn client_waits_for_the_first_start_and_keeps_its_session_while_each_server_fails() {
    check(2, async |world| {
        let client = world.client();
        let hosts = start_replicas(&world, "app");
        client.create("/alive", "").ephemeral().await.unwrap();
        for fail in [Host::crash, Host::isolate, Host::pause] {
            for host in &hosts {
                fail(host);
                client.set("/alive", host.name()).await.unwrap();
                host.rejoin();
                host.restart();
                world.sleep(Duration::from_secs(2)).await;
            }
        }
    });
}

#[test]
fn session_of_a_process_can_be_expired() {
    check(1, async |world| {
        start_replicas(&world, "app");
        let holder = world.process();
        let client = holder.client();
        client.create("/lock", "").ephemeral().await.unwrap();
        assert_eq!(holder.expire_session().await.len(), 1);
        assert!(world.client().exists("/lock").linearizable().await.unwrap().is_none());
    });
}

#[test]
fn isolated_worker_loses_its_session_and_starts_again() {
    async fn register(client: Client) -> Result<(), BoxError> {
        client.create("/worker", "").ephemeral().await?;
        pending().await
    }
    check(1, async |world| {
        start_replicas(&world, "app");
        let (worker, client) = (world.worker("worker", register), world.client());
        let next_change = async || client.exists("/worker").watch().await.unwrap().watch.await.unwrap();
        if client.exists("/worker").await.unwrap().is_none() {
            next_change().await;
        }
        worker.isolate();
        next_change().await;
        assert!(client.exists("/worker").await.unwrap().is_none());
        worker.rejoin();
        next_change().await;
    });
}

#[test]
fn client_does_not_choose_between_two_ensembles() {
    let world = World::with(1, WorldConfig::without_servers());
    start_replicas(&world, "one");
    start_replicas(&world, "other");
    world.run_for(Duration::from_secs(3)).unwrap();
    let failure = world.run(async { world.client().connected().await }).unwrap_err();
    assert_matches!(&failure, Failure::Misused(what) if what.contains("several ensembles"));
    world.end();
}
