//! Checks the pages of children with their data.

use quorate::peer::{Answer, Reply};
use quorate::types::{Caller, ChildEntry, EntryPage, ErrorCode, Query, Read, ReadResult};

use super::ReferenceHistory;
use super::tree::Violation;

impl ReferenceHistory {
    /// Checks the reply to a query for entries. A server may end a page early. Up to there, the page has each child that
    /// the caller may read.
    pub(in crate::checks) fn check_entries(
        &self,
        caller: &Caller,
        query: &Query,
        reply: &Reply,
    ) -> Result<(), Violation> {
        let Query::Entries { path, after, limit } = query else { return Ok(()) };
        let listed = match limit {
            0 => Some(Err(ErrorCode::BadArguments)),
            _ => self.read(caller, reply.zxid, &Read::Children { path: path.clone() }),
        };
        let is_right = match (&reply.result, &listed) {
            (Err(refusal), Some(Err(code))) => refusal.code == *code,
            (
                Ok(Answer::Entries(EntryPage { entries, next, .. })),
                Some(Ok(ReadResult::Children { names, .. })),
            ) => {
                let is_on_page =
                    |name: &&str| *name > &**after && next.as_deref().is_none_or(|next| *name <= next);
                let mut names: Vec<_> = names.iter().filter(is_on_page).collect();
                names.sort_unstable();
                let children = names.into_iter().map(|name| {
                    let path = format!("{}/{name}", path.as_str().trim_end_matches('/'));
                    (name, self.read(caller, reply.zxid, &Read::Get { path: path.into() }))
                });
                let readable: Vec<_> = children.filter(|(_, found)| !matches!(found, Some(Err(_)))).collect();
                entries.len() == readable.len()
                    && entries.len() <= *limit as usize
                    && next.as_ref().is_none_or(|next| next >= after)
                    && entries
                        .iter()
                        .zip(&readable)
                        .all(|(entry, (name, found))| is_entry_of(entry, name, found))
            }
            _ => false,
        };
        if is_right {
            return Ok(());
        }
        let Reply { zxid, result, .. } = reply;
        Err((
            "ReadsHistory",
            format!("{query:?} at {zxid} shows {result:?}, but the committed history has {listed:?}"),
        ))
    }
}

/// Returns whether `entry` shows the child `name`, whose data is `found`. The data of a quota's usage is unknown.
fn is_entry_of(entry: &ChildEntry, name: &str, found: &Option<Result<ReadResult, ErrorCode>>) -> bool {
    *entry.name == *name
        && match found {
            Some(Ok(ReadResult::Data { data, stat })) => {
                entry.stat == *stat && entry.data == data.clone().unwrap_or_default()
            }
            _ => true,
        }
}

#[cfg(test)]
mod tests {
    use quorate::types::{Acl, ClientId, Lifetime, Txn};

    use super::super::tests::{history, session, zxid};
    use super::*;
    use crate::{World, check};

    #[test]
    fn page_with_a_missing_hidden_or_changed_child_is_found() {
        // Only a server can create entries, so take one from a world, and give it the values of the history.
        check(0..1, async |world: World| {
            let mut page = world.client().entries("/").await.unwrap();
            let template = page.entries.pop().unwrap();
            let nodes =
                [("/p", Acl::open()), ("/p/c", Acl::open()), ("/p/b", Acl::new([])), ("/p/a", Acl::open())];
            let create = |(path, acl): (&str, _)| Txn::Create {
                path: path.parse().unwrap(),
                data: None,
                acl,
                lifetime: Lifetime::Persistent,
            };
            let history = history(nodes.map(create).into());
            let entry = |name: &str| {
                let mut entry = template.clone();
                entry.name = name.into();
                entry.stat = history.lookup(&format!("/p/{name}"), zxid(5)).unwrap().0;
                entry
            };
            let mut changed = entry("c");
            changed.data = "x".into();
            for (entries, next, limit, is_right) in [
                (vec![entry("a"), entry("c")], None, 2, true),
                (vec![entry("a")], Some("b"), 2, true),
                (vec![entry("a")], None, 2, false),
                (vec![entry("a")], Some("c"), 2, false),
                (vec![entry("a"), entry("c")], None, 1, false),
                (vec![entry("c"), entry("a")], None, 2, false),
                (vec![entry("a"), entry("b")], Some("b"), 2, false),
                (vec![entry("a"), changed], None, 2, false),
            ] {
                page.entries = entries;
                page.next = next.map(Into::into);
                let result = Ok(Answer::Entries(page.clone()));
                let reply = Reply { client: ClientId::new(1), tag: 1, zxid: zxid(5), result };
                let query = Query::Entries { path: "/p".into(), after: "".into(), limit };
                let caller = Caller { session: session(1), identities: Vec::new() };
                assert_eq!(history.check_entries(&caller, &query, &reply).is_ok(), is_right, "{page:?}");
            }
        });
    }
}
