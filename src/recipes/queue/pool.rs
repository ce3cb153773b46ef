//! What the handlers of one queue share within a session: a dispatcher, and a limit for their warnings.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use super::Queue;
use super::dispatcher::Dispatcher;
use super::request::Requests;
use crate::types::{Time, ZnodePath};

/// A pool logs at most this many failures in each period.
const WARNINGS_PER_PERIOD: u32 = 50;
const WARNING_PERIOD: Duration = Duration::from_secs(10);

/// The pools of a session.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pools(Arc<Mutex<BTreeMap<ZnodePath, Vec<Weak<Pool>>>>>);

/// The handlers whose queues have the same path, and whose clients would create the same claims.
#[derive(Debug)]
pub(super) struct Pool {
    pub(super) queue: Queue,
    pub(super) requests: Requests,
    warnings: Mutex<Warnings>,
}

#[derive(Debug, Default)]
struct Warnings {
    period_ends: Time,
    left: u32,
    omitted: u64,
}

impl Pools {
    /// Returns the pool for a handler of `queue`. A new pool comes with its dispatcher.
    pub(super) fn of(&self, queue: Queue) -> (Arc<Pool>, Option<Dispatcher>) {
        let queue = Queue { client: queue.client.without_timeout().uncounted(), ..queue };
        let mut pools = self.0.lock();
        let pools = pools.entry(queue.path.clone()).or_default();
        let known =
            pools.iter().filter_map(Weak::upgrade).find(|pool| pool.queue.client.calls_like(&queue.client));
        if let Some(pool) = known {
            return (pool, None);
        }
        queue.track();
        let (dispatcher, requests) = Dispatcher::new(queue.clone());
        let pool = Arc::new(Pool { queue, requests, warnings: Mutex::default() });
        pools.push(Arc::downgrade(&pool));
        (pool, Some(dispatcher))
    }
}

impl Pool {
    /// Calls `log` for a failure, unless too many were logged recently. Passes how many were omitted since the last call, if any.
    pub(super) fn warn(&self, log: impl FnOnce(Option<u64>)) {
        let now = self.queue.client.clock().now().time;
        let mut warnings = self.warnings.lock();
        if warnings.period_ends <= now {
            warnings.period_ends = now + WARNING_PERIOD;
            warnings.left = WARNINGS_PER_PERIOD;
        }
        if warnings.left == 0 {
            warnings.omitted += 1;
            return;
        }
        warnings.left -= 1;
        let omitted = std::mem::take(&mut warnings.omitted);
        drop(warnings);
        log((omitted > 0).then_some(omitted));
    }
}
