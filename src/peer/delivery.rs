//! What a peer sends to its clients.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::types::{
    ChangePage, ClientId, Encoded, EntryPage, ErrorCode, Identity, Password, ReadResult, Refusal, SessionId,
    WatchEvent, WriteResult, ZnodePath, Zxid,
};

/// A message from a server to a client.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Delivery {
    /// The session was opened or resumed.
    Connected(Connected),
    /// The answer to a request.
    Reply(Reply),
    /// A watch fired. This event is delivered before any reply that shows the new state.
    Watch(WatchEvent),
    /// The connection has ended. If the node has stopped, the reason is [`NotServing`](CloseReason::NotServing).
    Closed(CloseReason),
}

/// The messages of one [`Output::Deliver`](super::Output::Deliver). Iterate over it to get each as a [`Delivery`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum DeliveryBatch {
    /// A message that is no watch event.
    One(Delivery),
    /// The events of one transaction, or those that the client has missed, in order. Clients with the same events share the list, so that a
    /// large transaction is not copied for each of them.
    Events(Arc<[WatchEvent]>),
}

impl IntoIterator for DeliveryBatch {
    type Item = Delivery;
    type IntoIter = std::vec::IntoIter<Delivery>;

    fn into_iter(self) -> Self::IntoIter {
        match self {
            Self::One(delivery) => vec![delivery].into_iter(),
            Self::Events(events) => Vec::from_iter(events.iter().cloned().map(Delivery::Watch)).into_iter(),
        }
    }
}

/// The session of a client that was just attached.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Connected {
    /// The connection.
    pub client: ClientId,
    /// The session of the client.
    pub session: SessionId,
    /// The password for resuming the session.
    pub password: Password,
    /// The negotiated session timeout in milliseconds.
    pub timeout_millis: u32,
    /// Whether an existing session was resumed.
    pub resumed: bool,
}

/// The answer to a request.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Reply {
    /// The client that sent the request.
    pub client: ClientId,
    /// The tag of the request, as chosen by the client.
    pub tag: u64,
    /// For a write, the zxid of its transaction; a retried write gets a new zxid. For a read, the zxid of the state
    /// that was read. For a write that was refused without a transaction, the last applied zxid.
    pub zxid: Zxid,
    /// The answer, or why the request was refused.
    pub result: Result<Answer, Refusal>,
}

/// The answer to a successful request.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Answer {
    /// The result of a write.
    Written(WriteResult),
    /// The result of a read.
    Found(ReadResult),
    /// The request succeeded and has no result.
    Done,
    /// The identities of the connection.
    Identities(Vec<Identity>),
    /// A persistent watch was resumed.
    Resumed {
        /// The missed events in order, up to the zxid of the answer. Later events follow as usual.
        missed: Vec<WatchEvent>,
    },
    /// The watch cannot be resumed, or the changes cannot be listed, because the server no longer remembers the changes after the requested zxid.
    Compacted {
        /// The last zxid whose changes are forgotten.
        through: Zxid,
    },
    /// The answer to [`Query::Entries`](crate::types::Query::Entries).
    Entries(EntryPage),
    /// The answer to [`Query::Changes`](crate::types::Query::Changes).
    Changes(ChangePage),
    /// The answer to [`Query::Machine`](crate::types::Query::Machine).
    Machine(Encoded),
    /// The answer to [`Query::ChangedNodes`](crate::types::Query::ChangedNodes): each path with the result of a
    /// [`Read::Get`](crate::types::Read::Get).
    ChangedNodes(Vec<(ZnodePath, Result<ReadResult, ErrorCode>)>),
}

/// Why a client was closed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum CloseReason {
    /// This server cannot serve clients now, for example because it has no leader. Try again here or at another server.
    /// The session continues.
    NotServing,
    /// The client has seen transactions that the ensemble lacks, or its session is from another ensemble. Either the
    /// ensemble was restored to an older state, or this server belongs to another ensemble.
    OtherHistory,
    /// The session has ended.
    Expired,
    /// Another connection has taken over the session.
    Moved,
    /// The client closed its session.
    ClosedByClient,
    /// The client violated the protocol, has too many requests waiting, or reads its replies and events too slowly. Or
    /// transactions caused [too many events](super::PeerEvent::TooManyEvents).
    Overloaded,
}
