use bytes::Bytes;

use crate::types::{
    AclEntry, Caller, ChildCursor, ChildNames, ErrorCode, Permissions, Read, ReadResult, RequestPath,
    SessionId, Stat, ZnodePath,
};

use super::acl_rules;
use super::node::{Node, NodeId};
use super::prepare::permission_cost;
use super::quota::{self, Usage};
use super::slab::TEXT_PER_VISIT;
use super::tree::Tree;

/// # Reads of clients
impl Tree {
    /// Answers a read from the current state. The cost is proportional to the size of the result, except that listing
    /// ephemerals visits all ephemerals of the session, whatever the prefix.
    ///
    /// # Errors
    ///
    /// * `NoNode` if the node does not exist or the path is invalid.
    /// * `NoAuth` if the ACL does not permit the read.
    /// * `BadArguments` for a path with a NUL character, for a page with a limit of zero, for too many reads in a
    ///   [`Read::Multi`], for a `Multi` inside another, and if the results of a `Multi` are together larger than
    ///   [`multi_read_bytes`](super::TreeLimits::multi_read_bytes). In the last case, ask for less at once. The same
    ///   applies to ephemerals whose paths have more than 16 MiB together.
    /// * `TooExpensive` for a `Multi` that visits more nodes than [`request_work`](super::TreeLimits::request_work),
    ///   and for the ephemerals of a session if they are too many or their paths too long.
    pub fn read(&self, caller: &Caller, read: &Read) -> Result<ReadResult, ErrorCode> {
        self.read_counting(caller, read, &mut 0)
    }

    /// Answers a read as [`read`](Self::read) does, and adds the number of visited nodes to `visited`, even if the read
    /// fails. Long names, paths and ACL identities add to `visited` in proportion to their length.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`read`](Self::read).
    pub(crate) fn read_counting(
        &self,
        caller: &Caller,
        read: &Read,
        visited: &mut u64,
    ) -> Result<ReadResult, ErrorCode> {
        let (result, budget) = match read {
            Read::Multi(reads) if reads.len() > self.limits.multi_reads => {
                return Err(ErrorCode::BadArguments);
            }
            Read::Multi(reads) => {
                let mut budget = ReadBudget::of(self.limits.multi_read_bytes);
                (self.read_multi(caller, reads, &mut budget), budget)
            }
            read => {
                let mut budget = ReadBudget::of(usize::MAX);
                (self.read_one(caller, read, &mut budget), budget)
            }
        };
        *visited = visited.saturating_add(budget.visited);
        result
    }

