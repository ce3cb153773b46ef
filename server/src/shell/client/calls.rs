use bytes::Bytes;
use quorate::types::RequestPath;
use quorate::{Acl, Identity, Stat};
use quorate_zookeeper::record::{
    AclResponse, AddWatchRequest, AuthPacket, Children2Response, CountResponse, Create2Response,
    CreateRequest, CreateTtlRequest, DataResponse, EphemeralsResponse, ErrorResponse, PathRequest,
    PathResponse, ReadRequest, ReconfigRequest, RequestBody, SetAclRequest, SetDataRequest, VersionedRequest,
    WatchesRequest, WhoAmIResponse,
};
use std::sync::mpsc;

use super::code::KeeperCode;
use super::driver::DriverRequest;
use super::path::{BadPath, check_path};
use super::watches::WatchTarget;
use super::{Client, PendingReply};

/// The node with the ensemble's configuration. A chroot does not change its path.
const CONFIG_NODE: &str = "/zookeeper/config";

/// Why a call failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum CallError {
    /// The path is invalid. Nothing was sent.
    Path(BadPath),
    /// The server refused the call, or there was no answer. `path` is the path as the user wrote it.
    Refused { code: KeeperCode, path: Option<String> },
}

impl CallError {
    /// Returns the error code, unless the path was invalid.
    pub(crate) fn code(&self) -> Option<KeeperCode> {
        match self {
            Self::Path(_) => None,
            Self::Refused { code, .. } => Some(*code),
        }
    }
}

impl From<BadPath> for CallError {
    fn from(error: BadPath) -> Self {
        Self::Path(error)
    }
}

/// The kind of node to create.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CreateKind {
    Persistent { sequential: bool },
    Ephemeral { sequential: bool },
    Container,
    Ttl { sequential: bool, millis: i64 },
}

impl CreateKind {
    const fn is_sequential(self) -> bool {
        match self {
            Self::Persistent { sequential }
            | Self::Ephemeral { sequential }
            | Self::Ttl { sequential, .. } => sequential,
            Self::Container => false,
        }
    }

    const fn flags(self) -> i32 {
        let (base, sequential) = match self {
            Self::Persistent { sequential } => (0, if sequential { 2 } else { 0 }),
            Self::Ephemeral { sequential } => (1, if sequential { 2 } else { 0 }),
            Self::Container => (4, 0),
            Self::Ttl { sequential, .. } => (5, if sequential { 1 } else { 0 }),
        };
        base + sequential
    }
}

/// The result of [`Client::children`].
pub(crate) struct Listed {
    pub(crate) children: Vec<Box<str>>,
    pub(crate) stat: Stat,
}

/// The calls to the server. Each blocks until it is answered. Paths are relative to the chroot.
/// A request for the children of a node.
pub(crate) struct PendingListing {
    path: String,
    reply: PendingReply,
}

impl PendingListing {
    pub(crate) fn wait(self) -> Result<Listed, CallError> {
        let Children2Response { children, stat } =
            self.reply.record().map_err(|code| refused(&self.path, code))?;
        let mut children = Vec::from(children);
        children.sort();
        Ok(Listed { children, stat })
    }
}

impl Client {
    pub(crate) fn has_chroot(&self) -> bool {
        !self.connect.chroot.is_root()
    }

    /// Returns the node's stat, or `None` if the node does not exist.
    pub(crate) fn exists(&self, path: &str, watch: bool) -> Result<Option<Stat>, CallError> {
        let request = ReadRequest { path: self.to_server_path(path)?, watch };
        match self.submit(RequestBody::Exists(request)).record() {
            Ok(stat) => Ok(Some(stat)),
            Err(KeeperCode::NO_NODE) => Ok(None),
            Err(code) => Err(refused(path, code)),
        }
    }

    /// Returns the node's data and stat.
    pub(crate) fn data(&self, path: &str, watch: bool) -> Result<DataResponse, CallError> {
        let request = ReadRequest { path: self.to_server_path(path)?, watch };
        self.submit(RequestBody::GetData(request)).record().map_err(|code| refused(path, code))
    }

    /// Returns the ensemble's configuration.
    pub(crate) fn configuration(&self, watch: bool) -> Result<DataResponse, CallError> {
        let request = ReadRequest { path: CONFIG_NODE.into(), watch };
        self.submit(RequestBody::GetData(request)).record().map_err(|code| refused(CONFIG_NODE, code))
    }

