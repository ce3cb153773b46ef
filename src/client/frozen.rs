//! A recipe's local copy still answers after its session has ended, so such a use is logged.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::shared::Shared;
use super::{Client, ClientError};

use crate::types::ZnodePath;

/// The warning of one copy and its clones. It does not keep the session open.
pub(crate) struct FrozenWarning {
    session: Arc<Shared>,
    /// The name of the public type that has the copy.
    recipe: &'static str,
    path: ZnodePath,
    is_logged: AtomicBool,
}

impl FrozenWarning {
    pub(crate) fn new(client: &Client, recipe: &'static str, path: &ZnodePath) -> Arc<Self> {
        let (session, path) = (Arc::clone(client.shared()), path.clone());
        Arc::new(Self { session, recipe, path, is_logged: AtomicBool::new(false) })
    }

    /// Warns once if the session has ended, unless the client was closed deliberately. Call this at each use of the copy.
    pub(crate) fn check(&self) {
        if self.session.ended().is_some_and(|error| *error != ClientError::Closed)
            && !self.is_logged.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                path = ?self.path.as_str(),
                "a `{}` is still in use, but it is no longer updated because its session has ended. Create a new one in each session",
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
