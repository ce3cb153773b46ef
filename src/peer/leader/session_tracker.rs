use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::session::{SessionDeadlines, SessionOwners};
use crate::types::{ClientId, ErrorCode, Origin, Password, ServerId, SessionId, Time};

use super::super::ReplicatedState;
use super::super::core::Core;

/// The leader's unreplicated information about sessions: when they expire, which connection owns each, and which ones are being
/// opened or closed.
#[derive(Debug)]
pub(super) struct SessionTracker {
    pub(super) deadlines: SessionDeadlines,
    pub(super) owners: SessionOwners,
    /// Sessions whose creation is proposed but not applied.
    opening: BTreeMap<SessionId, OpeningSession>,
    /// Sessions that are being closed. They accept no requests. The value is `true` once a closing transaction is
    /// proposed.
    closing: BTreeMap<SessionId, bool>,
    /// Sessions that need another proposal before they are closed, in the order in which they were queued. The `Origin`
    /// identifies the client's close request, if there was one.
    half_closed: VecDeque<(SessionId, Option<Origin>)>,
    /// Closing sessions for which the deletion of some ephemerals is proposed but not applied.
    part_in_flight: BTreeMap<SessionId, Option<Origin>>,
    /// Earliest time at which the next batch of expired sessions is closed.
    pub(super) expire_from: Time,
    /// Whether any server has accepted a client under this leader.
    pub(super) has_had_client: bool,
}

/// A session whose creation is not applied yet.
#[derive(Clone, Copy, Debug)]
struct OpeningSession {
    timeout_millis: u32,
    password: Password,
}

impl SessionTracker {
    /// Creates the tracker of a new leader. Every session gets a full timeout, except those from before a restore. The restore has
    /// waited out their timeouts, and their clients could otherwise acquire locks with old tokens.
    pub(super) fn new(core: &Core) -> Self {
        let now = core.now.time;
        let timing = &core.config.timing;
        let mut deadlines = SessionDeadlines::new(timing.tick, timing.sync_timeout());
        let mut closing = BTreeMap::new();
        let mut half_closed = VecDeque::new();
        let zab = core.protocol.zab();
        let restored = zab.membership().ensemble.filter(|id| id.was_restored(&zab.lineage(zab.tip())));
        for (id, session) in core.state.sessions.iter() {
            if session.is_closing() || restored.is_some_and(|ensemble| !session.is_from(ensemble)) {
                closing.insert(id, session.is_closing());
                half_closed.push_back((id, None));
            } else {
                deadlines.insert(now, id, millis(session.timeout_millis()));
            }
        }
        Self {
            deadlines,
            owners: SessionOwners::new(),
            opening: BTreeMap::new(),
            closing,
            half_closed,
            part_in_flight: BTreeMap::new(),
            expire_from: now,
            has_had_client: false,
        }
    }

    /// Returns whether the session exists and has not started to close.
    pub(super) fn is_live(&self, state: &ReplicatedState, session: SessionId) -> bool {
        !self.closing.contains_key(&session)
            && (state.sessions.get(session).is_some() || self.opening.contains_key(&session))
    }

    /// Returns the number of sessions, including those that are being created.
    pub(super) fn len(&self, state: &ReplicatedState) -> usize {
        state.sessions.len() + self.opening.len()
    }

    /// Returns when the next sessions are to be closed: at the first deadline, or at once if a half-closed session can
    /// continue. The result is never before `expire_from`.
    pub(super) fn next_expiry(&self) -> Option<Time> {
        let rest = (!self.half_closed.is_empty() && !self.has_part_in_flight()).then_some(self.expire_from);
        let due = self.deadlines.first_deadline().map(|due| due.max(self.expire_from));
        [rest, due].into_iter().flatten().min()
    }

    /// Returns the timeout of a live session if `password` is correct.
    pub(super) fn authenticate(
        &self,
        state: &ReplicatedState,
        session: SessionId,
        password: &Password,
    ) -> Option<u32> {
        if self.closing.contains_key(&session) {
            return None;
        }
        if let Some(known) = state.sessions.get(session) {
            return known.verify(password).then(|| known.timeout_millis());
        }
        let opening = self.opening.get(&session)?;
        (opening.password == *password).then_some(opening.timeout_millis)
    }

    /// Returns whether this connection owns the session.
    pub(super) fn is_owner(&self, session: SessionId, server: ServerId, client: ClientId) -> bool {
        self.owners.owner(session) == Some((server, client))
    }

    pub(super) fn open(&mut self, session: SessionId, timeout_millis: u32, password: Password) {
        self.opening.insert(session, OpeningSession { timeout_millis, password });
    }

    pub(super) fn close(&mut self, session: SessionId) {
        self.closing.insert(session, false);
        self.deadlines.remove(session);
        self.owners.remove(session);
    }

    /// Records that a transaction which closes the session, or deletes some of its ephemerals, is proposed.
    pub(super) fn close_proposed(&mut self, session: SessionId) {
        self.closing.insert(session, true);
    }

    /// Returns whether the session is marked as closing, but no closing transaction is proposed yet. Such a session
    /// would survive a leader change.
    pub(super) fn may_survive(&self, session: SessionId) -> bool {
        self.closing.get(&session) == Some(&false)
    }

    /// Returns the error for a request of a session that is not live. If the session may survive, its client must not
    /// believe that it has expired. `SessionMoved` makes the client reconnect, and by then the leader has proposed to
    /// close the session.
    pub(super) fn refusal(&self, session: SessionId) -> ErrorCode {
        if self.may_survive(session) { ErrorCode::SessionMoved } else { ErrorCode::SessionExpired }
    }

    /// Schedules another proposal to close the session, at a later time.
    pub(super) fn close_later(&mut self, now: Time, session: SessionId, origin: Option<Origin>) {
        self.half_closed.push_back((session, origin));
        self.expire_from = self.expire_from.max(now + Duration::from_micros(1));
    }

    /// Removes and returns the next session that needs another proposal.
    pub(super) fn next_half_closed(&mut self) -> Option<(SessionId, Option<Origin>)> {
        self.half_closed.pop_front()
    }

    /// Returns whether a partial deletion of ephemerals is in flight. Only one at a time is allowed, because each one
    /// can notify many watchers.
    pub(super) fn has_part_in_flight(&self) -> bool {
        !self.part_in_flight.is_empty()
    }

    /// Records that a part of the session's ephemerals is being deleted.
    pub(super) fn part_proposed(&mut self, session: SessionId, origin: Option<Origin>) {
        self.part_in_flight.insert(session, origin);
    }

    /// Records that a part of the session's ephemerals was deleted, and schedules the deletion of the rest.
    pub(super) fn part_applied(&mut self, now: Time, session: SessionId) {
        if let Some(origin) = self.part_in_flight.remove(&session) {
            self.close_later(now, session, origin);
        }
    }

    /// Records that a session was created.
    pub(super) fn session_opened(&mut self, now: Time, session: SessionId, timeout_millis: u32) {
        self.opening.remove(&session);
        if !self.closing.contains_key(&session) {
            self.deadlines.insert(now, session, millis(timeout_millis));
        }
    }

    /// Records that a session was closed.
    pub(super) fn session_closed(&mut self, session: SessionId) {
        self.closing.remove(&session);
        self.deadlines.remove(session);
        self.owners.remove(session);
    }
}

fn millis(millis: u32) -> Duration {
    Duration::from_millis(u64::from(millis))
}
