//! Compares the answer to a write with its transaction.

use quorate::peer::{Answer, Reply};
use quorate::types::{ErrorCode, SessionId, Write, WriteResult, Zxid};

use super::{CheckResult, SERVER_REFUSALS};
use crate::checks::oracle::reference::{ReferenceHistory, just_before};

/// Checks that an acknowledged write is committed at its zxid, for this session, and with the result that the client
/// received.
pub(super) fn check_write(
    session: SessionId,
    write: &Write,
    reply: &Reply,
    reference: &ReferenceHistory,
) -> CheckResult {
    let entry = reference.at(reply.zxid);
    match (&reply.result, entry) {
        (Ok(_), None) => {
            let what = format!("{write:?} is acknowledged at {}, but nothing is committed there", reply.zxid);
            Err(("AckedIsCommitted", what))
        }
        (Ok(Answer::Written(received)), Some(entry)) => {
            let known = entry.outcome.as_ref();
            let is_result = known.is_none_or(|outcome| outcome.as_ref() == Ok(received));
            if entry.session == session
                && is_result
                && is_possible_answer(write, received, reply.zxid, 0, reference)
            {
                return Ok(());
            }
            let what = format!(
                "{write:?} of session {session} is acknowledged at {} with {received:?}, but the transaction there is of session {} and has the result {known:?}",
                reply.zxid, entry.session
            );
            Err(("WritesHistory", what))
        }
        (Err(received), _) if received.code == ErrorCode::AnswerForgotten => Err((
            "AnswerKept",
            format!(
                "the answer to {write:?} of session {session} was forgotten before its client received it"
            ),
        )),
        // A refusal that comes from the tree is the result of a transaction. A refusal by the server itself has no
        // transaction.
        (Err(received), Some(entry))
            if entry.session == session && !SERVER_REFUSALS.contains(&received.code) =>
        {
            match &entry.outcome {
                Some(Err(outcome)) if outcome != received => {
                    let what = format!(
                        "{write:?} is refused at {} with {received:?}, but the result was {outcome:?}",
                        reply.zxid
                    );
                    Err(("WritesHistory", what))
                }
                _ => Ok(()),
            }
        }
        _ => Ok(()),
    }
}

/// Returns whether `received` can be the answer to `write`. `of` is the number of writes in the multi that contains
/// `write`, or 0 if there is no multi.
pub(super) fn is_possible_answer(
    write: &Write,
    received: &WriteResult,
    zxid: Zxid,
    of: usize,
    reference: &ReferenceHistory,
) -> bool {
    match (write, received) {
        (Write::Create { path, mode, .. }, WriteResult::Created { path: made, stat }) if mode.sequential => {
            let number = made.as_str().strip_prefix(path.as_str());
            // The answer to a resent write has the stat of its first execution. Look up the parent at that zxid,
            // because it may have been deleted and created again since.
            let bound = made
                .parent_str()
                .and_then(|parent| sequence_bound(parent, stat.czxid.min(zxid), of, reference));
            number.is_some_and(|number| {
                number.len() == 10 && number.parse::<u64>().is_ok_and(|n| bound.is_none_or(|all| n < all))
            })
        }
        (Write::Create { path, .. }, WriteResult::Created { path: made, .. }) => {
            path.as_str() == made.as_str()
        }
        (Write::Delete { .. }, WriteResult::Deleted)
        | (Write::SetData { .. }, WriteResult::DataSet(_))
        | (Write::SetAcl { .. }, WriteResult::AclSet(_))
        | (Write::Check { .. }, WriteResult::Checked) => true,
        (Write::DeleteTree { limit, .. }, WriteResult::TreeDeleted { count }) => count <= limit,
        (Write::Multi(writes), WriteResult::Multi(received)) => {
            let of = writes.len();
            let mut pairs = writes.iter().zip(received);
            of == received.len()
                && pairs.all(|(write, received)| is_possible_answer(write, received, zxid, of, reference))
        }
        _ => false,
    }
}

/// Returns an exclusive upper bound for the sequence number of a node that was created at `zxid`, if one is known. The
/// bound is normally the parent's sequence counter after `zxid`. But a multi can reset that counter by
/// deleting and recreating the parent. So for a multi, the bound is at least the counter before the multi
/// plus `of`, the number of writes in the multi.
fn sequence_bound(parent: &str, zxid: Zxid, of: usize, reference: &ReferenceHistory) -> Option<u64> {
    let after = reference.created_below(parent, zxid)?;
    let earlier = reference.created_below(parent, just_before(zxid));
    Some(if of == 0 { after } else { after.max(earlier.unwrap_or(0) + of as u64) })
}
