//! The record of acknowledgements, which the storage keeps across restarts.
//!
//! A leader compares the other voters' histories with it; see `zab/leader/restored_disks`. A server that starts compares its own log
//! with it, because a log cannot show that its end is missing.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;

use crate::codec;
use crate::load::Throttle;
use crate::types::{EnsembleId, Recovered, ServerId, Time, Zxid};
use crate::zab::Zab;

type Record = (EnsembleId, BTreeMap<ServerId, Zxid>);

/// The shortest time between two saves. After a power cut, the record lacks the acknowledgements of about this long.
const INTERVAL: Duration = Duration::from_secs(1);

/// The last record that was passed to the storage.
#[derive(Default)]
pub(super) struct SavedRecord {
    record: Option<Bytes>,
    saves: Throttle,
}

impl SavedRecord {
    /// Returns the record to save, if the interval is over and the record has changed.
    #[inline]
    pub(super) fn poll(&mut self, now: Time, zab: &Zab) -> Option<Bytes> {
        if !self.saves.allows(now, INTERVAL) {
            return None;
        }
        let record = encode(zab).filter(|record| self.record.as_ref() != Some(record))?;
        Some(self.record.insert(record).clone())
    }

    /// Lets the next save come immediately.
    pub(super) fn end_interval(&mut self) {
        self.saves = Throttle::default();
    }
}

/// Shows no fields. They never influence the protocol, and the model checker tells the states of a server apart by this output.
impl fmt::Debug for SavedRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SavedRecord").finish_non_exhaustive()
    }
}

/// Returns the committed entry that `server` has acknowledged by its own record, if its log ends before that entry.
///
/// An empty storage no longer knows its ensemble, so any record shows a loss.
pub(super) fn lost_entry(record: &[u8], server: ServerId, recovered: &Recovered) -> Option<Zxid> {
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
