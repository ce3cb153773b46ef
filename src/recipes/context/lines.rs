//! Where a client finds the lines of contenders, and what it remembers of them between its calls.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::Context;
use crate::client::Client;
use crate::types::hash::xxh3;
use crate::types::{LINES, LINES_IN_CHROOT, PathError, Time, ZnodePath};

/// How many lines a client remembers. A cancelled call leaves its line in the memory.
const MAX_REMEMBERED: usize = 1_024;

#[derive(Default)]
pub(super) struct Lines {
    /// For each line, its first contender, and since when this client has waited for that one.
    waits: Mutex<BTreeMap<ZnodePath, (ZnodePath, Time)>>,
}

impl Client {
    /// Returns the line of the node at `contended`. Its name is a hash, because everyone may read it.
    pub(in crate::recipes) fn line_of(&self, contended: &ZnodePath) -> Result<ZnodePath, PathError> {
        let (parent, whole_path) = match self.chroot() {
            None => (LINES, contended.to_string()),
            Some(root) if contended.is_root() => (LINES_IN_CHROOT, root.to_string()),
            Some(root) => (LINES_IN_CHROOT, format!("{root}{contended}")),
        };
        ZnodePath::parse(format!("{parent}/{:016x}", xxh3(whole_path.as_bytes())))
    }

    /// Records that a call waits in `line` while `first` has the turn. Returns when the earliest such call began to wait.
    pub(in crate::recipes) fn note_wait(&self, line: &ZnodePath, first: &ZnodePath) -> Time {
        let now = self.clock().now().time;
        let mut waits = Context::of(self).lines.waits.lock();
        if let Some((known, since)) = waits.get(line)
            && known == first
        {
            return *since;
        }
        if waits.len() >= MAX_REMEMBERED {
            waits.clear();
        }
        waits.insert(line.clone(), (first.clone(), now));
        now
    }

    pub(in crate::recipes) fn forget_wait(&self, line: &ZnodePath) {
        Context::of(self).lines.waits.lock().remove(line);
    }
}
