//! Reports to the server that has started a client, for its metrics and its problems.

use std::sync::Arc;

use super::Context;
use crate::client::Client;
use crate::node::work::{Tracked, WorkRegistry};
use crate::node::{HostState, WorkEvent};

impl Client {
    /// Lets the recipes of this client count in the metrics of a server.
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) fn report_to(&self, server: &Arc<HostState>) {
        Context::of(self).server.get_or_init(|| Arc::clone(server));
        Context::of(self).expired_configs.get_or_init(|| Arc::clone(&server.expired_configs));
    }

    pub(in crate::recipes) fn host_state(&self) -> Option<&Arc<HostState>> {
        Context::of(self).server.get()
    }

    /// Returns the status of some work in the registry of this client's server. Without one, nobody reads the result.
    pub(in crate::recipes) fn track<T: Default>(
        &self,
        find: impl FnOnce(&WorkRegistry) -> Option<Tracked<T>>,
    ) -> Tracked<T> {
        self.host_state().and_then(|server| find(&server.work)).unwrap_or_default()
    }

    pub(crate) fn report(&self, event: WorkEvent) {
        self.host_state().inspect(|server| server.record(event));
    }
}
