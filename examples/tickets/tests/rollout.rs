//! The example's `service.rs`, unchanged, in a rollout.

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use quorate::service::{BoxError, ServiceHandle};
use quorate_sim::{World, WorldConfig, net, simulate_with};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::{CONNECT, HOSTS, Shared, builder, post, service};

#[derive(Default)]
struct Ledger {
    /// The host to which the load balancer sends no requests.
    draining: Option<&'static str>,
    tickets: Vec<u64>,
    is_closed: bool,
}

async fn replica(ip: String, signal: Arc<Notify>) -> Result<(), BoxError> {
    let handle = ServiceHandle::new().with_drain(Duration::from_secs(1), Duration::from_secs(5));
    // A forwarded request must keep the prefix.
    let routes = axum::Router::new().nest("/v2", service::routes(&handle, CONNECT));
    tokio::spawn(axum::serve(net::listen(80)?, routes).into_future());
    Ok(handle
        .run(builder(&ip), signal.notified(), |session| service::set_up(session, format!("{ip}:80")))
        .await?)
}

/// Takes tickets from one host. A failed request fails the test.
async fn call(host: &'static str, ledger: Shared<Ledger>) -> Result<(), BoxError> {
    while !ledger.lock().unwrap().is_closed {
        if ledger.lock().unwrap().draining != Some(host) {
            let ticket = post(format!("{host}:80"), "/v2/tickets").await?.trim().parse()?;
            ledger.lock().unwrap().tickets.push(ticket);
        }
        sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

#[test]
fn rollout_fails_no_request_and_neither_repeats_nor_skips_a_ticket() {
    simulate_with(0..2, &WorldConfig::without_servers(), async |world: World| {
        let replicas = HOSTS.map(|name| {
            let signal = Arc::new(Notify::new());
            (
                name,
                Arc::clone(&signal),
                world.host(name, move |ip| replica(ip.to_string(), Arc::clone(&signal))),
            )
        });
        world.sleep(Duration::from_secs(5)).await;
        let ledger = Shared::<Ledger>::default();
        let shared = Arc::clone(&ledger);
        let callers = world.host("callers", move |_| {
            let calls = try_join_all(HOSTS.map(|host| call(host, Arc::clone(&shared))));
            async { calls.await.map(drop) }
        });
        for (name, signal, host) in &replicas {
            ledger.lock().unwrap().draining = Some(name);
            signal.notify_one();
            host.exited().await;
            host.restart();
            world.sleep(Duration::from_secs(5)).await;
        }
        ledger.lock().unwrap().is_closed = true;
        callers.exited().await;

        let mut tickets = ledger.lock().unwrap().tickets.clone();
        tickets.sort_unstable();
        assert!(tickets.len() > 100, "only {} tickets were issued", tickets.len());
        assert_eq!(tickets, Vec::from_iter(1..=tickets.len() as u64));
    });
}
