//! Translates the content of a snapshot, record by record, to a snapshot of the first feature level.
//!
//! The old content starts with [`MAGIC`], the zxid and a digest. Then come two streams, the tree and the sessions, in
//! sections that each have a tag and a length. Every field of a node is carried over, also those that clients cannot see.
//! So the tree keeps its digest, and the server verifies the translation when it loads the new snapshot.

use std::collections::BTreeMap;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use super::snapshot::SnapshotFile;
use super::transaction::{decode_refusal, only_answer};
use crate::codec::{self, MAX_BODY_LEN};
use crate::session::Sessions;
use crate::storage::StorageError;
use crate::types::{
    Acl, AclEntry, EntryId, ErrorCode, Identity, Lineage, Password, Permissions, Refusal, RequestId,
    SessionId, Stat, WallTime, WriteResult, ZnodePath, Zxid,
};

const MAGIC: &[u8] = b"QSTATE\0\x01";
const HEADER_LEN: usize = 24;
const TREE_MAGIC: &[u8] = b"QRTREE\0\x01";
const TREE: u8 = 1;
const SESSIONS: u8 = 2;
/// The length of the longest record that could be written, in bytes.
const MAX_RECORD_LEN: u64 = 32 << 20;

/// Returns whether the snapshot contains a tree and its sessions.
pub(super) fn is_tree(snapshot: &SnapshotFile) -> Result<bool, StorageError> {
    Ok(snapshot.block(0)?.starts_with(MAGIC))
}

/// Passes the bytes of the new snapshot to `write`. `last` is the last entry that the snapshot includes.
pub(super) fn translate(
    snapshot: &SnapshotFile,
    last: EntryId,
    write: &mut dyn FnMut(&[u8]) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    // The new header needs numbers that the old snapshot has at its end, so the tree is read twice.
    let mut content = Content::open(snapshot)?;
    let (nodes, tree_digest) = content.read_tree(&mut |_| Ok(()))?;
    let mut sessions = content.read_sessions()?;

    // The epochs before the last one are unknown. Dropping an entry marks the lineage as incomplete.
    let mut lineage = Lineage::default();
    lineage.push(EntryId { zxid: Zxid::ZERO, ..last });
    lineage.push(last);
    let digest = (1_u16, tree_digest.wrapping_add(sessions.digest()));
    let header = (*b"QSTATE", 1_u16.to_be_bytes(), last.zxid, digest, nodes, lineage.recent(1));
    let mut out = BytesMut::new();
    codec::append_record(&mut out, |out| codec::encode_to(out, &header));
    write(&out)?;

    let mut unused_acls = BTreeMap::new();
    Content::open(snapshot)?.read_tree(&mut |record| {
        out.clear();
        match record {
            TreeRecord::Acl(id, acl) => drop(unused_acls.insert(id, acl)),
            TreeRecord::Node(node) => {
                codec::append_record(&mut out, |out| node.put(out, unused_acls.remove(&node.acl)));
            }
            TreeRecord::Padding | TreeRecord::End { .. } => {}
        }
        if out.len() > 4 + MAX_BODY_LEN {
            let what =
                format!("a node and its ACL have {} bytes; at most {MAX_BODY_LEN} are possible", out.len());
            return Err(StorageError::Unconvertible { file: snapshot.path.clone(), what });
        }
        write(&out)
    })?;

    sessions.begin_snapshot();
    loop {
        out.clear();
        let is_complete = sessions.write_snapshot(&mut out, 1 << 20);
        write(&out)?;
        if is_complete {
            return Ok(());
        }
    }
}

/// A cursor in the content of a snapshot.
struct Content<'a> {
    snapshot: &'a SnapshotFile,
    /// The unread part of the current block.
    block: Bytes,
    next_block: u64,
    /// The tag of the current section, and how many of its bytes are unread.
    section: (u8, usize),
}

enum TreeRecord<'a> {
    Padding,
    Acl(u64, Acl),
    Node(Node<'a>),
    End { nodes: u64, digest: u64 },
}

struct Node<'a> {
    acl: u64,
    /// The numbers of the new record, in its order.
    numbers: [u64; 16],
    name: &'a [u8],
    data: &'a [u8],
}

impl<'a> Content<'a> {
    fn open(snapshot: &'a SnapshotFile) -> Result<Self, StorageError> {
        let mut content = Self { snapshot, block: Bytes::new(), next_block: 0, section: (TREE, 0) };
        content.take_raw(HEADER_LEN)?;
        Ok(content)
    }

