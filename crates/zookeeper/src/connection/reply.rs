//! Encodes the node's answers as replies to a client. In this module, "the node" means the running server; an entry of the tree
//! is called a znode.

use bytes::{Bytes, BytesMut};

use super::output::{LongBody, Output};
use crate::record::{
    AclResponse, Children2Response, ChildrenResponse, CountResponse, Create2Response, DataResponse,
    EphemeralsResponse, ErrorResponse, MultiResponse, MultiResult, OpCode, PathResponse, Record, ReplyHeader,
    SaslResponse, WhoAmIResponse, encode_frame, xid,
};
use quorate::peer::{Answer, Reply};
use quorate::types::{ErrorCode, Identity, ReadResult, Refusal, RequestPath, WriteResult, Zxid};

/// ZooKeeper's `SYSTEMERROR`: the node's answer does not fit the request.
const SYSTEM_ERROR: i32 = -1;

/// What a reply contains if the node accepts the request.
#[derive(Debug)]
pub(super) enum ReplyKind {
    /// The path of the created znode.
    Path,
    /// The path and stat of the created znode.
    PathAndStat,
    /// Only the header.
    HeaderOnly,
    /// The stat of a znode.
    Stat,
    /// The data and stat of a znode.
    Data,
    /// The ACL and stat of a znode.
    Acl,
    /// The names of a znode's children.
    Children,
    /// The names of a znode's children, and its stat.
    ChildrenAndStat,
    /// The paths of ephemeral znodes.
    Ephemerals,
    /// The number of descendants.
    Count,
    /// The path in the request.
    Echo(RequestPath),
    /// The header of the reply to a client's ping.
    Ping,
    /// The identities of the connection.
    Identities,
    /// An `ErrorResponse` with code 0, which is the reply to a successful addWatch.
    NoError,
    /// The header of the reply to an auth packet. If the node refuses, the connection closes.
    Auth,
    /// No reply. The superuser's auth packet becomes two requests to the node, one for each identity that it adds (`super` and
    /// `digest`), but the client expects one reply. So the first request uses `SilentAuth`, and the second uses `Auth`. If the
    /// node refuses, the connection closes.
    SilentAuth,
    /// The next token of a SASL exchange. If the node refuses, the connection closes.
    Token(Option<Bytes>),
    /// The refusal of a client that has failed to log in. Java's client reads a token from every answer to `sasl`.
    AuthRefusal { err: i32, has_token: bool },
    /// No reply. The answer has the version of the members, and the next request is a `reconfig` that expects this one.
    Version(Zxid),
    /// The results of a multi with these opcodes.
    Multi(Box<[OpCode]>),
    /// The results of a multiRead.
    MultiRead,
    /// The error code for a request that the connection itself refused. The node receives a `Request::Ping` in place of
    /// the request, so that the replies stay in the order of the requests.
    Refusal(ErrorCode),
    /// A failed multi of `count` operations, which the connection itself refused (see `Refusal`). The operation at index
    /// `failed` has the error `code`.
    FailedMulti { failed: usize, code: ErrorCode, count: usize },
}

impl ReplyKind {
    /// Returns whether the client gets no reply if the node accepts the request.
    pub(super) fn is_silent(&self) -> bool {
        matches!(self, Self::SilentAuth)
    }

    pub(super) fn is_auth(&self) -> bool {
        matches!(self, Self::Auth | Self::SilentAuth | Self::Token(_))
    }

    /// Returns whether the reply refuses an attempt to authenticate.
    pub(super) fn is_auth_refusal(&self) -> bool {
        matches!(self, Self::Refusal(ErrorCode::AuthFailed) | Self::AuthRefusal { .. })
    }
}

/// Appends the reply to the request `xid` as a frame.
pub(super) fn encode_reply(output: &mut Output, xid: i32, reply: Reply, reply_kind: ReplyKind) {
    let Reply { zxid, result, .. } = reply;
    let (xid, zxid) = match &reply_kind {
        ReplyKind::Ping => (xid::PING, zxid),
        ReplyKind::Auth | ReplyKind::SilentAuth | ReplyKind::Token(_) | ReplyKind::AuthRefusal { .. } => {
            (xid, Zxid::ZERO)
        }
        ReplyKind::Refusal(ErrorCode::AuthFailed) => (xid, Zxid::ZERO),
        _ => (xid, zxid),
    };
    let header = ReplyHeader { xid, zxid, err: 0 };
    if let Ok(Answer::Found(found)) = &result
        && let Some(content) = long_content(&header, found, &reply_kind)
    {
        return output.push_frame(content);
    }
    let has_token =
        matches!(reply_kind, ReplyKind::Token(_) | ReplyKind::AuthRefusal { has_token: true, .. });
    output.push(|output| {
        encode_frame(output, |output| {
            let start = output.len();
            header.encode(output);
            if let Err(err) = encode_body(output, result, reply_kind) {
                output.truncate(start);
                ReplyHeader { err, ..header }.encode(output);
                if has_token {
                    SaslResponse { token: None }.encode(output);
                }
            }
        });
    });
}

