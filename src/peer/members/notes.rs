//! The znode `/zookeeper/config/notes`: what the leaders remember about servers between two membership changes.
//!
//! It is a node of its own, so that clients that watch `/zookeeper/config` are notified only of new members.

use std::fmt;

use crate::types::ServerId;

/// The content of the node. The node exists only while there is something to note.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(in super::super) struct Notes {
    /// The [guests](super::outsiders), in the order of their admission.
    pub(in super::super) guests: Vec<ServerId>,
}

impl Notes {
    /// Parses the content of the node. Unknown lines are ignored.
    pub(super) fn parse(text: &str) -> Self {
        let mut notes = Self::default();
        for line in text.lines() {
            let words: Vec<_> = line.split(' ').collect();
            if let ["guest", server] = words[..] {
                notes.guests.extend(server.parse().ok().map(ServerId::new));
            }
        }
        notes
    }
}

impl fmt::Display for Notes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.guests.iter().try_for_each(|server| writeln!(f, "guest {server}"))
    }
}
