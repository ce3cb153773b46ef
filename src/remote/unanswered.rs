//! A server's record of the requests that one remote client is waiting for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::ServeError;
use super::footprint::{Footprint, indispensable};

/// How many KiB of a client's requests may wait for the node.
pub(super) const WAITING_KIB: usize = 4 << 10;

/// The unanswered requests of a client. The node disconnects a client that has too many of them, so `add` makes further
/// requests wait until earlier ones are answered.
pub(super) struct Unanswered {
    requests: Semaphore,
    /// The memory that is still available for unanswered requests; one permit per KiB.
    pub(super) memory: Semaphore,
    by_tag: Mutex<BTreeMap<u64, Waiting>>,
    /// How many requests were ever added.
    added: AtomicU64,
    /// The tags of the unanswered heartbeats. The limits do not apply to heartbeats.
    pub(super) heartbeats: Mutex<Vec<u64>>,
    /// The tags of the requests that are refused with `ReconfigDisabled`.
    pub(super) disabled: Mutex<BTreeSet<u64>>,
}

struct Waiting {
    /// The request's place in the order of arrival, which tags need not follow.
    position: u64,
    kib: u32,
    footprint: Footprint,
}

impl Unanswered {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            requests: Semaphore::new(limit.min(Semaphore::MAX_PERMITS)),
            memory: Semaphore::new(WAITING_KIB),
            by_tag: Mutex::default(),
            added: AtomicU64::new(0),
            heartbeats: Mutex::default(),
            disabled: Mutex::default(),
        }
    }

    pub(super) async fn add(&self, tag: u64, len: usize, footprint: Footprint) -> Result<(), ServeError> {
        if self.by_tag.lock().contains_key(&tag) {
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
            let position = self.added.fetch_add(1, Ordering::Relaxed);
            self.by_tag.lock().insert(tag, Waiting { position, kib, footprint });
        }
        Ok(())
    }

    pub(super) fn remove(&self, tag: u64) {
        let mut heartbeats = self.heartbeats.lock();
        match heartbeats.iter().position(|heartbeat| *heartbeat == tag) {
            Some(index) => drop(heartbeats.swap_remove(index)),
            None => {
                let kib = self.by_tag.lock().remove(&tag).map_or_default(|waiting| waiting.kib);
                self.memory.add_permits(kib as usize);
                self.requests.add_permits(1);
            }
        }
    }

    /// Returns the tags of the requests whose replies a retry [cannot replace](super::footprint).
    pub(super) fn indispensable(&self) -> BTreeSet<u64> {
        let by_tag = self.by_tag.lock();
        let mut requests = Vec::from_iter(by_tag.iter());
        requests.sort_unstable_by_key(|(_, waiting)| waiting.position);
        indispensable(requests.into_iter().rev().map(|(tag, waiting)| (*tag, &waiting.footprint)))
    }
}
