//! The control plane in the simulator. `QUORATE_SEEDS=100` runs more worlds.

mod caller;
mod calls;
mod service;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::service::BoxError;
use quorate_control_plane::plane_client::PlaneClient;
use quorate_control_plane::{Deployment, Listing, Page};
use quorate_sim::{World, WorldConfig, simulate_with};
use tonic::transport::Channel;

use caller::{Caller, Ledger};
use service::{Cluster, HOSTS, Service, await_service, channel, on_host};

async fn call(ledger: Arc<Mutex<Ledger>>) -> Result<(), BoxError> {
    let caller = Caller { replicas: HOSTS.map(|host| channel(host, || ())).into(), ledger };
    let writer = || caller.clone().write(Duration::from_millis(150));
    futures::future::join3(writer(), writer(), caller.clone().watch()).await;
    Ok(())
}

/// Replays the watcher's changes, checks each, and returns the resulting deployments.
fn replay(ledger: &Ledger, cluster: &Cluster) -> BTreeMap<String, Deployment> {
    let mut deployments = BTreeMap::<String, Deployment>::new();
    for (revision, change) in &ledger.watched {
        let old = deployments.remove(&change.name).unwrap_or_default();
        if let Some((_, expected)) = ledger.acknowledged.get(revision) {
            assert_eq!(
                &old.revision, expected,
                "{change:?} has overwritten a change that its writer did not know"
            );
        }
        assert!(
            !ledger.rejected.contains(&change.image),
            "{change:?} was executed, although its writer got ABORTED"
        );
        if change.is_applied {
            assert!(
                old.image == change.image && cluster.applied.contains(&old.revision),
                "{change:?} has never run"
            );
        }
        if !(change.is_applied && change.image.is_empty()) {
            deployments.insert(change.name.clone(), change.clone());
        }
    }
    deployments
}

async fn list_all(replica: &mut PlaneClient<Channel>) -> tonic::Result<Listing> {
    let mut all = Listing::default();
    loop {
        let after = all.deployments.last().map(|last| last.name.clone()).unwrap_or_default();
        let page = replica.list(Page { after }).await?.into_inner();
        if page.deployments.is_empty() {
            return Ok(Listing { revision: page.revision, ..all });
        }
        all.deployments.extend(page.deployments);
    }
}

async fn within_a_minute(world: &World, holds: impl Fn() -> bool) {
    let deadline = world.now() + Duration::from_secs(60);
    while !holds() {
        assert!(world.now() < deadline, "the service makes no progress");
        world.sleep(Duration::from_millis(100)).await;
    }
}

#[test]
fn every_acknowledged_change_is_watched_and_applied() {
    simulate_with(0..3, &WorldConfig::without_servers(), async |world: World| {
        let (Service { cluster, .. }, ledger) = (Service::start(&world), Arc::<Mutex<Ledger>>::default());
        cluster.lock().is_unreliable = true;
        let shared = Arc::clone(&ledger);
        world.host("caller", move |_| call(Arc::clone(&shared)));
        within_a_minute(&world, || !ledger.lock().acknowledged.is_empty()).await;
        // The load ends with the faults, because later changes could repair their damage.
        let (shared, faults) = (Arc::clone(&ledger), Duration::from_secs(10));
        let pause = async {
            world.sleep(faults).await;
            shared.lock().is_paused = true;
        };
        futures::future::join(world.explore(faults), pause).await;
        cluster.lock().is_unreliable = false;

        let listed = on_host(&world, async {
            await_service().await;
            let mut replica = PlaneClient::new(channel(HOSTS[0], || ()));
            for _ in 0..120 {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let Ok(listing) = list_all(&mut replica).await else { continue };
                if listing.deployments.iter().all(|one| one.is_applied) {
                    return listing;
                }
            }
            panic!("a deployment is never applied");
        })
        .await;
        // The orchestrator's slowest calls arrive meanwhile.
        world.sleep(Duration::from_secs(5)).await;
        within_a_minute(&world, || ledger.lock().watched.contains_key(&listed.revision)).await;
        let listed = listed.deployments;
        let (ledger, cluster) = (ledger.lock(), cluster.lock());
        assert_eq!((ledger.missed(), ledger.gaps), (0, 0), "the watcher has missed changes");
        assert_eq!(Vec::from_iter(replay(&ledger, &cluster).into_values()), listed);
        let images =
            |one: &Deployment| (!one.image.is_empty()).then(|| (one.name.clone(), one.image.clone()));
        let running = Vec::from_iter(cluster.running.values().filter_map(|(_, one)| images(one)));
        assert_eq!(running, Vec::from_iter(listed.iter().filter_map(images)), "the wrong images run");
        world.sometimes("many changes were made", ledger.acknowledged.len() > 20);
    });
}
