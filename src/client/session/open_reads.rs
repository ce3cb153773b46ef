//! The reads that a connection has sent, and that have no answer yet.
//!
//! After a reconnect, a retried write returns its stored response, but a retried read is executed again. It would then see the writes
//! that were sent behind it: a `get` with a `delete` behind it would find no node. So such a write waits for the read's answer,
//! and a command of a machine for the answer to a query.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::super::callers::Caller;
use super::super::parts::Part;
use crate::peer::Request;
use crate::types::RequestPath;

#[derive(Debug, Default)]
pub(super) struct ReadsByCaller {
    indexed: BTreeMap<Caller, OpenReads>,
    /// What the latest reads cover, with their tags, in the order of sending. Most are answered before a write needs the index.
    recent: VecDeque<(u64, Caller, Part)>,
}

impl ReadsByCaller {
    pub(super) fn sent(&mut self, caller: Caller, tag: u64, request: &Request) {
        Part::each_read(request, &mut |part| self.recent.push_back((tag, caller, part)));
    }

    pub(super) fn answered(&mut self, caller: Option<Caller>, tag: u64, request: Option<&Request>) {
        if request.is_some_and(|request| request.as_write().is_some()) {
            return;
        }
        let unindexed = self.recent.iter().take_while(|(read, ..)| *read == tag).count();
        if unindexed > 0 {
            self.recent.drain(..unindexed);
            return;
        }
        self.update_index();
        let Some(Entry::Occupied(mut reads)) = caller.map(|caller| self.indexed.entry(caller)) else {
            return;
        };
        reads.get_mut().answered(tag, request);
        if reads.get().is_empty() {
            reads.remove();
        }
    }

    /// Adds the latest reads to those that the following methods return.
    pub(super) fn update_index(&mut self) {
        for (tag, caller, part) in self.recent.drain(..) {
            self.indexed.entry(caller).or_default().sent(tag, part);
        }
    }

    pub(super) fn of(&self, caller: Option<Caller>) -> Option<&OpenReads> {
        self.indexed.get(&caller?)
    }

    pub(super) fn of_task(&self, caller: Caller) -> impl Iterator<Item = &OpenReads> {
        self.indexed.range(caller.whole_task()).map(|(_, reads)| reads)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &OpenReads> {
        self.indexed.values()
    }
}

/// The reads of one caller. Tags grow in the order in which the calls were issued.
#[derive(Debug, Default)]
pub(super) struct OpenReads {
    /// Each node that is read, with the tag of the read.
    nodes: BTreeSet<(RequestPath, u64)>,
    /// The subtrees that each request reads, by its tag. There are few, except in a burst of watches.
    subtrees: BTreeMap<u64, Vec<RequestPath>>,
}

impl OpenReads {
    fn sent(&mut self, tag: u64, part: Part) {
        match part {
            Part::Node(path) | Part::Child(path) => drop(self.nodes.insert((path, tag))),
            Part::Subtree(path) => self.subtrees.entry(tag).or_default().push(path),
        }
    }

    /// The request of a persistent watch is not kept, and reads only a subtree.
    fn answered(&mut self, tag: u64, request: Option<&Request>) {
        self.subtrees.remove(&tag);
        let Some(request) = request else { return };
        Part::each_read(request, &mut |(Part::Node(path) | Part::Child(path) | Part::Subtree(path))| {
            self.nodes.remove(&(path, tag));
        });
    }

    fn is_empty(&self) -> bool {
        self.nodes.is_empty() && self.subtrees.is_empty()
    }

    pub(super) fn has_read_before(&self, tag: u64) -> bool {
        self.nodes.iter().any(|(_, read)| *read < tag) || self.subtrees.range(..tag).next().is_some()
    }

    /// Returns whether `request` could change the answer to a read that was issued before it.
    pub(super) fn is_changed_by(&self, tag: u64, request: &Request) -> bool {
        let mut is_changed = false;
        if !self.is_empty() {
            Part::each_changed(request, &mut |part| is_changed = is_changed || self.overlaps(tag, &part));
        }
        is_changed
    }

    fn overlaps(&self, tag: u64, changed: &Part) -> bool {
        let (Part::Node(path) | Part::Child(path) | Part::Subtree(path)) = changed;
        let mut tops = self.subtrees.range(..tag).flat_map(|(_, tops)| tops);
        let has_node = |path: RequestPath| self.nodes.range((path.clone(), 0)..(path, tag)).next().is_some();
        match changed {
            Part::Node(_) => has_node(path.clone()) || tops.any(|top| contains(top, path)),
            Part::Child(_) => {
                // The name of a sequential node ends in a number that is not known yet.
                let numbered = (format!("{path}0").into(), 0)..(format!("{path}:").into(), 0);
                has_node(path.clone())
                    || path.parent_str().is_some_and(|parent| has_node(parent.into()))
                    || self.nodes.range(numbered).any(|(_, read)| *read < tag)
                    || tops.any(|top| contains(top, path))
            }
            Part::Subtree(_) => {
                self.nodes.iter().any(|(node, read)| *read < tag && contains(path, node))
                    || tops.any(|top| contains(top, path) || contains(path, top))
            }
        }
    }
}

/// Returns whether `path` is in the subtree at `top`.
fn contains(top: &RequestPath, path: &RequestPath) -> bool {
    let below = path.as_str().strip_prefix(top.as_str().trim_end_matches('/'));
    below.is_some_and(|below| below.is_empty() || below.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::super::super::parts::tests::request;
    use super::*;

    fn waits(requests: &str) -> bool {
        let (read, write) = requests.split_once(", ").unwrap();
        let read = request(read);
        let write = request(write);
        let mut open = OpenReads::default();
        for tag in [1, 2] {
            Part::each_read(&read, &mut |part| open.sent(tag, part));
        }
        open.answered(1, Some(&read));
        assert!(!open.is_changed_by(0, &write), "{requests}");
        let waits = open.is_changed_by(3, &write);
        open.answered(2, Some(&read));
        assert!(open.is_empty(), "{requests}");
        waits
    }

    #[test]
    fn write_waits_for_a_read_that_it_could_change() {
        for requests in [
            "get /a, set /a",
            "local /a, delete /a",
            "list /a, delete /a/b",
            "list /, prune /a",
            "get /a/b/c, prune /a",
            "get /a/n-0000000007, sequential /a/n-",
            "count /a, set /a",
            "count /, delete /a/b",
            "count /a/b, prune /a",
            "ephemerals /a, delete /ab/c",
            "get /a, close",
            "query /machine, set /machine",
        ] {
            assert!(waits(requests), "{requests}");
        }
    }

    #[test]
    fn other_requests_do_not_wait() {
        for requests in [
            "get /a, get /a",
            "set /a, set /a",
            "get /a, check /a",
            "get /a/b, set /a",
            "list /a, set /a/b",
            "list /a, delete /a/b/c",
            "get /ab, prune /a",
            "count /a, delete /ab/c",
        ] {
            assert!(!waits(requests), "{requests}");
        }
    }
}
