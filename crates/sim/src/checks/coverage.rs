use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

macro_rules! points {
    ($($point:ident = $what:literal,)*) => {
        /// A situation that at least one simulated world must reach; otherwise the situation is untested. (These are the
        /// "sometimes" assertions of Antithesis and FoundationDB; SCN-66.)
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        #[non_exhaustive]
        pub enum CoveragePoint {
            $(#[doc = $what] $point,)*
        }

        impl CoveragePoint {
            /// All points.
            pub const ALL: &[Self] = &[$(Self::$point,)*];

            /// Returns a description of the situation.
            #[must_use]
            pub const fn what(self) -> &'static str {
                match self {
                    $(Self::$point => $what,)*
                }
            }
        }
    };
}

points! {
    SyncDiff = "a learner is synchronised by DIFF",
    SyncTruncate = "a learner is synchronised by TRUNC",
    SyncSnapshot = "a learner is synchronised by SNAP",
    RolledBack = "a server removes entries that its leader does not have",
    LinkReset = "a link between a leader and a learner is reset",
    LogReadForLearner = "a leader reads its log from the disk for a learner",
    SnapshotResumed = "the second or a later chunk of a snapshot is sent",
    PromiseStanding = "a learner has already promised its leader's epoch, perhaps to another leader",
    PromiseNewer = "a learner has promised a newer epoch than its leader's",
    JoinSuspect = "a server that may have lost acknowledged data joins a leader",
    NotLeading = "a learner tries to join a server that does not lead",
    ManyProposed = "a message proposes several transactions",
    SnapshotSaved = "a server saves a snapshot of its own state",
    SnapshotNotSaved = "a server abandons a snapshot",
    RecoveredSnapshot = "a server starts from a snapshot",
    RecoveredTail = "a server recovers entries that its storage had not confirmed",
    RecoveredSuspect = "a server finds that its disk may have lost acknowledged data",
    StorageFailed = "a server stops because its disk fails",
    ObserverServes = "an observer serves clients",
    LeaderStepsDown = "an established leader steps down but keeps running",
    SessionResumed = "a client resumes its session",
    SessionMoved = "a session moves to a new connection while the old one is open",
    SessionExpires = "a session expires",
    ClosedNotServing = "a server closes a connection because there is no quorum",
    ClosedByClient = "a client closes its session",
    RepeatedWrite = "a write is sent again and gets the original reply",
    EphemeralsEnd = "a session ends and its ephemeral nodes are deleted",
    EphemeralsEndInParts = "a session with many ephemeral nodes ends in several transactions",
    ContainerReaped = "an empty container node is deleted",
    ContainerRetained = "a write makes a container node persistent",
    TtlReaped = "a node is deleted after its time to live",
    TreeDeleted = "a whole subtree is deleted",
    MultiExecuted = "a multi of several operations is executed",
    MultiRefused = "a multi fails after its first operation",
    WatchCreated = "a watch reports a created node",
    WatchDeleted = "a watch reports a deleted node",
    WatchDataChanged = "a watch reports changed data",
    WatchChildrenChanged = "a watch reports changed children",
    WatchMissed = "a restored watch reports a missed change",
    WatchCompacted = "a watch cannot be resumed because the changes that it missed are no longer known",
    WatchResumed = "a client asks for the changes that a watch has missed",
    RefusedNoNode = "a request is refused: no node",
    RefusedNodeExists = "a request is refused: node exists",
    RefusedBadVersion = "a request is refused: bad version",
    RefusedNotEmpty = "a request is refused: not empty",
    RefusedNoAuth = "a request is refused: no auth",
    RefusedEphemeralParent = "a request is refused: no children for ephemerals",
    RefusedInvalidAcl = "a request is refused: invalid ACL",
    RefusedBadArguments = "a request is refused: bad arguments",
    RefusedQuota = "a request is refused: quota exceeded",
    RefusedThrottled = "a request is refused: throttled",
    ReadLinearizable = "a linearizable read is answered",
    ReadLocal = "a local read is answered",
    StreamEventRead = "a program reads an event from a watch stream",
    StreamLossRead = "a program reads from a watch stream that events were lost",
    LockHeld = "a client acquires a lock",
    TermBegins = "a client begins a term of a leadership",
    ItemTaken = "a client takes an item from a queue",
    GuardLost = "a holder learns that it has lost its lock or its item",
    StandaloneRefused = "a server with the data of a larger ensemble refuses to run alone",
    BackupMade = "a backup is complete",
    RestoredEnsembleWrites = "a restored or recovered ensemble acknowledges a write",
    FoundedUnaware = "servers that reach no data found a second ensemble, which nothing can prevent",
    HistoryForks = "a second history begins while the newer copies are out of reach, which nothing can prevent",
    HistoryRestored = "an operator goes back in the history by a restore or a recovery",
    RestoreRepeatsEpoch = "a second restore without a minimum epoch repeats an epoch",
    HolderOutlastsRestore = "a holder from before a restore meets a new one",
    HolderOutlastsSession = "a holder meets its successor just after a clock was wrong",
    ProgressNotDemanded = "no quorum is left after operators have replaced data, so no progress is demanded",
    ReadDirect = "a client answers a read on its own thread",
    ConditionHolds = "a put or a write with a condition is executed",
    ConditionFails = "a write is refused because of its condition",
    EntriesContinued = "a page of entries is followed by another",
    SubtreeRead = "a program reads all nodes of a subtree",
    SubtreeChanged = "a program reads a change of a subtree",
    SubtreeGap = "a program reads that changes of a subtree were missed",
    MirrorViewed = "a program reads all nodes of a mirror",
    ReadLockShared = "two clients hold a lock to read",
    WriteLockDowngraded = "a writer becomes a reader",
    PermitsShared = "two clients hold permits of a semaphore",
    ShardOwned = "a client begins the work for a shard",
    ShardMoves = "a client is asked to hand a shard over",
    ShardsSettle = "the shards follow members that come and go",
    QuorumOfDisksLost = "a quorum of the voters has lost its data, so no progress is demanded",
    CopyRunsBesideOriginal = "two servers on hosts run with one id, so only their clients are checked",
    StopsServing = "a server stops serving its clients",
    HalfOfDisksLost = "exactly half of the voters have lost their data, so no progress is demanded",
    CopiesDiffer = "servers were restored from different backups, and none has a quorum, so no progress is demanded",
    QuorumSplitByHistories = "no quorum forms because servers have met another history, so no progress is demanded",
    MemberHasOtherData = "a member has another ensemble's data or another history, so only the others must serve",
    StartOnlyHashes = "a server only hashes a large machine while another one starts",
    SharedSessionReplaced = "`shared_client` writes in a new session after the last one has ended",
    BoundIsReached = "the leader refuses an item, because its queue has reached its bound",
    LaterAlternative = "the leader skips an alternative of a multi, and executes a later one",
    ItemRetried = "a client takes an item again after `retry_after`",
    HungHostLosesSession = "a session expires while its host hangs and its server serves",
    UploadDrained = "`drain_layer` keeps a stopping service available for an open request",
    ShardSavedInStopOfAll = "all replicas stop together, and one saves a shard after another has drained",
    WorkerHoldsLock = "a remote worker acquires its lock",
    WorkerReconnects = "a remote worker keeps its lock while it reconnects",
    WorkerReconnectsWithoutDns = "a remote worker keeps its lock while it reconnects during a DNS outage",
    WorkerOutlastsBacklog = "a remote worker keeps its lock while reads saturate its link for a whole lease",
    RivalTakesLock = "a rival acquires the lock of a remote worker",
    WorkerLacksQuorum = "a remote worker loses its lock after the quorum was unavailable for too long",
    WorkerLacksAddress = "a remote worker loses its lock after none of its addresses led to the quorum for too long",
    RunRepeated = "a periodic job repeats a run that has failed or was interrupted",
    ItemConsumed = "a handler of `consume` commits its result",
    ComparisonsTimeOut = "the leader reports that its comparisons of the machines keep timing out",
    ResumptionLogged = "a leader logs the resumption of a session",
    KeptThroughElection = "a client stays connected while its server changes to a different leader",
    KeptWithSameLeader = "a client stays connected while its server loses its leader and finds it again",
    KeptWriteExecuted = "a write that has waited at a server without a leader is executed",
    KeptAtTruncate = "a server with kept clients is synchronised by TRUNC",
    KeptAtSnapshot = "a server with kept clients is synchronised by SNAP, which disconnects them",
    AnsweredAheadOfDisk = "a server answers a write that its own disk does not have yet",
    BackupAheadOfDisk = "a backup completes that was requested while its server was ahead of its disk",
    StopAheadOfDisk = "a server is asked to stop while it is ahead of its disk",
    KilledAheadOfDisk = "a server is killed or loses power while it is ahead of its disk",
    WritesAbandoned = "a client abandons a connection with unanswered writes, and its server does not notice",
    RunDrained = "a periodic run ends after its replica has begun to shut down",
    InstanceLeftInDrain = "a stopping replica has left its registry, and still accepts requests",
}

