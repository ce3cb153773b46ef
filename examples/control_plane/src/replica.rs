//! Runs one replica. Its port carries the API, gRPC's health checks, the metrics and the quorum.

use std::time::Duration;

use quorate::service::{BoxError, ServiceHandle, SessionScope};
use quorate::{ServerBuilder, recipes::Leadership};
use quorate_tonic::GrpcService;
use tonic::{service::Routes, transport::server::Connected};

use crate::controller::{self, Orchestrator};
use crate::{api::Api, plane_server::PlaneServer, store::Store};

pub async fn run(
    builder: ServerBuilder,
    listener: impl axum::serve::Listener<Io: Connected>,
    orchestrator: Orchestrator,
) -> Result<(), BoxError> {
    let set_up = async |session: SessionScope| {
        let store = session.client().with_timeout(Duration::from_secs(5)).machine::<Store>("deployments");
        let (own, orchestrator) = (store.clone(), orchestrator.clone());
        let job = move |term| controller::run(own.clone(), orchestrator.clone(), term);
        session.lead(Leadership::new(session.client(), "/controller")?, job);
        Ok(store)
    };
    // The pause must be longer than your load balancer takes to notice the failing health check.
    let (pause, limit) = (Duration::from_secs(5), Duration::from_secs(5));
    let grpc = GrpcService::new(ServiceHandle::new().with_drain(pause, limit));
    let builder = builder.machine::<Store>("deployments").streams(grpc.streams());
    grpc.run(builder, listener, Routes::new(PlaneServer::new(Api(grpc.clone()))), set_up).await
}
