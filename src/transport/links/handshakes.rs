use std::future::Future;
use std::io;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use futures::channel::{mpsc, oneshot};
use futures::executor::block_on;
use futures::future::{BoxFuture, Either, select};
use futures::{FutureExt as _, StreamExt as _};

/// Separate threads for incoming TLS handshakes: half as many as there are processors, and at least one.
///
/// In each handshake the server computes a signature, which takes up to several milliseconds. Anyone who reaches the port can start
/// thousands of handshakes at once, without any certificate. If handshakes ran on the runtime's threads, heartbeats
/// would wait behind them.
pub(crate) struct HandshakeThreads {
    /// One queue per thread. The queues need no bound: each connection has at most one handshake.
    queues: Vec<mpsc::UnboundedSender<BoxFuture<'static, ()>>>,
    next: AtomicUsize,
}

impl HandshakeThreads {
    /// Starts the threads. They end when the returned value is dropped and the last handshake has ended.
    pub(crate) fn start() -> io::Result<Self> {
        let count = thread::available_parallelism().map_or(1, |processors| (processors.get() / 2).max(1));
        let start = |_| {
            let (queue, handshakes) = mpsc::unbounded::<BoxFuture<'static, ()>>();
            let work = move || block_on(handshakes.for_each_concurrent(None, |handshake| handshake));
            thread::Builder::new().name("quorate-tls".to_owned()).spawn(work)?;
            Ok(queue)
        };
        Ok(Self { queues: (0..count).map(start).collect::<io::Result<_>>()?, next: AtomicUsize::new(0) })
    }

    /// Runs a handshake on one of the threads. Dropping the returned future cancels the handshake.
    ///
    /// # Errors
    ///
    /// Returns an error if the handshake panicked.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        handshake: impl Future<Output = T> + Send + 'static,
    ) -> io::Result<T> {
        let (mut sender, outcome) = oneshot::channel();
        let job = async move {
            // `select` polls the cancellation first, so no work is done for a handshake that has timed out.
            let ended = match select(sender.cancellation(), pin!(handshake)).await {
                Either::Left(((), _)) => None,
                Either::Right((ended, _)) => Some(ended),
            };
            if let Some(ended) = ended {
                // The receiver may have been dropped in the meantime.
                drop(sender.send(ended));
            }
        };
        let job = AssertUnwindSafe(job).catch_unwind().map(drop);
        let turn = self.next.fetch_add(1, Ordering::Relaxed) % self.queues.len();
        if let Some(queue) = self.queues.get(turn) {
            // A thread lives as long as its queue. If the thread had ended, the job would be dropped, and `outcome` would fail.
            drop(queue.unbounded_send(job.boxed()));
        }
        outcome.await.map_err(|_| io::Error::other("the TLS handshake panicked"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handshakes_run_on_separate_threads() {
        let threads = HandshakeThreads::start().unwrap();
        let name = || async { thread::current().name().map(str::to_owned) };
        for _ in 0..10 {
            assert_eq!(block_on(threads.run(name())).unwrap().as_deref(), Some("quorate-tls"));
        }
    }

    #[test]
    fn dropped_handshake_is_cancelled_and_a_panic_affects_no_other() {
        let threads = HandshakeThreads::start().unwrap();
        let (alive, dropped) = oneshot::channel::<()>();
        let endless = async move {
            let _alive = alive;
            futures::future::pending::<()>().await;
        };
        assert!(threads.run(endless).now_or_never().is_none());
        assert!(block_on(dropped).is_err());

        for _ in 0..threads.queues.len() {
            assert!(block_on(threads.run::<()>(async { panic!("on purpose") })).is_err());
        }
        assert_eq!(block_on(threads.run(async { 7 })).unwrap(), 7);
    }
}
