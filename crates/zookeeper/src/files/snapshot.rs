use std::collections::HashMap;
use std::io::{self, Read};

use quorate::types::{Acl, AclEntry, Identity, Permissions, SessionId};

use super::database::{Database, Node, Stat};
use super::digest::TreeDigest;
use super::source::{Source, invalid};
use crate::record::Decoder;

/// `ZKSN`.
const MAGIC: i32 = 0x5a4b_534e;
/// The version of the format from ZooKeeper 3.4 to 3.9.
const VERSION: i32 = 2;
/// The sentinel id of the open ACL (`OPEN_ACL_UNSAFE`), which is not in the snapshot's ACL table.
const OPEN_ACL: i64 = -1;
/// The length in bytes of the digest record that follows the tree: zxid (8), version (4) and value (8), then a checksum
/// (8) and the string "/" (5).
const DIGEST_LEN: usize = 33;

/// Reads a snapshot file: a header, sessions, ACLs, nodes, and a checksum. Newer versions of ZooKeeper add the digest of the tree.
///
/// ZooKeeper writes a snapshot while the tree changes, so the snapshot is *fuzzy*: its nodes are saved at different moments. The
/// state is consistent only after replaying the log from the snapshot's zxid. The digest describes the tree at the
/// moment when the snapshot was complete.
pub(super) fn read(source: &mut Source<impl Read>) -> io::Result<(Database, Option<TreeDigest>)> {
    if source.fixed::<i32>()? != MAGIC {
        return Err(invalid("it does not start with the magic number of a ZooKeeper snapshot"));
    }
    let version: i32 = source.fixed()?;
    if version != VERSION {
        return Err(invalid(format!(
            "the format has version {version}, and only version {VERSION} is known"
        )));
    }
    let _database_id: i64 = source.fixed()?;
    let database = read_database(source)?;
    let checksum = source.checksum();
    if source.fixed::<i64>()? != i64::from(checksum) {
        return Err(invalid("the checksum does not match"));
    }
    // Skip the string "/" after the checksum: 4 bytes of length and one character.
    let end = source.up_to(5 + 2 * DIGEST_LEN)?;
    let mut end = Decoder::new(end.slice(end.len().min(5)..));
    let digest = if end.remaining() < DIGEST_LEN { None } else { TreeDigest::decode_with_zxid(&mut end) };
    Ok((database, digest))
}

/// Reads the sessions and the tree. A leader sends only this part of a snapshot.
pub(super) fn read_database(source: &mut Source<impl Read>) -> io::Result<Database> {
    let mut database = Database::default();
    for _ in 0..source.fixed::<i32>()? {
        let session: SessionId = source.fixed()?;
        database.add_session(session, source.fixed()?);
    }
    let mut acls = HashMap::from([(OPEN_ACL, Acl::open())]);
    for _ in 0..source.fixed::<i32>()? {
        let id: i64 = source.fixed()?;
        acls.insert(id, read_acl(source)?);
    }
    loop {
        let path = source.text()?;
        if &*path == "/" {
            return Ok(database);
        }
        let data = source.buffer()?;
        // The id is unknown if the ACL was first used after the snapshot's table of ACLs was written. In that case, replaying
        // the log supplies the ACL.
        let acl = acls.get(&source.fixed()?).cloned();
        let stat: Stat = source.fixed()?;
        if !database.has_parent(&path) {
            return Err(invalid(format!("the parent of {path} is missing")));
        }
        database.insert(path, Node { data, acl, stat });
    }
}

fn read_acl(source: &mut Source<impl Read>) -> io::Result<Acl> {
    let mut entries = Vec::new();
    for _ in 0..source.fixed::<i32>()? {
        let permissions = Permissions::from_bits(source.fixed::<i32>()?.cast_unsigned());
        let scheme = source.text()?;
        let id = source.text()?;
        entries.push(AclEntry { permissions, identity: Identity::new(&scheme, &id) });
    }
    Ok(Acl::new(entries))
}
