//! What both examples do with their `serve` and their `glue`.

use std::error::Error;
use std::{env, fs, process};

use futures::future::try_join_all;
use quorate::Server;
use quorate::transport::streams::Streams;
use quorate_admin::AdminService;
use tokio::net::TcpListener;

pub type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// The one port of a replica.
struct Port {
    address: String,
    streams: Streams,
    admin: AdminService,
}

async fn open_port() -> Result<Port> {
    let (listener, streams, admin) =
        (TcpListener::bind("127.0.0.1:0").await?, super::glue::streams(), AdminService::new());
    let address = listener.local_addr()?.to_string();
    tokio::spawn(super::serve(listener, streams.clone(), admin.clone()));
    Ok(Port { address, streams, admin })
}

/// Starts three replicas in this process, writes through one, and reads through each.
pub async fn run() -> Result {
    let dir = env::temp_dir().join(format!("quorate-shared-port-{}", process::id()));
    // Anyone can open a stream at a public port. The secret keeps them out of the quorum.
    let (ports, secret) = (try_join_all([(); 3].map(|()| open_port())).await?, quorate::node::entropy()?);
    let start = |(number, port): (usize, &Port)| {
        let builder =
            Server::builder(dir.join(number.to_string())).address(&port.address).seeds([&ports[0].address]);
        builder.secret(secret).streams(port.streams.clone()).monitor(port.admin.monitor()).start()
    };
    let servers = try_join_all(ports.iter().enumerate().map(start)).await?;
    servers[0].client()?.put("/greeting", "one port is enough").await?;
    for (server, port) in servers.iter().zip(&ports) {
        let greeting = server.client()?.get("/greeting").linearizable().await?;
        println!("the replica at {} reads: {}", port.address, greeting.text()?);
    }
    for server in servers {
        server.stop().await;
    }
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
        conformance::check(&Ports(try_join_all([(); 3].map(|()| open_port())).await.unwrap())).await.unwrap();
    }

    #[tokio::test]
    async fn replicas_form_a_quorum_inside_their_ports() {
        run().await.unwrap();
    }
}
