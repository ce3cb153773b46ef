use std::collections::BTreeSet;

use quorate::Zxid;
use quorate::types::RequestPath;
use quorate_zookeeper::record::{RequestBody, SetWatches, SetWatches2};

use super::code::KeeperCode;
use super::event::WatchKind;

/// The maximum total length of the paths in one `SetWatches` request, in bytes. The length is capped because servers refuse
/// oversized frames.
const MAX_RENEWAL_LEN: usize = 128 << 10;

/// The kind of watches to remove from a path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WatchTarget {
    Children,
    Data,
    Any,
    Persistent,
    Recursive,
}

impl WatchTarget {
    /// Returns the watcher type code of the wire protocol.
    pub(crate) const fn number(self) -> i32 {
        match self {
            Self::Children => 1,
            Self::Data => 2,
            Self::Any => 3,
            Self::Persistent => 4,
            Self::Recursive => 5,
        }
    }
}

/// The watches that this client has registered. Their paths include the chroot. A server drops the watches when the
/// connection ends, so the client registers them again after it reconnects.
#[derive(Default, Debug)]
pub(super) struct Watches {
    data: BTreeSet<RequestPath>,
    exist: BTreeSet<RequestPath>,
    child: BTreeSet<RequestPath>,
    persistent: BTreeSet<RequestPath>,
    recursive: BTreeSet<RequestPath>,
}

impl Watches {
    /// Records the watch that `call` has registered, if any. This depends on the `result` of the call.
    pub(super) fn record_answer(&mut self, call: &RequestBody, result: Result<(), KeeperCode>) {
        let table = match (call, result) {
            (RequestBody::GetData(request) | RequestBody::Exists(request), Ok(())) if request.watch => {
                &mut self.data
            }
            (RequestBody::Exists(request), Err(KeeperCode::NO_NODE)) if request.watch => &mut self.exist,
            (RequestBody::GetChildren(request) | RequestBody::GetChildren2(request), Ok(()))
                if request.watch =>
            {
                &mut self.child
            }
            (RequestBody::AddWatch(request), Ok(())) if request.mode == 0 => &mut self.persistent,
            (RequestBody::AddWatch(_), Ok(())) => &mut self.recursive,
            _ => return,
        };
        let path = match call {
            RequestBody::GetData(request)
            | RequestBody::Exists(request)
            | RequestBody::GetChildren(request)
            | RequestBody::GetChildren2(request) => &request.path,
            RequestBody::AddWatch(request) => &request.path,
            _ => return,
        };
        table.insert(path.clone());
    }

    /// Removes the one-shot watches that this event fires. Returns whether the event matches any watch of this client.
    pub(super) fn handle_event(&mut self, kind: WatchKind, path: &str) -> bool {
        let (data, exist, child) = match kind {
            WatchKind::NodeCreated | WatchKind::NodeDataChanged => (true, true, false),
            WatchKind::NodeDeleted => (true, true, true),
            WatchKind::NodeChildrenChanged => (false, false, true),
            WatchKind::DataWatchRemoved
            | WatchKind::ChildWatchRemoved
            | WatchKind::PersistentWatchRemoved => {
                return true;
            }
        };
        // Remove only the watches that an event of this kind fires.
        let data = data && self.data.remove(path);
        let exist = exist && self.exist.remove(path);
        let child = child && self.child.remove(path);
        data || exist
            || child
            || self.persistent.contains(path)
            || (kind != WatchKind::NodeChildrenChanged && self.has_recursive_above(path))
    }

    /// Returns whether a watch of the kind `target` is registered at exactly this path.
    pub(super) fn has(&self, path: &str, target: WatchTarget) -> bool {
        match target {
            WatchTarget::Children => self.child.contains(path),
            WatchTarget::Data => self.data.contains(path) || self.exist.contains(path),
            WatchTarget::Persistent => self.persistent.contains(path),
            WatchTarget::Recursive => self.recursive.contains(path),
            WatchTarget::Any => {
                [WatchTarget::Children, WatchTarget::Data, WatchTarget::Persistent, WatchTarget::Recursive]
                    .into_iter()
                    .any(|target| self.has(path, target))
            }
        }
    }

