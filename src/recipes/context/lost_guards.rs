//! The guards of a client that were reported as lost, but not dropped.
//!
//! Such a guard keeps its node while the session lives, so that a late fenced write still succeeds and no other task of the client
//! shares the lock. But a task that acquires again before it drops the guard waits for itself, and all other contenders wait too.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use super::Context;
use crate::client::Client;
use crate::types::ZnodePath;

/// The nodes of the guards, until they are logged.
#[derive(Default)]
pub(super) struct LostGuards(Mutex<BTreeSet<ZnodePath>>);

/// Marks a guard as lost until this is dropped.
#[derive(Debug)]
pub(in crate::recipes) struct LostMark {
    client: Client,
    node: ZnodePath,
}

impl Client {
    pub(in crate::recipes) fn mark_lost(&self, node: &ZnodePath) -> LostMark {
        Context::of(self).lost_guards.0.lock().insert(node.clone());
        LostMark { client: self.clone(), node: node.clone() }
    }

    pub(in crate::recipes) fn has_lost_guard_below(&self, parent: &ZnodePath) -> bool {
        Context::of(self).lost_guards.0.lock().iter().any(|node| node.parent().as_ref() == Some(parent))
    }

    /// Logs an error for each lost guard among the `children` of `parent`, but only once. Call this when a request must wait there.
    pub(in crate::recipes) fn report_lost_guards(&self, parent: &ZnodePath, children: &[Box<str>]) {
        let is_in_the_way = |node: &&ZnodePath| {
            node.parent().as_ref() == Some(parent) && children.iter().any(|name| **name == *node.name())
        };
        let lost = &Context::of(self).lost_guards.0;
        let in_the_way: Vec<_> = lost.lock().iter().filter(is_in_the_way).cloned().collect();
        for node in in_the_way {
            lost.lock().remove(&node);
            tracing::error!(
                node = node.as_str(),
                "a request is waiting behind a lost guard that the same client still holds, which also blocks every other contender. A \
                 lost guard keeps its znode for as long as the session is alive, so drop the guard before you acquire again"
            );
        }
    }
}

impl Drop for LostMark {
    fn drop(&mut self) {
        Context::of(&self.client).lost_guards.0.lock().remove(&self.node);
    }
}
