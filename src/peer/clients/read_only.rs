//! Reads without a quorum, as in ZooKeeper's read-only mode.
//!
//! While a server finds no leader, it can serve clients that have opted in to read-only mode. Such a client gets a
//! session that exists only here, and only as long as its connection. It can read and watch, and everything that needs
//! a leader is refused. All these clients are disconnected as soon as there is a leader.

use crate::session::negotiate_timeout;
use crate::types::{ErrorCode, Password, SessionId};

use super::super::core::Core;
use super::super::leader_messages::{HeartbeatAck, LeaderRequest};
use super::super::{Answer, CloseReason, Connected};
use super::Clients;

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

impl Clients {
    /// Answers a request that would normally go to the leader. The request comes from a client with a read-only session, or
    /// from one that wants such a session.
    pub(in crate::peer) fn answer_without_leader(&mut self, core: &mut Core, request: LeaderRequest) {
        match request {
            LeaderRequest::Open { client, timeout_millis, .. } => {
                let timing = &core.config.timing;
                let timeout_millis =
                    negotiate_timeout(timeout_millis, timing.session_min, timing.session_max);
                let session = SessionId::from_u64(core.rng.next_u64());
                let password = PASSWORD;
                self.attach(core, Connected { client, session, password, timeout_millis, resumed: false });
                // Read-only sessions are not reported to a leader, so clear the set of active sessions, or it would
                // keep growing.
                drop(self.take_active());
            }
            LeaderRequest::Resume { client, .. } => {
                // A leader that this server cannot reach may expire the session at any time. So the client must not
                // believe that it is connected.
                self.refuse_connect(core, client, CloseReason::NotServing);
            }
            LeaderRequest::Write(write) | LeaderRequest::ConditionalWrite(write, _) => {
                self.answer(core, write.client, write.number, Err(ErrorCode::NotReadOnly.into()));
            }
            LeaderRequest::ChangeMembers { client, number, .. } => {
                self.answer(core, client, number, Err(ErrorCode::NotReadOnly.into()));
            }
            LeaderRequest::Close { client, number, .. } => {
                self.answer(core, client, number, Ok(Answer::Done));
                self.close(core, client, CloseReason::ClosedByClient);
            }
            LeaderRequest::Heartbeats { round, .. } => {
                self.answer_heartbeats(core, &HeartbeatAck { round, ended: Vec::new() });
            }
            LeaderRequest::ReadIndex { .. }
            | LeaderRequest::ConfiguredMembers(_)
            | LeaderRequest::Touch(_)
            | LeaderRequest::Digest { .. }
            | LeaderRequest::Machines(_)
            | LeaderRequest::Program(_)
            | LeaderRequest::Answers(_)
            | LeaderRequest::Summary { .. }
            | LeaderRequest::CompareMachines
            | LeaderRequest::SummaryWithFields { .. }
            | LeaderRequest::VerifyState
            | LeaderRequest::DiskFull(_) => {}
        }
    }
}