    /// Removes the watches of the kind `target` from `path`, and returns the kinds of the events to send to the
    /// listener.
    pub(super) fn remove(&mut self, path: &str, target: WatchTarget) -> Vec<WatchKind> {
        let matches_target = |kind| target == WatchTarget::Any || target == kind;
        let mut removed = Vec::new();
        if matches_target(WatchTarget::Children) && self.child.remove(path) {
            removed.push(WatchKind::ChildWatchRemoved);
        }
        // Remove from both tables, without short-circuiting. The path can be in both if the node was created or deleted
        // between two registrations.
        if matches_target(WatchTarget::Data) && (self.data.remove(path) | self.exist.remove(path)) {
            removed.push(WatchKind::DataWatchRemoved);
        }
        let persistent = matches_target(WatchTarget::Persistent) && self.persistent.remove(path);
        let recursive = matches_target(WatchTarget::Recursive) && self.recursive.remove(path);
        if persistent || recursive {
            removed.push(WatchKind::PersistentWatchRemoved);
        }
        removed
    }

    /// Returns the requests that register all watches again on a new connection. `since` is the last zxid that the client has seen.
    pub(super) fn renewal_requests(&self, since: Zxid) -> Vec<RequestBody> {
        let mut calls = Vec::new();
        let mut call = new_request(since);
        let mut len = 0;
        for (table, paths) in
            [&self.data, &self.exist, &self.child, &self.persistent, &self.recursive].into_iter().enumerate()
        {
            for path in paths {
                if len + path.as_str().len() > MAX_RENEWAL_LEN && len > 0 {
                    calls.push(simplest_request(std::mem::replace(&mut call, new_request(since))));
                    len = 0;
                }
                len += path.as_str().len() + 4;
                match table {
                    0 => &mut call.data,
                    1 => &mut call.exist,
                    2 => &mut call.child,
                    3 => &mut call.persistent,
                    _ => &mut call.recursive,
                }
                .push(path.clone());
            }
        }
        if len > 0 {
            calls.push(simplest_request(call));
        }
        calls
    }

    /// Returns whether there is a recursive watch at the path or at an ancestor.
    fn has_recursive_above(&self, path: &str) -> bool {
        let mut path = path;
        loop {
            if self.recursive.contains(path) {
                return true;
            }
            path = match path.rsplit_once('/') {
                Some(("", name)) if !name.is_empty() => "/",
                Some((parent, _)) if !parent.is_empty() => parent,
                _ => return false,
            };
        }
    }
}

fn new_request(since: Zxid) -> SetWatches2 {
    SetWatches2 {
        since,
        data: Vec::new(),
        exist: Vec::new(),
        child: Vec::new(),
        persistent: Vec::new(),
        recursive: Vec::new(),
    }
}

