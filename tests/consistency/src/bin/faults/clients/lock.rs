//! Takes the lock once, with the recipe of either client. Both recipes name their nodes as Curator does, so they share the lock.

use std::time::Duration;

use quorate::recipes::{Guard, Lock};
use quorate::types::WriteResult;
use quorate::{Client, ExpectedVersion};
use tokio::time::sleep;
use zookeeper_client as zk;

use super::session::{Failure, Session};
use super::{SharedHistory, pause};
use crate::history::{Caller, Hold};
use crate::system::now;

pub const LOCK: &str = "/lock";
/// The node that only holders write.
pub const GUARDED: &str = "/guarded";

/// Acquires the lock, writes twice under its guard, and releases it.
///
/// A holder whose server is cut off waits for its write, and so keeps the lock until its session is lost. It does not stop then: the
/// servers must refuse the write.
pub async fn hold(session: &Session, caller: Caller, history: &SharedHistory) -> Result<(), Failure> {
    match session {
        Session::Native(client) => {
            let guard = Lock::new(client, LOCK)?.acquire().await?;
            let holder = Holder::new(history, caller, guard.token().as_u64());
            let write = || async {
                match guard.write(|multi| multi.set(GUARDED, "", ExpectedVersion::Any)).await?.first() {
                    Some(WriteResult::DataSet(stat)) => Ok(stat.version),
                    other => Err(format!("the result of a guarded write is {other:?}").into()),
                }
            };
            tokio::select! {
                worked = holder.work(write) => worked?,
                () = holder.follow_lease(client, &guard) => {}
            }
            Ok(guard.release().await?)
        }
        Session::ZooKeeper(client) => {
            let lock = client.lock(zk::LockPrefix::new_curator(LOCK, "lock-")?, b"", zk::Acls::anyone_all());
            let lock = lock.await?;
            let node = client.check_stat(lock.lock_path()).await?.ok_or("the lock is lost")?;
            let write = || async {
                loop {
                    match lock.set_data(GUARDED, b"", None).await {
                        Err(zk::Error::ConnectionLoss) => pause().await,
                        written => return Ok(written?.version),
                    }
                }
            };
            Holder::new(history, caller, node.czxid.cast_unsigned()).work(write).await
        }
    }
}

/// The writer of one [`Hold`].
struct Holder<'a> {
    history: &'a SharedHistory,
    index: usize,
}

impl<'a> Holder<'a> {
    fn new(history: &'a SharedHistory, caller: Caller, token: u64) -> Self {
        let holds = &mut history.lock().holds;
        holds.push(Hold { caller, token, acquired: now(), held_until: None, guarded_versions: Vec::new() });
        Self { history, index: holds.len() - 1 }
    }

    async fn work<F: Future<Output = Result<i32, Failure>>>(
        &self,
        write: impl Fn() -> F,
    ) -> Result<(), Failure> {
        for is_first in [true, false] {
            let sent = now();
            let version = write().await?;
            self.record(sent, Some(version));
            if is_first {
                pause().await;
            }
        }
        Ok(())
    }

    /// Records for how long the guard promises the lock. Never completes.
    async fn follow_lease(&self, client: &Client, guard: &Guard) {
        let record = async {
            loop {
                // Ask for the lease after reading the time. `lost` alone would be late if its timer was.
                let time = now();
                if client.valid_until().is_some_and(|until| client.clock().now().time < until) {
                    self.record(time, None);
                }
                sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::select! {
            biased;
            _ = guard.lost() => std::future::pending().await,
            () = record => {}
        }
    }

    fn record(&self, held_at: Duration, version: Option<i32>) {
        let hold = &mut self.history.lock().holds[self.index];
        hold.held_until = hold.held_until.max(Some(held_at));
        hold.guarded_versions.extend(version);
    }
}
