//! Who may set a quota: a client with the ADMIN permission on every node that the quota limits.

use crate::types::{Acl, ErrorCode, Identity, Permissions};

use super::node::NodeId;
use super::tree::Tree;

/// The nodes that only servers write. No quota limits them, and by default no client has ADMIN on them.
const SERVERS_OWN: &str = "/zookeeper/config";

/// How many nodes are visited for one unit of work. A visit builds no path, and only compares the ids of two ACLs.
const VISITS_PER_UNIT: usize = 8;

impl Tree {
    /// Checks that `identities` have ADMIN on all descendants of `top`. Calls `spend` with the ACL of each check, or
    /// with `None` for a few visited nodes.
    pub(super) fn require_admin_below(
        &self,
        top: NodeId,
        identities: &[Identity],
        mut spend: impl FnMut(Option<&Acl>) -> Result<(), ErrorCode>,
    ) -> Result<(), ErrorCode> {
        let denies = |acl: &Acl| !acl.permits(Permissions::ADMIN, identities);
        let acl_of = |id| self.acls.get(self.slab.get(id).acl);
        let children =
            |id| self.slab.get(id).children().into_iter().flat_map(|all| all.iter()).map(|(_, id)| id);
        let own = self.find(SERVERS_OWN);
        // A tree has far fewer ACLs than nodes. If none of them denies, no node has to be visited.
        if i64::try_from(self.acls.len()).is_ok_and(|acls| acls < self.slab.get(top).usage().count) {
            let mut denying = 0;
            for (acl, nodes) in self.acls.iter() {
                spend(Some(acl))?;
                denying += if denies(acl) { nodes } else { 0 };
            }
            let exempt = own.into_iter().flat_map(|own| children(own).chain([own]));
            if denying == exempt.filter(|id| denies(acl_of(*id))).count() as u64 {
                return Ok(());
            }
        }
        let mut parents = vec![top];
        let mut permitting = None;
        let mut visits = 0;
        while let Some(parent) = parents.pop() {
            for id in children(parent).filter(|id| Some(*id) != own) {
                let node = self.slab.get(id);
                // Neighbours usually have the same ACL.
                let unchecked = (permitting.replace(node.acl) != Some(node.acl)).then(|| acl_of(id));
                visits += 1;
                if unchecked.is_some() || visits % VISITS_PER_UNIT == 0 {
                    spend(unchecked)?;
                }
                if unchecked.is_some_and(denies) {
                    return Err(ErrorCode::NoAuth);
                }
                parents.extend((node.child_count() > 0).then_some(id));
            }
        }
        Ok(())
    }
}
