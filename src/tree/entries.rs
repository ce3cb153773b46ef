//! Reads the children of a node with their data, in the order of their names.

use crate::types::{Caller, ChildEntry, EntryPage, ErrorCode, Permissions, Query, RequestPath};

use super::children::Children;
use super::ids::NodeId;
use super::prepare::permission_cost;
use super::read::ReadBudget;
use super::tree::Tree;

/// The work at which a page ends, in visited nodes. Only long ACLs reach it.
const PAGE_WORK: u64 = 10_000;

impl Tree {
    /// Answers [`Query::Entries`], and adds the number of visited nodes to `visited`. A page may be empty although more
    /// follow: while many children are being sorted, or if the caller may read none of them.
    pub(crate) fn entries(
        &mut self,
        caller: &Caller,
        path: &RequestPath,
        after: &str,
        limit: u32,
        visited: &mut u64,
    ) -> Result<EntryPage, ErrorCode> {
        if limit == 0 {
            return Err(ErrorCode::BadArguments);
        }
        let mut budget = ReadBudget::of(usize::MAX);
        let readable = self.readable(caller, path, &mut budget, Permissions::READ).map(drop);
        *visited += budget.visited;
        let parent = readable.and(self.find(path.as_str()).ok_or(ErrorCode::NoNode))?;
        let order = self.slab.get_mut(parent).children_mut().map(Children::take_name_order);
        let Some((mut order, children)) = order.zip(self.slab.get(parent).children()) else {
            return Ok(EntryPage::default());
        };
        let named = |(ordinal, id)| (ordinal, id, self.slab.get(id).name());
        let (added, is_complete) = match order.last() {
            Some(last) => order.extend(children.after(last).map(named)),
            None => order.extend(children.iter().map(named)),
        };
        *visited += 4 * added as u64;
        let page = match is_complete {
            true => {
                self.entry_page(caller, order.after(after), Query::PAGE_ITEMS.min(limit as usize), visited)
            }
            false => EntryPage { entries: Vec::new(), next: Some(after.into()) },
        };
        if let Some(children) = self.slab.get_mut(parent).children_mut() {
            children.keep_name_order(order);
        }
        Ok(page)
    }

    fn entry_page(
        &self,
        caller: &Caller,
        children: impl Iterator<Item = NodeId>,
        limit: usize,
        visited: &mut u64,
    ) -> EntryPage {
        let mut page = EntryPage::default();
        let mut len = 0;
        let mut work = 0;
        let mut last = "";
        for id in children {
            if page.entries.len() == limit || len >= Query::PAGE_LEN || work >= PAGE_WORK {
                page.next = Some(last.into());
                break;
            }
            let node = self.slab.get(id);
            let acl = self.acls.get(node.acl);
            last = node.name();
            work = work + 2 + permission_cost(acl, &caller.identities);
            if acl.permits(Permissions::READ, &caller.identities) {
                let (data, stat) = self.shown(node);
                let data = data.unwrap_or_default();
                len += last.len() + data.len();
                page.entries.push(ChildEntry { name: last.into(), data, stat });
            }
        }
        *visited += work;
        page
    }
}
