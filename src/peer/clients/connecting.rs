//! Clients that open or resume a session.
//!
//! A client's view of the tree must never go back in time. So a connecting client reports the largest zxid that it has
//! seen, and the server accepts the client only after applying that zxid.

use crate::types::{ClientId, Zxid};

use super::super::core::Core;
use super::super::leader_messages::LeaderRequest;
use super::super::{CloseReason, Output, SessionRequest};
use super::Clients;
use super::read_only::is_read_only;
use super::table::Connecting;

impl Clients {
    /// Handles a client that wants to open or resume a session. Returns the request for the leader, or `None` if the
    /// client is refused or has to wait.
    pub(in crate::peer) fn handle_connect(
        &mut self,
        core: &mut Core,
        is_serving: bool,
        client: ClientId,
        request: SessionRequest,
    ) -> Option<LeaderRequest> {
        let SessionRequest { resume, timeout_millis, last_seen, identities, accepts_read_only: _ } = request;
        let refusal = if self.table.contains(client) {
            Some(CloseReason::Overloaded)
        } else if !is_serving || (resume.is_none() && last_seen > core.state.applied) {
            Some(CloseReason::NotServing)
        } else if resume.as_ref().is_some_and(|(_, password)| is_read_only(password)) {
            // A read-only session ends with its connection, so it cannot be resumed.
            Some(CloseReason::Expired)
        } else {
            None
        };
        if let Some(reason) = refusal {
            core.emit(Output::closed(client, reason));
            return None;
        }
        // The transaction that creates a session is matched to its client by client id and request number. Client ids
        // can repeat after a restart, so the number is random. Otherwise a transaction from before the restart could
        // match this client.
        let number = core.rng.next_u64();
        self.table.await_session(
            client,
            Connecting { number, identities, resume, last_seen, since: core.now.time },
        );
        let Some((session, password)) = resume else {
            return Some(LeaderRequest::Open { client, number, timeout_millis });
        };
        if has_applied(core, last_seen) {
            return Some(LeaderRequest::Resume { client, session, password });
        }
        // The client has seen a transaction that this server has not applied. Either this server is behind, or the
        // ensemble's history lacks that transaction. Catch up with the leader; `continue_resume` then checks again.
        self.read_indexes.add(client, number);
        None
    }

    /// Continues to resume a session after this server has caught up with the leader. Returns the request for the
    /// leader, or `None` if the client is refused or is not connecting.
    pub(in crate::peer) fn continue_resume(
        &mut self,
        core: &mut Core,
        client: ClientId,
        number: u64,
    ) -> Option<LeaderRequest> {
        let connecting = self.table.connecting(client).filter(|connecting| connecting.number == number)?;
        let (session, password) = connecting.resume?;
        if has_applied(core, connecting.last_seen) {
            return Some(LeaderRequest::Resume { client, session, password });
        }
        self.refuse_connect(core, client, CloseReason::OtherHistory);
        None
    }

    /// Refuses a client after the leader has rejected its session id or password. A password identifies the ensemble
    /// that issued it. The client gets `Expired` if this ensemble issued the password, and `OtherHistory` otherwise.
    pub(in crate::peer) fn refuse_resume(&mut self, core: &mut Core, client: ClientId) {
        let Some(Connecting { resume: Some((_, password)), .. }) = self.table.connecting(client) else {
            return;
        };
        let is_own = core.protocol.zab().membership().ensemble.is_none_or(|own| password.is_from(own));
        let reason = if is_own { CloseReason::Expired } else { CloseReason::OtherHistory };
        self.refuse_connect(core, client, reason);
    }
}

/// Returns whether this server has applied a transaction with this zxid.
fn has_applied(core: &Core, zxid: Zxid) -> bool {
    zxid <= core.state.applied && core.protocol.zab().has_history_of(zxid)
}