    /// Calls `visit` with each record of the tree. Returns the number of nodes and their digest.
    fn read_tree(
        &mut self,
        visit: &mut dyn FnMut(TreeRecord<'_>) -> Result<(), StorageError>,
    ) -> Result<(u64, u64), StorageError> {
        if self.take(TREE, TREE_MAGIC.len() as u64)? != TREE_MAGIC {
            return Err(self.invalid("the tree has an unknown format"));
        }
        loop {
            let mut len = self.take(TREE, 1)?;
            while len.last().is_some_and(|byte| *byte > 0x7f) && len.len() < 10 {
                len.extend(self.take(TREE, 1)?);
            }
            let record = self.take(TREE, take_varint(&mut &len[..]).unwrap_or(u64::MAX))?;
            match decode_tree_record(&record)
                .ok_or_else(|| self.invalid("a record of the tree is invalid"))?
            {
                TreeRecord::End { nodes, digest } => return Ok((nodes, digest)),
                record => visit(record)?,
            }
        }
    }

    fn read_sessions(&mut self) -> Result<Sessions, StorageError> {
        if self.take(SESSIONS, 1)? != [1] {
            return Err(self.invalid("the sessions have an unknown format"));
        }
        let mut sessions = Sessions::new();
        for _ in 0..self.take(SESSIONS, 8)?.as_slice().get_u64_le() {
            let len = self.take(SESSIONS, 8)?.as_slice().get_u64_le();
            let record = self.take(SESSIONS, len)?;
            add_session(&mut sessions, &record).ok_or_else(|| self.invalid("a session is invalid"))?;
        }
        Ok(sessions)
    }

    /// Returns the next `len` bytes of the stream with this tag.
    fn take(&mut self, tag: u8, len: u64) -> Result<Vec<u8>, StorageError> {
        if len > MAX_RECORD_LEN {
            return Err(self.invalid("a record is too long"));
        }
        let len = len as usize;
        let mut bytes = Vec::new();
        while bytes.len() < len {
            if self.section.1 == 0 {
                let mut head = &self.take_raw(5)?[..];
                self.section = (head.get_u8(), head.get_u32() as usize);
            }
            if self.section.0 != tag {
                return Err(self.invalid("a section is out of place"));
            }
            let part = self.section.1.min(len - bytes.len());
            self.append_raw(&mut bytes, part)?;
            self.section.1 -= part;
        }
        Ok(bytes)
    }

    /// Returns the next `len` bytes, whatever section they are in.
    fn take_raw(&mut self, len: usize) -> Result<Vec<u8>, StorageError> {
        let mut bytes = Vec::new();
        self.append_raw(&mut bytes, len).map(|()| bytes)
    }

    fn append_raw(&mut self, bytes: &mut Vec<u8>, mut len: usize) -> Result<(), StorageError> {
        while len > 0 {
            if self.block.is_empty() {
                self.block = self.snapshot.block(self.next_block)?;
                self.next_block += 1;
            }
            let part = len.min(self.block.len());
            if part == 0 {
                return Err(self.invalid("the snapshot ends too early"));
            }
            bytes.put((&mut self.block).take(part));
            len -= part;
        }
        Ok(())
    }

    fn invalid(&self, what: &str) -> StorageError {
        StorageError::Unconvertible { file: self.snapshot.path.clone(), what: what.to_owned() }
    }
}

impl Node<'_> {
    /// Appends the new record. `acl` is the node's ACL, or `None` if an earlier node has the same one.
    fn put(&self, out: &mut BytesMut, acl: Option<Acl>) {
        for mut number in self.numbers {
            while number > 0x7f {
                out.put_u8(number as u8 | 0x80);
                number >>= 7;
            }
            out.put_u8(number as u8);
        }
        out.put_slice(self.name);
        out.put_slice(self.data);
        if let Some(acl) = acl {
            codec::encode_to(out, &acl);
        }
    }
}

fn decode_tree_record(mut bytes: &[u8]) -> Option<TreeRecord<'_>> {
    let from = &mut bytes;
    let record = match from.try_get_u8().ok()? {
        0 => TreeRecord::Padding,
        1 => TreeRecord::Acl(take_varint(from)?, take_acl(from)?),
        2 => TreeRecord::Node(take_node(from)?),
        3 => TreeRecord::End { nodes: take_varint(from)?, digest: from.try_get_u64_le().ok()? },
        _ => return None,
    };
    from.is_empty().then_some(record)
}

fn take_acl(from: &mut &[u8]) -> Option<Acl> {
    let entries = (0..take_varint(from)?).map(|_| {
        let permissions = Permissions::from_bits(take_varint(from)?.try_into().ok()?);
        let scheme = str::from_utf8(take_counted(from)?).ok()?;
        let id = str::from_utf8(take_counted(from)?).ok()?;
        Some(AclEntry { permissions, identity: Identity::new(scheme, id) })
    });
    Some(Acl::new(entries.collect::<Option<Vec<_>>>()?))
}

