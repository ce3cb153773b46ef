use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Why a request was refused. The codes are ZooKeeper's, with a few additions.
///
/// A refused request changed nothing, except with [`AnswerForgotten`](Self::AnswerForgotten) and
/// [`ReplyTooLarge`](Self::ReplyTooLarge). If the tree refuses a
/// write, the refusal is part of the log. Other refusals, such as `NotReadOnly` or `TooManyWatches`, depend on the
/// server and are not logged.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Error, Serialize, Deserialize)]
#[repr(i32)]
#[non_exhaustive]
pub enum ErrorCode {
    /// Another operation of the same multi failed.
    #[error("not executed because another operation of the same multi failed")]
    RuntimeInconsistency = -2,
    /// The request could not be decoded.
    #[error("the request could not be decoded")]
    MarshallingError = -5,
    /// The operation is not implemented.
    #[error("the operation is not implemented")]
    Unimplemented = -6,
    /// An argument is wrong: an invalid path, mode or time to live, or a reserved node. Or a put has found an ephemeral or TTL node. Or the
    /// data or the request is too large.
    #[error(
        "an argument is wrong: an invalid path, mode, time to live or limit, or a reserved node; a `put` on an ephemeral or TTL node, \
         which needs `set`; or the data is too large (`data_len`, 1 MiB by default)"
    )]
    BadArguments = -8,
    /// A server that should become a voter is not synced, or too few of the other new voters are synced.
    #[error(
        "the members were not changed, because the new voters are not all running and synced; start them, then try again"
    )]
    NewConfigNoQuorum = -13,
    /// Another membership change is in progress.
    #[error("another change of the members is in progress; wait until it is complete, then try again")]
    ReconfigInProgress = -14,
    /// The node does not exist.
    #[error("no such node")]
    NoNode = -101,
    /// The ACL does not allow the operation.
    #[error("the ACL does not allow it")]
    NoAuth = -102,
    /// The node does not have the expected version.
    #[error("the node does not have the expected version; read it again")]
    BadVersion = -103,
    /// Ephemeral nodes cannot have children.
    #[error("an ephemeral node cannot have children")]
    NoChildrenForEphemerals = -108,
    /// The node already exists.
    #[error("the node already exists")]
    NodeExists = -110,
    /// The node has children. Or a transaction adds an item to a queue that has reached its bound.
    #[error(
        "the node has children, so delete them first, or the whole subtree; or a queue has reached its bound"
    )]
    NotEmpty = -111,
    /// The session has ended, and its ephemeral nodes were deleted.
    #[error("the session has ended; open a new one")]
    SessionExpired = -112,
    /// The ACL is empty or has an unknown scheme or an invalid identity.
    #[error("the ACL is empty or has an unknown scheme or an invalid identity")]
    InvalidAcl = -114,
    /// The credentials were not accepted.
    #[error("the credentials were not accepted")]
    AuthFailed = -115,
    /// The session has moved to another connection.
    #[error("the session has moved to another connection")]
    SessionMoved = -118,
    /// This server currently serves only reads.
    #[error("this server is currently read-only")]
    NotReadOnly = -119,
    /// The client has no such watch.
    #[error("there is no such watch")]
    NoWatcher = -121,
    /// Changing the ensemble is disabled.
    #[error("changing the ensemble is disabled")]
    ReconfigDisabled = -123,
    /// A quota would be exceeded.
    #[error("a quota would be exceeded")]
    QuotaExceeded = -125,
    /// Too many requests are waiting.
    #[error("too many requests are waiting; slow down")]
    Throttled = -127,
    /// The request would keep a server busy for too long. Clients that use ZooKeeper's protocol receive `BadArguments`.
    #[error(
        "the request touches too many nodes, by default more than about 100,000; split it, or raise `maxRequestWork` in the servers' \
         zoo.cfg (`Limits::request_work`)"
    )]
    TooExpensive = -1_001,
    /// The write was already executed, but its answer is no longer stored: the client had confirmed that it received
    /// the answer. ZooKeeper has no such code.
    #[error(
        "the write was already executed, but its response is no longer stored; read the nodes to see the result"
    )]
    AnswerForgotten = -1_002,
    /// The servers' disks are full. Clients that use ZooKeeper's protocol receive `QuotaExceeded`.
    #[error("the disks of the servers are full; delete nodes or free disk space")]
    DiskFull = -1_003,
    /// The client has too many watches, or the total length of the watched paths on its server is at the limit. Clients
    /// that use ZooKeeper's protocol receive `Throttled`.
    #[error(
        "there are too many watches; remove some, or raise `maxClientWatches` or `maxWatchedPathsInKb` in the server's zoo.cfg \
         (`Limits::watches_per_client`, `Limits::watched_len`)"
    )]
    TooManyWatches = -1_004,
    /// The client has too many identities. Clients that use ZooKeeper's protocol receive `AuthFailed`.
    #[error(
        "the client has too many identities; use fewer, or raise `maxClientIdentities` in the server's zoo.cfg \
         (`Limits::identities_per_client`)"
    )]
    TooManyIdentities = -1_005,
    /// The servers have no machine of this name.
    #[error(
        "the servers have no state machine with this name; register it in the servers' application, or correct the name"
    )]
    NoMachine = -1_006,
    /// The machine is not in effect, because some member lacks it. A `Client` waits instead of reporting this.
    #[error(
        "the state machine is not available yet; it takes effect once all members are running a build that includes it"
    )]
    MachineNotReady = -1_007,
    /// The version of the machine that is in effect cannot decode the command or query, or would ignore a part of it. For a command,
    /// it is enough that the program of one server would.
    #[error(
        "a server cannot decode the request; use types that every server's build supports, or wait until the rollout is complete"
    )]
    OtherTypes = -1_008,
    /// The command or query is too large.
    #[error("the request is larger than `Limits::data_len`, or than the 1 MiB of a remote client; split it")]
    CommandTooLarge = -1_009,
    /// The command was executed, or the query answered, but the result cannot be sent.
    #[error(
        "the state machine handled the request, but its result is larger than 4 MiB or cannot be encoded"
    )]
    ReplyTooLarge = -1_010,
    /// An operator has kept the command from the machine.
    #[error("the command was skipped, because the machine panicked on it")]
    CommandSkipped = -1_011,
    /// The machine panicked while it answered the query. Its state is unchanged.
    #[error("the machine panicked on this query")]
    QueryPanicked = -1_012,
}

impl ErrorCode {
    /// Returns the numeric error code in ZooKeeper's protocol.
    #[must_use]
    pub const fn number(self) -> i32 {
        match self {
            // ZooKeeper's clients fail on error codes that they do not know.
            Self::TooExpensive => Self::BadArguments as i32,
            Self::DiskFull => Self::QuotaExceeded as i32,
            Self::TooManyWatches => Self::Throttled as i32,
            Self::TooManyIdentities => Self::AuthFailed as i32,
            code => code as i32,
        }
    }
}
