//! Where a client finds the lines of contenders, and what it remembers of them between its calls.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::Client;

use crate::types::hash::xxh3;
use crate::types::{PathError, Time, ZnodePath};

/// The parent of all lines. Below or beside the contended node, a line would need further permissions, make deletes fail, and
/// appear in the user's listings and watches.
pub(crate) const LINES: &str = "/zookeeper/turns";

/// The path by which a client with a chroot reaches [`LINES`]. Its connections translate the path, so no such node exists.
pub(crate) const LINES_IN_CHROOT: &str = "/.quorate-turns";

/// How many lines a client remembers. A cancelled call leaves its line in the memory.
const MAX_REMEMBERED: usize = 1_024;

#[derive(Default)]
pub(super) struct Lines {
    /// For each line, its first contender, and since when this client has waited for that one.
    waits: Mutex<BTreeMap<ZnodePath, (ZnodePath, Time)>>,
}

impl Client {
    /// Returns the line of the node at `contended`. Its name is a hash, because everyone may read it.
    pub(crate) fn line_of(&self, contended: &ZnodePath) -> Result<ZnodePath, PathError> {
        let (parent, whole_path) = match self.chroot() {
            None => (LINES, contended.to_string()),
            Some(root) if contended.is_root() => (LINES_IN_CHROOT, root.to_string()),
            Some(root) => (LINES_IN_CHROOT, format!("{root}{contended}")),
        };
        ZnodePath::parse(format!("{parent}/{:016x}", xxh3(whole_path.as_bytes())))
    }

    /// Records that a call waits in `line` while `first` has the turn. Returns when the earliest such call began to wait.
    pub(crate) fn note_wait(&self, line: &ZnodePath, first: &ZnodePath) -> Time {
        let now = self.clock().now().time;
        let mut waits = self.handle.lines.waits.lock();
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

    pub(crate) fn forget_wait(&self, line: &ZnodePath) {
        self.handle.lines.waits.lock().remove(line);
    }
}
