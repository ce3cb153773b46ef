use crate::types::{Stat, ZnodePath};

/// The result of a create.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Created {
    /// The path of the new node. For a sequential node it includes the sequence number.
    pub path: ZnodePath,
    /// The stat of the new node.
    pub stat: Stat,
}
