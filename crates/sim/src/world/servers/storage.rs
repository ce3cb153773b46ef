use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;

use quorate::storage::{Storage, StorageError};
use quorate::types::{DiskState, LogEntry, Recovered, SeededRng, ServerId, SnapshotChunk, WriteBatch, Zxid};

use crate::checks::{Checker, Coverage, Reach, ServerEvent};
use crate::env::disk::SimDisk;
use crate::{Actor, CoveragePoint, Executor, Latency, Trace};

/// Wraps a server's production storage, and adds latency in virtual time. It reports recoveries, writes and saved
/// snapshots to the checker.
pub(crate) struct SimStorage {
    pub(crate) server: ServerId,
    pub(crate) inner: Arc<dyn Storage>,
    /// The disk that contains the files of the storage.
    pub(crate) disk: SimDisk,
    /// Whether the storage is a host's own, whose data the test can replace unseen.
    pub(crate) is_of_host: bool,
    /// Set when the storage was recovered for the first time.
    pub(crate) opened_before: Arc<AtomicBool>,
    pub(crate) executor: Executor,
    pub(crate) trace: Trace,
    pub(crate) checker: Checker,
    pub(crate) coverage: Coverage,
    /// `None` if the server lists no others, and so does not answer them.
    pub(crate) reach: Option<Reach>,
    /// Ends the process after its disk has lost power.
    pub(crate) lose_power: Box<dyn Fn() + Send + Sync>,
    pub(crate) latency: Latency,
    pub(crate) rng: Mutex<SeededRng>,
}

impl SimStorage {
    /// Sleeps for `latency`, then waits for as long as the disk hangs. Writes call this both before and after their
    /// work, so that a crash can happen before an operation, or after it but before its confirmation.
    async fn wait(&self, latency: Duration) {
        if !latency.is_zero() {
            self.executor.sleep(latency).await;
        }
        self.disk.wait_while_hung().await;
    }

    fn draw(&self) -> (Duration, Duration) {
        let mut rng = self.rng.lock();
        (self.latency.draw(&mut rng), self.latency.draw(&mut rng) / 4)
    }

    fn report(&self, event: &ServerEvent<'_>) {
        self.checker.handle_event(self.executor.now(), self.server, event);
    }

    fn note(&self, kind: &'static str, numbers: &[u64], detail: impl FnOnce() -> String) {
        self.trace.note(self.executor.now(), Actor::Server(self.server), kind, numbers, detail);
    }

    /// Returns `recovered` with all log entries after the snapshot, for the checker. If the checker does not know this data, it
    /// also gets the entries before, which the server may send to others.
    async fn with_whole_log(&self, recovered: &Recovered) -> Result<Recovered, StorageError> {
        let mut whole = recovered.clone();
        let is_unknown = self
            .checker
            .with_cluster(|all| all.servers.get(&self.server).is_some_and(|view| view.is_unknown));
        let from = if is_unknown { recovered.log_start } else { recovered.snapshot.unwrap_or_default() };
        if recovered.prev_log_zxid() > from {
            whole.epoch_ends.clear();
            whole.log = self.inner.read_log(from, usize::MAX).await?;
        }
        Ok(whole)
    }

    /// Traces the result of an operation.
    fn trace_result<T>(
        &self,
        kind: &'static str,
        result: Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        self.note(kind, &[u64::from(result.is_ok())], || match &result {
            Ok(_) => "done".to_owned(),
            Err(error) => error.to_string(),
        });
        result
    }
}

