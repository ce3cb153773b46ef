//! Tells the ensemble's time, and writes to learn it.

use std::time::Duration;

use crate::client::{Client, ClientError};
use crate::types::{CreateMode, WallTime, ZnodePath};

/// How long a task waits for the write of a different one, before it sends its own.
const PATIENCE: Duration = Duration::from_secs(4);

impl Client {
    /// Returns the ensemble's time. Before the first write, that is the local wall clock.
    pub(super) fn ensemble_time(&self) -> WallTime {
        self.time_estimate().0
    }

    pub(super) fn knows_ensemble_time(&self) -> bool {
        self.time_estimate().1
    }

    /// Creates and deletes a node among the lines, where every client may, unless the time is known. If the servers refuse that, the
    /// time stays as uncertain as it is.
    pub(super) async fn learn_ensemble_time(&self) -> Result<(), ClientError> {
        let Ok(line) = self.line_of(&ZnodePath::root()) else { return Ok(()) };
        // The turn also keeps the order of the callers.
        let _turn = self.turn(&line, PATIENCE).await;
        if self.knows_ensemble_time() {
            return Ok(());
        }
        let client = self.for_shared_nodes();
        match client.own_with_containers(&line.child("time-"), b"", CreateMode::EPHEMERAL_SEQUENTIAL).await {
            Ok(_) | Err(ClientError::Refused(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