impl CoveragePoint {
    /// Returns whether the situation is so rare that a few hundred seeds may not reach it.
    #[must_use]
    pub const fn is_rare(self) -> bool {
        matches!(
            self,
            Self::PromiseNewer
                | Self::EphemeralsEndInParts
                | Self::HolderOutlastsRestore
                | Self::HolderOutlastsSession
                | Self::HalfOfDisksLost
                | Self::CopiesDiffer
                | Self::QuorumSplitByHistories
                | Self::KeptAtTruncate
                | Self::KeptAtSnapshot
                | Self::BackupAheadOfDisk
                | Self::StopAheadOfDisk
                // Only worlds of machines reach these.
                | Self::StartOnlyHashes
                | Self::ComparisonsTimeOut
                // Only worlds of replicas reach these.
                | Self::CopyRunsBesideOriginal
                | Self::SharedSessionReplaced
                | Self::BoundIsReached
                | Self::LaterAlternative
                | Self::ItemRetried
                | Self::ItemConsumed
                | Self::RunRepeated
                | Self::RunDrained
                | Self::InstanceLeftInDrain
                | Self::HungHostLosesSession
                | Self::UploadDrained
                | Self::ShardSavedInStopOfAll
                | Self::WorkerHoldsLock
                | Self::WorkerReconnects
                | Self::WorkerReconnectsWithoutDns
                | Self::WorkerOutlastsBacklog
                | Self::RivalTakesLock
                | Self::WorkerLacksQuorum
                | Self::WorkerLacksAddress
        )
    }

