use crate::types::{Stat, WriteResult, ZnodePath};

/// The result of a create.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Created {
    /// The path of the new node. For a sequential node it includes the sequence number.
    pub path: ZnodePath,
    /// The stat of the new node.
    pub stat: Stat,
}

impl Created {
    /// Returns the node that a write has created. For a multi, returns the last created node.
    pub(super) fn last_of(written: &WriteResult) -> Option<Self> {
        match written {
            WriteResult::Created { path, stat } => Some(Self { path: path.clone(), stat: *stat }),
            WriteResult::Multi(results) => results.iter().rev().find_map(Self::last_of),
            _ => None,
        }
    }
}
