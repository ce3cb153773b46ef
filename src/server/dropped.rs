//! The servers that were dropped and are still stopping. A drop cannot wait, so the next start on the same directory does.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime;
use tokio::sync::watch::Receiver;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use super::StopReason;
use crate::platform::Platform;

/// How long a start waits. A dropped server keeps running if the host has a clone of its node.
const WAIT: Duration = Duration::from_secs(5);

#[derive(Clone)]
struct Stopping {
    platform: Weak<dyn Platform>,
    /// The runtime in which it was started.
    runtime: Option<runtime::Id>,
    dir: PathBuf,
    ended: Receiver<Option<StopReason>>,
    /// The task that has the port for clients. It ends only after the drop, even if the server has stopped long before.
    accepting: Option<AbortHandle>,
}

impl Stopping {
    fn has_port(&self) -> bool {
        self.accepting.as_ref().is_some_and(|task| !task.is_finished())
    }
}

static STOPPING: Mutex<Vec<Stopping>> = Mutex::new(Vec::new());

pub(super) fn record(
    platform: &Arc<dyn Platform>,
    runtime: Option<runtime::Id>,
    dir: &Path,
    ended: Receiver<Option<StopReason>>,
    accepting: Option<AbortHandle>,
) {
    let mut stopping = STOPPING.lock();
    stopping.push(Stopping {
        platform: Arc::downgrade(platform),
        runtime,
        dir: dir.to_owned(),
        ended,
        accepting,
    });
    stopping.retain(|server| server.ended.has_changed().is_ok() || server.has_port());
}

/// Waits until no dropped server of this process uses `dir`, but not for long. With `only_in`, ignores the servers of other
/// runtimes.
pub(super) async fn wait_for(platform: &Arc<dyn Platform>, only_in: Option<runtime::Id>, dir: &Path) {
    let is_same = |server: &&Stopping| {
        server.dir == dir
            && server.platform.ptr_eq(&Arc::downgrade(platform))
            && (only_in.is_none() || server.runtime == only_in)
    };
    let Some(server) = STOPPING.lock().iter().rev().find(is_same).cloned() else { return };
    let is_gone = async {
        reason(server.ended.clone()).await;
        while server.has_port() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    // If it still runs, the start finds its port or its directory in use.
    drop(timeout(WAIT, is_gone).await);
}

/// Waits until a server has ended.
pub(super) async fn reason(mut ended: Receiver<Option<StopReason>>) -> StopReason {
    let reason = ended.wait_for(Option::is_some).await;
    reason.ok().and_then(|reason| reason.clone()).unwrap_or(StopReason::Aborted)
}