#[async_trait]
impl Storage for SimStorage {
    async fn recover(&self) -> Result<Recovered, StorageError> {
        let (before, after) = self.draw();
        self.wait(before).await;
        let recovered = self.trace_result("recover", self.inner.recover().await)?;
        self.opened_before.store(true, Ordering::Relaxed);
        self.wait(after).await;
        self.note("recovered", &[recovered.tip().as_u64(), recovered.log.len() as u64], || {
            let snapshot =
                recovered.snapshot.map_or("no snapshot".to_owned(), |zxid| format!("a snapshot at {zxid}"));
            let disk_state = match &recovered.disk_state {
                DiskState::Intact => String::new(),
                DiskState::MaybeLost(why) => format!("; suspect: {why}"),
            };
            format!(
                "epoch {} promised, history of epoch {} up to {}, {snapshot}{disk_state}",
                recovered.accepted_epoch,
                recovered.current_epoch,
                recovered.tip(),
            )
        });
        let confirmed = self.checker.with_cluster(|cluster| {
            cluster.servers.get(&self.server).map_or(Zxid::ZERO, |view| view.durable.tip())
        });
        for (point, reached) in [
            (CoveragePoint::RecoveredSnapshot, recovered.snapshot.is_some()),
            (CoveragePoint::RecoveredTail, recovered.tip() > confirmed),
            (CoveragePoint::RecoveredSuspect, recovered.disk_state != DiskState::Intact),
        ] {
            if reached {
                self.coverage.sometimes(point);
            }
        }
        // A copy has a history, but no leader has recorded its disk.
        let membership = &recovered.membership;
        let is_copy =
            recovered.tip() > Zxid::ZERO && membership.previous.is_some() && membership.disks.is_empty();
        if self.is_of_host && (is_copy || recovered.disk_state != DiskState::Intact) {
            self.checker.change_view(self.server, |view| {
                view.damaged |= !view.is_unknown;
                view.is_unknown = true;
                view.pending = None;
            });
        }
        if is_copy {
            self.checker.notice_restore(self.executor.now(), self.server);
        }
        self.report(&ServerEvent::Recovered(&self.with_whole_log(&recovered).await?));
        if let Some(reach) = &self.reach {
            reach.up(self.server, &self.disk);
        }
        Ok(recovered)
    }

    async fn write(&self, batch: WriteBatch) -> Result<(), StorageError> {
        self.note("write", &[batch.ops.len() as u64], || describe(&batch));
        self.report(&ServerEvent::Writing(&batch));
        let (before, after) = self.draw();
        self.wait(before + self.disk.sync_delay()).await;
        self.trace_result("wrote", self.inner.write(batch).await)?;
        self.wait(after).await;
        self.report(&ServerEvent::Written);
        Ok(())
    }

    async fn read_log(&self, after: Zxid, limit: usize) -> Result<Vec<LogEntry>, StorageError> {
        let (before, _) = self.draw();
        self.wait(before).await;
        self.trace_result("read_log", self.inner.read_log(after, limit).await)
    }

    async fn save_snapshot(&self, chunk: SnapshotChunk) -> Result<(), StorageError> {
        let zxid = chunk.zxid;
        let last = chunk.last;
        let (before, after) = self.draw();
        self.wait(if last { before + self.disk.sync_delay() } else { before }).await;
        self.trace_result("save", self.inner.save_snapshot(chunk).await)?;
        self.wait(after).await;
        if last {
            self.report(&ServerEvent::SnapshotSaved(zxid));
        }
        Ok(())
    }

    async fn read_snapshot(
        &self,
        at: Zxid,
        offset: u64,
        limit: usize,
    ) -> Result<SnapshotChunk, StorageError> {
        let (before, _) = self.draw();
        self.wait(before).await;
        self.trace_result("read_snap", self.inner.read_snapshot(at, offset, limit).await)
    }

    async fn save_acknowledged(&self, record: Bytes) -> Result<(), StorageError> {
        let (before, _) = self.draw();
        self.wait(before).await;
        let saved = self.trace_result("save_acks", self.inner.save_acknowledged(record).await);
        // A server survives this error, but not the power cut that may have caused it.
        if self.disk.is_stopped() {
            (self.lose_power)();
        }
        saved
    }

    async fn acknowledged(&self) -> Option<Bytes> {
        self.inner.acknowledged().await
    }

    async fn save_last_stop(&self, record: Bytes) -> Result<(), StorageError> {
        let saved = self.trace_result("save_stop", self.inner.save_last_stop(record).await);
        if self.disk.is_stopped() {
            (self.lose_power)();
        }
        saved
    }

    async fn last_stop(&self) -> Option<Bytes> {
        self.inner.last_stop().await
    }

    async fn skipped(&self) -> Result<Vec<Zxid>, StorageError> {
        self.inner.skipped().await
    }

    fn is_full(&self) -> bool {
        self.inner.is_full()
    }

    fn free_bytes(&self) -> Option<u64> {
        self.inner.free_bytes()
    }

    async fn free_space(&self) -> Result<(), StorageError> {
        let (before, after) = self.draw();
        self.wait(before).await;
        self.trace_result("make_room", self.inner.free_space().await)?;
        self.wait(after).await;
        Ok(())
    }
}

fn describe(batch: &WriteBatch) -> String {
    use quorate::types::LogOp;
    let steps: Vec<_> = batch
        .ops
        .iter()
        .map(|op| match op {
            LogOp::Append(entries) => match (entries.first(), entries.last()) {
                (Some(first), Some(last)) => format!("Append({}..={})", first.zxid, last.zxid),
                _ => "Append()".to_owned(),
            },
            op => format!("{op:?}"),
        })
        .collect();
    steps.join(" ")
}
