use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::BytesMut;

use crate::types::{EnsembleId, NumberedRequest, Password, Refusal, RequestId, SessionId, WriteResult, Zxid};

use super::answers::{Answers, RecordedAnswer, WriteStatus};
use super::digest;
use super::snapshot::RunningSnapshot;

/// The sentinel timeout that marks a closing session. No open session has it.
const CLOSING: u32 = 0;

/// The replicated session table. It is equal on all replicas at the same zxid.
///
/// Only applied transactions change it. The table also stores the answers to each session's numbered writes (those with
/// a request id). A client may send such a write again, through any server and after a change of leader: it gets the
/// stored answer, and the write is not executed twice.
#[derive(Debug, Default)]
pub struct Sessions {
    sessions: BTreeMap<SessionId, Session>,
    /// The number of [closing](Self::begin_close) sessions.
    closing: usize,
    digest: u64,
    digest_without_answers: u64,
    snapshot: Option<RunningSnapshot>,
    scratch: Vec<u8>,
    /// Whether a snapshot has found sessions that do not match the digest.
    is_corrupt: bool,
}

/// # Applying transactions
impl Sessions {
    /// Creates an empty table, the state before the first transaction.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a session. `id` is the zxid of the transaction that creates it, unless the session is imported.
    pub fn create(&mut self, id: SessionId, timeout_millis: u32, password: Password) {
        self.replace(id, Some(Session::new(timeout_millis, password)));
    }

    /// Marks a session as closing. Called for the first of several transactions that delete its ephemerals. From then
    /// on the session cannot be used, and its answers are dropped.
    pub fn begin_close(&mut self, id: SessionId) {
        if let Some(password) = self.get(id).map(Session::password) {
            self.replace(id, Some(Session::new(CLOSING, password)));
        }
    }

    /// Removes a session and its answers. Returns whether it existed.
    pub fn close(&mut self, id: SessionId) -> bool {
        self.replace(id, None)
    }

    /// Stores the answer to a numbered write, and drops the answers that the client has acknowledged.
    ///
    /// Request ids must increase: an answer is ignored if its request id, or a larger one, was recorded before. Answers
    /// are kept until the client acknowledges them, so the leader must refuse writes when too many answers are stored. Does
    /// nothing if the session does not exist.
    pub fn record(
        &mut self,
        id: SessionId,
        request: NumberedRequest,
        zxid: Zxid,
        answer: Result<WriteResult, Refusal>,
    ) {
        if request.id == RequestId::default() {
            // Ignore request id 0: ids start at 1. Recording 0 would change the digest without storing an
            // answer, so a snapshot could not restore that state.
            return;
        }
        self.before_change(id);
        let Some(session) = self.sessions.get_mut(&id) else { return };
        let before = session.answers_digest(id);
        session.answers.get_or_insert_default().record(request, zxid, answer, &mut self.scratch);
        let after = session.answers_digest(id);
        self.digest = self.digest.wrapping_sub(before).wrapping_add(after);
    }
}

/// # State
impl Sessions {
    /// Returns the answer to a numbered write, if it is stored.
    #[must_use]
    pub fn recorded_answer(&self, id: SessionId, request: RequestId) -> Option<&RecordedAnswer> {
        self.get(id)?.answers()?.recorded_answer(request)
    }

