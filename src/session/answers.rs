use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::types::{ErrorCode, NumberedRequest, Refusal, RequestId, Txn, Write, WriteResult, Zxid};

use super::digest;

/// The maximum number of unacknowledged answers to one session's numbered writes (those with a request id). At this
/// limit, a leader refuses further writes with [`Throttled`](crate::ErrorCode::Throttled). So no answer is dropped
/// before the client has received it.
pub const MAX_UNACKNOWLEDGED_ANSWERS: usize = 1024;

/// The default of [`Limits::answers_len`](crate::peer::Limits::answers_len). A `Client` stays below it.
pub(crate) const DEFAULT_ANSWERS_LEN: usize = 1 << 20;

/// How many bytes of its machines' replies a session keeps. No leader can foresee their size, so they do not count towards
/// `answers_len`. A further reply is sent once, but not kept. This is part of the replicated state, and must never change.
const MAX_REPLIES_LEN: usize = 16 << 20;

/// The largest number of digits that a sequential create appends to its path.
const SEQUENCE_LEN: usize = 20;

/// Upper bound, in bytes, for an encoded answer without its paths. Each operation of a multi adds this amount again.
const OVERHEAD: usize = 128;

/// The outcome of a numbered write.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecordedAnswer {
    /// The zxid of the transaction that executed or refused the write.
    pub zxid: Zxid,
    /// The answer for the client, whether or not the client has received it.
    pub answer: Result<WriteResult, Refusal>,
}

/// What the session table knows about a numbered write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteStatus<'a> {
    /// The request id is larger than that of every applied write: execute the write.
    New,
    /// The write was applied: send this answer again.
    Answered(&'a RecordedAnswer),
    /// The write was never applied, because a leader had no capacity for it. A write with a larger request id was
    /// applied since. Do not execute the skipped write now, because it would be out of order.
    Skipped,
    /// The client has acknowledged the answer, so it was dropped. Do not execute the write again.
    Forgotten,
}

/// Returns an upper bound, in bytes, for the encoded answer to a transaction.
pub(crate) fn answer_len(txn: &Txn) -> usize {
    match txn {
        Txn::Create { path, .. } => OVERHEAD + path.as_str().len(),
        Txn::Multi(txns) => txns.iter().map(answer_len).fold(OVERHEAD, usize::saturating_add),
        _ => OVERHEAD,
    }
}

/// Returns an upper bound for the [`answer_len`] of the transaction that `write` may become.
pub(crate) fn expected_answer_len(write: &Write) -> usize {
    match write {
        Write::Create { path, .. } => OVERHEAD + path.as_str().len() + SEQUENCE_LEN,
        Write::Multi(writes) => writes.iter().map(expected_answer_len).fold(OVERHEAD, usize::saturating_add),
        _ => OVERHEAD,
    }
}

fn reply_len(answer: &Result<WriteResult, Refusal>) -> usize {
    if let Ok(WriteResult::Replied(reply)) = answer { reply.bytes.len() } else { 0 }
}

/// The answers to the numbered writes of one session, ordered by request id.
#[derive(Clone, Debug, Default)]
pub(super) struct Answers {
    last: RequestId,
    /// The client has acknowledged all answers below this request id.
    acknowledged: RequestId,
    kept: VecDeque<StoredAnswer>,
    /// The encoded size of the answers, without the replies of machines.
    len: usize,
    replies_len: usize,
    digest: u64,
}

#[derive(Clone, Debug)]
struct StoredAnswer {
    number: RequestId,
    len: usize,
    digest: u64,
    recorded: RecordedAnswer,
}