fn take_node<'a>(from: &mut &'a [u8]) -> Option<Node<'a>> {
    let [id, parent] = take_varints(from)?;
    let name = take_counted(from)?;
    // As today, `mzxid`, `pzxid` and `mtime` are differences from `czxid` and `ctime`.
    let [acl, czxid, mzxid, pzxid] = take_varints(from)?;
    // These four are signed, in zigzag encoding.
    let [ctime, mtime, version, aversion] =
        take_varints(from)?.map(|bits| (bits >> 1) ^ (bits & 1).wrapping_neg());
    let [created, ordinal, kind] = take_varints(from)?;
    // The owner of an ephemeral node, or a TTL. A container counts as emptied long ago.
    let detail = if matches!(kind, 1 | 3) { take_varint(from)? } else { 0 };
    // The length plus one, or 0 for no data.
    let data_len = take_varint(from)?;
    let data = take_bytes(from, data_len.saturating_sub(1))?;
    let name_len = name.len() as u64;
    let numbers = [
        id, parent, acl, czxid, mzxid, pzxid, ctime, mtime, created, ordinal, version, aversion, kind,
        detail, name_len, data_len,
    ];
    Some(Node { acl, numbers, name, data })
}

/// Adds a session with its [last answer](only_answer). Its numbers are little-endian, and have fixed widths.
fn add_session(sessions: &mut Sessions, mut record: &[u8]) -> Option<()> {
    let from = &mut record;
    let id = SessionId::from_u64(from.try_get_u64_le().ok()?);
    let timeout = from.try_get_u32_le().ok()?;
    sessions.create(id, timeout.max(1), Password::new(take_bytes(from, 16)?.try_into().ok()?));
    if from.try_get_u8().ok()? != 0 {
        let last = from.try_get_u64_le().ok()?;
        let mut zxid = Zxid::ZERO;
        let mut answer = Err(ErrorCode::AnswerForgotten.into());
        for _ in 0..from.try_get_u64_le().ok()? {
            let found = (from.try_get_u64_le().ok()?, from.try_get_u64_le().ok()?, take_answer(from)?);
            if found.0 == last {
                zxid = Zxid::from_u64(found.1);
                answer = found.2;
            }
        }
        sessions.record(id, only_answer(RequestId::new(last)), zxid, answer);
    }
    from.is_empty().then_some(())
}

fn take_answer(from: &mut &[u8]) -> Option<Result<WriteResult, Refusal>> {
    Some(match from.try_get_u8().ok()? {
        0 => Err(decode_refusal(take_sized(from)?).ok()?),
        7 => {
            let results =
                (0..from.try_get_u64_le().ok()?).map(|_| take_result(from.try_get_u8().ok()?, from));
            Ok(WriteResult::Multi(results.collect::<Option<_>>()?))
        }
        kind => Ok(take_result(kind, from)?),
    })
}

fn take_result(kind: u8, from: &mut &[u8]) -> Option<WriteResult> {
    Some(match kind {
        1 => WriteResult::Created {
            stat: take_stat(from)?,
            path: ZnodePath::parse(str::from_utf8(take_sized(from)?).ok()?).ok()?,
        },
        2 => WriteResult::Deleted,
        3 => WriteResult::TreeDeleted { count: from.try_get_u32_le().ok()? },
        4 => WriteResult::DataSet(take_stat(from)?),
        5 => WriteResult::AclSet(take_stat(from)?),
        6 => WriteResult::Checked,
        _ => return None,
    })
}

fn take_stat(from: &mut &[u8]) -> Option<Stat> {
    let mut fields = take_bytes(from, 6 * 8 + 5 * 4)?;
    Some(Stat {
        czxid: Zxid::from_u64(fields.get_u64_le()),
        mzxid: Zxid::from_u64(fields.get_u64_le()),
        pzxid: Zxid::from_u64(fields.get_u64_le()),
        ctime: WallTime::from_millis(fields.get_i64_le()),
        mtime: WallTime::from_millis(fields.get_i64_le()),
        ephemeral_owner: SessionId::from_u64(fields.get_u64_le()),
        version: fields.get_i32_le(),
        cversion: fields.get_i32_le(),
        aversion: fields.get_i32_le(),
        data_length: fields.get_i32_le(),
        num_children: fields.get_i32_le(),
    })
}

/// Takes bytes that follow their length, a number of 64 bits.
fn take_sized<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = from.try_get_u64_le().ok()?;
    take_bytes(from, len)
}

/// Takes bytes that follow their length, a varint.
fn take_counted<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = take_varint(from)?;
    take_bytes(from, len)
}

fn take_bytes<'a>(from: &mut &'a [u8], len: u64) -> Option<&'a [u8]> {
    from.split_off(..usize::try_from(len).ok()?)
}

fn take_varints<const N: usize>(from: &mut &[u8]) -> Option<[u64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = take_varint(from)?;
    }
    Some(numbers)
}

/// Takes a LEB128 varint: seven bits per byte, least significant first.
fn take_varint(from: &mut &[u8]) -> Option<u64> {
    let len = from.iter().take(10).position(|byte| *byte <= 0x7f)? + 1;
    let bytes = take_bytes(from, len as u64)?;
    Some(bytes.iter().rev().fold(0, |number, byte| (number << 7) | u64::from(byte & 0x7f)))
}