    /// Returns whether to execute a numbered write, to send its answer again or to refuse it. For a session that does
    /// not exist, all request ids from 1 on are new; use [`get`](Self::get) to check that the session exists.
    #[must_use]
    pub fn write_status(&self, id: SessionId, request: RequestId) -> WriteStatus<'_> {
        match self.get(id).and_then(Session::answers) {
            Some(answers) => answers.write_status(request),
            None if request > RequestId::default() => WriteStatus::New,
            None => WriteStatus::Forgotten,
        }
    }

    /// Returns a session, or `None` if it does not exist or has ended. A closing session still exists.
    #[must_use]
    pub fn get(&self, id: SessionId) -> Option<&Session> {
        self.sessions.get(&id)
    }

    /// Returns the sessions in the order of their ids. Except for imported sessions, this is the order of their
    /// creation.
    pub fn iter(&self) -> impl Iterator<Item = (SessionId, &Session)> {
        self.sessions.iter().map(|(id, session)| (*id, session))
    }

    /// Returns the first session after `id`, or the very first session if `id` is `None`.
    #[must_use]
    pub(crate) fn next_after(&self, id: Option<SessionId>) -> Option<(SessionId, &Session)> {
        let from = id.map_or(Bound::Unbounded, Bound::Excluded);
        self.sessions.range((from, Bound::Unbounded)).next().map(|(id, session)| (*id, session))
    }

    /// Returns the number of sessions, including closing ones.
    #[must_use]
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Returns the number of sessions that are not closing.
    #[must_use]
    pub(crate) fn live_count(&self) -> usize {
        self.sessions.len() - self.closing
    }

    /// Returns whether there is no session.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Returns a digest of the whole table: ids, timeouts, passwords and stored answers. Equal tables have equal
    /// digests, whatever the order of the changes that led to them. The digest is updated with each change, so this
    /// call is cheap.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.digest
    }

    pub(crate) fn digest_without_answers(&self) -> u64 {
        self.digest_without_answers
    }

    /// Returns `false` if a snapshot found sessions that do not match the digest, which means that memory was
    /// corrupted. [`Tree::is_intact`](crate::tree::Tree::is_intact) is the same check for nodes.
    #[must_use]
    pub(crate) fn is_intact(&self) -> bool {
        !self.is_corrupt
    }

    /// Begins a snapshot of the current state, in constant time. The table may change while the snapshot is written.
    /// Abandons any earlier snapshot that is unfinished.
    pub(crate) fn begin_snapshot(&mut self) {
        self.snapshot = Some(RunningSnapshot::new(self.digest));
    }

    /// Appends the next sessions of the snapshot to `out`, until `out` has `max` bytes. Returns whether the snapshot is
    /// complete.
    pub(crate) fn write_snapshot(&mut self, out: &mut BytesMut, max: usize) -> bool {
        let Some(snapshot) = &mut self.snapshot else { return true };
        while out.len() < max {
            if !snapshot.write_next(&self.sessions, out) {
                self.is_corrupt |= !snapshot.is_intact();
                self.snapshot = None;
                return true;
            }
        }
        false
    }

    /// Ends the snapshot, if there is one, and frees the old states that were saved for it.
    pub(crate) fn end_snapshot(&mut self) {
        self.snapshot = None;
    }

    /// Replaces or removes a session. Returns whether it existed.
    fn replace(&mut self, id: SessionId, session: Option<Session>) -> bool {
        self.before_change(id);
        if let Some(session) = &session {
            self.digest = self.digest.wrapping_add(session.digest(id));
            self.digest_without_answers = self.digest_without_answers.wrapping_add(session.own_digest(id));
            self.closing += usize::from(session.is_closing());
        }
        let old = match session {
            Some(session) => self.sessions.insert(id, session),
            None => self.sessions.remove(&id),
        };
        if let Some(old) = &old {
            self.digest = self.digest.wrapping_sub(old.digest(id));
            self.digest_without_answers = self.digest_without_answers.wrapping_sub(old.own_digest(id));
            self.closing -= usize::from(old.is_closing());
        }
        old.is_some()
    }

    fn before_change(&mut self, id: SessionId) {
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.keep(id, || self.sessions.get(&id).cloned());
        }
    }
}

/// A session in the replicated table.
#[derive(Clone, Debug)]
pub struct Session {
    timeout_millis: u32,
    password: Password,
    answers: Option<Box<Answers>>,
}

impl Session {
    fn new(timeout_millis: u32, password: Password) -> Self {
        Self { timeout_millis, password, answers: None }
    }

    /// Returns the negotiated timeout in milliseconds, or 0 if the session is closing.
    #[must_use]
    pub fn timeout_millis(&self) -> u32 {
        self.timeout_millis
    }

    /// Returns whether the session is [closing](Sessions::begin_close): some of its ephemerals are deleted, and it
    /// cannot be used any more.
    #[must_use]
    pub fn is_closing(&self) -> bool {
        self.timeout_millis == CLOSING
    }

    /// Returns whether this is the session's password. Takes constant time, so that the time of a refusal reveals
    /// nothing about the password.
    #[must_use]
    pub fn verify(&self, password: &Password) -> bool {
        self.password == *password
    }

    /// Returns whether this ensemble has opened the session, rather than the one whose data it began with.
    pub(crate) fn is_from(&self, ensemble: EnsembleId) -> bool {
        self.password.is_from(ensemble)
    }

    /// Returns the password. Send it to the session's own client only.
    #[must_use]
    pub fn password(&self) -> Password {
        self.password
    }

    /// Returns the encoded size, in bytes, of the unacknowledged answers: those whose request id is at least
    /// `acknowledged`.
    pub(crate) fn unacknowledged_len(&self, acknowledged: RequestId) -> usize {
        self.answers.as_ref().map_or_default(|answers| answers.len_from(acknowledged))
    }

    pub(super) fn answers(&self) -> Option<&Answers> {
        self.answers.as_deref()
    }

    /// Recomputes the digest from scratch, including the digest of the answers.
    pub(super) fn compute_digest(&self, id: SessionId) -> u64 {
        let answers = self
            .answers
            .as_ref()
            .map_or_default(|answers| digest::answers_digest(id, answers.compute_digest()));
        self.own_digest(id).wrapping_add(answers)
    }

    fn digest(&self, id: SessionId) -> u64 {
        self.own_digest(id).wrapping_add(self.answers_digest(id))
    }

    fn own_digest(&self, id: SessionId) -> u64 {
        digest::session_digest(id, self.timeout_millis, &self.password)
    }

    fn answers_digest(&self, id: SessionId) -> u64 {
        self.answers.as_ref().map_or_default(|answers| digest::answers_digest(id, answers.digest()))
    }
}

#[cfg(test)]
#[path = "table_tests.rs"]
pub(super) mod tests;
