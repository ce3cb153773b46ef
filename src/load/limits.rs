//! The thresholds for load that are not settings. Work is measured in visited nodes; a server visits about 10,000 in a
//! millisecond.

use std::time::Duration;

use crate::codec::MAX_BODY_LEN;

use super::{Load, Pacer};

// The cost of one request.

/// The largest size of a write in bytes. The limit ensures that the write's transaction fits in a frame, as does every
/// message that carries the transaction.
pub(crate) const MAX_WRITE_LEN: usize = MAX_BODY_LEN / 2;

/// A write is expensive if `cost_of` estimates at least this cost for it. Cheaper writes are limited only by their
/// number and size.
pub(crate) const MIN_EXPENSIVE: u64 = 200;

/// A read is expensive if it may return more names or paths than this, apart from whole lists of children. Those are cached.
pub(crate) const MAX_CHEAP_NAMES: u64 = 10_000;

/// A multi-read with at least this many reads is expensive.
pub(crate) const MIN_EXPENSIVE_READS: usize = 40;

/// A read or a watch is expensive if its paths total at least this many bytes.
pub(crate) const MIN_EXPENSIVE_PATHS_LEN: usize = 32 << 10;

/// The fixed cost of an answer, measured in visited nodes. The nodes that the answer contains are counted on top.
pub(crate) const ANSWER_COST: u64 = 5;

/// The cost of registering one watch again after a reconnect, in visited nodes.
pub(crate) const RESTORE_COST: u64 = 10;

/// The least cost of a call of a machine. Its reply costs one more unit for each [`REPLY_PER_UNIT`] bytes.
pub(crate) const CALL_COST: u64 = 5;
pub(crate) const REPLY_PER_UNIT: u64 = 64;

/// The cost of the time that a call of a machine was measured to take.
pub(crate) const WORK_PER_MICROSECOND: u64 = 10;

// Windows.

/// The total cost of the expensive writes in flight at which further ones wait. It takes a few milliseconds.
pub(crate) const MAX_COST_IN_FLIGHT: u64 = 15_000;

/// As long as expensive writes are applied within this time of being proposed, the limit on their total cost is
/// doubled. That keeps disks and links busy, and other writes still wait only briefly. Proposing a multi restores the
/// normal limit, because a multi keeps the processors busy.
pub(crate) const QUICK_COMMIT: Duration = Duration::from_millis(30);

/// Writes normally use only this part of the limit for outstanding proposals, the *share*. With a larger one, no write would be
/// executed sooner, and a client with a single write would wait behind all others. The rest is a reserve for requests that are
/// already in flight.
pub(crate) const SHARE: usize = 8;

/// Each operation of a multi counts as one write, up to this many per multi. Larger multis are expensive, and have a
/// queue of their own.
pub(crate) const MAX_COUNTED_OPERATIONS: usize = 40;

/// The limit on outstanding session creations is never lower than this.
pub(crate) const MIN_OPEN_LIMIT: usize = 64;

/// The proposals at which the leader of a bare `Consensus` takes no more. This is the share of a `Peer` with the default limits.
pub(crate) const PROPOSALS: Load = Load::new(4_096, 8 << 20);

// The budgets of a step.

/// How long deferred work pauses before the next step: the resolution of `Time`.
pub(crate) const PAUSE: Duration = Duration::from_micros(1);

/// The work limit for applying transactions in one step, counted in visited znodes. It is checked before each
/// transaction, so the last transaction of a step may go over the limit.
pub(crate) const MAX_APPLY_WORK: u64 = 10_000;

/// How many watches are restored in one batch.
pub(crate) const RESTORE_BATCH: usize = 200;

/// How many watched paths of disconnected clients are removed between two checks of the budget.
pub(crate) const CLEANUP_BATCH: usize = 100;

/// How many watched paths are removed immediately when clients disconnect, summed over all clients. The remaining paths
/// are removed later. This allowance is renewed whenever the time advances.
pub(crate) const IMMEDIATE_CLEANUPS: u64 = 1_000;

/// A client's close request is proposed at once if the session has at most this many ephemerals and the leader has
/// capacity. Otherwise the session is closed with the next batch of expired sessions. The threshold is capped at
/// `Limits::deletions_per_step`.
pub(crate) const FEW_EPHEMERALS: usize = 16;

/// The pause between two batches of expired sessions.
pub(crate) const EXPIRY_PAUSE: Duration = Duration::from_millis(5);

// The budgets of a turn of the node's loop.

/// How many inputs a turn (one iteration of the driver's loop) takes from one source before it carries out the peer's outputs.
pub(crate) const MAX_INPUTS: usize = 1_024;

/// How long a turn may process requests. A read takes time in proportion to the size of its result, and meanwhile no
/// message from another server is processed. With this limit, a heartbeat waits at most for this time plus one request,
/// and not for all waiting requests. (Reads that are queued behind a write are not subject to this limit: the peer itself answers
/// them in batches.) After this time, the driver also yields to other tasks of the executor, as does a task that reads directly.
pub(crate) const TIME_SLICE: Duration = Duration::from_millis(2);

/// How much work the peer may do for requests in one turn of the driver's loop, as measured by `Peer::work_done`.
pub(crate) const WORK_SLICE: u64 = 20_000;

/// If a request takes this long, the driver moves on to the next client. After such a query, the next one is no direct read.
pub(crate) const SLOW_REQUEST: Duration = Duration::from_micros(50);

/// How much work direct reads may do until the server's driver has run again, and those of one client until its driver has.
/// Without this limit, a loop of direct reads could keep the drivers from their thread, or from the peer.
pub(crate) const DIRECT_READ_WORK: u64 = 4_000;

// Pacers.

/// Paces expensive reads. The longest pause lies above that after the most expensive read that the default limits allow.
pub(crate) const EXPENSIVE_READS: Pacer = Pacer { longest_pause: Duration::from_secs(1) };

/// Paces the decoding of long requests of remote clients.
#[allow(dead_code, reason = "remote clients are an optional feature")]
pub(crate) const REMOTE_DECODING: Pacer = Pacer { longest_pause: Duration::from_millis(100) };

/// Paces the decoding of long requests in ZooKeeper's protocol.
pub const ZOOKEEPER_DECODING: Pacer = Pacer { longest_pause: Duration::from_millis(200) };

const _: () = {
    // The smallest expensive writes do not wait for each other one by one.
    assert!(MIN_EXPENSIVE * 10 <= MAX_COST_IN_FLIGHT);
    // The leader's own clients and the other servers each have half a share, and together less than two.
    assert!(SHARE.is_multiple_of(2));
    // One batch is a small part of a step, and a step fits into a turn.
    assert!(RESTORE_BATCH as u64 * RESTORE_COST * 4 <= MAX_APPLY_WORK && MAX_APPLY_WORK <= WORK_SLICE);
    assert!(CLEANUP_BATCH <= RESTORE_BATCH && CLEANUP_BATCH as u64 <= IMMEDIATE_CLEANUPS);
    // A turn serves many clients, and its limit of work does not cut off a turn of small answers.
    assert!(SLOW_REQUEST.as_micros() * 10 <= TIME_SLICE.as_micros());
    assert!(MAX_INPUTS as u64 * ANSWER_COST <= WORK_SLICE);
    // Direct reads delay a heartbeat less than the requests of one turn do.
    assert!(DIRECT_READ_WORK < WORK_SLICE);
};
