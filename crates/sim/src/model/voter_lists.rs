use quorate::quorum::Quorum;
use quorate::types::{ServerId, VoterList};

/// The voters before and after a membership change.
pub(super) struct VoterLists {
    pub(super) initial: VoterList,
    /// Empty if the voters never change.
    pub(super) new: VoterList,
    quorums: [Quorum; 2],
}

impl VoterLists {
    pub(super) fn new(initial: &[u64], new: &[u64]) -> Self {
        let [initial, new] =
            [initial, new].map(|list| VoterList::equal(list.iter().copied().map(ServerId::new)));
        Self { quorums: [&initial, &new].map(Quorum::from), initial, new }
    }

    /// Returns whether the servers for which `has` is true contain a quorum of either the initial or the new voters.
    pub(super) fn has_quorum(&self, has: impl Fn(u64) -> bool) -> bool {
        self.quorums.iter().any(|quorum| quorum.is_reached(|server| has(server.number())))
    }
}
