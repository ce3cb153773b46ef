use std::mem;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};

use crate::types::{ChildCursor, Lifetime, SessionId, Stat, Ttl, WallTime, Zxid};

use super::children::Children;
use super::ids::AclId;
use super::quota::Usage;

pub(super) use super::ids::NodeId;

/// The ordinal (position in creation order) of the first child that a client creates below a node. Smaller ordinals belong to
/// reserved nodes such as `/zookeeper`. As in ZooKeeper, reserved nodes do not advance the parent's counter of created
/// children: the first sequential child of the root has sequence number 0.
pub(super) const FIRST_ORDINAL: u64 = 2;

/// Returns the cursor for a page that begins with the child with this sequence number, or with the next one.
pub(crate) const fn cursor_before(number: u64) -> ChildCursor {
    ChildCursor::new(number.saturating_add(FIRST_ORDINAL - 1))
}

/// The lifetime of a node, with the data that determines when the node is removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// Exists until a client deletes it.
    Persistent,
    /// Exists as long as this session.
    Ephemeral(SessionId),
    /// Is removed some time after its last child was deleted. Holds the time of that deletion.
    Container(WallTime),
    /// Is removed when it has no children and its data is older than this TTL.
    Ttl(Ttl),
}

impl Kind {
    pub(super) fn new(lifetime: Lifetime, session: SessionId) -> Self {
        match lifetime {
            Lifetime::Persistent => Self::Persistent,
            Lifetime::Ephemeral => Self::Ephemeral(session),
            Lifetime::Container => Self::Container(WallTime::default()),
            Lifetime::Ttl(ttl) => Self::Ttl(ttl),
        }
    }

    /// Encodes the kind as a tag and a value: the session id, or the time or TTL in milliseconds.
    pub(super) fn numbers(self) -> (u64, u64) {
        match self {
            Self::Persistent => (0, 0),
            Self::Ephemeral(session) => (1, session.as_u64()),
            Self::Container(emptied) => (2, emptied.as_millis() as u64),
            Self::Ttl(ttl) => (3, ttl.as_millis()),
        }
    }

    /// Returns the `ephemeralOwner` that clients see. Containers and TTL nodes have none.
    pub(super) fn owner(self) -> SessionId {
        match self {
            Self::Ephemeral(session) => session,
            Self::Persistent | Self::Container(_) | Self::Ttl(_) => SessionId::NONE,
        }
    }

    pub(super) fn is_ephemeral(self) -> bool {
        matches!(self, Self::Ephemeral(_))
    }
}

/// A znode, in 48 bytes and one allocation.
///
/// Most nodes of a large tree are persistent, have little data and never had children. Any other node needs a second
/// allocation, for its [`Extra`] fields.
#[derive(Debug)]
pub(super) struct Node {
    heap: Heap,
    czxid: Zxid,
    ctime: WallTime,
    /// `u32::MAX` means that the ordinal is in [`Extra`].
    ordinal: u32,
    pub(super) parent: NodeId,
    pub(super) acl: AclId,
    /// `u16::MAX` means that the length is in [`Extra`].
    name_len: u16,
    /// [`HAS_DATA`] and [`IS_REVISED`].
    flags: u8,
    /// Whether the node is below `/zookeeper/quota`. Such nodes are not part of the digest.
    pub(super) below_quota: bool,
}

const _: () = assert!(size_of::<Option<Node>>() <= 48);

/// The heap-allocated part of a node. This enum is 8 bytes smaller than separate fields for the bytes and for [`Extra`].
#[derive(Debug)]
enum Heap {
    /// The name, then the data if it has at most [`COPIED_LEN`] bytes, then the [`Revision`] if the [`IS_REVISED`] flag is set.
    Plain(Box<[u8]>),
    Extra(Box<Extra>),
}

/// The fields that keep their initial value in most nodes.
#[derive(Debug)]
pub(super) struct Extra {
    /// The name, data and revision, in the same layout as in [`Heap::Plain`].
    bytes: Box<[u8]>,
    /// The children, or `None` if there are none.
    pub(super) children: Option<Box<Children>>,
    pub(super) pzxid: Zxid,
    /// How many children were ever created.
    pub(super) created: u64,
    pub(super) kind: Kind,
    pub(super) aversion: i32,
    /// Data that is longer than [`COPIED_LEN`].
    long_data: Option<Arc<[u8]>>,
    ordinal: u64,
    name_len: u32,
}

/// When and how often the data of a node was set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Revision {
    pub(crate) mzxid: Zxid,
    pub(crate) mtime: WallTime,
    pub(crate) version: i32,
}

/// The fields of a new node.
#[derive(Clone, Copy, Debug)]
pub(super) struct NewNode<'a> {
    pub(super) name: &'a str,
    pub(super) data: Option<&'a [u8]>,
    pub(super) kind: Kind,
    pub(super) zxid: Zxid,
    pub(super) time: WallTime,
}

/// Data of up to this length is copied for a reader. Longer data is shared.
const COPIED_LEN: usize = 1 << 10;

