//! Reads the data directory of a ZooKeeper server, so that a quorate ensemble can import its data. A
//! [`ZooKeeperMirror`] gets the same data from a running ZooKeeper ensemble.
//!
//! ZooKeeper versions 3.4 to 3.9 are supported. Nodes keep everything that clients see: data, ACLs and stats. Clients keep
//! their sessions and ephemeral nodes if they connect to the new ensemble before their sessions expire. The clients register
//! their watches again. The configuration of the old ensemble, `/zookeeper/config`, is left out.
//!
//! ```no_run
//! use std::sync::Arc;
//!
//! use quorate::backup::NewEnsemble;
//! use quorate::node::{Clock as _, SystemClock};
//! use quorate::storage::fs::OsFileSystem;
//! use quorate::storage::{FileStorageOptions, IfEmpty};
//! use quorate::{ClusterId, ServerId};
//!
//! let now = SystemClock::new()?.now().wall;
//! let imported = quorate_zookeeper::files::read("/var/lib/zookeeper".as_ref(), None, now)?;
//! println!("{} nodes and {} sessions", imported.nodes, imported.sessions);
//!
//! // Write the data for server 1 of the new ensemble. The other servers start empty and get the data from server 1.
//! let options = FileStorageOptions::new(ClusterId::new(42), ServerId::new(1), IfEmpty::Refuse);
//! let mut ensemble = NewEnsemble::begin(Arc::new(OsFileSystem::new("data/1")?), &options)?;
//! for chunk in imported.snapshot {
//!     ensemble.add_snapshot(chunk)?;
//! }
//! ensemble.finish(imported.last_zxid.epoch())?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod database;
mod digest;
mod directory;
mod error;
mod findings;
mod log;
mod mirror;
mod packet;
mod password;
mod snapshot;
mod source;
#[cfg(test)]
mod tests;
mod transaction;

use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;

use quorate::peer::{NodeCopy, SnapshotChunks, StateBuilder};
use quorate::types::{EntryId, LeadershipId, Lifetime, SessionId, WallTime, ZnodePath, Zxid};

use self::database::Database;
use self::password::password_of;

pub use self::error::ReadError;
pub use self::findings::Findings;
pub use self::mirror::ZooKeeperMirror;

/// The node with the configuration of the old ensemble.
const CONFIG: &str = "/zookeeper/config";

/// The state of a ZooKeeper server, converted for quorate.
#[derive(Debug)]
pub struct Imported {
    /// The zxid of the server's last transaction.
    pub last_zxid: Zxid,
    /// The number of nodes, including ZooKeeper's own.
    pub nodes: usize,
    /// The number of sessions.
    pub sessions: usize,
    /// Whether the state matches the digest that ZooKeeper computed, or `None` if there is no digest for the last
    /// transaction: before version 3.6, with `digest.enabled` off, or if a mirror has received only a snapshot. If the
    /// state does not match, either ZooKeeper's servers had already diverged, or a file is missing. In that case,
    /// compare the state with another server's before you use it.
    pub digest_matches: Option<bool>,
    /// An error for each damaged snapshot that was skipped. An older snapshot and the log were used instead, so no data is missing.
    pub damaged_snapshots: Vec<ReadError>,
    /// The state in quorate's snapshot format.
    pub snapshot: SnapshotChunks,
}

/// Reads the state from `data_dir`, the `dataDir` of a ZooKeeper server that is stopped. `log_dir` is its `dataLogDir`, if it has
/// one.
///
/// Choose the ZooKeeper server with the largest zxid. Two copies of the whole state must fit in memory. `now` is the current
/// time: it starts the grace period after which empty containers are deleted.
///
/// # Errors
///
/// Returns an error if a file cannot be read or is damaged, or if the log has a gap. A damaged snapshot is skipped if
/// an older one and the log can replace it. The loss of the newest log files may go unnoticed. An incomplete last
/// transaction is not an error: its client never received an answer.
pub fn read(data_dir: &Path, log_dir: Option<&Path>, now: WallTime) -> Result<Imported, ReadError> {
    Ok(read_with_findings(data_dir, log_dir, now)?.0)
}

/// Like [`read`], but also returns what the data needs from its new servers.
///
/// # Errors
///
/// Returns the same errors as [`read`].
pub fn read_with_findings(
    data_dir: &Path,
    log_dir: Option<&Path>,
    now: WallTime,
) -> Result<(Imported, Findings), ReadError> {
    let directory::Loaded { database, last_zxid, digest_matches, damaged_snapshots } =
        directory::load(data_dir, log_dir.unwrap_or(data_dir))?;
    let findings = Findings::of(&database);
    Ok((Imported { damaged_snapshots, ..Imported::new(database, last_zxid, digest_matches, now)? }, findings))
}

impl Imported {
    fn new(
        mut database: Database,
        last_zxid: Zxid,
        digest_matches: Option<bool>,
        now: WallTime,
    ) -> Result<Self, ReadError> {
        if last_zxid.as_u64().cast_signed() < 0 {
            return Err(ReadError::NegativeZxid(last_zxid.as_u64()));
        }
        database.delete_orphans(last_zxid);
        let nodes = database.nodes().len();
        let sessions = database.sessions().len();
        // quorate treats the whole import as one transaction. That transaction gets the first zxid of the epoch that follows
        // ZooKeeper's last epoch.
        let epoch = last_zxid.epoch().next().unwrap_or(last_zxid.epoch());
        let [last, end] = [last_zxid, Zxid::new(epoch, 1)]
            .map(|zxid| EntryId { zxid, leadership: LeadershipId::new(random()) });
        let snapshot = convert(database)?.finish(last, end, now);
        Ok(Self { last_zxid, nodes, sessions, digest_matches, damaged_snapshots: Vec::new(), snapshot })
    }
}

fn convert(database: Database) -> Result<StateBuilder, ReadError> {
    let mut state = StateBuilder::new(random());
    for (session, timeout_millis) in database.sessions() {
        let timeout_millis = u32::try_from(*timeout_millis).unwrap_or_default();
        state.add_session(*session, timeout_millis, password_of(*session));
    }
    let mut nodes: Vec<_> = database.into_nodes().filter(|(path, _)| **path != *CONFIG).collect();
    // Parents first, and children in the order in which they were created.
    nodes.sort_unstable_by(|(a, left), (b, right)| {
        let place = |path: &str, czxid| (path.matches('/').count(), czxid);
        place(a, left.stat.czxid).cmp(&place(b, right.stat.czxid)).then_with(|| a.cmp(b))
    });
    for (path, node) in nodes {
        let shown = if path.is_empty() { "/" } else { &*path };
        let lifetime = node.stat.lifetime();
        let copy = NodeCopy {
            path: ZnodePath::parse(shown).map_err(|cause| ReadError::node(shown, cause))?,
            data: node.data,
            acl: node
                .acl
                .ok_or_else(|| ReadError::node(shown, "its ACL is missing from the snapshot and the log"))?,
            lifetime,
            owner: if lifetime == Lifetime::Ephemeral { node.stat.owner } else { SessionId::NONE },
            czxid: node.stat.czxid,
            mzxid: node.stat.mzxid,
            pzxid: node.stat.pzxid,
            ctime: node.stat.ctime,
            mtime: node.stat.mtime,
            version: node.stat.version,
            aversion: node.stat.aversion,
            children_created: node.stat.cversion.cast_unsigned(),
        };
        state.add_node(copy).map_err(|cause| ReadError::node(shown, cause))?;
    }
    Ok(state)
}

/// Returns a random number. Not suitable for secrets.
fn random() -> u64 {
    RandomState::new().hash_one(0)
}
