//! The record of acknowledgements, for a host to keep across restarts.
//!
//! A leader compares the other voters' histories with it; see `zab/leader/restored_disks`. A server that starts compares its own log
//! with it, because a log cannot show that its end is missing.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::codec;
use crate::types::{EnsembleId, Recovered, ServerId, Zxid};
use crate::zab::Zab;

type Record = (EnsembleId, BTreeMap<ServerId, Zxid>);

/// Returns the committed entry that `server` has acknowledged by its own record, if its log ends before that entry.
///
/// An empty storage no longer knows its ensemble, so any record shows a loss.
pub(crate) fn lost_entry(record: &[u8], server: ServerId, recovered: &Recovered) -> Option<Zxid> {
    let (ensemble, voters) = codec::decode::<Record>(record).ok()?;
    let own = voters.get(&server).copied();
    match recovered.membership.ensemble {
        None if recovered.tip() == Zxid::ZERO => own.or_else(|| voters.into_values().max()),
        stored => own.filter(|own| stored == Some(ensemble) && *own > recovered.tip()),
    }
}

/// Returns the record of how far each voter has acknowledged, or `None` if there is none.
pub(super) fn encode(zab: &Zab) -> Option<Bytes> {
    let voters = zab.acknowledged();
    if voters.is_empty() {
        return None;
    }
    codec::encode(&(zab.ensemble()?, voters)).ok()
}

/// Returns how far each voter has acknowledged, unless the record is invalid or belongs to another ensemble than `own`.
pub(super) fn decode(record: &[u8], own: Option<EnsembleId>) -> Option<BTreeMap<ServerId, Zxid>> {
    let (ensemble, voters) = codec::decode::<Record>(record).ok()?;
    (own == Some(ensemble)).then_some(voters)
}
