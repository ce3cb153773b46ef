use std::collections::BTreeSet;
use std::fmt;
use std::hash::BuildHasher as _;

use hashbrown::DefaultHashBuilder;

use crate::types::Acl;

use super::digest;

pub(super) use super::ids::AclId;

/// How many unused ACLs are removed by each call of `acquire`, at most.
const FORGOTTEN_AT_ONCE: usize = 2;

/// Interns ACLs: stores each distinct ACL once, with a reference count. ACLs are indexed by hash, so look-up and removal
/// stay cheap even if there are many long, nearly equal ACLs.
///
/// While a snapshot is running, no id is reused for another ACL ([`pin_ids`](Self::pin_ids)). The snapshot writes each node as
/// it was when the snapshot began, so the node's old ACL id must stay valid.
#[derive(Default)]
pub(super) struct AclTable {
    slots: Vec<Option<SharedAcl>>,
    vacant: Vec<AclId>,
    by_hash: BTreeSet<(u64, AclId)>,
    /// Seeded differently on each server, so that nobody can construct ACLs that collide.
    hasher: DefaultHashBuilder,
    pinned: bool,
    /// The ids of ACLs that became unused while ids were pinned. They are freed a few at a time.
    idle: Vec<AclId>,
}

/// Omits the fields that depend on the hasher's seed, because the model checker compares peers by their `Debug` output.
impl fmt::Debug for AclTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { slots, vacant, pinned, idle, by_hash: _, hasher: _ } = self;
        let slots = slots.iter().map(|slot| slot.as_ref().map(|shared| (&shared.acl, shared.nodes)));
        f.debug_struct("AclTable")
            .field("slots", &Vec::from_iter(slots))
            .field("vacant", vacant)
            .field("pinned", pinned)
            .field("idle", idle)
            .finish_non_exhaustive()
    }
}

struct SharedAcl {
    acl: Acl,
    hash: u64,
    /// The key in `by_hash`. Unlike `hash`, it differs between servers.
    lookup: u64,
    nodes: u64,
}

impl AclTable {
    /// Returns the id of `acl`, and increments its reference count. Adds the ACL if it is new.
    pub(super) fn acquire(&mut self, acl: &Acl) -> AclId {
        if !self.pinned {
            self.forget_idle(FORGOTTEN_AT_ONCE);
        }
        let lookup = self.hasher.hash_one(acl);
        let mut alike = self.by_hash.range((lookup, AclId(0))..=(lookup, AclId(u32::MAX)));
        let known = alike.find(|(_, id)| self.slot(*id).is_some_and(|slot| slot.acl == *acl));
        if let Some((_, id)) = known.copied() {
            return self.acquire_again(id);
        }
        acl.build_index();
        let slot = SharedAcl { acl: acl.clone(), hash: digest::acl_hash(acl), lookup, nodes: 1 };
        let id = match self.vacant.pop() {
            Some(id) => {
                if let Some(vacant) = self.slots.get_mut(id.0 as usize) {
                    *vacant = Some(slot);
                }
                id
            }
            None => {
                // This cannot overflow: there are fewer ACLs than nodes, and fewer than 2^32 nodes.
                let id = AclId(u32::try_from(self.slots.len()).unwrap_or(u32::MAX));
                self.slots.push(Some(slot));
                id
            }
        };
        self.by_hash.insert((lookup, id));
        id
    }

    /// Increments the reference count of this ACL. Returns the same id.
    pub(super) fn acquire_again(&mut self, id: AclId) -> AclId {
        if let Some(slot) = self.slot_mut(id) {
            slot.nodes += 1;
        }
        id
    }

    /// Decrements the reference count of this ACL. An ACL that no node uses is removed, but not while ids are pinned.
    pub(super) fn release(&mut self, id: AclId) {
        let Some(slot) = self.slot_mut(id) else { return };
        slot.nodes = slot.nodes.saturating_sub(1);
        if slot.nodes == 0 {
            if self.pinned {
                self.idle.push(id);
            } else {
                self.forget(id);
            }
        }
    }

    /// Reserves all assigned ids until [`unpin_ids`](Self::unpin_ids), so that none is reused for another ACL.
    pub(super) fn pin_ids(&mut self) {
        self.pinned = true;
    }

    /// Allows ids to be reused again.
    pub(super) fn unpin_ids(&mut self) {
        self.pinned = false;
    }

    fn forget_idle(&mut self, count: usize) {
        for id in self.idle.split_off(self.idle.len().saturating_sub(count)) {
            // The ACL may be in use again, or may be in the list twice.
            if self.slot(id).is_some_and(|slot| slot.nodes == 0) {
                self.forget(id);
            }
        }
    }

    #[expect(clippy::expect_used, reason = "an ACL is kept while a node or a snapshot uses it")]
    pub(super) fn get(&self, id: AclId) -> &Acl {
        &self.slot(id).expect("a node's ACL should be in the table").acl
    }

    /// Returns an upper limit for the number of ACLs.
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Returns each ACL, and how many nodes have it.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Acl, u64)> {
        self.slots.iter().flatten().map(|slot| (&slot.acl, slot.nodes))
    }

    /// Returns the hash of the ACL's content, which is the same on all replicas.
    pub(super) fn hash(&self, id: AclId) -> u64 {
        self.slot(id).map_or_default(|slot| slot.hash)
    }

    fn forget(&mut self, id: AclId) {
        if let Some(slot) = self.slots.get_mut(id.0 as usize).and_then(Option::take) {
            self.by_hash.remove(&(slot.lookup, id));
            self.vacant.push(id);
        }
    }

    fn slot(&self, id: AclId) -> Option<&SharedAcl> {
        self.slots.get(id.0 as usize)?.as_ref()
    }

    fn slot_mut(&mut self, id: AclId) -> Option<&mut SharedAcl> {
        self.slots.get_mut(id.0 as usize)?.as_mut()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acl_id_is_reused_only_after_its_last_node_and_snapshot() {
        let mut acls = AclTable::default();
        let open = acls.acquire(&Acl::open());
        assert_eq!(acls.acquire(&Acl::open()), open);
        acls.release(open);
        acls.pin_ids();
        acls.release(open);
        let other = acls.acquire(&Acl::read_only());
        assert_ne!(other, open);
        assert_eq!(*acls.get(open), Acl::open());
        assert_eq!(acls.acquire(&Acl::open()), open);
        acls.release(open);
        acls.unpin_ids();
        assert_eq!(acls.acquire(&Acl::creator_only()), open);
    }
}
