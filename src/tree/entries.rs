//! Reads the children of a node with their data, in the order of their names.

use crate::types::{Caller, ChildEntry, EntryPage, ErrorCode, Permissions, Query, RequestPath};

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
        &self,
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
        let parent = self.readable(caller, path, &mut budget, Permissions::READ);
        *visited += budget.visited;
        let Some(children) = parent?.children() else { return Ok(EntryPage::default()) };
        let mut order = children.take_name_order();
        let missing = match order.last() {
            Some(last) => &mut children.after(last) as &mut dyn Iterator<Item = _>,
            None => &mut children.iter(),
        };
        let (added, is_complete) =
            order.extend(missing.map(|(ordinal, id)| (ordinal, id, self.slab.get(id).name())));
        *visited += 4 * added as u64;
        let page = match is_complete {
            true => {
                self.entry_page(caller, order.after(after), Query::PAGE_ITEMS.min(limit as usize), visited)
            }
            false => EntryPage { entries: Vec::new(), next: Some(after.into()) },
        };
        children.keep_name_order(order);
        Ok(page)
    }

    fn entry_page(
        &self,
        caller: &Caller,
        children: impl Iterator<Item = NodeId>,
        limit: usize,
        visited: &mut u64,
    ) -> EntryPage {
        let (mut page, mut len, mut work, mut last) = (EntryPage::default(), 0, 0, "");
        for id in children {
            if page.entries.len() == limit || len >= Query::PAGE_LEN || work >= PAGE_WORK {
                page.next = Some(last.into());
                break;
            }
            let node = self.slab.get(id);
            let acl = self.acls.get(node.acl);
            (last, work) = (node.name(), work + 2 + permission_cost(acl, &caller.identities));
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
