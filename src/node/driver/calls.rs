//! The work that the driver waits for: calls of the storage, and tasks of the machines.

use std::collections::VecDeque;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use sync_wrapper::SyncFuture;

use super::watchdog::Watchdog;
use crate::consensus::StorageDone;
use crate::machine::MachineTaskDone;
use crate::storage::StorageError;
use crate::types::Time;

/// The number of each call that the watchdog does not know.
const UNWATCHED: u64 = 0;

/// The calls from their start until the driver takes their results.
pub(super) struct Calls {
    running: FuturesUnordered<SyncFuture<BoxFuture<'static, EndedCall>>>,
    /// The calls that have ended during [`poll_ahead`](Self::poll_ahead).
    ended: VecDeque<EndedCall>,
    watchdog: Watchdog,
}

pub(super) type CallResult = Result<Completion, StorageError>;

/// The result of a successful storage call, or of a task of the machines.
pub(super) enum Completion {
    Task(StorageDone),
    Machines(MachineTaskDone),
    StopRecord(Bytes),
    Done,
}

struct EndedCall {
    number: u64,
    result: CallResult,
}

impl Calls {
    pub(super) fn new(storage_timeout: Duration) -> Self {
        Self {
            running: FuturesUnordered::new(),
            ended: VecDeque::new(),
            watchdog: Watchdog::new(storage_timeout),
        }
    }

    /// Starts a call that must end within the storage timeout. `operation` names it in messages.
    pub(super) fn start(
        &mut self,
        now: Time,
        operation: &'static str,
        call: impl Future<Output = CallResult> + Send + 'static,
    ) {
        let number = self.watchdog.begin(now, operation);
        self.push(number, call);
    }

    pub(super) fn start_without_timeout(&mut self, call: impl Future<Output = CallResult> + Send + 'static) {
        self.push(UNWATCHED, call);
    }

    fn push(&mut self, number: u64, call: impl Future<Output = CallResult> + Send + 'static) {
        self.running.push(SyncFuture::new(Box::pin(async move { EndedCall { number, result: call.await } })));
    }

    /// Lets the calls make progress. If one ends, keeps its result for [`poll_result`](Self::poll_result).
    pub(super) fn poll_ahead(&mut self, context: &mut Context<'_>) {
        if let Poll::Ready(Some(call)) = self.running.poll_next_unpin(context) {
            self.ended.push_back(call);
        }
    }

    /// Returns the result of the next call that has ended, if there is one.
    #[inline]
    pub(super) fn poll_result(&mut self, context: &mut Context<'_>) -> Option<CallResult> {
        let call = match self.ended.pop_front() {
            Some(call) => call,
            None => match self.running.poll_next_unpin(context) {
                Poll::Ready(Some(call)) => call,
                Poll::Ready(None) | Poll::Pending => return None,
            },
        };
        self.watchdog.end(call.number);
        Some(call.result)
    }

    /// Returns the operation of a call that has exceeded the storage timeout, if there is one.
    pub(super) fn hung(&mut self, now: Time) -> Option<&'static str> {
        self.watchdog.hung(now)
    }

    /// Returns when to call [`hung`](Self::hung) next.
    pub(super) fn next_check(&self) -> Option<Time> {
        self.watchdog.next_check()
    }

    /// Returns the operation of the oldest call, if that has taken too long for a healthy disk.
    pub(super) fn slow(&self, now: Time) -> Option<&'static str> {
        self.watchdog.slow(now)
    }

    /// Returns whether all calls have ended, and their results were taken.
    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.ended.is_empty()
    }
}
