//! A recipe's local copy still answers after its updates have stopped, so such a use is logged.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use crate::client::{Client, ClientError};
use crate::types::ZnodePath;

/// The warning of one copy and its clones.
pub(super) struct FrozenWarning {
    ending: Box<dyn Fn() -> Option<ClientError> + Send + Sync>,
    /// The name of the public type that has the copy.
    recipe: &'static str,
    path: ZnodePath,
    failure: OnceLock<ClientError>,
    is_logged: AtomicBool,
}

impl FrozenWarning {
    pub(super) fn new(client: &Client, recipe: &'static str, path: &ZnodePath) -> Arc<Self> {
        Arc::new(Self {
            ending: Box::new(client.ending()),
            recipe,
            path: path.clone(),
            failure: OnceLock::new(),
            is_logged: AtomicBool::new(false),
        })
    }

    /// Records why the updates have stopped.
    pub(super) fn fail(&self, error: ClientError) {
        self.failure.get_or_init(|| error);
    }

    /// Warns once if the copy is no longer updated, unless the client was closed deliberately. Call this at each use of the copy.
    pub(super) fn check(&self) {
        if self.is_logged.load(Ordering::Relaxed) {
            return;
        }
        let advice = match ((self.ending)(), self.failure.get()) {
            (Some(ClientError::Closed), _) | (None, None) => return,
            (Some(_), _) => "its session has ended. Create a new one in each session".to_owned(),
            (None, Some(error)) => format!("a read has failed: {error}"),
        };
        if !self.is_logged.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                path = self.path.as_str(),
                "a `{}` is still in use, but it is no longer updated because {advice}",
                self.recipe
            );
        }
    }
}

impl std::fmt::Debug for FrozenWarning {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FrozenWarning").finish_non_exhaustive()
    }
}
