use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::types::{
    ClusterId, DiskId, Epoch, Lane, LeadershipId, Lineage, LogEntry, Membership, ServerId, SnapshotChunk,
    VersionRange, Zxid,
};

use super::history::entry_size;

/// The sequence number of a message that needs no order, and is never retransmitted.
pub(super) const UNNUMBERED: u64 = 0;

/// The id of one link between a learner and its leader. Messages of any other link are dropped.
///
/// The learner chooses the id. It consists of a random number drawn at startup, and a count of the links opened since then.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct LinkId {
    /// The incarnation of the learner's process: a random number.
    pub incarnation: u64,
    /// The count of links opened by that incarnation, including this one.
    pub number: u64,
}

/// A message between a leader and a learner. A host encodes it with serde, and sends it on its [lane](Self::lane).
///
/// The transport may lose, duplicate, delay and reorder messages. Most are numbered: a duplicate is dropped, an early one is held,
/// and a missing one is sent again. A message in transmission does not count as lost on a link of 32 kB/s or more.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct ZabMessage {
    /// The link that the message belongs to.
    #[doc(hidden)]
    pub link: LinkId,
    /// The sequence number, counted from 1 in each direction of a link; 0 if the body is marked "Not numbered". Link repair,
    /// the cluster guard and the messages about health give it other meanings, which `src/zab/purpose.rs` lists.
    #[doc(hidden)]
    pub sequence: u64,
    /// The content.
    #[doc(hidden)]
    pub body: Body,
}

impl ZabMessage {
    /// Returns the message that refuses the request to join on this link.
    pub(crate) const fn refusal(link: LinkId, reason: JoinRefusal) -> Self {
        Self { link, sequence: UNNUMBERED, body: Body::Refused(reason) }
    }

    /// Returns the lane. Heartbeats, urgent requests and replies, and messages that close a link never wait for
    /// entries. `HandOver` is the exception: it must arrive after the entries.
    #[must_use]
    pub const fn lane(&self) -> Lane {
        match self.body {
            Body::Ping { .. }
            | Body::Pong { .. }
            | Body::ForwardUrgent { .. }
            | Body::ReplyUrgent { .. }
            | Body::Reset
            | Body::NotLeading
            | Body::Refused(_) => Lane::Urgent,
            _ => Lane::Bulk,
        }
    }
}

