use std::fmt;

use quorate::types::RequestPath;

/// A change of the connection or of a watched node. `Display` formats it like zkCli.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Event {
    /// The connection changed.
    Connection(ConnectionState),
    /// A watch fired, or was removed.
    Watch {
        /// What happened.
        kind: WatchKind,
        /// The path of the node.
        path: RequestPath,
    },
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Connection(state) => write!(f, "WatchedEvent state:{state} type:None path:null"),
            Self::Watch { kind, path } => {
                write!(f, "WatchedEvent state:SyncConnected type:{kind} path:{path}")
            }
        }
    }
}

/// The state of the connection, with the names that ZooKeeper uses in events.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ConnectionState {
    /// Not connected. The client is trying to connect to another server.
    Disconnected,
    /// Connected to a server that is part of a quorum.
    SyncConnected,
    /// Connected to a server that only serves reads.
    ConnectedReadOnly,
    /// The server refused the credentials, and the client has ended the session.
    AuthFailed,
    /// The session has expired.
    Expired,
    /// The session was closed.
    Closed,
}

impl fmt::Display for ConnectionState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The kind of a watch event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WatchKind {
    NodeCreated,
    NodeDeleted,
    NodeDataChanged,
    NodeChildrenChanged,
    DataWatchRemoved,
    ChildWatchRemoved,
    PersistentWatchRemoved,
}

impl WatchKind {
    /// Converts an event type code of the wire protocol.
    pub(crate) const fn from_wire(number: i32) -> Option<Self> {
        Some(match number {
            1 => Self::NodeCreated,
            2 => Self::NodeDeleted,
            3 => Self::NodeDataChanged,
            4 => Self::NodeChildrenChanged,
            _ => return None,
        })
    }
}

impl fmt::Display for WatchKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
