//! Decides which replies of a backlog a server may discard when it stops serving.
//!
//! The backlog can take longer to send than the client's lease lasts, and the client retries its unanswered requests anyway. A
//! retried read is executed again, and would see the writes that the client sent after it. A client holds such writes back, but
//! one of 0.2.0 does not hold back the commands of machines. So the reply to such a read must be sent, and so must the replies before
//! it, because responses arrive in order.

use std::collections::BTreeSet;

use crate::client::parts::Part;
use crate::peer::{ReadLevel, Request};
use crate::types::RequestPath;

/// A deeper subtree is treated as the whole subtree of its ancestor at this depth, which bounds the work for one path.
const MAX_DEPTH: usize = 16;

/// The parts of the tree that a request reads or changes.
#[derive(Debug)]
pub(super) struct Footprint {
    access: Access,
    parts: Vec<Part>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Access {
    Read,
    /// A read whose reply may arrive before those of earlier requests.
    LocalRead,
    Write,
}

/// Returns the tags of the replies that must be sent. `requests` are the unanswered requests with their tags, the newest first.
pub(super) fn indispensable<'a>(requests: impl Iterator<Item = (u64, &'a Footprint)>) -> BTreeSet<u64> {
    let mut changed = Changed::default();
    let mut tags = BTreeSet::new();
    let mut keeps_the_rest = false;
    for (tag, Footprint { access, parts }) in requests {
        if keeps_the_rest {
            tags.insert(tag);
        } else if *access == Access::Write {
            for part in parts.iter() {
                changed.add(part);
            }
        } else if parts.iter().any(|part| changed.overlaps(part)) {
            tags.insert(tag);
            keeps_the_rest = *access == Access::Read;
        }
    }
    tags
}

impl Footprint {
    pub(super) fn of(request: &Request) -> Self {
        let access = match request {
            Request::Read { level: ReadLevel::Local, .. } => Access::LocalRead,
            Request::Read { .. } | Request::Query(..) | Request::Watch(_) => Access::Read,
            _ => Access::Write,
        };
        let mut parts = Vec::new();
        Part::each_read(request, &mut |part| parts.push(part));
        Part::each_changed(request, &mut |part| parts.push(part));
        Self { access, parts }
    }
}

/// What a number of writes change together.
#[derive(Default)]
struct Changed<'a> {
    nodes: BTreeSet<&'a str>,
    /// The subtrees in which every node changes.
    whole_subtrees: BTreeSet<&'a str>,
    /// The subtrees in which any node changes.
    touched_subtrees: BTreeSet<&'a str>,
}

impl<'a> Changed<'a> {
    fn add(&mut self, part: &'a Part) {
        let (Part::Node(path) | Part::Child(path) | Part::Subtree(path)) = part;
        self.nodes.insert(path.as_str());
        self.touched_subtrees.extend(subtrees_with(path));
        match part {
            Part::Node(_) => {}
            Part::Child(_) => self.nodes.extend(path.parent_str()),
            Part::Subtree(_) => self.whole_subtrees.extend(subtrees_with(path).last()),
        }
    }

    fn overlaps(&self, part: &Part) -> bool {
        let (Part::Node(path) | Part::Child(path) | Part::Subtree(path)) = part;
        let is_touched = match part {
            Part::Node(_) | Part::Child(_) => self.nodes.contains(path.as_str()),
            Part::Subtree(_) => {
                subtrees_with(path).last().is_some_and(|top| self.touched_subtrees.contains(top))
            }
        };
        is_touched || subtrees_with(path).any(|top| self.whole_subtrees.contains(top))
    }
}

/// Returns the tops of the subtrees that contain `path`, from the root down. The root is the empty string.
fn subtrees_with(path: &RequestPath) -> impl Iterator<Item = &str> {
    let path = path.as_str().trim_end_matches('/');
    let ancestors = path.match_indices('/').filter_map(|(slash, _)| path.get(..slash));
    ancestors.chain([path]).take(MAX_DEPTH + 1)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::client::parts::tests::request;

    pub(in crate::remote) fn footprint(text: &str) -> Footprint {
        Footprint::of(&request(text))
    }

    /// Returns the positions of the requests whose replies must be sent.
    fn kept(requests: &str) -> Vec<u64> {
        let footprints = Vec::from_iter(requests.split(", ").map(footprint));
        let tagged = footprints.iter().enumerate().map(|(tag, footprint)| (tag as u64, footprint));
        Vec::from_iter(indispensable(tagged.rev()))
    }

    #[test]
    fn reply_is_kept_if_a_later_write_could_change_it() {
        let deep = "/a".repeat(2 * MAX_DEPTH);
        for requests in [
            "get /a, set /a",
            "get /a, set /b, delete /a",
            "list /a, delete /a/b",
            "list /, prune /a",
            "get /a/b/c, prune /a",
            "count /a, delete /a/b/c",
            "count /, delete /a/b",
            "count /a/b, prune /a",
            "ephemerals /a, delete /ab/c",
            "query /machine, set /machine",
            "get /a, close",
            &format!("get {deep}/b, prune {deep}"),
            &format!("count {deep}, delete {deep}/b/c"),
        ] {
            assert_eq!(kept(requests), [0], "{requests}");
        }
    }

    #[test]
    fn reply_is_dispensable_if_later_writes_change_only_other_nodes() {
        for requests in [
            "set /a, get /a",
            "set /a, delete /a",
            "get /a, check /a",
            "get /a, delete /b",
            "get /a/b, set /a",
            "list /a, set /a/b",
            "list /a, delete /a/b/c",
            "get /ab, prune /a",
            "count /a, delete /ab/c",
        ] {
            assert!(kept(requests).is_empty(), "{requests}");
        }
    }

    #[test]
    fn replies_before_a_kept_one_are_kept_too_unless_it_may_bypass_them() {
        assert_eq!(kept("get /x, set /y, get /a, get /x, delete /a"), [0, 1, 2]);
        assert_eq!(kept("get /x, set /y, local /a, get /x, delete /a"), [2]);
    }
}