/// Returns the content of a reply that is too long to encode in one piece, or `None` for any other reply.
fn long_content(header: &ReplyHeader, found: &ReadResult, reply_kind: &ReplyKind) -> Option<Output> {
    let is_long = match found {
        ReadResult::Multi(results) => results.iter().flatten().any(|result| long_body(result).is_some()),
        found => long_body(found).is_some(),
    };
    if !is_long {
        return None;
    }
    let mut content = Output::default();
    content.push(|output| header.encode(output));
    match (reply_kind, found) {
        (ReplyKind::Children, ReadResult::Children { .. }) => content.push_body(long_body(found)?),
        (ReplyKind::ChildrenAndStat, ReadResult::Children { stat, .. })
        | (ReplyKind::Data, ReadResult::Data { stat, .. }) => {
            content.push_body(long_body(found)?);
            content.push(|output| stat.encode(output));
        }
        (ReplyKind::MultiRead, ReadResult::Multi(results)) => {
            for result in results {
                push_read_result(&mut content, result);
            }
            content.push(MultiResponse::encode_end);
        }
        _ => return None,
    }
    Some(content)
}

/// Returns the names or the data, if they are too long to encode in one piece.
fn long_body(found: &ReadResult) -> Option<LongBody> {
    match found {
        ReadResult::Data { data, .. } => LongBody::data(data.as_ref()),
        ReadResult::Children { names, .. } => LongBody::names(names),
        _ => None,
    }
}

/// Appends the result of one operation of a multiRead.
fn push_read_result(content: &mut Output, result: &Result<ReadResult, ErrorCode>) {
    match (result, result.as_ref().ok().and_then(long_body)) {
        (Ok(ReadResult::Data { stat, .. }), Some(data)) => {
            content.push(|output| MultiResult::encode_header(output, OpCode::GET_DATA));
            content.push_body(data);
            content.push(|output| stat.encode(output));
        }
        (_, Some(names)) => {
            content.push(|output| MultiResult::encode_header(output, OpCode::GET_CHILDREN));
            content.push_body(names);
        }
        (result, None) => content.push(|output| read_result(result.clone()).encode(output)),
    }
}

