use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::Failure;

/// A record of acknowledged writes. Each write creates a node that has a unique name and is never deleted. A clone is
/// another handle to the same record.
#[derive(Clone, Default)]
pub(crate) struct Ledger(pub(crate) Arc<Mutex<LedgerState>>);

#[derive(Default)]
pub(crate) struct LedgerState {
    pub(crate) next: u32,
    pub(crate) acknowledged: BTreeSet<u32>,
    /// The acknowledged writes that were on a disk at the last check.
    pub(crate) on_disks: BTreeSet<u32>,
    /// The backup files that servers have reported to the operator. Each holds entries that a server removed from its log.
    pub(crate) reported: BTreeSet<String>,
    /// The first failure.
    pub(crate) lost: Option<Failure>,
}

impl Ledger {
    /// Returns how many writes were acknowledged.
    pub(crate) fn len(&self) -> usize {
        self.0.lock().acknowledged.len()
    }

    /// Records that a server has reported a backup file of entries removed from its log.
    pub(crate) fn record_reported(&self, file: String) {
        self.0.lock().reported.insert(file);
    }
}