impl Answers {
    /// Drops the answers that the client has acknowledged, and stores `answer` if its request id is new. The first
    /// answer for a request id is never replaced.
    pub(super) fn record(
        &mut self,
        request: NumberedRequest,
        zxid: Zxid,
        answer: Result<WriteResult, Refusal>,
        scratch: &mut Vec<u8>,
    ) {
        // A client cannot have the answer to this write or to a later one yet, whatever it claims.
        self.acknowledge(request.acknowledged_below.min(request.id));
        if request.id <= self.last {
            return;
        }
        self.last = request.id;
        // Snapshots cannot contain a multi within a multi. The tree never produces such a result.
        let is_multi = |result: &WriteResult| matches!(result, WriteResult::Multi(_));
        let answer = match answer {
            Ok(WriteResult::Multi(results)) if results.iter().any(is_multi) => {
                Err(ErrorCode::AnswerForgotten.into())
            }
            answer if self.replies_len + reply_len(&answer) > MAX_REPLIES_LEN => {
                Err(ErrorCode::AnswerForgotten.into())
            }
            answer => answer,
        };
        let recorded = RecordedAnswer { zxid, answer };
        let (digest, len) = digest::answer_digest(scratch, request.id, recorded.zxid, &recorded.answer);
        let len = len.saturating_sub(reply_len(&recorded.answer));
        self.len += len;
        self.replies_len += reply_len(&recorded.answer);
        self.digest = self.digest.wrapping_add(digest);
        self.kept.push_back(StoredAnswer { number: request.id, len, digest, recorded });
    }

    /// Drops the answers below this request id: the client has them.
    pub(super) fn acknowledge(&mut self, below: RequestId) {
        self.acknowledged = self.acknowledged.max(below);
        while self.kept.front().is_some_and(|oldest| oldest.number < below) {
            self.forget_oldest();
        }
    }

    pub(super) fn write_status(&self, number: RequestId) -> WriteStatus<'_> {
        match self.recorded_answer(number) {
            Some(recorded) => WriteStatus::Answered(recorded),
            None if number > self.last => WriteStatus::New,
            None if number >= self.acknowledged => WriteStatus::Skipped,
            None => WriteStatus::Forgotten,
        }
    }

    pub(super) fn recorded_answer(&self, number: RequestId) -> Option<&RecordedAnswer> {
        let at = self.kept.binary_search_by_key(&number, |kept| kept.number).ok()?;
        self.kept.get(at).map(|kept| &kept.recorded)
    }

    pub(super) fn acknowledged(&self) -> RequestId {
        self.acknowledged
    }

    /// Returns the encoded size, in bytes, of the answers whose request id is at least `acknowledged`.
    pub(super) fn len_from(&self, acknowledged: RequestId) -> usize {
        let excess = self.kept.iter().take_while(|kept| kept.number < acknowledged).map(|kept| kept.len);
        self.len - excess.sum::<usize>()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (RequestId, &RecordedAnswer)> {
        self.kept.iter().map(|kept| (kept.number, &kept.recorded))
    }

    /// Returns a digest of the answers and of the request ids `last` and `acknowledged`.
    pub(super) fn digest(&self) -> u64 {
        self.digest.wrapping_add(digest::numbers_digest(self.last, self.acknowledged))
    }

    /// Recomputes the digest from the answers.
    pub(super) fn compute_digest(&self) -> u64 {
        let mut scratch = Vec::new();
        let answers = self.iter().map(|(number, recorded)| {
            digest::answer_digest(&mut scratch, number, recorded.zxid, &recorded.answer).0
        });
        answers.fold(digest::numbers_digest(self.last, self.acknowledged), u64::wrapping_add)
    }

    fn forget_oldest(&mut self) {
        if let Some(oldest) = self.kept.pop_front() {
            self.len -= oldest.len;
            self.replies_len -= reply_len(&oldest.recorded.answer);
            self.digest = self.digest.wrapping_sub(oldest.digest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Encoded;

    #[test]
    fn replies_are_kept_up_to_a_limit_of_their_own() {
        let reply = WriteResult::Replied(Encoded { bytes: vec![0; MAX_REPLIES_LEN / 4].into(), hash: 0 });
        let mut answers = Answers::default();
        for (id, acknowledged_below, is_kept) in
            [(1, 1, true), (2, 1, true), (3, 1, true), (4, 1, true), (5, 1, false), (6, 2, true)]
        {
            let id = RequestId::new(id);
            let acknowledged_below = RequestId::new(acknowledged_below);
            answers.record(
                NumberedRequest { id, acknowledged_below },
                Zxid::ZERO,
                Ok(reply.clone()),
                &mut Vec::new(),
            );
            assert_eq!(answers.recorded_answer(id).unwrap().answer.is_ok(), is_kept, "{id:?}");
        }
        assert!(answers.len_from(RequestId::default()) < 5 * OVERHEAD);
    }
}