    /// Returns `top` and all nodes below it, parents before their children.
    pub(super) fn descend(&self, top: NodeId) -> impl Iterator<Item = NodeId> + '_ {
        let mut waiting = vec![top];
        std::iter::from_fn(move || {
            let id = waiting.pop()?;
            let children = self.slab.get(id).children();
            waiting.extend(children.into_iter().flat_map(|children| children.iter()).map(|(_, child)| child));
            Some(id)
        })
    }

    /// Returns `top` and all nodes below it, with their paths, parents before their children. `path` is the path of
    /// `top`. Calls `visit` with the path of each node below `top` as soon as it is found, and stops at the first
    /// error.
    pub(super) fn subtree<E>(
        &self,
        top: NodeId,
        path: &ZnodePath,
        mut visit: impl FnMut(&ZnodePath) -> Result<(), E>,
    ) -> Result<Vec<(NodeId, ZnodePath)>, E> {
        let mut found = Vec::new();
        let mut waiting = vec![(top, path.clone())];
        while let Some((id, path)) = waiting.pop() {
            let children = self.slab.get(id).children();
            for (_, child) in children.into_iter().flat_map(|children| children.iter()) {
                let below = path.child(self.slab.get(child).name());
                visit(&below)?;
                waiting.push((child, below));
            }
            found.push((id, path));
        }
        Ok(found)
    }

    fn read_multi(
        &self,
        caller: &Caller,
        reads: &[Read],
        budget: &mut ReadBudget,
    ) -> Result<ReadResult, ErrorCode> {
        let mut all = Vec::with_capacity(reads.len());
        for read in reads {
            let found = self.read_one(caller, read, budget);
            if budget.exceeded {
                return Err(ErrorCode::BadArguments);
            }
            if budget.visited > self.limits.request_work {
                return Err(ErrorCode::TooExpensive);
            }
            all.push(found);
        }
        Ok(ReadResult::Multi(all))
    }

    /// Answers one read, if the budget allows it. Data and names are copied only after their size is subtracted from
    /// the budget. If the budget is exceeded, the caller ignores the result.
    fn read_one(
        &self,
        caller: &Caller,
        read: &Read,
        budget: &mut ReadBudget,
    ) -> Result<ReadResult, ErrorCode> {
        budget.visit(1, 0);
        match read {
            Read::Get { path } => {
                let node = self.readable(caller, path, budget, Permissions::READ)?;
                budget.spend(node.data_len())?;
                let (data, stat) = self.shown(node);
                Ok(ReadResult::Data { data, stat })
            }
            Read::Exists { path } => {
                let node = self.readable(caller, path, budget, Permissions::READ)?;
                let stat = node.stat();
                let length = self.shown_usage(node).and_then(|usage| i32::try_from(usage.len()).ok());
                Ok(ReadResult::Stat(Stat { data_length: length.unwrap_or(stat.data_length), ..stat }))
            }
            Read::Children { path } => {
                let node = self.readable(caller, path, budget, Permissions::READ)?;
                Ok(ReadResult::Children { names: self.names_of(node, budget)?, stat: node.stat() })
            }
            Read::ChildrenPage { limit: 0, .. } => Err(ErrorCode::BadArguments),
            Read::ChildrenPage { path, after, limit } => {
                let node = self.readable(caller, path, budget, Permissions::READ)?;
                let (names, next) = self.page_of(node, *after, *limit, budget)?;
                Ok(ReadResult::ChildrenPage { names, next, stat: node.stat() })
            }
            Read::Acl { path } => {
                let node = self.readable(caller, path, budget, Permissions::READ | Permissions::ADMIN)?;
                let acl = acl_rules::redact(self.acls.get(node.acl), &caller.identities);
                for AclEntry { identity, .. } in acl.entries() {
                    let text = identity.scheme.len().saturating_add(identity.id.len());
                    budget.visit(1, text);
                    budget.spend_item(text)?;
                }
                Ok(ReadResult::Acl { acl, stat: node.stat() })
            }
            Read::Ephemerals { prefix } => {
                let paths = self.list_ephemerals(caller.session, prefix.as_str(), budget)?;
                paths.iter().try_for_each(|path| budget.spend_item(path.as_str().len()))?;
                Ok(ReadResult::Ephemerals(paths))
            }
            Read::CountDescendants { path } => {
                let node = self.readable(caller, path, budget, Permissions::READ)?;
                let below = match node.parent {
                    // The root's quota usage leaves out the `/zookeeper` subtree, but this count must include it.
                    NodeId::NONE => self.slab.len() as u64 - 1,
                    _ => node.children().map_or_default(|children| children.below.count.unsigned_abs()),
                };
                Ok(ReadResult::Count(below))
            }
            Read::Multi(_) => Err(ErrorCode::BadArguments),
        }
    }

    /// Returns the sorted paths of a session's ephemerals that start with `prefix`. Fails if the session has too many
    /// ephemerals, or if their paths are too long in total. Both limits derive from `request_work`. The length needs a limit
    /// because the tree stores a long name only once, but every path below that node repeats it.
    fn list_ephemerals(
        &self,
        session: SessionId,
        prefix: &str,
        budget: &mut ReadBudget,
    ) -> Result<Vec<ZnodePath>, ErrorCode> {
        let mut work_left = usize::try_from(self.limits.request_work).unwrap_or(usize::MAX);
        if !self.has_at_most_ephemerals(session, work_left / SORTED_PATH_VISITS) {
            return Err(ErrorCode::TooExpensive);
        }
        let mut paths = Vec::new();
        let mut len = 0;
        for id in self.ephemerals.get(&session).into_iter().flatten() {
            let path = self.path_of(*id);
            let work = lookup_visits(path.as_str()) + path.as_str().len() / TEXT_PER_VISIT;
            budget.visit(SORTED_PATH_VISITS + work, 0);
            work_left = work_left.checked_sub(work).ok_or(ErrorCode::TooExpensive)?;
            if path.as_str().starts_with(prefix) {
                len += path.as_str().len();
                if len > MAX_EPHEMERALS_LEN {
                    return Err(ErrorCode::BadArguments);
                }
                paths.push(path);
            }
        }
        paths.sort_unstable();
        Ok(paths)
    }

    pub(super) fn readable(
        &self,
        caller: &Caller,
        path: &RequestPath,
        budget: &mut ReadBudget,
        wanted: Permissions,
    ) -> Result<&Node, ErrorCode> {
        if path.as_str().contains('\0') {
            return Err(ErrorCode::BadArguments);
        }
        let node = self.slab.get(self.find(path.as_str()).ok_or(ErrorCode::NoNode)?);
        let acl = self.acls.get(node.acl);
        budget.visit(lookup_visits(path.as_str()), 0);
        budget.visited = budget.visited.saturating_add(permission_cost(acl, &caller.identities));
        if acl.permits(wanted, &caller.identities) { Ok(node) } else { Err(ErrorCode::NoAuth) }
    }

    /// Returns the data and the stat that clients see.
    pub(super) fn shown(&self, node: &Node) -> (Option<Bytes>, Stat) {
        let Some(usage) = self.shown_usage(node) else { return (node.read_data(), node.stat()) };
        let data_length = i32::try_from(usage.len()).unwrap_or(i32::MAX);
        (Some(usage.into()), Stat { data_length, ..node.stat() })
    }

    /// If `node` is a quota's `zookeeper_stats` node, returns the quota's current usage as text. Clients see this text instead
    /// of the node's stored data. Returns `None` for any other node, and if the quota has no limits.
    fn shown_usage(&self, node: &Node) -> Option<String> {
        if !node.below_quota || node.name() != quota::STATS {
            return None;
        }
        self.names.find(&self.slab, node.parent, quota::LIMITS)?;
        let above = self.path_of(node.parent);
        let target = self.find(quota::target(above.as_str())?);
        Some(target.map_or(Usage::default(), |id| self.slab.get(id).usage()).text())
    }

    fn names_of(&self, node: &Node, budget: &mut ReadBudget) -> Result<ChildNames, ErrorCode> {
        let Some(children) = node.children() else { return Ok(ChildNames::default()) };
        // Building the cached list of names is not charged to the budget. Otherwise the first read could fail where later reads
        // succeed.
        let Some(listing) = children.listing(|id| self.slab.get(id).name_bytes()) else {
            let ids = children.iter().map(|(_, id)| id);
            return self.names(ids, children.len(), budget).map(ChildNames::from);
        };
        budget.spend(children.len().saturating_mul(ITEM_LEN).saturating_add(children.names_len()))?;
        budget.visit(listing.blocks(), 0);
        Ok(listing.names(children.len()))
    }

    fn page_of(
        &self,
        node: &Node,
        after: Option<ChildCursor>,
        limit: u32,
        budget: &mut ReadBudget,
    ) -> Result<(Vec<Box<str>>, Option<ChildCursor>), ErrorCode> {
        let Some(children) = node.children() else { return Ok((Vec::new(), None)) };
        let mut rest: Box<dyn Iterator<Item = (u64, NodeId)> + '_> = match after {
            Some(cursor) => Box::new(children.after(cursor.ordinal())),
            None => Box::new(children.iter()),
        };
        let mut page = Vec::new();
        let mut len = 0;
        while page.len() < limit as usize
            && len < MAX_PAGE_LEN
            && let Some((ordinal, id)) = rest.next()
        {
            len += ITEM_LEN + self.slab.get(id).name_bytes().len();
            page.push((ordinal, id));
        }
        let next = match (page.last(), rest.next()) {
            (Some((ordinal, _)), Some(_)) => Some(ChildCursor::new(*ordinal)),
            _ => None,
        };
        Ok((self.names(page.iter().map(|(_, id)| *id), page.len(), budget)?, next))
    }

    fn names(
        &self,
        ids: impl Iterator<Item = NodeId>,
        count: usize,
        budget: &mut ReadBudget,
    ) -> Result<Vec<Box<str>>, ErrorCode> {
        // Charge for the list first, because the list is allocated before the first name is read.
        budget.spend(count.saturating_mul(ITEM_LEN))?;
        let mut names = Vec::with_capacity(count);
        for id in ids {
            let name = self.slab.get(id).name();
            budget.visit(1, name.len());
            budget.spend(name.len())?;
            names.push(name.into());
        }
        Ok(names)
    }
}

