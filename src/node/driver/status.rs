//! Reports the status of the server: to callers that wait for a change, and to the log.

use std::time::Duration;

use super::{Driver, StatusWaiter};
use crate::peer::Status;
use crate::types::Now;

/// How often the driver checks whether the server is looking for a leader. If two checks in a row find it looking, the
/// driver logs the reason, and repeats that warning every `WARNING_INTERVAL`.
const FIRST_WARNING_AFTER: Duration = Duration::from_secs(10);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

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
        let lagged = std::mem::replace(&mut self.lagged, self.peer.lags_far());
        if self.lagged && !lagged {
            tracing::warn!(
                server = %self.server,
                "the server is far behind the leader, and serves no clients until it has caught up; check its disk, processor and link"
            );
        }
        // A replica with seeds logs what it waits for by itself, with addresses and with advice of its own.
        if now.time < self.serving_check_at || self.shared.config.peer.list_is_only_initial {
            return;
        }
        let Status { members, missing, .. } = self.peer.status(now);
        let was_not_serving = std::mem::replace(&mut self.was_not_serving, missing.is_some());
        let pause = if was_not_serving { WARNING_INTERVAL } else { FIRST_WARNING_AFTER };
        self.serving_check_at = now.time + pause;
        match missing.filter(|_| was_not_serving) {
            Some(_) if members.member(self.server).is_none() => tracing::warn!(
                server = %self.server,
                "the server does not serve, because it was removed from the ensemble, or is not a member yet; stop it, or add it"
            ),
            Some(missing) => tracing::warn!(server = %self.server, "the server does not serve: {missing}"),
            None => {}
        }
    }
}
