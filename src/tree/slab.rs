use std::sync::atomic::{AtomicU64, Ordering};

use super::node::{Node, NodeId};

/// The number of nodes in one piece (a fixed-size allocation). The slab grows by adding pieces, so growing never moves a node.
const PIECE: usize = 1 << 10;

/// How many bytes of text can be copied in the time of one visit. A visit is one access to a slot, and is the unit in
/// which work is measured.
pub(super) const TEXT_PER_VISIT: usize = 256;

/// Stores all nodes by id. The ids of removed nodes are reused.
#[derive(Debug, Default)]
pub(super) struct Slab {
    pieces: Vec<Vec<Option<Node>>>,
    vacant: Vec<NodeId>,
    len: usize,
    /// How often a slot was accessed. Direct reads count from several threads, and may overwrite each other's counts.
    visits: AtomicU64,
}

impl Slab {
    /// Stores a node. Returns `None`, and drops the node, if there are already 2^32 - 1 nodes.
    pub(super) fn insert(&mut self, node: Node) -> Option<NodeId> {
        let id = match self.vacant.pop() {
            Some(id) => {
                *self.slot_mut(id)? = Some(node);
                id
            }
            None => {
                let id = NodeId(self.slots());
                if id == NodeId::NONE {
                    return None;
                }
                match self.pieces.last_mut() {
                    Some(piece) if piece.len() < PIECE => piece.push(Some(node)),
                    _ => {
                        let mut piece = Vec::with_capacity(PIECE);
                        piece.push(Some(node));
                        self.pieces.push(piece);
                    }
                }
                id
            }
        };
        self.len += 1;
        Some(id)
    }

    /// Removes and returns a node.
    pub(super) fn remove(&mut self, id: NodeId) -> Option<Node> {
        let node = self.slot_mut(id)?.take()?;
        self.vacant.push(id);
        self.len -= 1;
        Some(node)
    }

    /// Returns a node that must exist.
    #[expect(clippy::expect_used, reason = "the tree never keeps the id of a removed node")]
    pub(super) fn get_mut(&mut self, id: NodeId) -> &mut Node {
        self.slot_mut(id).and_then(Option::as_mut).expect("the id should refer to an existing node")
    }

    /// Returns a node that must exist.
    #[expect(clippy::expect_used, reason = "the tree never keeps the id of a removed node")]
    pub(super) fn get(&self, id: NodeId) -> &Node {
        self.peek(id).expect("the id should refer to an existing node")
    }

    /// Returns the node in a slot, or `None` if the slot is vacant.
    pub(super) fn peek(&self, id: NodeId) -> Option<&Node> {
        self.count(1);
        self.slot(id)
    }

    /// Returns the parent, or `None` for the root. Does not count as a separate visit.
    pub(super) fn parent_of(&self, node: &Node) -> Option<&Node> {
        self.slot(node.parent)
    }

    /// Returns how often a slot was accessed, which is the measure of work.
    pub(super) fn visits(&self) -> u64 {
        self.visits.load(Ordering::Relaxed)
    }

    /// Counts the work of reading or copying a path of `len` bytes as visits.
    pub(super) fn visit_text(&self, len: usize) {
        self.count((len / TEXT_PER_VISIT) as u64);
    }

    /// Returns the number of nodes.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Returns the number of slots, including vacant ones.
    pub(super) fn slots(&self) -> u32 {
        let full = self.pieces.len().saturating_sub(1) * PIECE;
        u32::try_from(full + self.pieces.last().map_or_default(Vec::len)).unwrap_or(u32::MAX)
    }

    fn count(&self, visits: u64) {
        // Unlike `fetch_add`, this costs no more than a plain counter.
        self.visits.store(self.visits() + visits, Ordering::Relaxed);
    }

    /// Like [`peek`](Self::peek), without counting a visit.
    pub(super) fn slot(&self, id: NodeId) -> Option<&Node> {
        self.pieces.get(id.0 as usize / PIECE)?.get(id.0 as usize % PIECE)?.as_ref()
    }

    fn slot_mut(&mut self, id: NodeId) -> Option<&mut Option<Node>> {
        self.count(1);
        self.pieces.get_mut(id.0 as usize / PIECE)?.get_mut(id.0 as usize % PIECE)
    }
}
