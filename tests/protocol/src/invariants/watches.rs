//! The guarantee of watches: while its connection is open, a watch reports each change of its node, in order and before any
//! response that shows the change.

use std::collections::BTreeMap;

use quorate::peer::{Reply, Request, WatchRequest};
use quorate::types::{Read, WatchEvent, Zxid};

use super::tree::Tree;
use super::{Verdict, ensure};

/// The watches of one connection, by their paths. A one-shot and a persistent watch on the same path cause only one event.
#[derive(Default)]
pub struct Watches(BTreeMap<String, Watch>);

#[derive(Clone, Copy)]
struct Watch {
    /// The zxid of its registration or its last event.
    seen: Zxid,
    is_persistent: bool,
}

impl Watches {
    /// Records a response, and the watch that its request has registered, if any.
    pub fn record_response(&mut self, request: &Request, reply: &Reply, tree: &Tree) -> Verdict {
        self.check_complete(reply.zxid, tree)?;
        let (path, is_persistent) = match request {
            Request::Read { read: Read::Get { path }, watch: true, .. } => (path, false),
            Request::Watch(WatchRequest::Add { path, .. }) => (path, true),
            _ => return Ok(()),
        };
        if reply.result.is_ok() {
            let watch =
                self.0.entry(path.as_str().into()).or_insert(Watch { seen: reply.zxid, is_persistent });
            watch.is_persistent |= is_persistent;
        }
        Ok(())
    }

    pub fn record_event(&mut self, event: &WatchEvent, tree: &Tree) -> Verdict {
        let path = event.path.as_str();
        let watch = self.0.remove(path);
        let expected = watch.and_then(|watch| tree.next_change(path, watch.seen));
        ensure!(expected == Some((event.zxid, event.kind)), WatchEvents, "{event:?} replaces {expected:?}");
        if watch.is_some_and(|watch| watch.is_persistent) {
            self.0.insert(path.into(), Watch { seen: event.zxid, is_persistent: true });
        }
        // Other events of the same transaction may still follow.
        self.check_complete(Zxid::from_u64(event.zxid.as_u64() - 1), tree)
    }

    /// Checks that the watches have reported all changes up to `zxid`.
    pub fn check_complete(&self, zxid: Zxid, tree: &Tree) -> Verdict {
        for (path, watch) in &self.0 {
            let missed = tree.next_change(path, watch.seen).filter(|(changed, _)| *changed <= zxid);
            ensure!(missed.is_none(), WatchEvents, "at {zxid}, the watch on {path} has missed {missed:?}");
        }
        Ok(())
    }
}