/// Returns the cost of following a path element by element, in visited nodes.
fn lookup_visits(path: &str) -> usize {
    path.bytes().filter(|byte| *byte == b'/').count() / LOOKUPS_PER_VISIT
}

/// The bytes of overhead that are charged for each list item, in addition to its text.
const ITEM_LEN: usize = 16;

/// A page of children ends once it has this many bytes.
const MAX_PAGE_LEN: usize = 4 << 20;

/// The limit for the paths in a list of ephemerals, in bytes. No longer answer fits into a frame.
const MAX_EPHEMERALS_LEN: usize = crate::codec::MAX_BODY_LEN;

/// The cost of building a path from its names and sorting it, in visited nodes.
const SORTED_PATH_VISITS: usize = 4;

/// How many path elements can be looked up in the time of one visit. A visit reads a node that is not in the
/// processor's cache.
const LOOKUPS_PER_VISIT: usize = 4;

/// The number of bytes that remain for the results of a request, and the number of nodes that its reads have visited.
pub(super) struct ReadBudget {
    left: usize,
    exceeded: bool,
    pub(super) visited: u64,
}

impl ReadBudget {
    pub(super) fn of(bytes: usize) -> Self {
        Self { left: bytes, exceeded: false, visited: 0 }
    }

    /// Adds `nodes` visits, plus the cost of copying `text` bytes, converted to visits.
    fn visit(&mut self, nodes: usize, text: usize) {
        self.visited = self.visited.saturating_add((nodes + text / TEXT_PER_VISIT) as u64);
    }

    /// Subtracts `bytes` from the budget.
    fn spend(&mut self, bytes: usize) -> Result<(), ErrorCode> {
        match self.left.checked_sub(bytes) {
            Some(left) => {
                self.left = left;
                Ok(())
            }
            None => {
                self.exceeded = true;
                Err(ErrorCode::BadArguments)
            }
        }
    }

    /// Subtracts the size of one list item from the budget. `text` is the length of the item's text.
    fn spend_item(&mut self, text: usize) -> Result<(), ErrorCode> {
        self.spend(text.saturating_add(ITEM_LEN))
    }
}
