use std::collections::BTreeMap;

use bytes::Bytes;

use quorate::client::{NodeData, SubtreeItem};
use quorate::types::{
    Caller, Change, ChangeKind, Identity, NodeChange, Permissions, Read, ReadResult, SessionId, Stat,
    ZnodePath, Zxid,
};

use crate::checks::oracle::reference::{ReferenceHistory, just_before};

/// Checks the items that a program reads from one subtree, across reconnects. The nodes are those of one moment, and all
/// later changes follow in order, until the stream reports a gap. Or it checks the views of one mirror. The client's identities must not
/// change meanwhile.
pub(crate) struct SubtreeItems {
    root: ZnodePath,
    caller: Caller,
    /// The next nodes must not be older than this zxid.
    earliest: Zxid,
    /// Where the stream may be in the history. Several moments can have the same nodes. Empty while nodes are due.
    positions: Vec<Position>,
}

/// A place between two changes.
struct Position {
    /// The changes up to this zxid were read.
    after: Zxid,
    /// The indices of the later changes that were read, all of one transaction.
    read: Vec<usize>,
}

impl SubtreeItems {
    /// Creates the check of a stream whose client has these identities, and has seen `earliest`.
    pub(crate) fn new(root: ZnodePath, identities: Vec<Identity>, earliest: Zxid) -> Self {
        Self {
            root,
            caller: Caller { session: SessionId::NONE, identities },
            earliest,
            positions: Vec::new(),
        }
    }

    /// Checks the next item. `seen` is the largest zxid that the client had seen when it read the item.
    ///
    /// # Errors
    ///
    /// Returns a description of the violation.
    pub(super) fn check(
        &mut self,
        item: &SubtreeItem,
        seen: Zxid,
        history: &ReferenceHistory,
    ) -> Result<(), String> {
        let positions = std::mem::take(&mut self.positions);
        self.positions = match item {
            SubtreeItem::Nodes(nodes) if positions.is_empty() => {
                let nodes =
                    nodes.iter().map(|(path, node)| (path.clone(), (node.data.clone(), node.zxid))).collect();
                let later = history.between(self.earliest, seen).iter().map(|entry| entry.zxid);
                let moments = [self.earliest].into_iter().chain(later);
                let matching = moments.filter(|zxid| self.shows_moment(&nodes, *zxid, history));
                matching.map(|after| Position { after, read: Vec::new() }).collect()
            }
            SubtreeItem::Changed(change) => {
                self.earliest = change.zxid;
                positions.iter().filter_map(|position| self.advance(position, change, history)).collect()
            }
            SubtreeItem::Gap => return Ok(()),
            _ => Vec::new(),
        };
        if self.positions.is_empty() {
            let due = positions
                .last()
                .and_then(|last| self.changes(last.after, seen, history).nth(last.read.len()));
            return Err(format!(
                "the subtree {} yields {item:?} at {seen}; the change that is due is {due:?}",
                self.root
            ));
        }
        Ok(())
    }

    /// Checks the next view of a mirror: it shows one moment up to `seen`, which is neither before the last view nor before `earliest`.
    ///
    /// # Errors
    ///
    /// Returns a description of the violation.
    pub(super) fn check_view(
        &mut self,
        view: &BTreeMap<ZnodePath, NodeData>,
        (earliest, seen): (Zxid, Zxid),
        history: &ReferenceHistory,
    ) -> Result<(), String> {
        let earliest = self.earliest.max(earliest);
        let nodes = view.iter().map(|(path, node)| (path.clone(), (node.bytes(), node.stat.mzxid))).collect();
        // The fields about the children and the ACL may be out of date.
        let own = |stat: Stat| (stat.czxid, stat.ctime, stat.mtime, stat.version, stat.ephemeral_owner);
        let has_stats = |zxid| {
            view.iter().all(|(path, node)| {
                history.lookup(path.as_str(), zxid).map(|(stat, _)| own(stat)) == Some(own(node.stat))
            })
        };
        let later = history.between(earliest, seen).iter().map(|entry| entry.zxid);
        let mut moments = [earliest].into_iter().chain(later);
        self.earliest = moments
            .find(|zxid| self.shows_moment(&nodes, *zxid, history) && has_stats(*zxid))
            .ok_or_else(|| {
                format!(
                    "the mirror of {} shows {view:?}, which the tree never had from {earliest} to {seen}",
                    self.root
                )
            })?;
        Ok(())
    }

