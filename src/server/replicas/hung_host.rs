//! Notices that the host's runtime hangs, and with it the HTTP server that accepts this replica's connections.
//!
//! The open links run on the server's own thread, so the replica keeps its vote, and may lead. But a new replica cannot call it, and
//! needs its report to get an id and to become ready. So the hung replica makes the calls, and gives way if it leads.
//! Closing its links would also let new replicas in, but the quorum could then spare no other voter.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use super::autopilot::Input;
use super::driver::Shared;

/// A runtime hangs if a task waits for this long. One that is merely busy should cause no calls, and no change of the leader.
const HANG: Duration = Duration::from_secs(10);

/// The time between two probes, or two rounds of calls. A report must still be recent when the next one arrives.
const INTERVAL: Duration = Duration::from_secs(3);

/// Runs on the server's own thread, and ends with it.
pub(super) async fn watch(host: Handle, autopilot: Arc<Shared>) {
    loop {
        sleep(INTERVAL).await;
        let mut probe = host.spawn(async {});
        if timeout(HANG, &mut probe).await.is_ok() {
            continue;
        }
        tracing::warn!(
            "the tokio runtime that started this server has not run a task for {HANG:?}; look for a blocking call in your application"
        );
        while !probe.is_finished() {
            autopilot.feed(Input::HostHangs);
            sleep(INTERVAL).await;
        }
    }
}
