//! A server's record of the requests that one remote client is waiting for.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::ServeError;

/// How many KiB of a client's requests may wait for the node.
pub(super) const WAITING_KIB: usize = 4 << 10;

/// The unanswered requests of a client. The node disconnects a client that has too many of them, so `add` makes further
/// requests wait until earlier ones are answered.
pub(super) struct Unanswered {
    requests: Semaphore,
    /// The memory that is still available for unanswered requests; one permit per KiB.
    pub(super) memory: Semaphore,
    /// The size of each unanswered request in KiB, by tag.
    sizes: Mutex<BTreeMap<u64, u32>>,
    /// The tags of the unanswered heartbeats. The limits do not apply to heartbeats.
    pub(super) heartbeats: Mutex<Vec<u64>>,
    /// The tags of the requests that are refused with `ReconfigDisabled`.
    pub(super) disabled: Mutex<BTreeSet<u64>>,
}

impl Unanswered {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            requests: Semaphore::new(limit.min(Semaphore::MAX_PERMITS)),
            memory: Semaphore::new(WAITING_KIB),
            sizes: Mutex::default(),
            heartbeats: Mutex::default(),
            disabled: Mutex::default(),
        }
    }

    pub(super) async fn add(&self, tag: u64, len: usize) -> Result<(), ServeError> {
        if self.sizes.lock().contains_key(&tag) {
            return Err(ServeError::Invalid(format!("two unanswered requests with the tag {tag}")));
        }
        // A request that needs more than all the memory waits until it is alone.
        let kib = u32::try_from((len >> 10).min(WAITING_KIB)).unwrap_or(u32::MAX);
        // This fails only if a semaphore is closed, which never happens.
        if let (Ok(request), Ok(memory)) =
            (self.requests.acquire().await, self.memory.acquire_many(kib).await)
        {
            request.forget();
            memory.forget();
            self.sizes.lock().insert(tag, kib);
        }
        Ok(())
    }

    pub(super) fn remove(&self, tag: u64) {
        let mut heartbeats = self.heartbeats.lock();
        match heartbeats.iter().position(|heartbeat| *heartbeat == tag) {
            Some(index) => drop(heartbeats.swap_remove(index)),
            None => {
                let kib = self.sizes.lock().remove(&tag).unwrap_or(0);
                self.memory.add_permits(kib as usize);
                self.requests.add_permits(1);
            }
        }
    }
}
