//! Reports the status of the server: to callers that wait for a change, and to the log.

use std::time::Duration;

use super::{Driver, StatusWaiter};
use crate::load::limits::WORK_SLICE;
use crate::peer::{EnsembleProblem, NotServing, Role};
use crate::types::{Now, Time};

/// A shorter outage is no problem, and is not logged: an election may take a moment.
const LASTING: Duration = Duration::from_secs(10);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A time in which the server accepts no clients.
#[derive(Clone, Copy)]
pub(super) struct Outage {
    since: Time,
    next_warning: Time,
}

impl Driver {
    /// Answers the callers that wait for a change of the status, if it has changed.
    pub(super) fn answer_status_waiters(&mut self, now: Now) {
        // Usually no caller is waiting, so avoid computing the status.
        if self.status_waiters.is_empty() {
            return;
        }
        let status = self.peer.status(now);
        let is_done = |waiter: &mut StatusWaiter| {
            waiter.answer.is_canceled() || !(waiter.is_same)(&waiter.known, &status)
        };
        for waiter in self.status_waiters.extract_if(.., is_done) {
            // Fails only if the caller no longer waits.
            drop(waiter.answer.send(status.clone()));
        }
    }

    /// Logs from time to time that the configured members are not in effect.
    fn warn_if_members_differ(&mut self, now: Now) {
        let Some(members) = self.peer.poll_differing_members(now.time) else { return };
        tracing::warn!(
            server = %self.server,
            members = %members.to_string().replace('\n', ", "),
            "this server was started with a list that differs from the members of the ensemble. To change the members, restart \
             all servers with the new list, or use a command. Otherwise write the members to this server's configuration"
        );
    }

    /// Logs from time to time why the server does not serve, or serves with other members than configured.
    pub(super) fn warn_if_not_serving(&mut self, now: Now) {
        self.warn_if_members_differ(now);
        if self.peer.accepts_clients() {
            self.outage = None;
            return;
        }
        let outage = self.outage.get_or_insert_with(|| {
            // No event shows why such a server has sent its clients away.
            let is_behind = self.peer.why_not_serving(now.time) == Some(NotServing::FarBehind);
            Outage { since: now.time, next_warning: if is_behind { now.time } else { now.time + LASTING } }
        });
        if now.time < outage.next_warning {
            return;
        }
        outage.next_warning = now.time + WARNING_INTERVAL;
        match self.peer.why_not_serving(now.time) {
            // A replica with seeds logs what it waits for by itself, with addresses and with advice of its own.
            Some(NotServing::NoLeader(_) | NotServing::OtherData(..) | NotServing::NotAMember)
                if self.shared.config.peer.list_is_only_initial => {}
            Some(reason) => tracing::warn!(server = %self.server, "the server does not serve: {reason}"),
            None => {}
        }
    }

    /// Logs a turn that kept a leader from sending heartbeats for the whole sync timeout. A long turn with little `work` is
    /// not logged, because the process was then paused.
    pub(super) fn warn_if_turn_was_long(&self, now: Now, took: Duration, work: u64) {
        if work > WORK_SLICE
            && took >= self.shared.config.peer.timing.sync_timeout()
            && self.peer.status(now).role == Role::Leading
        {
            tracing::warn!(
                server = %self.server, ?took, work,
                "one step of the leader took longer than the sync timeout, which can cause an election. The likely cause is a \
                 large request, such as `delete_tree`; lower `maxRequestWork` (`Limits::request_work`), or give the server more CPU"
            );
        }
    }

    /// Returns the problem of a lasting outage. [`warn_if_not_serving`](Self::warn_if_not_serving) logs it.
    pub(super) fn outage_problem(&self, now: Now) -> Option<EnsembleProblem> {
        if now.time < self.outage?.since + LASTING {
            return None;
        }
        self.peer.why_not_serving(now.time)?.problem()
    }
}
