//! The snapshot record of a node: sixteen varints, the name, the data, and the ACL if no earlier node has the same one.
//!
//! Serde is not used here: it would make a restore slower by a sixth, and snapshots larger by a quarter.

use std::time::Duration;

use bytes::{BufMut as _, BytesMut};

use crate::codec;
use crate::types::{Acl, SessionId, Ttl, WallTime, Zxid};

use super::acls::AclId;
use super::node::{Kind, NewNode, Node, NodeId, Revision};

/// Appends a node. `acl` is its ACL, or `None` if an earlier node has the same one.
pub(super) fn put_node(out: &mut BytesMut, id: NodeId, node: &Node, acl: Option<&Acl>) {
    let (kind, detail) = node.kind().numbers();
    let revision = node.revision();
    let czxid = node.czxid().as_u64();
    let ctime = node.ctime().as_millis();
    // Most of these numbers are small, so their varints take one byte each.
    let numbers = [
        u64::from(id.0),
        u64::from(node.parent.0),
        u64::from(node.acl.0),
        czxid,
        revision.mzxid.as_u64().wrapping_sub(czxid),
        node.pzxid().as_u64().wrapping_sub(czxid),
        ctime as u64,
        revision.mtime.as_millis().wrapping_sub(ctime) as u64,
        node.created(),
        node.ordinal(),
        revision.version as u64,
        node.aversion() as u64,
        kind,
        detail,
        node.name_bytes().len() as u64,
        // The length plus one, or 0 for no data.
        node.data().map_or_default(|data| data.len() as u64 + 1),
    ];
    // Encode into a stack buffer first, because `out` checks its capacity on every write. A varint has at most ten
    // bytes.
    let mut bytes = [0; 160];
    let mut free = &mut bytes[..];
    for number in numbers {
        put_varint(&mut free, number);
    }
    let free = free.len();
    out.put_slice(bytes.get(..160 - free).unwrap_or_default());
    out.put_slice(node.name_bytes());
    out.put_slice(node.data().unwrap_or_default());
    if let Some(acl) = acl {
        codec::encode_to(out, acl);
    }
}

/// Decodes a record written by [`put_node`]. The node has no children yet. Returns `None` if the record is invalid.
pub(super) fn read_node(mut record: &[u8]) -> Option<(NodeId, Node, Option<Acl>)> {
    let mut numbers = [0; 16];
    for number in &mut numbers {
        *number = take_varint(&mut record)?;
    }
    let [id, parent, acl, czxid, mzxid, pzxid, ctime, mtime, rest @ ..] = numbers;
    let [created, ordinal, version, aversion, kind, detail, name, data] = rest;
    let (name, rest) = record.split_at_checked(usize::try_from(name).ok()?)?;
    let (bytes, rest) = rest.split_at_checked(usize::try_from(data.saturating_sub(1)).ok()?)?;
    let new = NewNode {
        name: std::str::from_utf8(name).ok()?,
        data: (data > 0).then_some(bytes),
        zxid: Zxid::from_u64(czxid),
        time: WallTime::from_millis(ctime as i64),
        kind: match kind {
            0 => Kind::Persistent,
            1 => Kind::Ephemeral(SessionId::from_u64(detail)),
            2 => Kind::Container(WallTime::from_millis(detail as i64)),
            3 => Kind::Ttl(Ttl::new(Duration::from_millis(detail)).ok()?),
            _ => return None,
        },
    };
    let parent = NodeId(u32::try_from(parent).ok()?);
    let acl = AclId(u32::try_from(acl).ok()?);
    let mut node = Node::new(new, parent, ordinal, acl);
    if (mzxid, mtime, version) != (0, 0, 0) {
        let mzxid = Zxid::from_u64(czxid.wrapping_add(mzxid));
        let mtime = WallTime::from_millis(ctime.wrapping_add(mtime) as i64);
        node.set_data(new.data, Revision { mzxid, mtime, version: version as i32 });
    }
    if (pzxid, created, aversion) != (0, 0, 0) {
        let extra = node.extra_mut();
        extra.pzxid = Zxid::from_u64(czxid.wrapping_add(pzxid));
        extra.created = created;
        extra.aversion = aversion as i32;
    }
    let acl = if rest.is_empty() { None } else { Some(codec::decode(rest).ok()?) };
    Some((NodeId(u32::try_from(id).ok()?), node, acl))
}

/// Writes a LEB128 varint: seven bits per byte, least significant first.
fn put_varint(out: &mut &mut [u8], mut number: u64) {
    while number > 0x7f {
        out.put_u8(number as u8 | 0x80);
        number >>= 7;
    }
    out.put_u8(number as u8);
}

fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first()?;
        *bytes = rest;
        number |= u64::from(byte & 0x7f) << shift;
        if *byte <= 0x7f {
            return Some(number);
        }
    }
    None
}
