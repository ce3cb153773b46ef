//! A recipe's local copy still answers after its updates have stopped, so such a use is logged.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use super::shared::Shared;
use super::{Client, ClientError};

use crate::node::Clock;
use crate::types::{Time, ZnodePath};

/// How long a copy may be read after its stream of changes was dropped. Reading it only once, as a snapshot, is no mistake.
const SNAPSHOT_TIME: Duration = Duration::from_secs(1);

/// The warning of one copy and its clones. It does not keep the session open.
pub(crate) struct FrozenWarning {
    session: Arc<Shared>,
    /// The name of the public type that has the copy.
    recipe: &'static str,
    path: ZnodePath,
    clock: Arc<dyn Clock>,
    /// When the stream of changes was dropped.
    abandoned: OnceLock<Time>,
    is_logged: AtomicBool,
}

/// A part of a copy's stream of changes, which tells the warning when that stream is dropped.
pub(crate) struct UpdateGuard(pub(crate) Arc<FrozenWarning>);

impl FrozenWarning {
    pub(crate) fn new(client: &Client, recipe: &'static str, path: &ZnodePath) -> Arc<Self> {
        let (session, path) = (Arc::clone(client.shared()), path.clone());
        let clock = Arc::clone(client.clock());
        Arc::new(Self {
            session,
            recipe,
            path,
            clock,
            abandoned: OnceLock::new(),
            is_logged: AtomicBool::new(false),
        })
    }

    /// Warns once if the copy is no longer updated, unless the client was closed deliberately. Call this at each use of the copy.
    pub(crate) fn check(&self) {
        if self.is_logged.load(Ordering::Relaxed) {
            return;
        }
        let advice = match (self.session.ended(), self.abandoned.get()) {
            (Some(ClientError::Closed), _) => return,
            (Some(_), _) => "its session has ended. Create a new one in each session",
            (None, Some(abandoned)) if self.clock.now().time.since(*abandoned) >= SNAPSHOT_TIME => {
                "its stream of changes was dropped. Keep polling that stream, or use `Config::follow` for a configuration"
            }
            (None, _) => return,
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

impl Drop for UpdateGuard {
    fn drop(&mut self) {
        self.0.abandoned.get_or_init(|| self.0.clock.now().time);
    }
}

impl std::fmt::Debug for FrozenWarning {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FrozenWarning").finish_non_exhaustive()
    }
}
