//! Runs three replicas with the example's `serve` and `streams`.

use std::error::Error;
use std::{env, fs, process};

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::{BoxFuture, try_join_all};
use quorate::Server;
use quorate::transport::streams::Streams;
use quorate_admin::AdminService;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::Instant;

pub type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Completes when an HTTP server should shut down.
pub type Shutdown = BoxFuture<'static, ()>;

/// The one port of a replica.
struct Port {
    address: String,
    streams: Streams,
    admin: AdminService,
    shutdown: oneshot::Sender<()>,
    serving: JoinHandle<Result>,
}

impl Port {
    async fn open() -> Result<Self> {
        let (listener, streams, admin) =
            (TcpListener::bind("127.0.0.1:0").await?, super::streams(), AdminService::new());
        let (address, (shutdown, signal)) = (listener.local_addr()?.to_string(), oneshot::channel());
        let serving =
            tokio::spawn(super::serve(listener, streams.clone(), admin.clone(), signal.map(drop).boxed()));
        Ok(Self { address, streams, admin, shutdown, serving })
    }

    /// Stops the quorum's server, which ends its streams, and then shuts the port down gracefully.
    async fn close(self, server: Server) -> Result {
        server.stop().await;
        drop(self.shutdown);
        self.serving.await?
    }
}

/// Starts three replicas in this process, writes through one, and reads through each. Then kills the leader.
pub async fn run() -> Result {
    let dir = env::temp_dir().join(format!("quorate-shared-port-{}", process::id()));
    // Each has a runtime of its own, so that it can end like a process.
    let mut runtimes = vec![Runtime::new()?, Runtime::new()?, Runtime::new()?];
    let mut ports = Vec::new();
    for runtime in &runtimes {
        ports.push(runtime.spawn(Port::open()).await??);
    }
    // Anyone can open a stream at a public port. The secret keeps them out of the quorum.
    let secret = quorate::node::entropy()?;
    let start = |(number, port): (usize, &Port)| {
        let builder =
            Server::builder(dir.join(number.to_string())).address(&port.address).seeds([&ports[0].address]);
        let builder = builder.secret(secret).streams(port.streams.clone()).monitor(port.admin.monitor());
        runtimes[number].spawn(builder.start()).map(|started| Result::Ok(started??))
    };
    let mut servers = try_join_all(ports.iter().enumerate().map(start)).await?;
    servers[0].client()?.put("/greeting", "one port is enough").await?;
    let mut leader = 0;
    for (number, (server, port)) in servers.iter().zip(&ports).enumerate() {
        let greeting = server.client()?.get("/greeting").linearizable().await?;
        println!("the replica at {} reads: {}", port.address, greeting.text()?);
        let status = server.node().status().await?;
        leader = if status.leader == Some(status.server) { number } else { leader };
    }

    let client = servers[(leader + 1) % 3].client()?;
    client.sync().await?;
    let (runtime, began) = (runtimes.remove(leader), Instant::now());
    spawn_blocking(|| drop(runtime)).await?;
    drop((servers.remove(leader), ports.remove(leader)));
    client.put("/greeting", "two are a quorum").await?;
    println!("the next write took {} ms after the leader was killed", began.elapsed().as_millis());
    try_join_all(ports.into_iter().zip(servers).map(|(port, server)| port.close(server))).await?;
    spawn_blocking(|| drop(runtimes)).await?;
    Ok(fs::remove_dir_all(dir)?)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate::transport::streams::StreamTransport;
    use quorate::transport::{Transport, conformance};
    use quorate::{ClusterId, ServerId};

    use super::*;

    struct Ports(Vec<Port>);

    #[async_trait::async_trait]
    impl conformance::TestNetwork for Ports {
        async fn start(&self, server: ServerId) -> Box<dyn Transport> {
            let peers = (1..=3).map(ServerId::new).map(|peer| (peer, self.address(peer))).collect();
            let streams = &self.0[server.number() as usize - 1].streams;
            Box::new(StreamTransport::start(streams, ClusterId::new(1), server, &peers).unwrap())
        }

        async fn pause(&self) {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }

        fn address(&self, server: ServerId) -> String {
            self.0[server.number() as usize - 1].address.clone()
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn glue_conforms() {
        conformance::check(&Ports(try_join_all([(); 3].map(|()| Port::open())).await.unwrap()))
            .await
            .unwrap();
    }

    /// Otherwise the servers would wait for a timeout before they replace a leader that has ended.
    #[tokio::test]
    async fn closed_port_refuses_the_connection() {
        let closed = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().to_string();
        let error =
            quorate::hooks::StreamNetwork::connect(&crate::streams(), &closed).await.map(drop).unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionRefused);
    }

    #[tokio::test]
    async fn replicas_form_a_quorum_inside_their_ports() {
        run().await.unwrap();
    }
}
