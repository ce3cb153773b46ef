//! gRPC's health service.

use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{self, StatusCode};
use axum::middleware::{Next, from_fn};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response};
use tonic_health::ServingStatus::{NotServing, Serving};
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use tonic_health::server::{HealthReporter, HealthService};
use tower_service::Service as _;

use super::GrpcService;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The name that stands for the whole server.
const SERVER: &str = "";

/// Reports the status of the whole server under the name of each of its services too.
pub(crate) struct PortHealth {
    server: HealthService,
    /// The application's routes, without their handlers. tonic's `Routes` cannot list its names.
    names: Router,
}

impl<T: Send + Sync + 'static> GrpcService<T> {
    /// Returns the health service for `routes`. Its streams end when the replica has `stopped`.
    pub(super) async fn spawn_health(
        self,
        routes: Router,
        stopped: CancellationToken,
    ) -> HealthServer<PortHealth> {
        let mut reporter = HealthReporter::new();
        reporter.set_service_status(SERVER, NotServing).await;
        let server = HealthService::from_health_reporter(reporter.clone());
        tokio::spawn(async move {
            stopped.run_until_cancelled(self.report_health(&reporter)).await;
            reporter.clear_service_status(SERVER).await;
        });
        HealthServer::new(PortHealth { server, names: without_handlers(routes) })
    }

    /// Reports each change. The readiness check fails in every election, and watchers would then drop all replicas at once. So it
    /// decides only when the replica begins to serve.
    async fn report_health(&self, reporter: &HealthReporter) {
        let takes_calls = || !self.draining.is_cancelled() && self.current().is_ok();
        loop {
            while !(self.admin.is_ready().await && takes_calls()) {
                sleep(POLL_INTERVAL).await;
            }
            reporter.set_service_status(SERVER, Serving).await;
            while takes_calls() {
                sleep(POLL_INTERVAL).await;
            }
            reporter.set_service_status(SERVER, NotServing).await;
        }
    }
}

/// Returns a router that answers a request with 200 if it is for one of `routes`, and otherwise with 404.
fn without_handlers(routes: Router) -> Router {
    if !routes.has_routes() {
        return Router::new();
    }
    routes.route_layer(from_fn(async |_: http::Request<Body>, _: Next| StatusCode::OK)).reset_fallback()
}

impl PortHealth {
    /// Turns a request for one of the application's services into one for the whole server.
    async fn for_server(&self, mut request: Request<HealthCheckRequest>) -> Request<HealthCheckRequest> {
        let name = &mut request.get_mut().service;
        if let Ok(call) = http::Request::post(format!("/{name}/Method")).body(Body::empty())
            && let Ok(response) = self.names.clone().call(call).await
            && response.status() == StatusCode::OK
        {
            SERVER.clone_into(name);
        }
        request
    }
}

#[tonic::async_trait]
impl Health for PortHealth {
    type WatchStream = <HealthService as Health>::WatchStream;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> tonic::Result<Response<HealthCheckResponse>> {
        self.server.check(self.for_server(request).await).await
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> tonic::Result<Response<Self::WatchStream>> {
        self.server.watch(self.for_server(request).await).await
    }
}
