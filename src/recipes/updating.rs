//! The task that keeps a local copy up to date. The copy still answers after its session has ended, so a later use is logged.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::client::{Background, Client, ClientError};
use crate::types::ZnodePath;

/// Dropping this ends the task.
#[derive(Debug)]
pub(super) struct Updating {
    task: Background,
    client: Client,
    /// The name of the public type that has the copy.
    recipe: &'static str,
    path: ZnodePath,
    has_warned: AtomicBool,
}

impl Updating {
    pub(super) fn start(
        client: &Client,
        recipe: &'static str,
        path: ZnodePath,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        let task = client.in_background(task);
        Self { task, client: client.uncounted(), recipe, path, has_warned: AtomicBool::new(false) }
    }

    /// Warns once if the session has ended, unless the client was closed deliberately. Call this at each use of the copy.
    pub(super) fn warn_if_frozen(&self) {
        if self.task.has_ended()
            && self.client.ended().is_some_and(|error| error != ClientError::Closed)
            && !self.has_warned.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                path = ?self.path.as_str(),
                "a `{}` is still in use, but it is no longer updated because its session has ended. Create a new one in each session",
                self.recipe
            );
        }
    }
}