    /// Returns whether the stream still owes its nodes, or a change up to `end`.
    pub(super) fn is_behind(&self, end: Zxid, history: &ReferenceHistory) -> bool {
        self.positions.iter().all(|at| self.changes(at.after, end, history).nth(at.read.len()).is_some())
    }

    /// Returns whether all `nodes` are as at `zxid`, and include each node that the client can find from the root.
    fn shows_moment(
        &self,
        nodes: &BTreeMap<ZnodePath, (Bytes, Zxid)>,
        zxid: Zxid,
        history: &ReferenceHistory,
    ) -> bool {
        if nodes.iter().any(|(path, node)| history.data(path.as_str(), zxid).as_ref() != Some(node)) {
            return false;
        }
        let mut unvisited = vec![self.root.clone()];
        while let Some(path) = unvisited.pop() {
            let listed = history.read(&self.caller, zxid, &Read::Children { path: (&path).into() });
            match (listed, nodes.contains_key(&path)) {
                (Some(Ok(ReadResult::Children { names, .. })), true) => {
                    unvisited.extend(names.iter().filter_map(|name| path.join(name).ok()));
                }
                (Some(Err(_)), false) => {}
                _ => return false,
            }
        }
        true
    }

    /// Returns the position after `shown`, if that change is due at `position`. Within a transaction, only the changes of
    /// one node have an order: a subtree is deleted in any order.
    fn advance(
        &self,
        position: &Position,
        shown: &NodeChange,
        history: &ReferenceHistory,
    ) -> Option<Position> {
        let changes: Vec<_> = self.changes(position.after, shown.zxid, history).collect();
        changes.first().filter(|first| first.zxid == shown.zxid)?;
        let mut unread = changes.iter().enumerate().filter(|(index, _)| !position.read.contains(index));
        let (index, due) = unread.find(|(_, change)| change.path == shown.path)?;
        let is_right = match &shown.data {
            _ if matches!(due.kind, ChangeKind::Deleted { .. }) => shown.data.is_none(),
            // The history keeps only the last data that a transaction writes to a node.
            data if changes_again(due, history) => data.is_some(),
            data => *data == history.data(due.path.as_str(), due.zxid).map(|(data, _)| data),
        };
        let read = [position.read.as_slice(), &[index]].concat();
        let is_last = read.len() == changes.len();
        let next = match is_last {
            true => Position { after: due.zxid, read: Vec::new() },
            false => Position { after: position.after, read },
        };
        (is_right && shown.ends_transaction == is_last).then_some(next)
    }

    /// Returns the changes of the subtree that the client may read, after `after` and up to `upto`.
    fn changes<'a>(
        &'a self,
        after: Zxid,
        upto: Zxid,
        history: &'a ReferenceHistory,
    ) -> impl Iterator<Item = &'a Change> {
        history.between(after, upto).iter().flat_map(|entry| &entry.changes).filter(|change| {
            let below = change.path.as_str().strip_prefix(self.root.as_str());
            below.is_some_and(|below| below.is_empty() || below.starts_with('/'))
                && change.acl.permits(Permissions::READ, &self.caller.identities)
        })
    }
}

/// Returns whether the transaction of `change` changes the same node again afterwards.
fn changes_again(change: &Change, history: &ReferenceHistory) -> bool {
    let all = history.between(just_before(change.zxid), change.zxid).iter().flat_map(|entry| &entry.changes);
    all.filter(|other| other.path == change.path).last().is_some_and(|last| !std::ptr::eq(last, change))
}

