use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use crate::codec::{self, CodecError};
use crate::types::{NumberedRequest, Password, SessionId};

use super::answers::RecordedAnswer;
use super::table::{Session, Sessions};

/// The start of a saved table. The last byte is the version of the format.
const MAGIC: [u8; 4] = *b"QSE\x01";

/// A record of a snapshot. Applying all records in order to an empty table restores the table.
#[derive(PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum SessionRecord {
    /// A session was created.
    Session { id: SessionId, timeout_millis: u32, password: Password },
    /// A numbered write of the session was answered.
    Answer { session: SessionId, request: NumberedRequest, recorded: RecordedAnswer },
}

/// # Snapshots
impl Sessions {
    /// Returns the table as bytes with a checksum, for a snapshot. They contain the passwords. The sessions stay as they are.
    #[must_use]
    pub fn save(&mut self) -> Bytes {
        self.begin_snapshot();
        codec::save_records(MAGIC, |out| self.write_snapshot(out, usize::MAX))
    }

    /// Returns the table that was [saved](Self::save), by this release or an earlier one.
    ///
    /// # Errors
    ///
    /// Returns an error if the bytes are damaged, incomplete, or not those of a table of sessions.
    pub fn restore(saved: &[u8]) -> Result<Self, CodecError> {
        let mut sessions = Self::new();
        codec::restore_records(MAGIC, saved, |record| {
            codec::decode(record).map(|it| sessions.add_record(it))
        })?;
        Ok(sessions)
    }

    /// Applies the next record of a snapshot.
    pub(crate) fn add_record(&mut self, record: SessionRecord) {
        match record {
            SessionRecord::Session { id, timeout_millis, password } => {
                self.create(id, timeout_millis, password);
            }
            SessionRecord::Answer { session, request, recorded } => {
                self.record(session, request, recorded.zxid, recorded.answer);
            }
        }
    }
}

/// A point-in-time snapshot that is being written, in session id order. It uses copy-on-write: if a session changes
/// before the snapshot reaches it, its old state is kept.
#[derive(Debug)]
pub(super) struct RunningSnapshot {
    /// The last session that was written.
    done: Option<SessionId>,
    /// Sessions after `done` that have changed since the snapshot began, in their old state. `None` for a session that
    /// did not exist then.
    before: BTreeMap<SessionId, Option<Session>>,
    /// The digest of the table when the snapshot began.
    digest: u64,
    /// The digest computed from the written sessions.
    computed_digest: u64,
}

impl RunningSnapshot {
    pub(super) fn new(digest: u64) -> Self {
        Self { done: None, before: BTreeMap::new(), digest, computed_digest: 0 }
    }

    /// Saves the state of a session before its first change, if the session is not written yet.
    pub(super) fn keep(&mut self, id: SessionId, session: impl FnOnce() -> Option<Session>) {
        if self.done.is_none_or(|done| id > done) {
            self.before.entry(id).or_insert_with(session);
        }
    }

    /// Returns whether the written sessions match the digest.
    pub(super) fn is_intact(&self) -> bool {
        self.computed_digest == self.digest
    }

    /// Writes the next session. Returns `false` if all are written.
    pub(super) fn write_next(&mut self, sessions: &BTreeMap<SessionId, Session>, out: &mut BytesMut) -> bool {
        let from = self.done.map_or(Bound::Unbounded, Bound::Excluded);
        let live = sessions.range((from, Bound::Unbounded)).next();
        let changed = self.before.first_key_value().map(|(id, _)| *id);
        match (live, changed) {
            (Some((id, session)), changed) if changed.is_none_or(|changed| *id < changed) => {
                self.write(*id, session, out);
            }
            _ => {
                let Some((id, session)) = self.before.pop_first() else { return false };
                match session {
                    Some(session) => self.write(id, &session, out),
                    None => self.done = Some(id),
                }
            }
        }
        true
    }

    fn write(&mut self, id: SessionId, session: &Session, out: &mut BytesMut) {
        self.done = Some(id);
        self.computed_digest = self.computed_digest.wrapping_add(session.compute_digest(id));
        let timeout_millis = session.timeout_millis();
        let password = session.password();
        put(out, &SessionRecord::Session { id, timeout_millis, password });
        let Some(answers) = session.answers() else { return };
        for (number, recorded) in answers.iter() {
            let request = NumberedRequest { id: number, acknowledged_below: answers.acknowledged() };
            let recorded = recorded.clone();
            put(out, &SessionRecord::Answer { session: id, request, recorded });
        }
    }
}

fn put(out: &mut BytesMut, record: &SessionRecord) {
    codec::append_record(out, |out| codec::encode_to(out, record));
}

#[cfg(test)]
#[path = "snapshot_tests.rs"]
mod tests;
