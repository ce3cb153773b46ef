//! Delays an item that kills its process.
//!
//! A claim disappears in the same way whether its consumer has released it or has crashed. So a consumer counts its attempt in a node
//! beside `entries`, and deletes that node whenever it releases the item. A count that is left over shows a crash. Consumers of kazoo
//! count nothing, so they never delay an item.
//!
//! Counting costs two writes, so a consumer only does it for an item that may have been attempted before.

use std::time::Duration;

use super::super::RecipeError;
use super::super::place::if_exists;
use super::super::retry_delay::{SUSPICIOUS_ATTEMPTS, delay_after};
use super::entry::Attempt;
use super::item::Claim;
use super::{Item, Queue};
use crate::client::{ClientError, Multi};
use crate::types::{CreateMode, ExpectedVersion, Lifetime, Ttl, ZnodePath, Zxid};

/// How long a count lasts. It is left behind if an operator deletes the item, or a consumer that does not count processes it.
const COUNT_LIFETIME: Duration = Duration::from_secs(3_600);

/// What a consumer knows of an item's earlier attempts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum History {
    Unclaimed,
    MaybeClaimed,
}

/// Where an item waits for its delay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Waiting {
    /// It is put back, so that the consumer is free for other items.
    AtTheBack,
    /// It stays claimed, because the consumer of a job or a shard keeps the order.
    InPlace,
}

impl Claim {
    /// Counts the attempt if the item may have been claimed before. Returns `None` if it has put the item back instead.
    pub(super) async fn begin(
        mut self,
        history: History,
        waiting: Waiting,
    ) -> Result<Option<Item>, RecipeError> {
        if history == History::MaybeClaimed || self.entry.attempt == Attempt::Retry {
            match Box::pin(self.count_or_delay(history, waiting)).await {
                Ok(true) => return Ok(None),
                // An ACL, a quota or a full disk must not stop the queue.
                Ok(false)
                | Err(
                    RecipeError::Client(ClientError::Refused(_) | ClientError::TooLarge { .. })
                    | RecipeError::Removed(_),
                ) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(Some(Item::new(self)))
    }

    /// Returns whether the item was put back.
    async fn count_or_delay(&mut self, history: History, waiting: Waiting) -> Result<bool, RecipeError> {
        let queue = &self.queue;
        let path = self.queue.count_of(self.stat.czxid);
        // This server has applied the claim, and with it all that the earlier consumers wrote.
        let found = if_exists(queue.client.get(&path).local().await)?;
        let (multi, crashes) = match found {
            None if history == History::Unclaimed => return Ok(false),
            None => (queue.client.multi(), 0),
            Some(node) => {
                let crashes = node.text().ok().and_then(|text| text.parse::<u32>().ok()).unwrap_or(0);
                (queue.client.multi().delete(&path, ExpectedVersion::Any), crashes)
            }
        };
        let pause = delay_after(crashes);
        if pause.is_none() || waiting == Waiting::InPlace {
            if let Some(delay) = pause {
                self.warn(delay, &self.path);
                queue.client.clock().sleep(delay).await;
            }
            self.counter = Some(with_count(multi, &path, crashes.saturating_add(1)).own().await?);
            return Ok(false);
        }
        let delay = self.next_delay();
        let copy = self.put_back(delay).await?;
        self.warn(delay, &copy.path);
        // One more crash delays the copy again.
        drop(with_count(multi, &queue.count_of(copy.stat.czxid), SUSPICIOUS_ATTEMPTS - 1).await);
        Ok(true)
    }

    fn warn(&self, delay: Duration, retry_as: &ZnodePath) {
        tracing::warn!(
            item = self.path.as_str(),
            ?delay,
            retry_as = retry_as.as_str(),
            "the last attempts at a queue item ended with their sessions, so it may be killing its process; delaying it"
        );
        let status = self.queue.track();
        status.lock().add_retry(self.path.name(), retry_as.name());
        status.lock().failures.add(self.queue.client.clock().now().wall);
    }
}

impl Queue {
    /// Returns the node that counts the attempts at the item that was created at `czxid`. Names start again in a new queue.
    fn count_of(&self, czxid: Zxid) -> ZnodePath {
        self.path.child(&format!("attempts-{:x}", czxid.as_u64()))
    }
}

fn with_count(multi: Multi, path: &ZnodePath, count: u32) -> Multi {
    let lifetime = Ttl::new(COUNT_LIFETIME).map_or(Lifetime::Persistent, Lifetime::Ttl);
    multi.create(path, count.to_string(), CreateMode { lifetime, sequential: false })
}
