//! Three replicas of a tonic service. Each has one port, for its own gRPC services and the quorum. `glue.rs` has all that the
//! quorum needs for that, and `build.rs` describes the call.

#[path = "../demo.rs"]
mod demo;
mod glue;

use quorate::transport::streams::Streams;
use quorate_admin::AdminService;
use tokio::net::TcpListener;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use glue::streams;

include!(concat!(env!("OUT_DIR"), "/app.Quorum.rs"));

#[derive(Clone, prost::Message)]
pub struct Chunk {
    #[prost(bytes = "bytes", tag = "1")]
    data: bytes::Bytes,
}

async fn serve(
    listener: TcpListener,
    streams: Streams,
    _: AdminService,
    shutdown: demo::Shutdown,
) -> demo::Result {
    // Add the service's own gRPC services here.
    let router = Server::builder().add_service(quorum_server::QuorumServer::new(streams));
    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    // tonic waits for all calls, and the quorum's last as long as its server runs. So stop that first.
    Ok(router.serve_with_incoming_shutdown(incoming, shutdown).await?)
}

#[tokio::main]
async fn main() -> demo::Result {
    demo::run().await
}

#[cfg(test)]
mod tests {
    use hyper_util::rt::TokioIo;
    use quorate_sim::{World, WorldConfig, net, simulate_with};
    use tonic::transport::{Endpoint, Uri};

    use super::*;

    #[test]
    fn call_crosses_the_network_of_the_simulator() {
        simulate_with(0..1, &WorldConfig::without_servers(), async |world: World| {
            world.host("server", |_| async {
                let router = Server::builder().add_service(quorum_server::QuorumServer::new(streams()));
                demo::Result::Ok(router.serve_with_incoming(net::listen(80)?).await?)
            });
            let client = world.host("client", |_| async {
                let connect =
                    |uri: Uri| async move { net::connect(uri.authority().unwrap()).await.map(TokioIo::new) };
                let endpoint = Endpoint::from_static("http://server:80");
                let channel = endpoint.connect_with_connector(tower::service_fn(connect)).await?;
                let mut call =
                    quorum_client::QuorumClient::new(channel).carry(futures::stream::empty()).await?;
                // No server of a quorum runs there, so the call ends at once.
                assert!(call.get_mut().message().await?.is_none());
                demo::Result::Ok(())
            });
            client.exited().await;
        });
    }
}
