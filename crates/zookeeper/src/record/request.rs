use std::fmt;

use bytes::Bytes;

use quorate::types::{Acl, RequestPath, Zxid};

use super::field::{record_fields, records};

records! {
    /// `CreateRequest`, for create, create2 and createContainer.
    pub struct CreateRequest {
        /// The node's path. For a sequential node, the server appends a number.
        path: RequestPath,
        /// The data of the node.
        data: Option<Bytes>,
        /// The ACL of the node.
        acl: Acl,
        /// The kind of node: 0 persistent, 1 ephemeral, 2 persistent and sequential, 3 ephemeral and sequential, 4 container.
        flags: i32,
    }

    /// `CreateTTLRequest`.
    pub struct CreateTtlRequest {
        /// The node's path. For a sequential node, the server appends a number.
        path: RequestPath,
        /// The data of the node.
        data: Option<Bytes>,
        /// The ACL of the node.
        acl: Acl,
        /// The kind of node: 5 with a time to live, 6 with a time to live and sequential.
        flags: i32,
        /// The time to live in milliseconds.
        ttl: i64,
    }

    /// `DeleteRequest` and `CheckVersionRequest`.
    pub struct VersionedRequest {
        /// The node.
        path: RequestPath,
        /// The expected version; -1 for any.
        version: i32,
    }

    /// `SetDataRequest`.
    pub struct SetDataRequest {
        /// The node.
        path: RequestPath,
        /// The new data.
        data: Option<Bytes>,
        /// The expected version; -1 for any.
        version: i32,
    }

    /// `SetACLRequest`.
    pub struct SetAclRequest {
        /// The node.
        path: RequestPath,
        /// The new ACL.
        acl: Acl,
        /// The expected version of the ACL; -1 for any.
        version: i32,
    }

    /// `ExistsRequest`, `GetDataRequest`, `GetChildrenRequest` and `GetChildren2Request`.
    pub struct ReadRequest {
        /// The node.
        path: RequestPath,
        /// Whether to register a one-shot watch.
        watch: bool,
    }

    /// A request with only a path: getACL, sync, getEphemerals or getAllChildrenNumber.
    pub struct PathRequest {
        /// The path; for getEphemerals, a prefix of the paths to return.
        path: RequestPath,
    }

    /// `CheckWatchesRequest` and `RemoveWatchesRequest`.
    pub struct WatchesRequest {
        /// The node.
        path: RequestPath,
        /// The kind of watch: 1 children, 2 data, 3 any, 4 persistent, 5 persistent and recursive.
        kind: i32,
    }

    /// `AddWatchRequest`.
    pub struct AddWatchRequest {
        /// The node.
        path: RequestPath,
        /// The kind of watch: 0 persistent, 1 persistent and recursive.
        mode: i32,
    }

    /// `SetWatches`: registers one-shot watches again after a reconnect.
    pub struct SetWatches {
        /// The last zxid that the client saw.
        since: Zxid,
        /// Watches on data.
        data: Vec<RequestPath>,
        /// Watches on nodes that did not exist.
        exist: Vec<RequestPath>,
        /// Watches on children.
        child: Vec<RequestPath>,
    }

    /// `SetWatches2`: like [`SetWatches`], with persistent watches too.
    pub struct SetWatches2 {
        /// The last zxid that the client saw.
        since: Zxid,
        /// Watches on data.
        data: Vec<RequestPath>,
        /// Watches on nodes that did not exist.
        exist: Vec<RequestPath>,
        /// Watches on children.
        child: Vec<RequestPath>,
        /// Persistent watches.
        persistent: Vec<RequestPath>,
        /// Persistent watches on whole subtrees.
        recursive: Vec<RequestPath>,
    }

    /// `ReconfigRequest`.
    pub struct ReconfigRequest {
        /// Servers to add.
        joining: Option<Box<str>>,
        /// Servers to remove.
        leaving: Option<Box<str>>,
        /// All servers of the new ensemble; an alternative to `joining` and `leaving`.
        members: Option<Box<str>>,
        /// The expected version of the current configuration; -1 for any.
        current: i64,
    }
}

/// `GetSASLRequest`. The token never appears in `Debug` output.
#[derive(Clone, PartialEq, Eq)]
pub struct SaslRequest {
    /// The client's token.
    pub token: Option<Bytes>,
}

record_fields!(SaslRequest { token: Option<Bytes> });

impl fmt::Debug for SaslRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SaslRequest(..)")
    }
}

/// `AuthPacket`. The credentials never appear in `Debug` output.
#[derive(Clone, PartialEq, Eq)]
pub struct AuthPacket {
    /// Always 0.
    pub kind: i32,
    /// The scheme: `digest`, …
    pub scheme: Box<str>,
    /// The credentials, such as `user:password`.
    pub auth: Option<Bytes>,
}

record_fields!(AuthPacket { kind: i32, scheme: Box<str>, auth: Option<Bytes> });

impl fmt::Debug for AuthPacket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AuthPacket({}, ..)", self.scheme)
    }
}
