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

include!(concat!(env!("OUT_DIR"), "/app.Quorum.rs"));

#[derive(Clone, prost::Message)]
pub struct Chunk {
    #[prost(bytes = "bytes", tag = "1")]
    data: bytes::Bytes,
}

async fn serve(listener: TcpListener, streams: Streams, _: AdminService) -> demo::Result {
    // Add the service's own gRPC services here.
    let router = Server::builder().add_service(quorum_server::QuorumServer::new(streams));
    Ok(router.serve_with_incoming(TcpIncoming::from(listener).with_nodelay(Some(true))).await?)
}

#[tokio::main]
async fn main() -> demo::Result {
    demo::run().await
}
