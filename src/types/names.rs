use std::borrow::Cow;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The names of a node's children, in the order of their creation.
///
/// A long list consists of reference-counted blocks that are shared with the tree. So listing a million names copies
/// only a few thousand pointers.
#[derive(Clone, Default)]
pub struct ChildNames {
    /// Encoded names: the length in four bytes, then the name, as in ZooKeeper's protocol.
    blocks: Vec<Arc<Vec<u8>>>,
    count: usize,
}

/// The approximate length of a block, in bytes. Adding or removing a child copies at most one block. Listing all children
/// copies one pointer per block.
pub(crate) const BLOCK_LEN: usize = 2 << 10;

impl ChildNames {
    /// Returns the number of names.
    #[must_use]
    pub fn len(&self) -> usize {
        self.count
    }

    /// Returns whether the list is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the names, in order.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.blocks.iter().flat_map(|block| names_in(block)).filter_map(|name| std::str::from_utf8(name).ok())
    }

    /// Creates a list from blocks that contain `count` names in total.
    pub(crate) fn from_blocks(blocks: Vec<Arc<Vec<u8>>>, count: usize) -> Self {
        Self { blocks, count }
    }

    /// Returns the encoded names block by block, skipping the first `skip` blocks. Each name is preceded by its length in
    /// four bytes, as in ZooKeeper's protocol.
    #[doc(hidden)]
    pub fn blocks(&self, skip: usize) -> impl Iterator<Item = &[u8]> {
        self.blocks.get(skip..).unwrap_or_default().iter().map(|block| block.as_slice())
    }

    /// Returns the length of all encoded names, in bytes.
    #[doc(hidden)]
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        self.blocks(0).map(<[u8]>::len).sum()
    }
}

/// Appends a name to a block.
pub(crate) fn put_name(block: &mut Vec<u8>, name: &[u8]) {
    // The length always fits in 32 bits, because each name was received in one frame.
    let len = u32::try_from(name.len()).unwrap_or(u32::MAX);
    block.extend_from_slice(&len.to_be_bytes());
    block.extend_from_slice(name);
}

/// Returns the names in a block.
pub(crate) fn names_in(mut block: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (len, rest) = block.split_first_chunk()?;
        let (name, rest) = rest.split_at_checked(u32::from_be_bytes(*len) as usize)?;
        block = rest;
        Some(name)
    })
}

impl<T: AsRef<str>> FromIterator<T> for ChildNames {
    fn from_iter<I: IntoIterator<Item = T>>(names: I) -> Self {
        let mut blocks = Vec::new();
        let mut block = Vec::new();
        let mut count = 0;
        for name in names {
            put_name(&mut block, name.as_ref().as_bytes());
            count += 1;
            if block.len() >= BLOCK_LEN {
                blocks.push(Arc::new(std::mem::take(&mut block)));
            }
        }
        blocks.push(Arc::new(block));
        Self { blocks, count }
    }
}

impl From<Vec<Box<str>>> for ChildNames {
    fn from(names: Vec<Box<str>>) -> Self {
        names.into_iter().collect()
    }
}

impl From<ChildNames> for Vec<Box<str>> {
    fn from(names: ChildNames) -> Self {
        names.iter().map(Box::from).collect()
    }
}

/// Compares the names. Their division into blocks does not matter.
impl PartialEq for ChildNames {
    fn eq(&self, other: &Self) -> bool {
        self.count == other.count && self.iter().eq(other.iter())
    }
}

impl Eq for ChildNames {}

impl Hash for ChildNames {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.count.hash(state);
        for name in self.iter() {
            name.hash(state);
        }
    }
}

impl fmt::Debug for ChildNames {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl Serialize for ChildNames {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter().collect::<Vec<_>>())
    }
}

impl<'de> Deserialize<'de> for ChildNames {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        /// Borrows from the input where it can, which saves an allocation for each name.
        #[derive(Deserialize)]
        #[serde(transparent)]
        struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

        Ok(Vec::<Name<'de>>::deserialize(deserializer)?.into_iter().map(|Name(name)| name).collect())
    }
}
