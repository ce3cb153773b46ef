//! The running hash of a machine's versions and replies.

use crate::types::Zxid;

use super::fingerprint::chain;

/// How many hashes are kept during one comparison, at eight bytes each.
const MAX_KEPT: usize = 1 << 22;

/// A hash that can take over a quorum's value at an earlier zxid. Otherwise one changed reply would make it differ for ever.
#[derive(Debug)]
pub(super) struct History {
    hash: u64,
    /// During a comparison of the states: its zxid, and what was added since.
    since: Option<(Zxid, Vec<u64>)>,
}

impl History {
    pub(super) const fn new(hash: u64) -> Self {
        Self { hash, since: None }
    }

    pub(super) const fn hash(&self) -> u64 {
        self.hash
    }

    pub(super) fn add(&mut self, hash: u64) {
        self.hash = chain(self.hash, hash);
        self.since.take_if(|(_, added)| added.len() >= MAX_KEPT);
        if let Some((_, added)) = &mut self.since {
            added.push(hash);
        }
    }

    /// Prepares for [`adopt`](Self::adopt). `zxid` is that of the current state.
    pub(super) fn mark(&mut self, zxid: Zxid) {
        self.since = Some((zxid, Vec::new()));
    }

    /// Keeps the hash from adopting another one, because the state could not be compared.
    pub(super) fn unmark(&mut self) {
        self.since = None;
    }

    /// Continues as if the hash had been this one at `zxid`, if that zxid is marked.
    pub(super) fn adopt(&mut self, zxid: Zxid, hash: u64) {
        if let Some((_, added)) = self.since.take_if(|(marked, _)| *marked == zxid) {
            self.hash = added.into_iter().fold(hash, chain);
        }
    }
}
