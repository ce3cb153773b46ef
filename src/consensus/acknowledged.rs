//! The record of acknowledgements, for a host to keep across restarts. See `zab/leader/restored_disks`.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::codec;
use crate::types::{EnsembleId, ServerId, Zxid};

use super::protocol::Protocol;

type Record = (EnsembleId, BTreeMap<ServerId, Zxid>);

impl Protocol {
    /// Returns the record of how far each voter has acknowledged, or `None` if there is none.
    pub(crate) fn acknowledged(&self) -> Option<Bytes> {
        let voters = Some(self.zab.acknowledged()).filter(|voters| voters.len() > 1)?;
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
