use serde::{Deserialize, Serialize};

use crate::codec::MAX_BODY_LEN;
use crate::node::Delivery;
use crate::peer::{Answer, Reply, Request, SessionRequest, WatchRequest};
use crate::types::{ErrorCode, Read, ReadResult, Write};

/// The largest number of operations or paths in one request. Once decoded, an item takes up to 100 times as much memory
/// as its encoded form.
const MAX_ITEMS: usize = 20_000;

/// A message that a client sends after its greeting. The server sends [`Delivery`](crate::node::Delivery)s.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum ClientMessage {
    /// Opens or resumes a session. Sent exactly once, as the first message.
    Open(SessionRequest),
    /// A request. The reply repeats `tag`.
    Request { tag: u64, request: Request },
}

/// An upper limit, in bytes, for the size of a reply without its list of names or paths.
const ROOM_FOR_OTHER_FIELDS: usize = 1 << 10;

/// Returns whether a request has too many operations or paths to be sent at once.
pub(super) fn has_too_many_items(request: &Request) -> bool {
    let items = match request {
        Request::Write { write: Write::Multi(writes), .. } => writes.len(),
        Request::Read { read: Read::Multi(reads), .. } => reads.len(),
        Request::Watch(WatchRequest::Restore { data, exist, child, persistent, recursive, .. }) => {
            [data, exist, child, persistent, recursive].map(Vec::len).iter().sum()
        }
        _ => 0,
    };
    items > MAX_ITEMS
}

/// Replaces the result of a read with `BadArguments` if its list is too long for the client to decode. Clients can read
/// long lists in pages of a reasonable size.
pub(super) fn refuse_if_too_long(delivery: &mut Delivery) {
    let Delivery::Reply(Reply { result, .. }) = delivery else { return };
    // For its size limit, the decoder counts eight extra bytes per string, for the length prefix.
    let len = match result {
        Ok(Answer::Found(ReadResult::Children { names, .. })) => names.encoded_len() + names.len() * 8,
        Ok(Answer::Found(ReadResult::ChildrenPage { names, .. })) => {
            names.iter().map(|name| name.len() + 8).sum()
        }
        Ok(Answer::Found(ReadResult::Ephemerals(paths))) => {
            paths.iter().map(|path| path.as_str().len() + 8).sum()
        }
        _ => return,
    };
    if len + ROOM_FOR_OTHER_FIELDS > MAX_BODY_LEN {
        *result = Err(ErrorCode::BadArguments.into());
    }
}
