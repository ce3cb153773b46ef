use std::mem;
use std::sync::OnceLock;

use super::ids::NodeId;
use super::listing::Listing;
use super::name_order::NameOrder;
use super::quota::Usage;

/// Lists with at most this many slots are not compacted.
const SMALL: usize = 16;

/// A node with at least this many children gets a [`Listing`] (a cache of their names), even if the names are short.
/// The listing is built at the first read, so children that are never listed need no memory for it.
const LISTING_MIN_CHILDREN: usize = 1_000;

/// A node with at least this many children, or at least `ALWAYS_LISTED_LEN` bytes of names, gets a listing even before
/// the first read. Building such a large listing during a read would take too long.
const ALWAYS_LISTED_CHILDREN: usize = 4_000;
const ALWAYS_LISTED_LEN: usize = 1 << 20;

/// Fewer children than this, with fewer bytes of names, are sorted again for each read in the order of names.
const SORTED_MIN_CHILDREN: usize = 256;
const SORTED_MIN_LEN: usize = 64 << 10;

/// The children of one node in the order of their creation, which is the same on all replicas.
///
/// Each child has an ordinal, which is larger than those of all children created before it. So a binary search finds a
/// child, and an ordinal can serve as the cursor for paging. A removed child leaves an empty slot. The list is
/// compacted when more than half of its slots are empty.
#[derive(Debug, Default)]
pub(super) struct Children {
    slots: Vec<NodeId>,
    /// The ordinals of the first `ordinals.len()` slots. The remaining slots have consecutive ordinals that end at
    /// `last`, so their ordinals are computed instead of stored.
    ordinals: Vec<u64>,
    /// The ordinal of the child that was added last.
    last: u64,
    /// All slots before this index are empty. This makes it cheap to remove children from the front, as a queue does.
    front: usize,
    len: usize,
    /// The parent's key in the digest: a hash of its path. The children's keys are computed from it.
    pub(super) parent_key: u64,
    /// The number and the data size of all nodes below the parent. For the root, the `/zookeeper` subtree is left out.
    pub(super) below: Usage,
    /// The length of all names together, in bytes.
    names_len: usize,
    /// A cache of the encoded names, used only if they are many or long.
    listing: OnceLock<Box<Listing>>,
    /// A cache of the order of the names, used only if they are many or long, and were read in that order.
    name_order: Option<Box<NameOrder>>,
}

impl Children {
    pub(super) fn new(parent_key: u64) -> Self {
        Self { parent_key, ..Self::default() }
    }

    /// Adds a child. If children are added out of ordinal order, call [`sort`](Self::sort) before any other method.
    pub(super) fn add(&mut self, ordinal: u64, id: NodeId, name: &[u8]) {
        self.push(ordinal, id);
        self.names_len += name.len();
        if let Some(listing) = self.listing.get_mut() {
            listing.push(ordinal, name);
        }
    }

    fn push(&mut self, ordinal: u64, id: NodeId) {
        if self.last.checked_add(1) != Some(ordinal) {
            for at in self.ordinals.len()..self.slots.len() {
                self.ordinals.push(self.ordinal_at(at));
            }
        }
        self.slots.push(id);
        self.last = ordinal;
        self.len += 1;
    }

    /// Sorts by ordinal. Returns `false` if two children have the same ordinal.
    pub(super) fn sort(&mut self) -> bool {
        if self.ordinals.is_empty() {
            return true;
        }
        let mut entries: Vec<_> = self.take_slots().iter().collect();
        // The stable sort is faster here, because most entries are in order.
        entries.sort();
        for (ordinal, id) in entries.iter() {
            self.push(*ordinal, *id);
        }
        entries.is_sorted_by(|a, b| a.0 < b.0)
    }

    /// Removes the child with this ordinal and name.
    pub(super) fn remove(&mut self, ordinal: u64, name: &[u8]) {
        let found = self.slots_up_to(ordinal).checked_sub(1).filter(|at| self.ordinal_at(*at) == ordinal);
        let Some(at) = found else { return };
        let Some(slot) = self.slots.get_mut(at).filter(|slot| **slot != NodeId::NONE) else { return };
        *slot = NodeId::NONE;
        self.len -= 1;
        self.names_len -= name.len();
        if let Some(listing) = self.listing.get_mut() {
            listing.remove(ordinal, name);
        }
        if let Some(order) = &mut self.name_order {
            order.remove(name);
        }
        if self.len < LISTING_MIN_CHILDREN / 2 && self.names_len < ALWAYS_LISTED_LEN / 2 {
            self.listing.take();
        }
        if at == self.front {
            self.front += self.slots.iter().skip(at).take_while(|id| **id == NodeId::NONE).count();
        }
        if self.slots.len() > SMALL && self.len < self.slots.len() / 2 {
            for (ordinal, id) in self.take_slots().iter() {
                self.push(ordinal, id);
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Returns the length of all names together, in bytes.
    pub(super) fn names_len(&self) -> usize {
        self.names_len
    }

    /// Returns whether the listing must be made now, instead of at the first read.
    pub(super) fn needs_listing(&self) -> bool {
        self.len >= ALWAYS_LISTED_CHILDREN || self.names_len >= ALWAYS_LISTED_LEN
    }

    /// Returns the cached names, or `None` if they are too few and short to cache. The first call fills the cache,
    /// using `name_of`.
    pub(super) fn listing<'a>(&self, mut name_of: impl FnMut(NodeId) -> &'a [u8]) -> Option<&Listing> {
        if self.len < LISTING_MIN_CHILDREN && !self.needs_listing() {
            return self.listing.get().map(Box::as_ref);
        }
        Some(self.listing.get_or_init(|| {
            let mut listing = Box::<Listing>::default();
            for (ordinal, id) in self.iter() {
                listing.push(ordinal, name_of(id));
            }
            listing
        }))
    }

    /// Removes and returns the cached order of the names. It may lack the latest children.
    pub(super) fn take_name_order(&mut self) -> Box<NameOrder> {
        self.name_order.take().unwrap_or_default()
    }

    /// Caches the order of the names, unless it is cheap to sort them again.
    pub(super) fn keep_name_order(&mut self, order: Box<NameOrder>) {
        if self.len >= SORTED_MIN_CHILDREN || self.names_len >= SORTED_MIN_LEN {
            self.name_order = Some(order);
        }
    }

    /// Returns the children with their ordinals, in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, NodeId)> + '_ {
        self.from(self.front)
    }

    /// Returns the children with larger ordinals than `after`.
    pub(super) fn after(&self, after: u64) -> impl Iterator<Item = (u64, NodeId)> + '_ {
        self.from(self.slots_up_to(after).max(self.front))
    }

