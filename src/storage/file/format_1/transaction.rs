//! Translates the payloads of the log.

use bytes::Bytes;
use serde::Deserialize;

use crate::codec::{self, CodecError};
use crate::types::{
    EntryKind, ErrorCode, NumberedRequest, Origin, Refusal, RequestId, SessionId, Transaction, Txn, WallTime,
    Zxid,
};

/// The error codes, in the order of their encoding in format 1.
const CODES: [ErrorCode; 19] = [
    ErrorCode::RuntimeInconsistency,
    ErrorCode::MarshallingError,
    ErrorCode::Unimplemented,
    ErrorCode::BadArguments,
    ErrorCode::NoNode,
    ErrorCode::NoAuth,
    ErrorCode::BadVersion,
    ErrorCode::NoChildrenForEphemerals,
    ErrorCode::NodeExists,
    ErrorCode::NotEmpty,
    ErrorCode::SessionExpired,
    ErrorCode::InvalidAcl,
    ErrorCode::AuthFailed,
    ErrorCode::SessionMoved,
    ErrorCode::NotReadOnly,
    ErrorCode::NoWatcher,
    ErrorCode::ReconfigDisabled,
    ErrorCode::QuotaExceeded,
    ErrorCode::Throttled,
];

#[derive(Deserialize)]
struct OldTransaction {
    session: SessionId,
    time: WallTime,
    _origin: Option<Origin>,
    request: Option<NumberedRequest>,
    /// The last transaction that the leader had applied, and its digest there.
    applied: Option<(Zxid, u64)>,
    /// Encoded as today, except for the code of a refusal.
    txn: Txn,
}

/// Returns a zxid that was committed when this transaction was proposed.
pub(super) fn committed(payload: &[u8]) -> Result<Zxid, CodecError> {
    Ok(decode(payload)?.applied.map_or(Zxid::ZERO, |(zxid, _)| zxid))
}

/// Returns the payload of the same transaction at the first feature level.
pub(super) fn translate(payload: &[u8]) -> Result<Bytes, CodecError> {
    let OldTransaction { session, time, request, txn, .. } = decode(payload)?;
    let operations = if let Txn::Multi(operations) = &txn { operations } else { std::slice::from_ref(&txn) };
    let needs_time = operations.iter().any(|txn| matches!(txn, Txn::Create { .. } | Txn::SetData { .. }));
    let deletes = operations.iter().any(|txn| matches!(txn, Txn::Delete { .. } | Txn::DeleteTree { .. }));
    // Today a container records the time at which it lost its last child. An old snapshot lacks that time, so a translated
    // deletion must not record it either. It loses its time, or is marked if other operations of its multi need the time.
    let time = if needs_time { time } else { WallTime::default() };
    let origin = (needs_time && deletes).then_some(Origin::CONVERTED);
    let request = request.map(|request| only_answer(request.id));
    codec::encode(&(EntryKind::Plain, Transaction { session, time, origin, request, txn }))
}

/// Returns the request id of a write whose answer replaces all earlier answers of its session.
///
/// An old snapshot does not show which answers were acknowledged. So a session keeps only its last answer. An earlier
/// write that is sent again fails with [`ErrorCode::AnswerForgotten`], and is not executed twice.
pub(super) const fn only_answer(id: RequestId) -> NumberedRequest {
    NumberedRequest { id, acknowledged_below: id }
}

/// Decodes a refusal in format 1.
pub(super) fn decode_refusal(bytes: &[u8]) -> Result<Refusal, CodecError> {
    let (index, operation): (u32, _) = codec::decode(bytes)?;
    let code =
        CODES.get(index as usize).ok_or_else(|| CodecError::Decode("an unknown error code".to_owned()))?;
    Ok(Refusal { code: *code, operation })
}

fn decode(payload: &[u8]) -> Result<OldTransaction, CodecError> {
    let mut old: OldTransaction = codec::decode(payload)?;
    match &mut old.txn {
        // Encoding the refusal again gives back its original bytes.
        Txn::Refused(refusal) => *refusal = decode_refusal(&codec::encode(refusal)?)?,
        // Today a timeout of 0 marks a closing session.
        Txn::CreateSession { timeout_millis, .. } => *timeout_millis = (*timeout_millis).max(1),
        Txn::DeleteEphemerals { .. } | Txn::FeatureLevel(_) => {
            return Err(CodecError::Decode("an unknown kind of transaction".to_owned()));
        }
        _ => {}
    }
    Ok(old)
}
