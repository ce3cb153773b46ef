//! Tells the [ensemble's time](super::ensemble_time), and writes to learn it.

use std::time::Duration;

use super::{Client, ClientError, ParentKind};
use crate::types::{CreateMode, WallTime, ZnodePath};

/// How long a task waits for the write of a different one, before it sends its own.
const PATIENCE: Duration = Duration::from_secs(4);

impl Client {
    /// Returns the ensemble's time. Before the first write, that is the local wall clock.
    pub(crate) fn ensemble_time(&self) -> WallTime {
        let (sample, now) = (self.shared().time_sample(), self.clock().now());
        sample.map_or(now.wall, |sample| sample.correct(now))
    }

    pub(crate) fn knows_ensemble_time(&self) -> bool {
        self.shared().time_sample().is_some_and(|sample| sample.is_recent(self.clock().now().time))
    }

    /// Creates and deletes a node among the lines, where every client may, unless the time is known. If the servers refuse that, the
    /// time stays as uncertain as it is.
    pub(crate) async fn learn_ensemble_time(&self) -> Result<(), ClientError> {
        let Ok(line) = self.line_of(&ZnodePath::root()) else { return Ok(()) };
        // The turn also keeps the order of the callers.
        let _turn = self.turn(&line, PATIENCE).await;
        if self.knows_ensemble_time() {
            return Ok(());
        }
        let client = Self { default_acl: None, parents: ParentKind::Containers, ..self.clone() };
        match client.own_with_containers(&line.child("time-"), b"", CreateMode::EPHEMERAL_SEQUENTIAL).await {
            Ok(_) | Err(ClientError::Refused(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
