//! Runs the tasks of the host's machines, and reports their slow calls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::oneshot;
use parking_lot::Mutex;

use super::{Completion, Driver};
use crate::load::Throttle;
use crate::machine::{MachineStatus, MachineTask, Machines, QueryTime};
use crate::types::Now;

/// How long a task takes in a simulator, by default.
const SIMULATED_TASK: Duration = Duration::from_millis(30);

/// The shortest time between two checks of the machines.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The status of each machine at the last check.
#[derive(Default)]
pub(super) struct MachineLog {
    last: BTreeMap<String, MachineStatus>,
    checks: Throttle,
}

impl Driver {
    /// Starts the tasks that the peer has. Returns whether there were any.
    pub(super) fn start_machine_tasks(&mut self, now: Now) -> bool {
        let mut any = false;
        while let Some(task) = self.peer.poll_machine_task()
            && !self.shutdown.has_begun()
        {
            any = true;
            let machines = &self.shared.config.peer.machines;
            let pause = self
                .simulates_machines()
                .then(|| self.clock.sleep_until(now.time + simulated_time(machines, &task)));
            self.calls.start_without_timeout(async move {
                let done = match pause {
                    Some(pause) => {
                        pause.await;
                        Some(task.run())
                    }
                    None => run_on_thread(|| task.run()).await,
                };
                Ok(done.map_or(Completion::Done, Completion::Machines))
            });
        }
        any
    }

    /// Begins to hash the machines for the record of this stop, if it needs one.
    pub(super) fn begin_stop_record(&mut self) {
        let Some(hash) = self.peer.record_stop() else { return };
        let is_simulated = self.simulates_machines();
        self.calls.start_without_timeout(async move {
            let record = if is_simulated { hash() } else { run_on_thread(hash).await.flatten() };
            Ok(record.map_or(Completion::Done, Completion::StopRecord))
        });
    }

    pub(super) fn save_stop_record(&mut self, now: Now, record: Bytes) {
        self.call_storage(now, "saving the record of the stop", |storage| async move {
            if let Err(error) = storage.save_last_stop(record).await {
                tracing::warn!(%error, "failed to record the state machines at shutdown, so the next start cannot verify its replay");
            }
            Ok(Completion::Done)
        });
    }

    fn simulates_machines(&self) -> bool {
        self.shared.config.peer.machines.is_simulated || self.clock.is_virtual()
    }

    /// Passes on the times of the queries that clients have answered directly.
    pub(in crate::node) fn count_queries(&mut self, queries: Vec<QueryTime>) {
        for query in queries {
            self.peer.count_direct_query(query);
        }
    }

    /// Logs the versions that have taken effect, and the machines with new slow calls.
    pub(super) fn log_machines(&mut self, now: Now) {
        let log = &mut self.machine_log;
        let server = self.server;
        if !log.checks.allows(now.time, CHECK_INTERVAL) {
            return;
        }
        for status in self.peer.machines() {
            let MachineStatus {
                ref name,
                version,
                newest_version,
                longest_apply,
                longest_query,
                longest_copy,
                ..
            } = status;
            let last = log.last.insert(name.clone(), status.clone());
            if last.as_ref().is_none_or(|last| last.version != version) {
                let message = if version == Some(newest_version) {
                    "a state machine's newest version is in effect"
                } else {
                    "a state machine's newest version takes effect once all members support it"
                };
                tracing::info!(%server, machine = name.as_str(), ?version, newest_version, "{message}");
            }
            if let Some(cause) = &status.second_copy_failure
                && last.as_ref().is_none_or(|last| last.second_copy_failure.is_none())
            {
                tracing::warn!(
                    %server, machine = name.as_str(), cause,
                    "the second copy of a state machine is no longer usable, so each snapshot now blocks writes while it clones the \
                     state; see `cause`"
                );
            }
            let slow_calls = status.slow_calls.saturating_sub(last.map_or_default(|last| last.slow_calls));
            if slow_calls > 0 {
                tracing::warn!(
                    %server, machine = name.as_str(), slow_calls, ?longest_apply, ?longest_query, ?longest_copy,
                    "a state machine is slow, and its calls block all writes; an apply or a query that takes as long as the sync timeout \
                     causes a leader election"
                );
            }
        }
    }
}

fn simulated_time(machines: &Machines, task: &MachineTask) -> Duration {
    match machines.simulated_task_times.zip(task.encoding()) {
        Some(((_, encoding), how)) if how.for_snapshot => encoding,
        Some(((hashing, _), _)) => hashing,
        None => SIMULATED_TASK,
    }
}

/// Runs a task on a new thread, or on this one if there is none to be had.
async fn run_on_thread<T: Send + 'static>(task: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let task = Arc::new(Mutex::new(Some(task)));
    let (sender, receiver) = oneshot::channel();
    let run = move || task.lock().take().map(|task| task());
    let elsewhere = run.clone();
    match thread::Builder::new()
        .name("quorate-machines".to_owned())
        .spawn(move || drop(sender.send(elsewhere())))
    {
        Ok(_) => receiver.await.ok().flatten(),
        Err(_) => run(),
    }
}
