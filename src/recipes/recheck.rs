//! Waits for a one-shot watch, but not for ever.
//!
//! If a client may not read a node when it changes, the server removes the watch without an event, as ZooKeeper does. So a
//! recipe reads again from time to time. Otherwise a contender could miss its turn, and block all that wait behind it.

use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, select};

use crate::client::{Client, ClientError, OneShotWatch};
use crate::types::{Time, WatchEvent};

/// How long a recipe relies on a watch.
pub(super) const INTERVAL: Duration = Duration::from_secs(30);

/// A one-shot watch, and the time at which to read again without an event.
#[derive(Debug)]
pub(super) struct Recheck {
    watch: OneShotWatch,
    due: Time,
}

impl Recheck {
    pub(super) fn new(client: &Client, watch: OneShotWatch) -> Self {
        Self { watch, due: client.clock().now().time + INTERVAL }
    }

    /// Returns the event, or `None` once it is time to read again. Dropping the future loses nothing.
    pub(super) async fn wait(&mut self, client: &Client) -> Result<Option<WatchEvent>, ClientError> {
        match select(&mut self.watch, pin!(client.clock().sleep_until(self.due))).await {
            Either::Left((event, _)) => event.map(Some),
            Either::Right(_) => Ok(None),
        }
    }
}

/// Returns the event of `watch`, or `None` once it is time to read again.
pub(super) async fn changed(client: &Client, watch: OneShotWatch) -> Result<Option<WatchEvent>, ClientError> {
    Recheck::new(client, watch).wait(client).await
}
