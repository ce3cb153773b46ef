//! Reads without a quorum, as in ZooKeeper's read-only mode.
//!
//! While a server finds no leader, it can serve clients that have opted in to read-only mode. Such a client gets a
//! session that exists only here, and only as long as its connection. It can read and watch, and everything that needs
//! a leader is refused. All these clients are disconnected as soon as there is a leader.

use crate::session::negotiate_timeout;
use crate::types::{ErrorCode, Password, SessionId, Time};

use super::leader_messages::{HeartbeatAck, LeaderRequest};
use super::{Answer, CloseReason, Connected, Peer, Role};

/// The password of all read-only sessions. It is not a secret, but a sentinel that marks a session as read-only.
const PASSWORD: Password = Password::new(*b"read-only client");

impl Connected {
    /// Returns whether the session is read-only, because the server has no leader.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        is_read_only(&self.password)
    }
}

/// Returns whether this is the password of a read-only session.
pub(super) fn is_read_only(password: &Password) -> bool {
    *password == PASSWORD
}

impl Peer {
    /// Returns whether this server is in read-only mode. It enters the mode after looking for a leader for
    /// `read_only_after`, if that is set. A server that may have lost data never enters the mode: it waits to be
    /// synchronised.
    pub(super) fn is_read_only(&self, now: Time) -> bool {
        let delay = self.core.config.timing.read_only_after;
        self.role == Role::Looking
            && delay.is_some_and(|delay| now.since(self.looking_since) >= delay)
            && !self.core.zab.may_have_lost_data()
    }

    /// Stops waiting for a new leadership if the processes of too many voters have ended. Otherwise read-only mode could
    /// begin only after the init timeout. Without that mode the server keeps waiting, because the voters may return.
    pub(super) fn prepare_read_only(&mut self) {
        if self.core.config.timing.read_only_after.is_some() && self.election.is_quorum_gone() {
            self.core.zab.give_up_joining(self.core.now.time);
        }
    }

    /// Answers a request that would normally go to the leader. The request comes from a client with a read-only session, or
    /// from one that wants such a session.
    pub(super) fn answer_without_leader(&mut self, request: LeaderRequest) {
        let (clients, core) = (&mut self.clients, &mut self.core);
        match request {
            LeaderRequest::Open { client, timeout_millis, .. } => {
                let timing = &core.config.timing;
                let timeout_millis =
                    negotiate_timeout(timeout_millis, timing.session_min, timing.session_max);
                let session = SessionId::from_u64(core.rng.next_u64());
                let password = PASSWORD;
                clients.attach(core, Connected { client, session, password, timeout_millis, resumed: false });
                // Read-only sessions are not reported to a leader, so clear the set of active sessions, or it would
                // keep growing.
                drop(clients.take_active());
            }
            LeaderRequest::Resume { client, .. } => {
                // A leader that this server cannot reach may expire the session at any time. So the client must not
                // believe that it is connected.
                clients.refuse_connect(core, client, CloseReason::NotServing);
            }
            LeaderRequest::Write(write) | LeaderRequest::ConditionalWrite(write, _) => {
                clients.answer(core, write.client, write.number, Err(ErrorCode::NotReadOnly.into()));
            }
            LeaderRequest::ChangeMembers { client, number, .. } => {
                clients.answer(core, client, number, Err(ErrorCode::NotReadOnly.into()));
            }
            LeaderRequest::Close { client, number, .. } => {
                clients.answer(core, client, number, Ok(Answer::Done));
                clients.close(core, client, CloseReason::ClosedByClient);
            }
            LeaderRequest::Heartbeats { round, .. } => {
                clients.answer_heartbeats(core, &HeartbeatAck { round, ended: Vec::new() });
            }
            LeaderRequest::ReadIndex { token } => {
                for (client, number) in clients.take_confirmed(token) {
                    let refused = Err(ErrorCode::NotReadOnly.into());
                    self.clients.answer(&mut self.core, client, number, refused);
                    self.release_requests(client);
                    // The client may have waited for the read index in order to resume its session.
                    self.clients.refuse_connect(&mut self.core, client, CloseReason::NotServing);
                }
            }
            LeaderRequest::ConfiguredMembers(_)
            | LeaderRequest::Touch(_)
            | LeaderRequest::Digest { .. }
            | LeaderRequest::DiskFull(_) => {}
        }
    }
}