/// The content of a [`ZabMessage`]. The description of each variant names the sender first, and ZooKeeper's packet in
/// parentheses.
///
/// Large and rare variants are boxed. Otherwise they would make every input and output of a peer larger, and slower to move.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Body {
    /// Learner: opens a link (FOLLOWERINFO, OBSERVERINFO; step CEPOCH of the ZAB paper).
    Join(Box<Join>),
    /// Leader: announces the epoch that starts or is in progress (LEADERINFO; NEWEPOCH of the paper). The leader has
    /// promised it durably.
    LeaderInfo {
        /// The epoch.
        epoch: Epoch,
        /// The id of the leader's attempt to establish the epoch. A learner that already promised the epoch to this
        /// same attempt may repeat its promise.
        leadership: LeadershipId,
        /// The id of the leader's data.
        disk: DiskId,
        /// The epoch of its history.
        history_epoch: Epoch,
    },
    /// Learner: reports its promise and its history, both durable (ACKEPOCH; ACK-E of the paper).
    AckEpoch(AckEpoch),
    /// Leader: announces the ensemble, and the voters that form quorums from this epoch on. Sent before any entries,
    /// unless the learner already knows the voters, and again when a change of the voters is complete. A voter sends
    /// the message back once it has durably recorded that a change of the voters is complete.
    Membership(Box<Membership>),
    /// Leader: states how the learner's history becomes a prefix of the leader's (DIFF, TRUNC, SNAP).
    Sync(SyncMode),
    /// Learner: refuses to synchronise, because it has committed entries that the leader lacks.
    Conflict {
        /// The epoch of the learner's history.
        epoch: Epoch,
        /// The last entry of each epoch, up to the last entry that the learner knows to be committed.
        committed: Lineage,
        /// The last entry that both histories share, if known.
        common: Option<Zxid>,
    },
    /// Leader: sends a chunk of a snapshot.
    Chunk(SnapshotChunk),
    /// Learner: has stored the snapshot up to `through`. After the last chunk, the whole snapshot is durable and
    /// restored.
    ChunkSaved {
        /// The zxid of the snapshot.
        zxid: Zxid,
        /// The offset of the first byte after the stored chunk.
        through: u64,
    },
    /// Leader: sends a voter the next entries, in order and without a gap (PROPOSAL and COMMIT).
    Propose {
        /// The entries.
        entries: Vec<LogEntry>,
        /// The commit point. It may lie before or after the entries.
        committed: Zxid,
    },
    /// Leader: sends an observer the next entries, all committed (INFORM).
    Inform {
        /// The entries.
        entries: Vec<LogEntry>,
    },
    /// Learner: has all entries up to `zxid` durably in its log (ACK).
    Ack {
        /// The last durable entry.
        zxid: Zxid,
    },
    /// Leader: has committed all entries up to `zxid` (COMMIT).
    Commit {
        /// The last committed entry.
        zxid: Zxid,
    },
    /// Leader: has sent the whole history that the epoch starts with (NEWLEADER).
    NewLeader {
        /// The epoch.
        epoch: Epoch,
        /// The last entry that was sent before this message.
        tip: Zxid,
    },
    /// Learner: has made the epoch's initial history durable, and then the epoch (ACK of NEWLEADER; ACK-LD of the
    /// paper).
    AckNewLeader {
        /// The epoch.
        epoch: Epoch,
    },
    /// Leader: has established the epoch. The learner may serve once it has delivered all entries up to `committed`
    /// (UPTODATE).
    UpToDate {
        /// The leader's commit point.
        committed: Zxid,
    },
    /// Leader: ends its leadership, and names the learner that leads next. That learner has received the whole history.
    HandOver {
        /// The next leader.
        successor: ServerId,
    },
    /// Learner: sends requests, in order (REQUEST).
    Forward {
        /// The requests, opaque to ZAB.
        #[serde(deserialize_with = "crate::types::shared::bytes_list")]
        payloads: Vec<Bytes>,
    },
    /// Leader: sends replies. Before the learner handles a reply, it delivers all entries that were committed before that reply.
    Reply {
        /// The replies, opaque to ZAB.
        #[serde(deserialize_with = "crate::types::shared::bytes_list")]
        payloads: Vec<Bytes>,
    },
    /// Learner: sends a request that may be lost and may overtake all others. Not numbered.
    ForwardUrgent {
        /// The request, opaque to ZAB.
        #[serde(deserialize_with = "crate::types::shared::bytes")]
        payload: Bytes,
    },
    /// Leader: sends a reply that does not wait for earlier messages. Not numbered.
    ReplyUrgent {
        /// The reply, opaque to ZAB.
        #[serde(deserialize_with = "crate::types::shared::bytes")]
        payload: Bytes,
    },
    /// Leader: sends a heartbeat (PING). Not numbered.
    Ping {
        /// The heartbeat round, which increases with each heartbeat to all learners. An extra `Ping` that only reports
        /// `processed` repeats the last round.
        round: u64,
        /// How many numbered messages of the learner have arrived on the link.
        received: u64,
        /// How many bytes of the learner's requests the leader has processed. The learner uses this count to limit its
        /// requests in flight.
        processed: u64,
        /// How long the leader waits for other servers. The learner waits at least as long for the leader.
        timeouts: Timeouts,
    },
    /// Learner: answers a heartbeat. Not numbered.
    Pong {
        /// The round of the heartbeat being answered.
        round: u64,
        /// How many numbered messages of the leader have arrived on the link.
        received: u64,
    },
    /// Leader or learner: states how many numbered messages it sent before this one. A receiver that got fewer asks for
    /// the rest. Sent with each heartbeat until the other end has reported all as received. Not numbered.
    SentCount {
        /// The last sequence number that was sent.
        sent: u64,
    },
    /// Leader or learner: has ended the link. Not numbered.
    Reset,
    /// Any server: does not lead, or no longer leads. Not numbered.
    NotLeading,
    /// Leader: refuses the learner. Not numbered.
    Refused(JoinRefusal),
    /// Leader: reports the last committed entry that each voter has acknowledged. The next leader uses this to recognise
    /// a disk that was restored from an older image. Sent only to learners that support feature level 2. Not numbered.
    Acknowledged(BTreeMap<ServerId, Zxid>),
}

