//! What the worlds of replicas and of operations share: their computers, the faults of those, and the ledger of writes.

mod computer;
pub(crate) mod faults;
mod ledger;
pub(crate) mod tally;

use parking_lot::MappedMutexGuard;

use crate::{Host, World};

pub(crate) use self::computer::Computer;
pub(crate) use self::ledger::WriteLedger;

/// The computers of one operator.
pub(crate) trait Deployment {
    /// The name of a computer.
    type Key: Copy;
    /// What this kind of world knows about the program on a computer.
    type Program;

    fn world(&self) -> &World;

    /// Returns all computers that were ever started.
    fn keys(&self) -> Vec<Self::Key>;

    /// Locks the deployment's state, and returns a computer.
    fn computer(&self, key: Self::Key) -> Option<MappedMutexGuard<'_, Computer<Self::Program>>>;

    /// Prepares for another process on a computer.
    fn before_restart(&self, _key: Self::Key) {}

    /// Prepares for the pause of a process.
    fn before_pause(&self, _key: Self::Key) {}

    /// Records that a process was killed or disturbed until now, or has failed.
    fn note_mishap(&self) {}

    fn host(&self, key: Self::Key) -> Option<Host> {
        Some(self.computer(key)?.host.clone())
    }

    /// Calls `work` with a host. The state is not locked meanwhile, because the end of a process changes it.
    fn on_host(&self, key: Self::Key, work: impl FnOnce(&Host)) {
        if let Some(host) = self.host(key) {
            work(&host);
        }
    }

    /// Returns the computers that the operator wants to run.
    fn desired(&self) -> Vec<Self::Key> {
        self.keys().into_iter().filter(|key| self.computer(*key).is_some_and(|it| it.is_desired)).collect()
    }

    /// Returns the computers whose processes run, or are paused.
    fn running(&self) -> Vec<Self::Key> {
        self.keys()
            .into_iter()
            .filter(|key| self.computer(*key).is_some_and(|it| it.host.is_running()))
            .collect()
    }

    /// Starts the process of a desired computer, unless it runs.
    fn revive(&self, key: Self::Key) {
        if self.computer(key).is_some_and(|it| it.is_desired && !it.host.is_running()) {
            self.before_restart(key);
            self.on_host(key, Host::restart);
        }
    }

    /// Pauses a process until it is healed.
    fn pause(&self, key: Self::Key) {
        self.before_pause(key);
        if let Some(mut computer) = self.computer(key) {
            computer.pause();
        }
    }

    /// Ends the pause and the partitions of a computer.
    fn heal(&self, key: Self::Key) {
        if self.computer(key).is_some_and(|mut it| it.heal(self.world().now())) {
            self.note_mishap();
        }
    }
}

/// The path of the quorum in an HTTP port.
#[cfg(feature = "axum-no-provider")]
pub(crate) const HTTP_PATH: &str = "/quorum";

/// Serves HTTP at a port of the current host, and returns the streams for a server in that port.
#[cfg(feature = "axum-no-provider")]
pub(crate) fn serve_http(port: u16) -> std::io::Result<quorate::transport::streams::Streams> {
    let streams = quorate::transport::streams::Streams::over_http(HTTP_PATH);
    let routes = axum::Router::new().route_service(HTTP_PATH, streams.clone());
    tokio::spawn(axum::serve(crate::net::listen(port)?, routes).into_future());
    Ok(streams)
}
