//! Finds out which history the parts of a state belong to.

use crate::node::StatePart;
use crate::peer::lineage_of_snapshot;
use crate::types::{Lineage, LogEntry};

/// How many bytes of a snapshot certainly contain its header.
const HEAD_LEN: usize = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct LineageReader {
    /// The first bytes of the snapshot.
    head: Vec<u8>,
    lineage: Lineage,
}

impl LineageReader {
    pub(super) fn add(&mut self, part: &StatePart) {
        match part {
            StatePart::Snapshot(chunk) => {
                self.head.extend(chunk.bytes.iter().take(HEAD_LEN - self.head.len()));
                if chunk.last {
                    self.lineage = lineage_of_snapshot(&self.head).unwrap_or_default();
                }
            }
            StatePart::Entries(entries) => {
                for id in entries.iter().map(LogEntry::id) {
                    self.lineage.push(id);
                }
            }
        }
    }

    /// Returns the history of the parts so far.
    pub(super) const fn lineage(&self) -> &Lineage {
        &self.lineage
    }
}