/// The flag for a node that has data, even if it is empty.
const HAS_DATA: u8 = 1;
/// The flag for a node whose data was set after it was created.
const IS_REVISED: u8 = 2;

impl Node {
    /// Creates a node. It copies the data, which would otherwise keep a whole network buffer alive.
    pub(super) fn new(new: NewNode<'_>, parent: NodeId, ordinal: u64, acl: AclId) -> Self {
        let (short, long) = short_or_long(new.data);
        let mut node = Self {
            heap: Heap::Plain([new.name.as_bytes(), short].concat().into()),
            czxid: new.zxid,
            ctime: new.time,
            ordinal: ordinal.try_into().unwrap_or(u32::MAX),
            parent,
            acl,
            name_len: new.name.len().try_into().unwrap_or(u16::MAX),
            flags: new.data.map_or_default(|_| HAS_DATA),
            below_quota: false,
        };
        let is_large = long.is_some() || node.ordinal == u32::MAX || node.name_len == u16::MAX;
        if is_large || new.kind != Kind::Persistent {
            let extra = node.extra_mut();
            extra.kind = new.kind;
            extra.long_data = long;
            // The cast cannot truncate: each name arrived in one network frame, and a frame's length fits in a `u32`.
            extra.ordinal = ordinal;
            extra.name_len = new.name.len() as u32;
        }
        node
    }

    #[inline]
    pub(super) fn set_data(&mut self, data: Option<&[u8]>, revision: Revision) {
        let (short, long) = short_or_long(data);
        let revision = revision.to_bytes();
        let name_len = self.name_len();
        match self.bytes_mut().get_mut(name_len..).and_then(<[u8]>::split_last_chunk_mut) {
            Some((old, old_revision)) if old.len() == short.len() => {
                old.copy_from_slice(short);
                *old_revision = revision;
            }
            _ => *self.bytes_mut() = [self.name_bytes(), short, &revision].concat().into(),
        }
        self.flags = IS_REVISED | data.map_or_default(|_| HAS_DATA);
        if long.is_some() || self.extra().is_some() {
            self.extra_mut().long_data = long;
        }
    }

    /// Returns the extra fields. Allocates them if the node has none yet.
    pub(super) fn extra_mut(&mut self) -> &mut Extra {
        let bytes = match self.heap {
            Heap::Extra(ref mut extra) => return extra,
            Heap::Plain(ref mut bytes) => mem::take(bytes),
        };
        self.heap = Heap::Extra(Box::new(Extra {
            bytes,
            children: None,
            pzxid: self.czxid,
            created: 0,
            kind: Kind::Persistent,
            aversion: 0,
            long_data: None,
            ordinal: self.ordinal.into(),
            name_len: self.name_len.into(),
        }));
        self.extra_mut()
    }

    pub(super) fn children_mut(&mut self) -> Option<&mut Children> {
        let Heap::Extra(extra) = &mut self.heap else { return None };
        extra.children.as_deref_mut()
    }

    /// Returns the list of children, and creates it if it is missing. `key` is this node's `digest::key`.
    pub(super) fn children_or_new(&mut self, key: u64) -> &mut Children {
        self.extra_mut().children.get_or_insert_with(|| Box::new(Children::new(key)))
    }

    /// Returns the last element of the path.
    pub(super) fn name(&self) -> &str {
        // The name is valid UTF-8 unless memory is corrupted. The next snapshot detects such corruption.
        std::str::from_utf8(self.name_bytes()).unwrap_or("?")
    }

    /// Like [`name`](Self::name), without the cost of UTF-8 validation.
    pub(super) fn name_bytes(&self) -> &[u8] {
        self.bytes().get(..self.name_len()).unwrap_or_default()
    }

    pub(super) fn data(&self) -> Option<&[u8]> {
        if let Some(long) = self.long_data() {
            return Some(long);
        }
        let end = self.bytes().len() - if self.has(IS_REVISED) { Revision::LEN } else { 0 };
        if self.has(HAS_DATA) { self.bytes().get(self.name_len()..end) } else { None }
    }

    pub(super) fn data_len(&self) -> usize {
        self.data().map_or_default(<[u8]>::len)
    }

    /// Returns the data for a reader.
    pub(super) fn read_data(&self) -> Option<Bytes> {
        match self.long_data() {
            Some(long) => Some(Bytes::from_owner(Arc::clone(long))),
            None => self.data().map(Bytes::copy_from_slice),
        }
    }

    pub(super) fn revision(&self) -> Revision {
        match self.bytes().last_chunk() {
            Some(bytes) if self.has(IS_REVISED) => Revision::from_bytes(bytes),
            _ => Revision { mzxid: self.czxid, mtime: self.ctime, version: 0 },
        }
    }

    /// Returns the number that orders this node among its siblings. Children that are created later have larger
    /// ordinals.
    pub(super) fn ordinal(&self) -> u64 {
        match self.extra() {
            Some(extra) if self.ordinal == u32::MAX => extra.ordinal,
            _ => self.ordinal.into(),
        }
    }

    pub(super) fn czxid(&self) -> Zxid {
        self.czxid
    }

    pub(super) fn ctime(&self) -> WallTime {
        self.ctime
    }

