//! The wait for the clients of the old ensemble, which may rely on their locks for a session timeout after its end.

use std::sync::Arc;

use super::{BackupError, FoundingOptions, disk};

use crate::node::Clock;
use crate::types::Time;

/// The time at which no lease of the old ensemble is left, with its clock. `None` if nothing has to wait.
pub(super) struct OldLeases(Option<(Arc<dyn Clock>, Time)>);

impl OldLeases {
    /// Begins the wait, which overlaps with the copying of the data. The old servers must have stopped.
    pub(super) fn begin(founding: &FoundingOptions) -> Result<Self, BackupError> {
        if founding.session_max.is_zero() {
            return Ok(Self(None));
        }
        let clock = disk::clock().map_err(BackupError::io(|| "reading the clock".to_owned()))?;
        let end = clock.now().time + founding.session_max;
        Ok(Self(Some((clock, end))))
    }

    pub(super) async fn wait(self) {
        if let Some((clock, end)) = self.announce() {
            clock.sleep_until(end).await;
        }
    }

    /// Blocks the thread. Virtual time would stand still meanwhile, so a simulated host does not wait.
    #[expect(clippy::disallowed_methods, reason = "a blocking restore has no executor")]
    pub(super) fn block(self) {
        if let Some((clock, end)) = self.announce().filter(|(clock, _)| !clock.is_virtual()) {
            std::thread::sleep(end.since(clock.now().time));
        }
    }

    fn announce(self) -> Option<(Arc<dyn Clock>, Time)> {
        self.0.inspect(|(clock, end)| {
            tracing::info!(
                left = ?end.since(clock.now().time),
                "waiting until no client of the old ensemble can hold a lock; `FoundingOptions::session_max` sets this time"
            );
        })
    }
}
