//! A replica with twelve shards, whose runtime can be overloaded: `busy_service tcp|http DIR ADDRESS SEED…`.
//!
//! `tests/deployments/test_busy_hosts.py` runs it. It answers each line of input with its state. The line `busy` also starts 300 tasks that
//! each keep a thread for 5 ms at a time, and `hang` blocks all threads for good.

#![expect(clippy::disallowed_methods, reason = "this program blocks its threads on purpose")]

use std::future::pending;
use std::time::Duration;

use futures::executor::block_on;
use quorate::Server;
use quorate::hooks::{WorkEvent, work_events};
use quorate::recipes::{Router, Shards};
use quorate::service::{BoxError, ServiceHandle, SessionScope, shutdown_signal};
use quorate::transport::streams::Streams;
use tokio::runtime::Handle;

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<_> = std::env::args().collect();
    let [_, links, dir, address, seeds @ ..] = arguments.as_slice() else {
        return Err("usage: busy_service tcp|http DIR ADDRESS SEED…".into());
    };
    let mut builder = Server::builder(dir).address(address).seeds(seeds).secret([7; 32]);
    if links == "http" {
        let streams = Streams::over_http("/quorum");
        let routes = axum::Router::new().route_service("/quorum", streams.clone());
        tokio::spawn(axum::serve(tokio::net::TcpListener::bind(address).await?, routes).into_future());
        builder = builder.streams(streams);
    }
    let (service, runtime) = (ServiceHandle::new(), Handle::current());
    let handle = service.clone();
    std::thread::spawn(move || obey(&handle, &runtime));
    let set_up = |session: SessionScope| async move {
        Ok(session
            .serve_shards(Shards::new(session.client(), "/shards", 12)?, address, |_| pending())
            .await?)
    };
    Ok(service.run(builder, shutdown_signal()?, set_up).await?)
}

fn obey(service: &ServiceHandle<Router>, runtime: &Handle) {
    for line in std::io::stdin().lines().map_while(Result::ok) {
        match line.as_str() {
            "busy" => {
                for _ in 0..300 {
                    drop(runtime.spawn(block(Duration::from_millis(5))));
                }
            }
            "hang" => {
                for _ in 0..300 {
                    drop(runtime.spawn(block(Duration::MAX)));
                }
            }
            _ => {}
        }
        println!("{}", block_on(state(service)).unwrap_or_default());
    }
}

async fn block(slice: Duration) {
    loop {
        std::thread::sleep(slice);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

async fn state(service: &ServiceHandle<Router>) -> Result<String, BoxError> {
    let node = service.node()?;
    let (status, ready) = (node.status().await?, u8::from(node.is_ready().await?));
    let votes = u8::from(status.members.member(status.server).is_some_and(|member| member.voting));
    let [ended, claimed] = [WorkEvent::Ended, WorkEvent::Claimed].map(|event| work_events(&node, event));
    Ok(format!(
        "ready={ready} votes={votes} epoch={} shards={} ended={ended}",
        status.epoch.number(),
        claimed - ended
    ))
}
