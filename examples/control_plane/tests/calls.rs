//! What the calls return in single situations.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _};
use quorate::machine::{Context, Machine as _};
use quorate::{SessionId, WallTime, Zxid};
use quorate_control_plane::plane_client::PlaneClient;
use quorate_control_plane::store::{KEPT, Query, Store};
use quorate_control_plane::{Cursor, Deployment, Page};
use quorate_sim::{World, WorldConfig, simulate_with};
use tokio::time::{sleep, timeout};
use tonic::Code;
use tonic::transport::Channel;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use crate::service::{BROKEN, HOSTS, Service, await_service, channel, on_host};
use crate::within_a_minute;

/// Runs `test` on a separate host, once the service is available.
fn with_service<F: Future<Output = tonic::Result<()>> + Send + 'static>(
    test: fn(Service, PlaneClient<Channel>) -> F,
) {
    simulate_with(0..1, &WorldConfig::without_servers(), move |world: World| async move {
        let service = Service::start(&world);
        let testing = async move {
            await_service().await;
            test(service, PlaneClient::new(channel(HOSTS[0], || ()))).await
        };
        on_host(&world, testing).await.unwrap();
    });
}

fn web(image: &str) -> Deployment {
    Deployment { name: "web".into(), image: image.into(), ..Deployment::default() }
}

/// Returns a channel to the first host, and the number of connections that it has opened.
fn counting_channel() -> (Channel, Arc<AtomicU32>) {
    let connections = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&connections);
    (channel(HOSTS[0], move || _ = counted.fetch_add(1, Ordering::Relaxed)), connections)
}

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

#[test]
fn wrong_calls_get_their_statuses() {
    with_service(|_, mut plane| async move {
        assert_eq!(plane.put(Deployment::default()).await.unwrap_err().code(), Code::InvalidArgument);
        let stored = plane.put(web("one")).await?.into_inner();
        assert_eq!(plane.put(web("two")).await.unwrap_err().code(), Code::Aborted);
        // The first is from a different ensemble, which had a change with the same zxid.
        for revision in [format!("{}0", stored.revision), "nonsense".into()] {
            let mut changes = plane.watch(Cursor { revision }).await?.into_inner();
            assert_eq!(changes.message().await.unwrap_err().code(), Code::OutOfRange);
        }
        Ok(())
    });
}

#[test]
fn feed_keeps_a_bounded_number_of_changes_and_rejects_older_cursors() {
    let (mut store, mut revisions) = (Store::default(), vec![String::new()]);
    for zxid in 1..=KEPT as u64 + 2 {
        let at = Context::new(Zxid::from_u64(zxid), SessionId::from_u64(1), WallTime::from_millis(0));
        let change = Deployment { revision: revisions.last().unwrap().clone(), ..web("one") };
        revisions.push(store.apply(change, &at).unwrap().revision);
    }
    let next = |index: usize| {
        Some(store.query(Query::Changes(revisions[index].clone()))?.deployments[0].revision.clone())
    };
    assert_eq!([0, 1, 2, 3].map(next), [None, None, Some(revisions[3].clone()), Some(revisions[4].clone())]);
}

#[test]
fn watcher_that_stops_reading_does_not_hold_up_the_writers_and_then_gets_every_change() {
    with_service(|_, plane| async move {
        let slow = channel(HOSTS[0], || ());
        let mut changes = PlaneClient::new(slow).watch(Cursor::default()).await?.into_inner();
        let put = |number| {
            let mut plane = plane.clone();
            async move { plane.put(Deployment { name: format!("app-{number}"), ..web("one") }).await }
        };
        let stored = try_join_all((0..60).map(put)).await?;
        let mut missing = Vec::from_iter(stored.into_iter().map(tonic::Response::into_inner));
        while !missing.is_empty() {
            let change = changes.message().await?.unwrap();
            missing.retain(|stored| *stored != change);
        }
        Ok(())
    });
}

#[test]
fn last_change_of_a_burst_is_watched_without_a_later_one() {
    with_service(|_, mut plane| async move {
        let mut changes = plane.watch(Cursor::default()).await?.into_inner();
        // The controller applies none of these, so it adds no changes.
        let put = |number: u64| {
            let mut plane = PlaneClient::new(channel(HOSTS[number as usize % 3], || ()));
            async move { plane.put(Deployment { name: format!("app-{number}"), ..web(BROKEN) }).await }
        };
        for burst in 0..20 {
            try_join_all((4 * burst..4 * burst + 4).map(put)).await?;
            for _ in 0..4 {
                timeout(seconds(1), changes.message()).await.expect("a change is late")?;
            }
        }
        Ok(())
    });
}

#[test]
fn watcher_of_a_partitioned_replica_is_sent_elsewhere() {
    with_service(|Service { hosts: [own, others @ ..], .. }, _| async move {
        let (channel, connections) = counting_channel();
        let mut plane = PlaneClient::new(channel);
        let mut changes = plane.watch(Cursor::default()).await?.into_inner();
        for other in others.iter() {
            own.partition(other);
        }
        // This write may still be executed, so its status must not invite a retry.
        assert_eq!(plane.put(web("one")).await.unwrap_err().code(), Code::DeadlineExceeded);
        assert_eq!(
            timeout(seconds(10), changes.message()).await.unwrap().unwrap_err().code(),
            Code::Unavailable
        );
        sleep(seconds(2)).await;
        let refused = plane.list(Page::default()).await.unwrap_err();
        assert!(std::error::Error::source(&refused).is_some(), "the replica has answered with {refused}");
        assert_eq!(connections.load(Ordering::Relaxed), 2, "GOAWAY has ended the first connection");
        Ok(())
    });
}

