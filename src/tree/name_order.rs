use std::collections::BTreeMap;
use std::ops::Bound;

use super::ids::NodeId;

/// How many children one read adds at most.
const CHILDREN_PER_READ: usize = 4_000;

/// How many bytes of names one read adds at most, apart from its last name.
const NAMES_LEN_PER_READ: usize = 1 << 20;

/// The children of a node in the order of their names.
///
/// Only reads add children, each a limited number. So nodes that nobody reads in this order need no memory for it, and
/// sorting a million children never takes a whole step.
#[derive(Debug, Default)]
pub(super) struct NameOrder {
    children: BTreeMap<Box<str>, NodeId>,
    /// The ordinal of the last child that was added.
    last: Option<u64>,
}

impl NameOrder {
    /// Returns the ordinal after which children are missing, or `None` if all are.
    pub(super) const fn last(&self) -> Option<u64> {
        self.last
    }

    /// Adds the first of the `missing` children. Returns how many, and whether that was all of them.
    pub(super) fn extend<'a>(
        &mut self,
        missing: impl Iterator<Item = (u64, NodeId, &'a str)>,
    ) -> (usize, bool) {
        let mut count = 0;
        let mut len = 0;
        for (ordinal, id, name) in missing {
            if count == CHILDREN_PER_READ || len >= NAMES_LEN_PER_READ {
                return (count, false);
            }
            count += 1;
            len += name.len();
            self.children.insert(name.into(), id);
            self.last = Some(ordinal);
        }
        (count, true)
    }

    pub(super) fn remove(&mut self, name: &[u8]) {
        if let Ok(name) = str::from_utf8(name) {
            self.children.remove(name);
        }
    }

    /// Returns the children whose names are larger than `name`.
    pub(super) fn after(&self, name: &str) -> impl Iterator<Item = NodeId> {
        self.children.range::<str, _>((Bound::Excluded(name), Bound::Unbounded)).map(|(_, id)| *id)
    }
}
