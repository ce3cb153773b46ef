use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::Strategy;
use crate::client::NodeData;
use crate::types::SessionId;

/// A process that serves shards.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Member {
    pub(super) session: SessionId,
    pub(super) address: String,
}

/// Which member should own each shard. Stored as JSON.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Target {
    members: Vec<Member>,
    /// For each shard, an index of `members`. Empty if there are no members.
    owners: Vec<usize>,
}

impl Target {
    /// Decodes a target. Returns `None` if no planner has written the data.
    pub(super) fn decode(node: &NodeData) -> Option<Self> {
        serde_json::from_slice(&node.bytes()).ok()
    }

    /// Returns the shards of a member.
    pub(super) fn shards_of(&self, member: &Member, count: u32) -> BTreeSet<u32> {
        let index = self.members.iter().position(|other| other == member);
        (0..count)
            .zip(&self.owners)
            .filter(|(_, owner)| Some(**owner) == index)
            .map(|(shard, _)| shard)
            .collect()
    }

    /// Returns the target for these members, or `None` if the result of the strategy is invalid. Shards stay with an address,
    /// so a restarted process gets those of its predecessor.
    pub(super) fn next(&self, members: Vec<Member>, count: u32, strategy: &Strategy) -> Option<Self> {
        if members.is_empty() {
            return Some(Self::default());
        }
        let addresses: Vec<_> = members.iter().map(|member| member.address.clone()).collect();
        let indexes: BTreeMap<_, _> = addresses.iter().zip(0..).collect();
        let moved: Vec<_> = self.members.iter().map(|member| indexes.get(&member.address).copied()).collect();
        let owner = |shard| *moved.get(*self.owners.get(shard)?)?;
        let owners = strategy(&addresses, &(0..count as usize).map(owner).collect::<Vec<_>>());
        let is_valid = owners.len() == count as usize && owners.iter().all(|owner| *owner < members.len());
        is_valid.then_some(Self { members, owners })
    }
}
