//! Replicas in an HTTP port whose runtime stands still.

use std::sync::mpsc;

use futures::future::join_all;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{sleep, timeout};

use super::*;

const PATIENCE: Duration = Duration::from_secs(180);

fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
}

/// Starts a replica with its HTTP server, and waits until it is ready.
async fn start(dir: PathBuf, address: String, seeds: Vec<String>) -> Server {
    let streams = Streams::over_http("/quorum");
    let routes = axum::Router::new().route_service("/quorum", streams.clone());
    tokio::spawn(axum::serve(tokio::net::TcpListener::bind(&address).await.unwrap(), routes).into_future());
    let builder = Server::builder(dir).address(address).seeds(seeds).secret([7; 32]);
    let server = builder.streams(streams).start().await.unwrap();
    while !server.node().is_ready().await.unwrap() {
        sleep(Duration::from_millis(50)).await;
    }
    server
}

#[test]
fn new_replica_becomes_ready_while_the_host_of_the_leader_hangs() {
    let dir = Dir::new("hung-host");
    let addresses = [(); 4].map(|()| free_address());
    let hosts = [(); 4].map(|()| runtime());
    let start = async |number: usize| {
        let starting =
            start(dir.0.join(number.to_string()), addresses[number].clone(), addresses[..3].to_vec());
        timeout(PATIENCE, hosts[number].spawn(starting)).await.unwrap().unwrap()
    };
    runtime().block_on(async {
        let servers = join_all([start(0), start(1), start(2)]).await;
        let leader = servers[0].node().until(|status| status.serving).await.unwrap().leader;
        let leader = servers.iter().position(|server| Some(server.node().server()) == leader).unwrap();
        let (_resume, resumed) = mpsc::channel::<()>();
        hosts[leader].spawn(async move { resumed.recv() });
        start(3).await.client().unwrap().with_timeout(PATIENCE).put("/a", "").await.unwrap();
    });
}