    /// Returns the sorted names of the node's children, and its stat.
    pub(crate) fn children(&self, path: &str, watch: bool) -> Result<Listed, CallError> {
        self.request_children(path, watch)?.wait()
    }

    /// Like [`children`](Self::children), but does not wait for the answer.
    pub(crate) fn request_children(&self, path: &str, watch: bool) -> Result<PendingListing, CallError> {
        let request = ReadRequest { path: self.to_server_path(path)?, watch };
        Ok(PendingListing { path: path.to_owned(), reply: self.submit(RequestBody::GetChildren2(request)) })
    }

    /// Creates a node. Returns its path, which ends with the sequence number if the node is sequential.
    pub(crate) fn create(
        &self,
        path: &str,
        data: Option<Bytes>,
        acl: Acl,
        kind: CreateKind,
    ) -> Result<String, CallError> {
        // A sequential node's path may end with a slash, because the server appends the sequence number.
        check_path(&if kind.is_sequential() { format!("{path}1") } else { path.to_owned() })?;
        let server_path = self.connect.chroot.to_server_path(path);
        if acl.entries().is_empty() {
            return Err(CallError::Refused { code: KeeperCode::INVALID_ACL, path: None });
        }
        let flags = kind.flags();
        let created = match kind {
            CreateKind::Ttl { millis, .. } => self
                .submit(RequestBody::CreateTtl(CreateTtlRequest {
                    path: server_path,
                    data,
                    acl,
                    flags,
                    ttl: millis,
                }))
                .record::<Create2Response>()
                .map(|response| response.path),
            CreateKind::Container => self
                .submit(RequestBody::CreateContainer(CreateRequest { path: server_path, data, acl, flags }))
                .record::<Create2Response>()
                .map(|response| response.path),
            _ => self
                .submit(RequestBody::Create(CreateRequest { path: server_path, data, acl, flags }))
                .record::<PathResponse>()
                .map(|response| response.path),
        };
        created
            .map(|created| self.connect.chroot.to_user_path(created.as_str()).to_owned())
            .map_err(|code| refused(path, code))
    }

    /// Replaces the node's data if the data version equals `version`. Pass -1 to match any version.
    pub(crate) fn set_data(&self, path: &str, data: Option<Bytes>, version: i32) -> Result<Stat, CallError> {
        let request = SetDataRequest { path: self.to_server_path(path)?, data, version };
        self.submit(RequestBody::SetData(request)).record().map_err(|code| refused(path, code))
    }

    /// Deletes the node if its data version equals `version`. Pass -1 to match any version.
    pub(crate) fn delete(&self, path: &str, version: i32) -> Result<(), CallError> {
        self.submit_delete(path, version)?.wait().map(drop).map_err(|code| refused(path, code))
    }

    /// Deletes nodes in the order of `paths`. The requests of each batch are pipelined. Returns how many nodes could
    /// not be deleted. Nodes that do not exist count as deleted.
    pub(crate) fn delete_all(&self, paths: &[String], batch_size: usize) -> Result<usize, CallError> {
        let mut remaining = 0;
        for batch in paths.chunks(batch_size.max(1)) {
            let replies: Vec<PendingReply> =
                batch.iter().map(|path| self.submit_delete(path, -1)).collect::<Result<_, _>>()?;
            for (path, pending) in batch.iter().zip(replies) {
                match pending.wait() {
                    Ok(_) | Err(KeeperCode::NO_NODE) => {}
                    Err(code @ (KeeperCode::CONNECTION_LOSS | KeeperCode::SESSION_EXPIRED)) => {
                        return Err(refused(path, code));
                    }
                    Err(_) => remaining += 1,
                }
            }
        }
        Ok(remaining)
    }

    /// Returns the node's ACL and stat.
    pub(crate) fn acl(&self, path: &str) -> Result<AclResponse, CallError> {
        self.submit(RequestBody::GetAcl(self.path_request(path)?))
            .record()
            .map_err(|code| refused(path, code))
    }

    /// Replaces the node's ACL if the ACL version equals `version`. Pass -1 to match any version.
    pub(crate) fn set_acl(&self, path: &str, acl: Acl, version: i32) -> Result<Stat, CallError> {
        let request = SetAclRequest { path: self.to_server_path(path)?, acl, version };
        if request.acl.entries().is_empty() {
            return Err(CallError::Refused { code: KeeperCode::INVALID_ACL, path: None });
        }
        self.submit(RequestBody::SetAcl(request)).record().map_err(|code| refused(path, code))
    }

