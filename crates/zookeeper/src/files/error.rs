use std::io;
use std::path::{Path, PathBuf};

use quorate::Zxid;
use thiserror::Error;

/// Why the data of a ZooKeeper server could not be read. Nothing was changed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ReadError {
    /// A file or a directory could not be read.
    #[error("{file}: {source}")]
    Io {
        /// The file.
        file: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// There is no snapshot.
    #[error(
        "{0} contains no snapshot; specify the dataDir of a ZooKeeper server, the parent of version-2. ZooKeeper 3.4 may have \
         written only logs so far. In that case start ZooKeeper 3.6 or later once with a copy of the directory and \
         -Dzookeeper.snapshot.trust.empty=true, so that it writes a snapshot"
    )]
    NoSnapshot(PathBuf),
    /// A snapshot is compressed with Snappy.
    #[error(
        "{0} is compressed with Snappy, which is not supported. Start ZooKeeper once with this directory and without \
         zookeeper.snapshot.compression.method, so that it writes an uncompressed snapshot"
    )]
    Snappy(PathBuf),
    /// A file is damaged in a way that a crash of the server does not explain.
    #[error(
        "{file} is corrupt at byte {offset}: {what}. Use the directory of another server of the same ensemble"
    )]
    Damaged {
        /// The file.
        file: PathBuf,
        /// Where the damage was detected, in bytes from the start of the file. For a compressed file, this is an offset
        /// into the decompressed content.
        offset: u64,
        /// What is wrong.
        what: String,
    },
    /// Transactions are missing, because a log file is missing or truncated.
    #[error(
        "the transactions after {after:#x} and up to {before:#x} are missing from {log_dir}. If zoo.cfg has a dataLogDir, specify it \
         too. Otherwise start ZooKeeper once with the same dataDir, so that it writes a new snapshot, or use the directory of \
         another server"
    )]
    Missing {
        /// The last transaction before the gap.
        after: u64,
        /// The first known transaction after the gap.
        before: u64,
        /// The directory with the logs.
        log_dir: PathBuf,
    },
    /// A node cannot exist in quorate, or is inconsistent with the rest of the tree.
    #[error("the node {path:?} cannot be imported: {cause}")]
    Node {
        /// The node.
        path: String,
        /// The reason.
        cause: String,
    },
    /// The last zxid is negative for ZooKeeper, which never writes such a zxid.
    #[error(
        "the data ends at the zxid {0:#x}, which ZooKeeper never reaches; use the data of another server"
    )]
    NegativeZxid(u64),
}

impl ReadError {
    pub(super) fn io(file: &Path) -> impl Fn(io::Error) -> Self + '_ {
        |source| Self::Io { file: file.to_owned(), source }
    }

    pub(super) fn missing(log_dir: &Path, after: Zxid, before: Zxid) -> Self {
        Self::Missing { after: after.as_u64(), before: before.as_u64(), log_dir: log_dir.to_owned() }
    }

    pub(super) fn node(path: &str, cause: impl ToString) -> Self {
        Self::Node { path: path.to_owned(), cause: cause.to_string() }
    }
}
