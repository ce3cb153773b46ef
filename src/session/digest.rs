//! The parts of the session table's digest.
//!
//! Replicas compare the digest, and snapshots contain it. So a change here is a change of format.

use crate::codec;
use crate::types::hash::{xxh3, xxh3_seeded};
use crate::types::{Password, Refusal, RequestId, SessionId, Stat, WriteResult, Zxid};

/// Returns the digest of a session without its answers.
pub(super) fn session_digest(id: SessionId, timeout_millis: u32, password: &Password) -> u64 {
    let mut bytes = [0; 28];
    let (head, rest) = bytes.split_at_mut(8);
    let (middle, tail) = rest.split_at_mut(4);
    head.copy_from_slice(&id.as_u64().to_le_bytes());
    middle.copy_from_slice(&timeout_millis.to_le_bytes());
    tail.copy_from_slice(password.as_bytes());
    xxh3(&bytes)
}

/// Combines the digest of a session's answers with the session's id, so that equal answers in two sessions hash
/// differently.
pub(super) fn answers_digest(id: SessionId, answers: u64) -> u64 {
    xxh3_seeded(id.as_u64(), &answers.to_le_bytes())
}

/// Returns the digest of two request ids: the last applied one, and the one below which all answers are acknowledged.
pub(super) fn numbers_digest(last: RequestId, acknowledged: RequestId) -> u64 {
    xxh3([last, acknowledged].map(|number| number.number().to_le_bytes()).as_flattened())
}

/// Returns the digest of an answer, and its size in bytes. `scratch` is a reusable buffer.
pub(super) fn answer_digest(
    scratch: &mut Vec<u8>,
    number: RequestId,
    zxid: Zxid,
    answer: &Result<WriteResult, Refusal>,
) -> (u64, usize) {
    scratch.clear();
    put_u64(scratch, number.number());
    put_u64(scratch, zxid.as_u64());
    match answer {
        Ok(result) => put_result(scratch, result),
        Err(refusal) => {
            #[expect(clippy::expect_used, reason = "encoding cannot fail: a refusal is only a few bytes")]
            let refusal = codec::encode(refusal).expect("a refusal is a few bytes long");
            scratch.push(0);
            put_bytes(scratch, &refusal);
        }
    }
    let unhashed = if let Ok(WriteResult::Replied(reply)) = answer { reply.bytes.len() } else { 0 };
    (xxh3(scratch), scratch.len() + unhashed)
}

fn put_result(out: &mut Vec<u8>, result: &WriteResult) {
    match result {
        WriteResult::Created { path, stat } => {
            out.push(1);
            put_stat(out, stat);
            put_bytes(out, path.as_str().as_bytes());
        }
        WriteResult::Deleted => out.push(2),
        WriteResult::TreeDeleted { count } => {
            out.push(3);
            out.extend_from_slice(&count.to_le_bytes());
        }
        WriteResult::DataSet(stat) => {
            out.push(4);
            put_stat(out, stat);
        }
        WriteResult::AclSet(stat) => {
            out.push(5);
            put_stat(out, stat);
        }
        WriteResult::Checked => out.push(6),
        WriteResult::Multi(results) => {
            out.push(7);
            put_u64(out, results.len() as u64);
            for result in results.iter() {
                put_result(out, result);
            }
        }
        WriteResult::Replied(reply) => {
            out.push(8);
            put_u64(out, reply.hash);
        }
    }
}

fn put_stat(out: &mut Vec<u8>, stat: &Stat) {
    for zxid in [stat.czxid, stat.mzxid, stat.pzxid] {
        put_u64(out, zxid.as_u64());
    }
    for time in [stat.ctime, stat.mtime] {
        out.extend_from_slice(&time.as_millis().to_le_bytes());
    }
    put_u64(out, stat.ephemeral_owner.as_u64());
    for number in [stat.version, stat.cversion, stat.aversion, stat.data_length, stat.num_children] {
        out.extend_from_slice(&number.to_le_bytes());
    }
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_u64(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn put_u64(out: &mut Vec<u8>, number: u64) {
    out.extend_from_slice(&number.to_le_bytes());
}