    /// Moves all slots into a new list and returns it. The caller then pushes the children back into this list.
    fn take_slots(&mut self) -> Self {
        Self {
            slots: mem::replace(&mut self.slots, Vec::with_capacity(self.len)),
            ordinals: mem::take(&mut self.ordinals),
            last: self.last,
            front: mem::take(&mut self.front),
            len: mem::take(&mut self.len),
            ..Self::default()
        }
    }

    fn from(&self, first: usize) -> impl Iterator<Item = (u64, NodeId)> + '_ {
        let slots = (first..).zip(self.slots.get(first..).unwrap_or_default());
        slots.filter(|(_, id)| **id != NodeId::NONE).map(|(at, id)| (self.ordinal_at(at), *id))
    }

    fn ordinal_at(&self, at: usize) -> u64 {
        self.ordinals.get(at).copied().unwrap_or_else(|| self.last - (self.slots.len() - 1 - at) as u64)
    }

    /// Returns how many slots have this ordinal or a smaller one.
    fn slots_up_to(&self, ordinal: u64) -> usize {
        let consecutive = self.slots.len() - self.ordinals.len();
        match usize::try_from(self.last.saturating_sub(ordinal)) {
            Ok(later) if later < consecutive => self.slots.len() - later,
            _ => self.ordinals.partition_point(|listed| *listed <= ordinal),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn children_stay_in_order_after_removals() {
        let mut children = Children::default();
        for ordinal in 0..100 {
            children.push(ordinal, NodeId(ordinal as u32));
        }
        for ordinal in (0..100).filter(|ordinal| ordinal % 7 != 3) {
            children.remove(ordinal, b"");
        }
        children.remove(1, b"");
        let left: Vec<u64> = children.iter().map(|(ordinal, _)| ordinal).collect();
        assert_eq!(left, (0..100).filter(|ordinal| ordinal % 7 == 3).collect::<Vec<_>>());
        assert_eq!(children.len(), left.len());
        assert_eq!(children.after(10).map(|(ordinal, _)| ordinal).next(), Some(17));
        assert!(children.slots.len() < 50, "the list should have been compacted");
    }

    #[test]
    fn removed_front_children_are_skipped() {
        let mut children = Children::default();
        for ordinal in 0..1_000 {
            children.push(ordinal, NodeId(ordinal as u32));
        }
        for ordinal in 0..400 {
            children.remove(ordinal, b"");
        }
        assert_eq!(children.front, 400);
        assert_eq!(children.iter().next(), Some((400, NodeId(400))));
        assert_eq!(children.after(5).next(), Some((400, NodeId(400))));
    }

    proptest::proptest! {
        #[test]
        fn children_behave_like_a_sorted_map(
            steps in proptest::collection::vec((0..8_u64, 0..1_000_usize), 0..400),
        ) {
            let mut children = Children::default();
            let mut model = std::collections::BTreeMap::new();
            let mut last = 0;
            for (kind, pick) in steps {
                if kind < 4 {
                    last += kind.saturating_sub(1).max(1);
                    children.push(last, NodeId(last as u32));
                    model.insert(last, NodeId(last as u32));
                } else {
                    let ordinal = model.keys().nth(pick % (model.len() + 1)).map_or(last / 2, |key| *key);
                    children.remove(ordinal, b"");
                    model.remove(&ordinal);
                }
                let after = pick as u64 % (last + 2);
                assert!(children.after(after).eq(model.range(after + 1..).map(|(key, id)| (*key, *id))));
                assert_eq!(children.len(), model.len());
            }
        }
    }

    #[test]
    fn listing_is_made_by_the_first_read_and_then_kept_up_to_date() {
        let names: Vec<_> = (0..1_002).map(|number| format!("n{number}")).collect();
        let mut children = Children::default();
        for (at, name) in names[..1_001].iter().enumerate() {
            children.add(at as u64, NodeId(at as u32), name.as_bytes());
        }
        assert!(!children.needs_listing() && children.listing.get().is_none());
        children.listing(|id| names[id.0 as usize].as_bytes());

        children.remove(0, b"n0");
        children.add(1_001, NodeId(1_001), b"n1001");
        let listed = children.listing(|_| panic!("listing was rebuilt")).unwrap().names(children.len());
        assert!(listed.iter().eq(&names[1..]));
        assert_eq!(children.names_len(), names[1..].concat().len());
    }

    #[test]
    fn equal_ordinals_are_detected() {
        let mut children = Children::default();
        children.push(4, NodeId(1));
        children.push(2, NodeId(2));
        assert!(children.sort());
        children.push(4, NodeId(3));
        assert!(!children.sort());
    }
}