/// Converts the request to the older `SetWatches` if it has no persistent watches, because older servers do not support
/// `SetWatches2`.
fn simplest_request(call: SetWatches2) -> RequestBody {
    if call.persistent.is_empty() && call.recursive.is_empty() {
        let SetWatches2 { since, data, exist, child, .. } = call;
        RequestBody::SetWatches(SetWatches { since, data, exist, child })
    } else {
        RequestBody::SetWatches2(call)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_zookeeper::record::{AddWatchRequest, ReadRequest};

    use super::*;

    fn read(path: &str) -> ReadRequest {
        ReadRequest { path: path.into(), watch: true }
    }

    fn add(path: &str, mode: i32) -> RequestBody {
        RequestBody::AddWatch(AddWatchRequest { path: path.into(), mode })
    }

    #[test]
    fn one_shot_watch_fires_once() {
        let mut watches = Watches::default();
        watches.record_answer(&RequestBody::GetData(read("/a")), Ok(()));
        assert!(!watches.handle_event(WatchKind::NodeChildrenChanged, "/a"));
        assert!(watches.handle_event(WatchKind::NodeDataChanged, "/a"));
        assert!(!watches.handle_event(WatchKind::NodeDataChanged, "/a"));
    }

    #[test]
    fn watch_on_a_missing_node_fires_on_creation() {
        let mut watches = Watches::default();
        watches.record_answer(&RequestBody::GetData(read("/a")), Err(KeeperCode::NO_NODE));
        assert!(!watches.has("/a", WatchTarget::Any), "getData registers no watch on a missing node");
        watches.record_answer(&RequestBody::Exists(read("/a")), Err(KeeperCode::NO_NODE));
        assert!(watches.handle_event(WatchKind::NodeCreated, "/a"));
    }

    #[test]
    fn deletion_removes_data_and_child_watches() {
        let mut watches = Watches::default();
        watches.record_answer(&RequestBody::Exists(read("/a")), Ok(()));
        watches.record_answer(&RequestBody::GetChildren2(read("/a")), Ok(()));
        assert!(watches.handle_event(WatchKind::NodeDeleted, "/a"));
        assert!(!watches.has("/a", WatchTarget::Any));
    }

    #[test]
    fn persistent_watches_stay_and_recursive_ones_include_descendants() {
        let mut watches = Watches::default();
        watches.record_answer(&add("/p", 0), Ok(()));
        watches.record_answer(&add("/r", 1), Ok(()));
        for _ in 0..2 {
            assert!(watches.handle_event(WatchKind::NodeChildrenChanged, "/p"));
            assert!(watches.handle_event(WatchKind::NodeCreated, "/r/a/b"));
        }
        assert!(!watches.handle_event(WatchKind::NodeCreated, "/p/a"));
        assert!(!watches.handle_event(WatchKind::NodeChildrenChanged, "/r"));
        assert!(!watches.handle_event(WatchKind::NodeCreated, "/rest"));
        watches.record_answer(&add("/", 1), Ok(()));
        assert!(watches.handle_event(WatchKind::NodeCreated, "/rest"));
        assert!(watches.handle_event(WatchKind::NodeDataChanged, "/"));
    }

    #[test]
    fn removal_returns_the_kinds_of_removed_watches() {
        let mut watches = Watches::default();
        watches.record_answer(&RequestBody::GetData(read("/a")), Ok(()));
        watches.record_answer(&RequestBody::GetChildren(read("/a")), Ok(()));
        watches.record_answer(&add("/a", 0), Ok(()));
        watches.record_answer(&add("/a", 1), Ok(()));
        assert_eq!(watches.remove("/a", WatchTarget::Children), [WatchKind::ChildWatchRemoved]);
        assert_eq!(
            watches.remove("/a", WatchTarget::Any),
            [WatchKind::DataWatchRemoved, WatchKind::PersistentWatchRemoved]
        );
        assert_eq!(watches.remove("/a", WatchTarget::Any), []);
    }

    #[test]
    fn renewal_requests_fit_into_a_frame() {
        let mut watches = Watches::default();
        assert_eq!(watches.renewal_requests(Zxid::from_u64(7)), []);
        watches.record_answer(&RequestBody::GetData(read("/a")), Ok(()));
        assert_matches!(&*watches.renewal_requests(Zxid::from_u64(7)), [RequestBody::SetWatches(request)] if request.since.as_u64() == 7);
        watches.record_answer(&add("/p", 1), Ok(()));
        assert_matches!(&*watches.renewal_requests(Zxid::from_u64(7)), [RequestBody::SetWatches2(request)] if request.recursive.len() == 1);

        for number in 0..1000 {
            watches.record_answer(
                &RequestBody::Exists(read(&format!("/{number:0300}"))),
                Err(KeeperCode::NO_NODE),
            );
        }
        let calls = watches.renewal_requests(Zxid::from_u64(7));
        assert_eq!(calls.len(), 3);
        let mut total = 0;
        for call in &calls {
            let mut bytes = bytes::BytesMut::new();
            call.encode(&mut bytes);
            assert!(bytes.len() < MAX_RENEWAL_LEN + 1024, "{}", bytes.len());
            total += match call {
                RequestBody::SetWatches(request) => request.data.len() + request.exist.len(),
                RequestBody::SetWatches2(request) => {
                    request.data.len() + request.exist.len() + request.recursive.len()
                }
                _ => 0,
            };
        }
        assert_eq!(total, 1002);
    }
}