    pub(super) fn pzxid(&self) -> Zxid {
        self.extra().map_or(self.czxid, |extra| extra.pzxid)
    }

    /// Returns how many children were ever created.
    pub(super) fn created(&self) -> u64 {
        self.extra().map_or_default(|extra| extra.created)
    }

    pub(super) fn kind(&self) -> Kind {
        self.extra().map_or(Kind::Persistent, |extra| extra.kind)
    }

    pub(super) fn aversion(&self) -> i32 {
        self.extra().map_or_default(|extra| extra.aversion)
    }

    /// Returns the children, or `None` if there are none.
    pub(super) fn children(&self) -> Option<&Children> {
        self.extra()?.children.as_deref()
    }

    pub(super) fn child_count(&self) -> usize {
        self.children().map_or_default(Children::len)
    }

    /// Returns the quota usage of the node and all nodes below it.
    pub(super) fn usage(&self) -> Usage {
        let below = self.children().map(|children| children.below);
        Usage::of_node(self.data_len()).plus(below.unwrap_or_default())
    }

    /// Returns the eleven fields that a client sees. Counters wrap at 32 bits.
    #[inline]
    pub(super) fn stat(&self) -> Stat {
        let children = self.child_count();
        let Revision { mzxid, mtime, version } = self.revision();
        Stat {
            czxid: self.czxid,
            mzxid,
            pzxid: self.pzxid(),
            ctime: self.ctime,
            mtime,
            version,
            // The number of creates and deletes together. As in ZooKeeper, only the count of creates is stored.
            cversion: self.created().wrapping_mul(2).wrapping_sub(children as u64) as i32,
            aversion: self.aversion(),
            ephemeral_owner: self.kind().owner(),
            data_length: i32::try_from(self.data_len()).unwrap_or(i32::MAX),
            num_children: i32::try_from(children).unwrap_or(i32::MAX),
        }
    }

    /// Returns a copy of the node without its list of children, which snapshots do not store.
    pub(super) fn without_children(&self) -> Self {
        let bytes = self.bytes().into();
        let heap = match self.extra() {
            None => Heap::Plain(bytes),
            Some(extra) => {
                let long_data = extra.long_data.clone();
                Heap::Extra(Box::new(Extra { bytes, children: None, long_data, ..*extra }))
            }
        };
        Self { heap, ..*self }
    }

    fn bytes_mut(&mut self) -> &mut Box<[u8]> {
        match &mut self.heap {
            Heap::Plain(bytes) => bytes,
            Heap::Extra(extra) => &mut extra.bytes,
        }
    }

    fn bytes(&self) -> &[u8] {
        match &self.heap {
            Heap::Plain(bytes) => bytes,
            Heap::Extra(extra) => &extra.bytes,
        }
    }

    fn extra(&self) -> Option<&Extra> {
        match &self.heap {
            Heap::Plain(_) => None,
            Heap::Extra(extra) => Some(extra),
        }
    }

    fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    fn name_len(&self) -> usize {
        match self.extra() {
            Some(extra) if self.name_len == u16::MAX => extra.name_len as usize,
            _ => self.name_len.into(),
        }
    }

    fn long_data(&self) -> Option<&Arc<[u8]>> {
        self.extra()?.long_data.as_ref()
    }
}

impl Revision {
    const LEN: usize = 20;

    fn from_bytes(bytes: &[u8; Self::LEN]) -> Self {
        let mut rest = &bytes[..];
        Self {
            mzxid: Zxid::from_u64(rest.get_u64_ne()),
            mtime: WallTime::from_millis(rest.get_i64_ne()),
            version: rest.get_i32_ne(),
        }
    }

    fn to_bytes(self) -> [u8; Self::LEN] {
        let mut bytes = [0; Self::LEN];
        let mut free = &mut bytes[..];
        free.put_u64_ne(self.mzxid.as_u64());
        free.put_i64_ne(self.mtime.as_millis());
        free.put_i32_ne(self.version);
        bytes
    }
}

/// Returns the data either as the bytes to store after the name, or as a copy that readers can share.
fn short_or_long(data: Option<&[u8]>) -> (&[u8], Option<Arc<[u8]>>) {
    match data.unwrap_or_default() {
        long if long.len() > COPIED_LEN => (&[], Some(long.into())),
        short => (short, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_and_large_ordinals_are_kept() {
        let zxid = Zxid::ZERO;
        let time = WallTime::default();
        for name in [1, 0xfffe, 0xffff, 0x1_0000].map(|len| "n".repeat(len)) {
            for ordinal in [2, 0xffff_fffe, 0xffff_ffff, 0x1_0000_0000] {
                let new = NewNode { name: &name, data: None, kind: Kind::Persistent, zxid, time };
                let mut node = Node::new(new, NodeId::NONE, ordinal, AclId(0));
                node.set_data(Some(b"data"), Revision { mzxid: zxid, mtime: time, version: 1 });
                let copy = node.without_children();
                assert_eq!((copy.name().len(), copy.ordinal()), (name.len(), ordinal));
                assert_eq!(copy.data(), Some(&b"data"[..]));
            }
        }
    }
}