    /// Returns whether the point is an exemption: a situation in which a check cannot hold, and is therefore left out.
    #[must_use]
    pub const fn is_exemption(self) -> bool {
        matches!(
            self,
            Self::FoundedUnaware
                | Self::HistoryForks
                | Self::HistoryRestored
                | Self::RestoreRepeatsEpoch
                | Self::HolderOutlastsRestore
                | Self::HolderOutlastsSession
                | Self::ProgressNotDemanded
                | Self::QuorumOfDisksLost
                | Self::HalfOfDisksLost
                | Self::CopiesDiffer
                | Self::QuorumSplitByHistories
                | Self::MemberHasOtherData
                | Self::CopyRunsBesideOriginal
                | Self::WorkerLacksQuorum
                | Self::WorkerLacksAddress
        )
    }
}

/// Counts how often each [`CoveragePoint`] was reached in a world. A clone is another handle to the same counters.
#[derive(Clone)]
pub(crate) struct Coverage {
    hits: Arc<[AtomicU64]>,
}

impl Coverage {
    pub(crate) fn new() -> Self {
        Self { hits: CoveragePoint::ALL.iter().map(|_| AtomicU64::new(0)).collect() }
    }

    /// Records one hit of `point`.
    pub(crate) fn sometimes(&self, point: CoveragePoint) {
        if let Some(hits) = self.hits.get(point as usize) {
            hits.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns every point, and how often it was reached.
    pub(crate) fn hits(&self) -> Vec<(CoveragePoint, u64)> {
        let hits = self.hits.iter().map(|hits| hits.load(Ordering::Relaxed));
        CoveragePoint::ALL.iter().copied().zip(hits).collect()
    }
}

impl fmt::Display for CoveragePoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.what())
    }
}