#[test]
fn health_service_knows_the_services_of_its_port() {
    with_service(|_, _| async move {
        sleep(seconds(1)).await;
        let mut health = HealthClient::new(channel(HOSTS[0], || ()));
        let request = |name: &str| HealthCheckRequest { service: name.to_owned() };
        assert_eq!(health.check(request("plane.Plane")).await?.into_inner().status(), ServingStatus::Serving);
        for other in ["plane.Other", "plane", "a b\n"] {
            assert_eq!(health.check(request(other)).await.unwrap_err().code(), Code::NotFound);
        }
        Ok(())
    });
}

#[test]
fn failover_refuses_no_connection_and_changes_no_health() {
    with_service(|Service { hosts: [_, others @ ..], .. }, _| async move {
        sleep(seconds(1)).await;
        let request = HealthCheckRequest { service: "plane.Plane".to_owned() };
        let mut statuses =
            HealthClient::new(channel(HOSTS[0], || ())).watch(request.clone()).await?.into_inner();
        assert_eq!(statuses.message().await?.unwrap().status(), ServingStatus::Serving);
        for host in others.iter() {
            host.pause();
        }
        for step in 0..60 {
            if step == 30 {
                for host in others.iter() {
                    host.resume();
                }
            }
            HealthClient::new(channel(HOSTS[0], || ())).check(request.clone()).await?;
            sleep(seconds(1) / 10).await;
        }
        assert!(timeout(seconds(1), statuses.message()).await.is_err());
        Ok(())
    });
}

#[test]
fn many_watches_do_not_block_the_other_calls_of_their_connection() {
    with_service(|_, mut plane| async move {
        let mut watches = Vec::new();
        for _ in 0..210 {
            watches.push(timeout(seconds(1), plane.watch(Cursor::default())).await.expect("a call waits")?);
        }
        Ok(())
    });
}

#[test]
fn new_change_ends_the_backoff_of_a_failing_one() {
    with_service(|Service { cluster, .. }, mut plane| async move {
        let failing = plane.put(web(BROKEN)).await?.into_inner();
        sleep(seconds(70)).await;
        assert_eq!(cluster.lock().calls, 7, "the delays double from a second");
        plane.put(Deployment { image: "good".into(), ..failing }).await?;
        sleep(seconds(1)).await;
        assert_eq!(cluster.lock().running["web"].1.image, "good");
        sleep(seconds(70)).await;
        assert_eq!(cluster.lock().calls, 8, "no item is left for the failing change");
        Ok(())
    });
}

#[test]
fn drain_moves_watchers_and_connections_away_and_still_executes_calls() {
    with_service(|Service { hosts, .. }, mut plane| async move {
        let (counted, connections) = counting_channel();
        let mut health = HealthClient::new(counted);
        let mut status =
            async || health.check(HealthCheckRequest::default()).await.unwrap().into_inner().status();
        let mut changes = plane.watch(Cursor::default()).await?.into_inner();
        sleep(seconds(1)).await;
        assert_eq!(status().await, ServingStatus::Serving);
        let mut watcher = HealthClient::new(channel(HOSTS[0], || ()));
        let statuses = watcher.watch(HealthCheckRequest::default()).await?.into_inner();

        hosts[0].send_sigterm();
        assert_eq!(
            timeout(seconds(1) / 2, changes.message()).await.unwrap().unwrap_err().code(),
            Code::Unavailable
        );
        sleep(seconds(1) / 2).await;
        assert_eq!(status().await, ServingStatus::NotServing);
        assert_eq!(connections.load(Ordering::Relaxed), 2, "GOAWAY has ended the first connection");
        plane.put(web("one")).await?;
        let statuses: Vec<_> = statuses.map_ok(|response| response.status()).try_collect().await?;
        assert_eq!(statuses, [ServingStatus::Serving, ServingStatus::NotServing]);
        Ok(())
    });
}

#[test]
fn new_controller_applies_the_deployments_of_every_page() {
    simulate_with(0..1, &WorldConfig::without_servers(), async |world: World| {
        let Service { hosts, cluster } = Service::start(&world);
        let filling = async {
            await_service().await;
            let mut plane = PlaneClient::new(channel(HOSTS[0], || ()));
            let put = |number| {
                let mut plane = plane.clone();
                async move { plane.put(Deployment { name: format!("app-{number}"), ..web("one") }).await }
            };
            futures::stream::iter(0..101).map(put).buffer_unordered(50).try_collect::<Vec<_>>().await?;
            let first = plane.list(Page::default()).await?.into_inner().deployments;
            let second = plane.list(Page { after: first[99].name.clone() }).await?.into_inner().deployments;
            Ok::<_, tonic::Status>([first.len(), second.len()])
        };
        assert_eq!(on_host(&world, filling).await.unwrap(), [100, 1]);

        for host in hosts.iter() {
            host.restart();
        }
        world.sleep(seconds(1)).await;
        cluster.lock().running.clear();
        within_a_minute(&world, || cluster.lock().running.len() == 101).await;
    });
}
