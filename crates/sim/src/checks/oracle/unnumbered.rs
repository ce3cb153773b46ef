//! Checks the writes of clients without request numbers. No server can recognise a repetition of such a write, so these checks
//! find duplicates that the session table would hide.

use std::collections::BTreeMap;

use bytes::Bytes;

use quorate::peer::Reply;
use quorate::types::{ExpectedVersion, SessionId, Write, Zxid};

use crate::checks::oracle::reference::Entry;

/// The node that these clients write.
pub(crate) const UNNUMBERED_NODE: &str = "/unnumbered";

/// The writes that clients without request numbers have sent. Each sets [`UNNUMBERED_NODE`] to its own id.
///
/// * `AtMostOnce`: no write takes effect twice.
/// * `WritesInOrder`: the writes of a session take effect in the order in which they were sent, on whichever connection. A write
///   whose connection has ended may be missing.
/// * `AnswerIsTrue`: an acknowledged write took effect at the zxid of its reply, and a rejected write never takes effect.
#[derive(Default)]
pub(crate) struct UnnumberedWrites {
    writes: BTreeMap<WriteId, SentWrite>,
    /// The last write of each session that took effect.
    last: BTreeMap<SessionId, WriteId>,
}

/// The position of a write among all that the clients have sent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct WriteId(u64);

#[derive(Default)]
struct SentWrite {
    /// The transaction in which it took effect.
    effect: Option<Zxid>,
    is_rejected: bool,
}

type CheckResult = Result<(), (&'static str, String)>;

impl UnnumberedWrites {
    /// Registers a new write, which the caller must send before it registers the next one of the same session.
    pub(super) fn next(&mut self) -> WriteId {
        let id = WriteId(self.writes.len() as u64);
        self.writes.insert(id, SentWrite::default());
        id
    }

    /// Checks the transactions that were committed next.
    pub(super) fn committed(&mut self, entries: &[Entry]) -> CheckResult {
        for entry in entries {
            let Entry { zxid, session, .. } = *entry;
            let Some(id) = entry.data_set_at(UNNUMBERED_NODE).and_then(WriteId::decode) else { continue };
            let Some(write) = self.writes.get_mut(&id) else { continue };
            if let Some(first) = write.effect.replace(zxid) {
                return Err(("AtMostOnce", format!("{id:?} takes effect at {first}, and again at {zxid}")));
            }
            if write.is_rejected {
                return Err(("AnswerIsTrue", format!("{id:?} was rejected, but takes effect at {zxid}")));
            }
            if let Some(later) = self.last.insert(session, id).filter(|last| *last > id) {
                let what = format!("{id:?} of session {session} takes effect at {zxid}, after {later:?}");
                return Err(("WritesInOrder", what));
            }
        }
        Ok(())
    }

    /// Checks the reply that a client has received for a write.
    pub(super) fn answered(&mut self, id: WriteId, reply: &Reply) -> CheckResult {
        let Some(write) = self.writes.get_mut(&id) else { return Ok(()) };
        write.is_rejected = reply.result.is_err();
        if write.effect == reply.result.is_ok().then_some(reply.zxid) {
            return Ok(());
        }
        Err((
            "AnswerIsTrue",
            format!("{id:?} is answered with {reply:?}, but its effect is at {:?}", write.effect),
        ))
    }
}

impl WriteId {
    /// Returns the write with this id.
    pub(crate) fn write(self, expected: ExpectedVersion) -> Write {
        Write::SetData { path: UNNUMBERED_NODE.into(), data: Some(self.encode()), expected }
    }

    fn encode(self) -> Bytes {
        Bytes::copy_from_slice(&self.0.to_be_bytes())
    }

    fn decode(data: &[u8]) -> Option<Self> {
        data.try_into().ok().map(u64::from_be_bytes).map(Self)
    }
}

#[cfg(test)]
mod tests {
    use quorate::peer::Answer;
    use quorate::types::{ClientId, ErrorCode, Txn};

    use super::*;

    const SESSION: SessionId = SessionId::from_u64(1);

    fn commit(writes: &mut UnnumberedWrites, id: WriteId, zxid: u64) -> Result<(), &'static str> {
        let txn =
            Txn::SetData { path: UNNUMBERED_NODE.parse().unwrap(), data: Some(id.encode()), version: 1 };
        writes.committed(&[Entry::of(Zxid::from_u64(zxid), SESSION, None, txn)]).map_err(|(name, _)| name)
    }

    fn answer(
        writes: &mut UnnumberedWrites,
        id: WriteId,
        zxid: u64,
        is_ok: bool,
    ) -> Result<(), &'static str> {
        let result = if is_ok { Ok(Answer::Done) } else { Err(ErrorCode::SessionMoved.into()) };
        let reply = Reply { client: ClientId::new(1), tag: 1, zxid: Zxid::from_u64(zxid), result };
        writes.answered(id, &reply).map_err(|(name, _)| name)
    }

    #[test]
    fn write_that_takes_effect_twice_is_found() {
        let mut writes = UnnumberedWrites::default();
        let id = writes.next();
        assert_eq!(commit(&mut writes, id, 2), Ok(()));
        assert_eq!(commit(&mut writes, id, 3), Err("AtMostOnce"));
    }

    #[test]
    fn write_may_be_lost_but_not_take_effect_after_a_later_one() {
        let mut writes = UnnumberedWrites::default();
        let [first, second, third] = [(); 3].map(|()| writes.next());
        assert_eq!(commit(&mut writes, first, 2), Ok(()));
        assert_eq!(commit(&mut writes, third, 3), Ok(()));
        assert_eq!(commit(&mut writes, second, 4), Err("WritesInOrder"));
    }

    #[test]
    fn answer_that_contradicts_the_log_is_found() {
        let mut writes = UnnumberedWrites::default();
        let [executed, lost, rejected] = [(); 3].map(|()| writes.next());
        assert_eq!(commit(&mut writes, executed, 2), Ok(()));
        assert_eq!(answer(&mut writes, executed, 2, true), Ok(()));
        assert_eq!(answer(&mut writes, executed, 3, true), Err("AnswerIsTrue"));
        assert_eq!(answer(&mut writes, executed, 2, false), Err("AnswerIsTrue"));
        assert_eq!(answer(&mut writes, lost, 2, true), Err("AnswerIsTrue"));
        assert_eq!(answer(&mut writes, rejected, 2, false), Ok(()));
        assert_eq!(commit(&mut writes, rejected, 3), Err("AnswerIsTrue"));
    }
}