/// Appends the body of a reply. If the reply is an error without a body, returns the error code for the header instead.
fn encode_body(
    output: &mut BytesMut,
    result: Result<Answer, Refusal>,
    reply_kind: ReplyKind,
) -> Result<(), i32> {
    let answer = match (result, &reply_kind) {
        (_, ReplyKind::Refusal(code)) => return Err(code.number()),
        (_, ReplyKind::AuthRefusal { err, .. }) => return Err(*err),
        (Ok(_), ReplyKind::FailedMulti { failed, code, count }) => {
            failed_multi(*failed, code.number(), *count).encode(output);
            return Ok(());
        }
        (Err(Refusal { code, operation: Some(failed) }), ReplyKind::Multi(ops)) => {
            let failed = usize::try_from(failed).unwrap_or(usize::MAX);
            failed_multi(failed, code.number(), ops.len()).encode(output);
            return Ok(());
        }
        (Err(_), ReplyKind::Auth | ReplyKind::SilentAuth | ReplyKind::Token(_)) => {
            return Err(ErrorCode::AuthFailed.number());
        }
        (Err(refusal), _) => return Err(refusal.code.number()),
        (Ok(answer), _) => answer,
    };
    match (reply_kind, answer) {
        (ReplyKind::Path, Answer::Written(WriteResult::Created { path, .. })) => {
            PathResponse { path: path.into() }.encode(output);
        }
        (ReplyKind::PathAndStat, Answer::Written(WriteResult::Created { path, stat })) => {
            Create2Response { path: path.into(), stat }.encode(output);
        }
        (ReplyKind::Stat, Answer::Found(ReadResult::Stat(stat)))
        | (ReplyKind::Stat, Answer::Written(WriteResult::DataSet(stat) | WriteResult::AclSet(stat))) => {
            stat.encode(output);
        }
        (ReplyKind::Data, Answer::Found(ReadResult::Data { data, stat })) => {
            DataResponse { data, stat }.encode(output);
        }
        (ReplyKind::Acl, Answer::Found(ReadResult::Acl { acl, stat })) => {
            AclResponse { acl, stat }.encode(output);
        }
        (ReplyKind::Children, Answer::Found(ReadResult::Children { names, .. })) => {
            ChildrenResponse { children: names }.encode(output);
        }
        (ReplyKind::ChildrenAndStat, Answer::Found(ReadResult::Children { names, stat })) => {
            Children2Response { children: names, stat }.encode(output);
        }
        (ReplyKind::Ephemerals, Answer::Found(ReadResult::Ephemerals(paths))) => {
            let ephemerals = paths.into_iter().map(Into::into).collect();
            EphemeralsResponse { ephemerals }.encode(output);
        }
        (ReplyKind::Count, Answer::Found(ReadResult::Count(count))) => {
            CountResponse { total: i32::try_from(count).unwrap_or(i32::MAX) }.encode(output);
        }
        (ReplyKind::Echo(path), Answer::Done) => PathResponse { path }.encode(output),
        (ReplyKind::Identities, Answer::Identities(identities)) => {
            let identities = identities.into_iter().map(user_of).collect();
            WhoAmIResponse { identities }.encode(output);
        }
        (ReplyKind::Token(token), Answer::Done) => SaslResponse { token }.encode(output),
        (ReplyKind::NoError, Answer::Done) => ErrorResponse { err: 0 }.encode(output),
        (ReplyKind::Multi(ops), Answer::Written(WriteResult::Multi(results)))
            if ops.len() == results.len() =>
        {
            let results = ops.iter().zip(results).map(|(op, written)| multi_result(*op, written));
            MultiResponse { results: results.collect::<Option<_>>().ok_or(SYSTEM_ERROR)? }.encode(output);
        }
        (ReplyKind::MultiRead, Answer::Found(ReadResult::Multi(results))) => {
            MultiResponse { results: results.into_iter().map(read_result).collect() }.encode(output);
        }
        (ReplyKind::HeaderOnly, Answer::Done | Answer::Written(WriteResult::Deleted))
        | (ReplyKind::Ping | ReplyKind::Auth | ReplyKind::SilentAuth, Answer::Done) => {}
        _ => return Err(SYSTEM_ERROR),
    }
    Ok(())
}

/// Returns the results of a multi of `count` operations that failed at index `failed`: earlier operations have the code 0,
/// and later operations are reported as not tried.
fn failed_multi(failed: usize, code: i32, count: usize) -> MultiResponse {
    let not_tried = ErrorCode::RuntimeInconsistency.number();
    let code_at = |index: usize| match index.cmp(&failed) {
        std::cmp::Ordering::Less => 0,
        std::cmp::Ordering::Equal => code,
        std::cmp::Ordering::Greater => not_tried,
    };
    MultiResponse { results: (0..count).map(|index| MultiResult::Failed(code_at(index))).collect() }
}

fn multi_result(op: OpCode, written: WriteResult) -> Option<MultiResult> {
    Some(match written {
        WriteResult::Created { path, .. } if op == OpCode::CREATE => {
            MultiResult::Created { path: path.into() }
        }
        WriteResult::Created { path, stat } => MultiResult::Created2 { path: path.into(), stat },
        WriteResult::Deleted => MultiResult::Deleted,
        WriteResult::DataSet(stat) => MultiResult::DataSet(stat),
        WriteResult::Checked => MultiResult::Checked,
        _ => return None,
    })
}

fn read_result(result: Result<ReadResult, ErrorCode>) -> MultiResult {
    match result {
        Ok(ReadResult::Data { data, stat }) => MultiResult::Data { data, stat },
        Ok(ReadResult::Children { names, .. }) => MultiResult::Children(names),
        Ok(_) => MultiResult::Failed(SYSTEM_ERROR),
        Err(code) => MultiResult::Failed(code.number()),
    }
}

/// Removes the hash from a digest identity, as ZooKeeper does.
fn user_of(identity: Identity) -> Identity {
    match (&*identity.scheme, identity.id.split_once(':')) {
        ("digest", Some((user, _))) => Identity::new("digest", user),
        _ => identity,
    }
}
