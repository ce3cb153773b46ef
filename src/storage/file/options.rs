use crate::types::{ClusterId, ServerId};

/// The settings of a [`FileStorage`](super::FileStorage).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FileStorageOptions {
    /// The ensemble. A directory of another ensemble is refused.
    pub cluster: ClusterId,
    /// The server. A directory of another server is refused.
    pub server: ServerId,
    /// What to do if the directory is empty.
    pub if_empty: IfEmpty,
    /// What to do if data is damaged, other than by a torn last write.
    pub recovery: RecoveryPolicy,
    /// The maximum length of a log segment, in bytes. From 4 KiB to 1 GiB; other values are clamped.
    pub segment_len: u64,
    /// How far ahead the log file is filled with zeros, in bytes; clamped to the range from 512 to `segment_len`.
    /// Preallocation lets most writes leave the file length unchanged. A write that extends the file waits until the
    /// zeros are written.
    pub preallocate: u64,
    /// How much disk space is reserved for the log, in bytes. When the disk is full, the server continues with this
    /// reserve: the ensemble refuses writes that add data, and deleting nodes frees space. With 0, a server stops
    /// when its disk is full.
    pub reserve: u64,
    /// How many old snapshots a purge keeps; at least 1. A purge removes data up to a given zxid, and only snapshots at or
    /// before that zxid count toward this number. The log after the oldest kept snapshot is kept too. Every purge verifies the
    /// checksums of the newest counted snapshot; the older snapshots are verified only once.
    ///
    /// A server purges up to its second newest snapshot, so its directory contains one snapshot more than this number.
    /// While the disk is full, only the newest intact snapshot is kept.
    pub snapshots_kept: usize,
}

impl FileStorageOptions {
    /// Returns the default settings: strict recovery, segments of 64 MiB, a reserve of 16 MiB, and two snapshots
    /// kept by a purge.
    #[must_use]
    pub const fn new(cluster: ClusterId, server: ServerId, if_empty: IfEmpty) -> Self {
        Self {
            cluster,
            server,
            if_empty,
            recovery: RecoveryPolicy::Strict,
            segment_len: 64 << 20,
            preallocate: 256 << 10,
            reserve: 16 << 20,
            snapshots_kept: 2,
        }
    }

    /// Returns the same settings, with every value clamped to its valid range.
    pub(super) fn clamped(mut self) -> Self {
        self.segment_len = self.segment_len.clamp(4 << 10, 1 << 30);
        self.preallocate = self.preallocate.clamp(512, self.segment_len);
        self.snapshots_kept = self.snapshots_kept.max(1);
        self
    }
}

/// What to do if a server's directory is empty.
///
/// An empty directory alone never means that the server is new and may vote. Only a call of
/// [`FileStorage::format`](super::FileStorage::format) marks a server as new. If a server votes after it lost data that it had
/// acknowledged, the whole ensemble can lose that data.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum IfEmpty {
    /// Fail with [`Unformatted`](crate::storage::StorageError::Unformatted), so that an operator notices.
    #[default]
    Refuse,
    /// Start, but do not vote until a leader has synchronised this server. Use this for a server that lost its data or
    /// joins an existing ensemble, and for a first start with
    /// [`set_founds_when_all_are_new`](crate::peer::PeerConfig::set_founds_when_all_are_new). Until the server is synchronised, its data counts as [possibly
    /// lost](crate::types::DiskState::MaybeLost). It is safe to use this setting at every start, as long as the servers that keep
    /// their data always include a quorum.
    SyncBeforeVoting,
}

/// What to do if recovery finds damage that a power cut cannot have caused. If only the last record of the log is
/// damaged, the server starts under either policy, and its data counts as possibly lost. Records before the newest snapshot are
/// usually checked only after the start; if they are damaged, the storage warns and does without them.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum RecoveryPolicy {
    /// Fail with [`Damaged`](crate::storage::StorageError::Damaged) and change nothing, so that an operator can
    /// decide.
    #[default]
    Strict,
    /// Keep the intact data before the damage, and do not vote until a leader has sent the rest. Until then the data
    /// counts as [possibly lost](crate::types::DiskState::MaybeLost). Safe as long as the servers with intact data
    /// always include a quorum. Damage to a segment that the newest snapshot contains loses nothing, and is passed over.
    Resynchronise,
}
