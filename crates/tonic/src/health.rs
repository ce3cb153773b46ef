//! gRPC's health service.

use std::time::Duration;

use quorate_admin::AdminService;
use tokio_util::sync::CancellationToken;
use tonic_health::ServingStatus::{NotServing, Serving};
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::{HealthReporter, HealthService};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The name that stands for the whole server.
const SERVER: &str = "";

/// Returns a service that follows the replica's readiness. Its streams end when the replica has `stopped`.
pub(crate) async fn spawn(admin: AdminService, stopped: CancellationToken) -> HealthServer<HealthService> {
    let mut reporter = HealthReporter::new();
    reporter.set_service_status(SERVER, NotServing).await;
    let service = HealthServer::new(HealthService::from_health_reporter(reporter.clone()));
    tokio::spawn(async move {
        let follow = async {
            // Each report is a message to all watchers, so only changes are reported.
            for (is_ready, status) in [(true, Serving), (false, NotServing)].into_iter().cycle() {
                while admin.is_ready().await != is_ready {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                reporter.set_service_status(SERVER, status).await;
            }
        };
        stopped.run_until_cancelled(follow).await;
        reporter.clear_service_status(SERVER).await;
    });
    service
}
