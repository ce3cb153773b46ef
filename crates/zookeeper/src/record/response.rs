use bytes::Bytes;

use quorate::types::{Acl, ChildNames, Identity, RequestPath, Stat};

use super::field::records;

records! {
    /// A watch event: `WatcherEvent`.
    pub struct WatcherEvent {
        /// What happened: 1 created, 2 deleted, 3 data changed, 4 children changed.
        kind: i32,
        /// Always 3: connected.
        state: i32,
        /// The node's path.
        path: RequestPath,
    }

    /// `CreateResponse` and `SyncResponse`.
    pub struct PathResponse {
        /// The path.
        path: RequestPath,
    }

    /// `Create2Response`.
    pub struct Create2Response {
        /// The node's path, including the suffix of a sequential node.
        path: RequestPath,
        /// The node's stat.
        stat: Stat,
    }

    /// `GetDataResponse`. (`ExistsResponse`, `SetDataResponse` and `SetACLResponse` have no type here: each is just a [`Stat`].)
    pub struct DataResponse {
        /// The data.
        data: Option<Bytes>,
        /// The node's stat.
        stat: Stat,
    }

    /// `GetACLResponse`.
    pub struct AclResponse {
        /// The ACL.
        acl: Acl,
        /// The node's stat.
        stat: Stat,
    }

    /// `GetChildrenResponse`.
    pub struct ChildrenResponse {
        /// The children's names.
        children: ChildNames,
    }

    /// `GetChildren2Response`.
    pub struct Children2Response {
        /// The children's names.
        children: ChildNames,
        /// The stat of their parent.
        stat: Stat,
    }

    /// `GetEphemeralsResponse`.
    pub struct EphemeralsResponse {
        /// The paths of the session's ephemeral nodes.
        ephemerals: Vec<RequestPath>,
    }

    /// `GetAllChildrenNumberResponse`.
    pub struct CountResponse {
        /// Number of descendants.
        total: i32,
    }

    /// `WhoAmIResponse`.
    pub struct WhoAmIResponse {
        /// The connection's identities. A digest identity shows only the user, not the hash.
        identities: Vec<Identity>,
    }

    /// `ErrorResponse`: the response to addWatch, and the result of a failed operation in a multi.
    pub struct ErrorResponse {
        /// 0, or an error code.
        err: i32,
    }

    /// `SetSASLResponse`.
    pub struct SaslResponse {
        /// The server's token.
        token: Option<Bytes>,
    }
}