impl Body {
    /// Returns the approximate size on the wire, in bytes.
    pub(super) fn size(&self) -> usize {
        let payload = match self {
            Self::Propose { entries, .. } | Self::Inform { entries } => entries.iter().map(entry_size).sum(),
            Self::Forward { payloads } | Self::Reply { payloads } => payloads.iter().map(Bytes::len).sum(),
            Self::Chunk(chunk) => chunk.bytes.len(),
            _ => 0,
        };
        payload + 64
    }

    /// Returns the name of the message, for error messages.
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Join(_) => "Join",
            Self::LeaderInfo { .. } => "LeaderInfo",
            Self::AckEpoch(_) => "AckEpoch",
            Self::Membership(_) => "Membership",
            Self::Sync(_) => "Sync",
            Self::Conflict { .. } => "Conflict",
            Self::Chunk(_) => "Chunk",
            Self::ChunkSaved { .. } => "ChunkSaved",
            Self::Propose { .. } => "Propose",
            Self::Inform { .. } => "Inform",
            Self::Ack { .. } => "Ack",
            Self::Commit { .. } => "Commit",
            Self::NewLeader { .. } => "NewLeader",
            Self::AckNewLeader { .. } => "AckNewLeader",
            Self::UpToDate { .. } => "UpToDate",
            Self::HandOver { .. } => "HandOver",
            Self::Forward { .. } => "Forward",
            Self::Reply { .. } => "Reply",
            Self::ForwardUrgent { .. } => "ForwardUrgent",
            Self::ReplyUrgent { .. } => "ReplyUrgent",
            Self::SentCount { .. } => "SentCount",
            Self::Ping { .. } => "Ping",
            Self::Pong { .. } => "Pong",
            Self::Reset => "Reset",
            Self::NotLeading => "NotLeading",
            Self::Refused(_) => "Refused",
            Self::Acknowledged(_) => "Acknowledged",
        }
    }
}

/// Returns the size of a request for flow control, in bytes. The size is above zero even for an empty request.
pub(super) fn request_size(payload: &Bytes) -> usize {
    payload.len() + 32
}

/// How many bytes of a learner's requests may wait for the leader. That is about 1,300 small writes. With a larger
/// window, no write would be executed sooner, and a client with a single write would wait behind all the queued requests.
pub(super) const REQUEST_WINDOW: u64 = 128 << 10;

/// How many bytes of requests a learner may queue. The leader uses the same limit for each learner, plus the bytes that
/// may be in flight.
pub(super) const MAX_WAITING_BYTES: usize = 64 << 20;

/// How long a server waits for other servers. Leader and learner report these timeouts to each other. A learner uses the
/// longer value of each timeout; a leader uses the longer `init`, and its own `sync`. So a slow disk does not break their
/// link.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Timeouts {
    /// How long a peer may be silent.
    pub sync: Duration,
    /// How long discovery and synchronisation may go without progress.
    pub init: Duration,
}

impl Timeouts {
    /// The longest timeout that is accepted from another server.
    const LONGEST: Duration = Duration::from_secs(60);

    /// Returns the longer value of each timeout. `other` comes from another server, so its values are capped at `LONGEST`.
    pub(super) fn max(self, other: Self) -> Self {
        Self {
            sync: self.sync.max(other.sync.min(Self::LONGEST)),
            init: self.init.max(other.init.min(Self::LONGEST)),
        }
    }
}