    /// Waits until the server has caught up with its leader.
    pub(crate) fn sync(&self, path: &str) -> Result<(), CallError> {
        let request = self.path_request(path)?;
        self.submit(RequestBody::Sync(request)).wait().map(drop).map_err(|code| refused(path, code))
    }

    /// Returns the sorted paths of this session's ephemeral nodes that start with `prefix`.
    pub(crate) fn ephemerals(&self, prefix: &str) -> Result<Vec<String>, CallError> {
        let response: EphemeralsResponse = self
            .submit(RequestBody::GetEphemerals(self.path_request(prefix)?))
            .record()
            .map_err(|code| refused(prefix, code))?;
        let mut paths: Vec<String> = response
            .ephemerals
            .iter()
            .map(|path| self.connect.chroot.to_user_path(path.as_str()).to_owned())
            .collect();
        paths.sort();
        Ok(paths)
    }

    /// Returns the number of the node's descendants.
    pub(crate) fn descendants(&self, path: &str) -> Result<i32, CallError> {
        self.submit(RequestBody::GetAllChildrenNumber(self.path_request(path)?))
            .record::<CountResponse>()
            .map(|response| response.total)
            .map_err(|code| refused(path, code))
    }

    /// Returns this client's authenticated identities.
    pub(crate) fn identities(&self) -> Result<Vec<Identity>, CallError> {
        self.submit(RequestBody::WhoAmI)
            .record::<WhoAmIResponse>()
            .map(|response| response.identities)
            .map_err(|code| CallError::Refused { code, path: None })
    }

    /// Authenticates with these credentials. The session ends if they are refused.
    pub(crate) fn add_auth(&self, scheme: &str, auth: Option<Bytes>) -> Result<(), CallError> {
        self.submit(RequestBody::Auth(AuthPacket { kind: 0, scheme: scheme.into(), auth }))
            .wait()
            .map(drop)
            .map_err(|code| refused(scheme, code))
    }

    /// Registers a persistent watch.
    pub(crate) fn add_watch(&self, path: &str, recursive: bool) -> Result<(), CallError> {
        let request = AddWatchRequest { path: self.to_server_path(path)?, mode: i32::from(recursive) };
        self.submit(RequestBody::AddWatch(request))
            .record::<ErrorResponse>()
            .map(drop)
            .map_err(|code| refused(path, code))
    }

    /// Removes watches of this client. With `local`, this client forgets them even if the call to the server fails.
    pub(crate) fn remove_watches(
        &self,
        path: &str,
        target: WatchTarget,
        local: bool,
    ) -> Result<(), CallError> {
        let request = WatchesRequest { path: self.to_server_path(path)?, kind: target.number() };
        let outcome = self.remove(RequestBody::RemoveWatches(request.clone()), target, false);
        let outcome = match outcome {
            Err(code) if local && code != KeeperCode::NO_WATCHER => {
                self.remove(RequestBody::RemoveWatches(request), target, true)
            }
            outcome => outcome,
        };
        outcome.map_err(|code| refused(path, code))
    }

    /// Changes the members of the ensemble. Returns the new configuration once it is committed.
    pub(crate) fn reconfigure(&self, request: ReconfigRequest) -> Result<DataResponse, CallError> {
        self.submit(RequestBody::Reconfig(request))
            .record()
            .map_err(|code| CallError::Refused { code, path: None })
    }

    fn remove(&self, call: RequestBody, target: WatchTarget, local: bool) -> Result<(), KeeperCode> {
        let (answer, receiver) = mpsc::channel();
        // If the driver has ended, the request is dropped with its `answer`, and the receiver gets an error.
        let _ = self.requests.send(DriverRequest::RemoveWatches { call, target, local, answer });
        PendingReply(receiver).wait().map(drop)
    }

    fn submit_delete(&self, path: &str, version: i32) -> Result<PendingReply, CallError> {
        Ok(self.submit(RequestBody::Delete(VersionedRequest { path: self.to_server_path(path)?, version })))
    }

    fn path_request(&self, path: &str) -> Result<PathRequest, CallError> {
        Ok(PathRequest { path: self.to_server_path(path)? })
    }

    fn to_server_path(&self, path: &str) -> Result<RequestPath, BadPath> {
        check_path(path)?;
        Ok(self.connect.chroot.to_server_path(path))
    }
}

fn refused(path: &str, code: KeeperCode) -> CallError {
    CallError::Refused { code, path: Some(path.to_owned()) }
}
