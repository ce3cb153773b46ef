//! The thread of a server, and what it keeps of the host's runtime.

use std::thread;

use futures::channel::mpsc;
use futures::executor::block_on;
use futures::future::{Either, select};
use futures::{FutureExt as _, StreamExt as _};
use tokio::runtime::{Builder, Runtime};

use super::*;
use crate::node::{Clock as _, Monitor};
use crate::peer::{Input, Output, Status};
use crate::types::Now;

/// Returns a runtime that runs only during `block_on`.
pub(super) fn host() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// Writes through a client whose driver runs on a plain thread.
fn write(server: &Server) {
    let (client, driver) = Client::new([server.node()], server.node().clock(), local_options()).unwrap();
    thread::spawn(|| block_on(driver));
    block_on(client.with_timeout(Duration::from_secs(60)).put("/a", "").into_future()).unwrap();
}

#[test]
fn replicas_with_seeds_and_a_secret_need_no_tokio_runtime() {
    let dir = Dir::new("no-runtime");
    let addresses = [(); 3].map(|()| free_address());
    let start = |(number, address)| {
        Server::builder(dir.0.join(format!("{number}")))
            .address(address)
            .seeds(&addresses)
            .secret([7; 32])
            .start()
    };
    let servers = block_on(try_join_all(addresses.iter().enumerate().map(start))).unwrap();
    assert_eq!(servers[0].client().unwrap_err(), ClientError::NoRuntime);
    write(&servers[0]);
    block_on(servers[0].set_voters(3)).unwrap();
    for server in servers {
        block_on(server.stop());
    }
}

#[cfg(feature = "http-no-provider")]
#[test]
fn quorum_in_an_http_port_commits_while_the_host_stands_still() {
    let dir = Dir::new("http-thread");
    let host = host();
    let addresses = [(); 2].map(|()| free_address());
    let start = async |(id, address): (u64, &String)| {
        let streams = Streams::over_http("/quorum");
        let routes = axum::Router::new().route_service("/quorum", streams.clone());
        tokio::spawn(
            axum::serve(tokio::net::TcpListener::bind(address).await.unwrap(), routes).into_future(),
        );
        // On a busy machine, a link must not break. A new one would wait for the host.
        let limits =
            crate::transport::tcp::TcpLimits { idle_timeout: Duration::from_secs(600), ..Default::default() };
        let builder = Server::builder(dir.0.join(id.to_string()))
            .members(id, (1..).zip(&addresses))
            .link_limits(limits);
        let server = builder.streams(streams).secret([7; 32]).start().await?;
        server.client().unwrap().put("/a", "").await.unwrap();
        Ok::<_, StartError>(server)
    };
    write(&host.block_on(try_join_all((1..).zip(&addresses).map(start))).unwrap()[0]);
}

#[test]
fn server_ends_with_the_runtime_of_its_host_and_frees_its_port() {
    let dir = Dir::new("host-ends");
    let host = host();
    let address = free_address();
    let server = host.block_on(alone(&dir.0, &address).start()).unwrap();
    drop(host);
    assert_ne!(block_on(server.stopped()), StopReason::Requested);
    TcpListener::bind(address).unwrap();
}

#[test]
fn replicas_with_seeds_find_each_other_in_paused_time() {
    let dir = Dir::new("paused-replicas");
    let addresses = [(); 3].map(|()| free_address());
    let start = |(number, address)| {
        Server::builder(dir.0.join(format!("{number}"))).address(address).seeds(&addresses).start()
    };
    let write = async {
        let servers = try_join_all(addresses.iter().enumerate().map(start)).await.unwrap();
        let client = servers[0].client().unwrap();
        client.put("/a", "").await.unwrap();
        tokio::time::sleep(Duration::from_secs(24 * 3_600)).await;
        client.put("/a", "").await.unwrap();
    };
    let real = crate::node::SystemClock::new().unwrap();
    let too_late = real.sleep_until(Time::ZERO + Duration::from_secs(60));
    let paused = Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let ended = paused.block_on(select(Box::pin(write), too_late));
    assert!(matches!(ended, Either::Left(_)), "the replicas accept no write");
}

#[tokio::test]
async fn clone_of_the_node_keeps_the_thread() {
    let dir = Dir::new("node-clone");
    let node = alone(&dir.0, &free_address()).start().await.unwrap().node().clone();
    start_client(&node, local_options()).unwrap().put("/a", "").await.unwrap();
}

#[test]
fn dropped_start_frees_its_port_at_once() {
    let dir = Dir::new("dropped-start");
    let address = free_address();
    let mut start = alone(&dir.0, &address).voters(3).start().boxed();
    while !dir.0.join("replica").exists() {
        assert!((&mut start).now_or_never().is_none());
        thread::yield_now();
    }
    drop(start);
    TcpListener::bind(address).unwrap();
}

#[tokio::test]
async fn monitor_may_block_on_a_large_stack_and_its_tasks_run_on_the_host() {
    struct Spawner(mpsc::UnboundedSender<(Option<usize>, thread::ThreadId)>);

    impl Monitor for Spawner {
        fn input(&self, _: Now, _: &Input) {}

        fn output(&self, _: Now, _: &Output) {}

        fn turn(&self, _: Now, _: &Status) {
            let sender = self.0.clone();
            let stack = tokio::task::block_in_place(stacker::remaining_stack);
            tokio::spawn(async move { sender.unbounded_send((stack, thread::current().id())) });
        }
    }

    let dir = Dir::new("monitor-thread");
    let (sender, mut seen) = mpsc::unbounded();
    let server = alone(&dir.0, &free_address()).monitor(Arc::new(Spawner(sender))).start().await.unwrap();
    server.client().unwrap().put("/a", "").await.unwrap();
    let (stack, thread) = seen.next().await.unwrap();
    assert!(stack > Some(12 << 20) && thread == thread::current().id(), "{stack:?}");
}