/// The state that a learner reports when it opens a link.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Join {
    /// The feature levels that it supports.
    pub levels: VersionRange,
    /// Its ensemble and the voters that it knows. The ensemble is `None` if the learner may still join any ensemble.
    pub membership: Membership,
    /// The id of its data.
    pub disk: DiskId,
    /// Whether it wants to observe only.
    pub observer: bool,
    /// Whether it may have lost acknowledged data. If so, its promise and its acknowledgements do not count towards a
    /// quorum at first. A quorum of other servers must confirm the leader after this learner has joined. Then the
    /// learner must be synced, and the leader must be established.
    pub may_have_lost_data: bool,
    /// Whether it needs a snapshot, whatever its history is.
    pub needs_snapshot: bool,
    /// The largest epoch that it has promised: it follows no leader of an older epoch.
    pub accepted: Epoch,
    /// How long it waits for other servers. A leader uses only `init`, so `sync` can carry the learner's cluster id.
    pub timeouts: Timeouts,
    /// The epoch of its history.
    pub history_epoch: Epoch,
}

impl Join {
    /// The nanoseconds of `timeouts.sync` if its seconds are a cluster id. A field of its own would make the message unreadable for
    /// 0.2.0, and a message of its own could be lost.
    const CLUSTER_MARK: u32 = 1;

    pub(super) const fn set_cluster(&mut self, cluster: ClusterId) {
        self.timeouts.sync = Duration::new(cluster.number(), Self::CLUSTER_MARK);
    }

    /// Returns the learner's cluster id. Only a `Peer` states one, and not in 0.2.0.
    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        let field = self.timeouts.sync;
        (field.subsec_nanos() == Self::CLUSTER_MARK).then(|| ClusterId::new(field.as_secs()))
    }
}

/// A learner's promise and its history, both durable.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct AckEpoch {
    /// The leader's epoch.
    pub epoch: Epoch,
    /// Whether the learner promised the epoch to this leader.
    pub promise: Promise,
    /// The newest epoch whose initial history is completely in the learner's log.
    pub current: Epoch,
    /// The last entry of each epoch of its history.
    pub lineage: Lineage,
}

/// Whether a learner has promised the leader's epoch.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Promise {
    /// The learner promised the epoch to this leadership.
    Given,
    /// The learner had already promised this epoch, perhaps to another leader. It follows, but its promise does not
    /// count towards a quorum.
    AlreadyGiven,
    /// The learner has promised a newer epoch. It receives and delivers entries, but its acknowledgements do not count
    /// towards a quorum until the next epoch.
    Newer,
}

/// How a learner's history becomes a prefix of the leader's.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum SyncMode {
    /// The learner's history already is a prefix, and ends with this zxid. The leader sends the later entries.
    Diff(Zxid),
    /// The learner removes all entries after this zxid. The leader then sends its own later entries.
    Truncate(Zxid),
    /// The snapshot at this zxid replaces the learner's history. The leader then sends the later entries.
    Snapshot(Zxid),
}

/// Prints ZooKeeper's name of the mode, and the zxid after which entries follow.
impl fmt::Display for SyncMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Diff(from) => write!(f, "DIFF from {from}"),
            Self::Truncate(from) => write!(f, "TRUNC from {from}"),
            Self::Snapshot(from) => write!(f, "SNAP from {from}"),
        }
    }
}

/// Why a leader refuses a learner.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum JoinRefusal {
    /// The learner does not support this feature level, which the ensemble uses.
    FeatureLevel(u16),
    /// The histories of leader and learner belong to different ensembles.
    Ensemble,
    /// The learner is not a member of the ensemble: it was never added, or it was removed.
    NotAMember,
    /// The learner reports a promised epoch that is implausibly large.
    Epoch,
    /// The learner's history contradicts the history of the leader and its quorum. Contains the leader's epoch.
    ConflictingHistory(Epoch),
    /// The learner has stated a different cluster id. Contains the leader's.
    Cluster(ClusterId),
}