#[cfg(test)]
mod tests {
    use quorate::recipes::Mirror;

    use super::*;
    use crate::{World, check};

    #[test]
    fn subtree_with_wrong_nodes_or_a_missing_or_repeated_change_is_found() {
        check(0..1, async |world: World| {
            let client = world.client();
            client.put("/a", "").await.unwrap();
            let before_child = client.last_seen();
            client.put("/a/b", "0").await.unwrap();
            let mut subtree = client.subtree("/a");
            let nodes = subtree.next().await.unwrap().unwrap();
            let mut changes = Vec::new();
            for data in ["1", "2"] {
                client.put("/a/b", data).await.unwrap();
                changes.push(subtree.next().await.unwrap().unwrap());
            }
            let oracle = &world.inner().oracle;
            let end = client.last_seen();
            // Returns whether the stream is behind after these items, or `None` if one of them is wrong.
            let verdict = |earliest, items: &[&SubtreeItem]| {
                let mut check = SubtreeItems::new("/a".parse().unwrap(), Vec::new(), earliest);
                items.iter().try_for_each(|item| oracle.subtree_item(&mut check, item, end)).ok()?;
                Some(oracle.is_subtree_behind(&check, end))
            };
            let first = &changes[0];
            let second = &changes[1];
            assert_eq!(verdict(before_child, &[&nodes, first, second]), Some(false));
            assert_eq!(verdict(before_child, &[&nodes, first]), Some(true));
            assert_eq!(verdict(before_child, &[&nodes, &SubtreeItem::Gap, &nodes]), Some(true));
            let SubtreeItem::Nodes(mut without_child) = nodes.clone() else { panic!("{nodes:?}") };
            without_child.pop_last();
            let SubtreeItem::Changed(mut other_data) = first.clone() else { panic!("{first:?}") };
            other_data.data = Some(Bytes::new());
            let SubtreeItem::Changed(mut unmarked) = first.clone() else { panic!("{first:?}") };
            unmarked.ends_transaction = false;
            assert_eq!(verdict(before_child, &[&nodes, &SubtreeItem::Changed(unmarked)]), None);
            assert_eq!(verdict(end, &[&nodes]), None);
            assert_eq!(verdict(end, &[&SubtreeItem::Nodes(without_child)]), None);
            assert_eq!(verdict(before_child, &[&nodes, second]), None);
            assert_eq!(verdict(before_child, &[&nodes, first, first]), None);
            assert_eq!(verdict(before_child, &[&nodes, &SubtreeItem::Changed(other_data)]), None);
        });
    }

    #[test]
    fn view_with_half_of_a_transaction_or_of_an_earlier_moment_is_found() {
        check(0..1, async |world: World| {
            let client = world.client();
            let (mirror, _) = Mirror::of_tree(&client, "/a").await.unwrap();
            let mut views = Vec::new();
            for data in ["1", "2"] {
                client.multi().put("/a", data).put("/a/b", data).await.unwrap();
                mirror.wait_for(client.last_seen()).await.unwrap();
                views.push(mirror.nodes());
            }
            let oracle = &world.inner().oracle;
            let end = client.last_seen();
            let passes = |earliest, views: &[&BTreeMap<_, _>]| {
                let mut check = SubtreeItems::new("/a".parse().unwrap(), Vec::new(), Zxid::ZERO);
                views.iter().all(|view| oracle.mirror_view(&mut check, view, (earliest, end)).is_ok())
            };
            let first = &*views[0];
            let second = &*views[1];
            let mut half = first.clone();
            half.extend(second.clone().pop_last());
            assert!(passes(Zxid::ZERO, &[first, second]));
            assert!(!passes(Zxid::ZERO, &[&half]));
            assert!(!passes(Zxid::ZERO, &[second, first]));
            assert!(!passes(end, &[first]));
        });
    }
}
