//! The record of acknowledgements, for a host to keep across restarts.
//!
//! A leader compares the other voters' histories with it; see `zab/leader/restored_disks`. A server that starts compares its own log
//! with it, because a log cannot show that its end is missing.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::codec;
use crate::types::{EnsembleId, Recovered, ServerId, Zxid};

use super::protocol::Protocol;

type Record = (EnsembleId, BTreeMap<ServerId, Zxid>);

/// Returns the committed entry that `server` has acknowledged by its own record, if its log ends before that entry.
pub(crate) fn lost_entry(record: &[u8], server: ServerId, recovered: &Recovered) -> Option<Zxid> {
    let (ensemble, voters) = codec::decode::<Record>(record).ok()?;
    let own = *voters.get(&server)?;
    (recovered.membership.ensemble == Some(ensemble) && own > recovered.tip()).then_some(own)
}

impl Protocol {
    /// Returns the record of how far each voter has acknowledged, or `None` if there is none.
    pub(crate) fn acknowledged(&self) -> Option<Bytes> {
        let voters = Some(self.zab.acknowledged()).filter(|voters| !voters.is_empty())?;
        codec::encode(&(self.zab.ensemble()?, voters)).ok()
    }

    /// Restores a record, unless it is invalid or belongs to another ensemble.
    pub(crate) fn restore_acknowledged(&mut self, record: &[u8]) {
        if let Ok((ensemble, voters)) = codec::decode::<Record>(record)
            && self.zab.ensemble() == Some(ensemble)
        {
            self.zab.restore_acknowledged(voters);
        }
    }
}
