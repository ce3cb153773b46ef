//! The record of the machines: their hashes at one zxid. A server saves it at a clean stop, and while it runs if the machines are small.
//! A backup carries it too.
//!
//! A start rebuilds the machines from the log, with the code that it runs now. If all servers get a changed `apply` together, they all
//! agree on the wrong result, so only their own past can show the fault. A snapshot at each stop would protect the past too, but it
//! would hide the fault from the comparison that finds it in a rolling update.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec;
use crate::types::{EnsembleId, Recovered, Zxid};

use super::encoding::{FieldHashes, SMALL, on_large_stack};
use super::installed::Installed;

/// The format is frozen, because each release reads the record of the one before.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LastStop {
    ensemble: EnsembleId,
    pub(crate) zxid: Zxid,
    /// Lacks the states that cannot be hashed.
    machines: BTreeMap<Box<str>, FieldHashes>,
}

impl LastStop {
    /// Returns the record, if it is intact and describes a state that the start rebuilds from the log of `recovered`.
    pub(crate) fn decode(record: &[u8], recovered: &Recovered) -> Option<Self> {
        let stop = codec::decode::<Self>(record).ok()?;
        let is_in_log = stop.zxid <= recovered.prev_log_zxid()
            || recovered.log.iter().any(|entry| entry.zxid == stop.zxid);
        let is_replayed = is_in_log && Some(stop.zxid) > recovered.snapshot;
        let is_own = |id: EnsembleId| id == stop.ensemble || id.origin() == Some(stop.ensemble);
        (is_replayed && recovered.membership.ensemble.is_some_and(is_own)).then_some(stop)
    }

    /// Returns a record for the `copy` that a restore makes of the same history, or `None` if `record` is invalid.
    pub(crate) fn for_copy(record: &[u8], copy: EnsembleId) -> Option<Bytes> {
        codec::encode(&Self { ensemble: copy, ..codec::decode(record).ok()? }).ok()
    }

    /// Returns the names of the machines that differ from the record in a field that both builds have. Order does not count.
    pub(crate) fn differing(&self, machines: &Installed) -> Vec<String> {
        let differs = |name: &str, recorded: &FieldHashes| {
            let replayed =
                machines.slots.get(name).and_then(|slot| on_large_stack(|| slot.state.hash_fields(None)));
            replayed.is_some_and(|it| it.content != recorded.content && it.differs_in_shared_field(recorded))
        };
        self.machines
            .iter()
            .filter(|(name, recorded)| differs(name, recorded))
            .map(|(name, _)| name.to_string())
            .collect()
    }
}

impl Installed {
    /// Returns whether the machines can be hashed within a step. A `Serialize` may sort or copy its state before it writes the first
    /// byte, so a state that is known to be large is not asked again until the next snapshot.
    pub(crate) fn are_small(&mut self) -> bool {
        if self.was_large || self.saved_len > (self.slots.len() * SMALL) as u64 {
            return false;
        }
        self.was_large = !on_large_stack(|| self.slots.values().all(|slot| slot.state.is_small()));
        !self.was_large
    }

    /// Returns the work that encodes a [`LastStop`] for the machines, which are at `zxid`. It can take long, and needs no clone.
    pub(crate) fn record_stop(
        &self,
        ensemble: EnsembleId,
        zxid: Zxid,
    ) -> impl FnOnce() -> Option<Bytes> + Send + use<> {
        let states: Vec<_> =
            self.slots.iter().map(|(name, slot)| (name.clone(), Arc::clone(&slot.state))).collect();
        move || {
            let hash = || {
                states
                    .into_iter()
                    .filter_map(|(name, state)| Some((name, state.hash_fields(None)?)))
                    .collect()
            };
            codec::encode(&LastStop { ensemble, zxid, machines: on_large_stack(hash) }).ok()
        }
    }
}
