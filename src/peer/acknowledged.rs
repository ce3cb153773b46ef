//! The record of acknowledgements, for a host to keep across restarts. See `zab/leader/restored_disks`.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::codec;
use crate::types::{EnsembleId, ServerId, Zxid};

use super::Peer;

type Record = (EnsembleId, BTreeMap<ServerId, Zxid>);

impl Peer {
    /// Returns the record of how far each voter has acknowledged, or `None` if there is none. A leader uses it to
    /// recognise a voter whose disk was restored from an older image.
    ///
    /// Save it from time to time. An older record is safe, but recognises fewer images.
    #[must_use]
    pub fn acknowledged(&self) -> Option<Bytes> {
        let zab = &self.core.zab;
        let voters = Some(zab.acknowledged()).filter(|voters| voters.len() > 1)?;
        codec::encode(&(zab.ensemble()?, voters)).ok()
    }

    /// Restores a record that [`acknowledged`](Self::acknowledged) has returned. Call it before the first input. A record
    /// that is invalid or belongs to another ensemble is ignored.
    pub fn restore_acknowledged(&mut self, record: &[u8]) {
        if let Ok((ensemble, voters)) = codec::decode::<Record>(record)
            && self.core.zab.ensemble() == Some(ensemble)
        {
            self.core.zab.restore_acknowledged(voters);
        }
    }
}
