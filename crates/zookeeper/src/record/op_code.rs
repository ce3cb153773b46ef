use std::fmt;

use bytes::{BufMut as _, BytesMut};

use super::{DecodeError, Decoder, Record};

/// An opcode of ZooKeeper's protocol.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OpCode(i32);

/// Defines the operations with ZooKeeper's numbers and names.
macro_rules! op_codes {
    ($($(#[$doc:meta])* $constant:ident = $number:literal, $name:literal;)*) => {
        impl OpCode {
            $($(#[$doc])* pub const $constant: Self = Self($number);)*

            /// Returns ZooKeeper's name for the operation, if it has one.
            #[must_use]
            pub const fn name(self) -> Option<&'static str> {
                match self.0 {
                    $($number => Some($name),)*
                    _ => None,
                }
            }
        }
    };
}

op_codes! {
    /// Creates a node and returns its path.
    CREATE = 1, "create";
    /// Deletes a node.
    DELETE = 2, "delete";
    /// Returns the stat of a node, if it exists.
    EXISTS = 3, "exists";
    /// Returns the data and stat of a node.
    GET_DATA = 4, "getData";
    /// Replaces a node's data.
    SET_DATA = 5, "setData";
    /// Returns the ACL and stat of a node.
    GET_ACL = 6, "getACL";
    /// Replaces a node's ACL.
    SET_ACL = 7, "setACL";
    /// Returns the names of a node's children.
    GET_CHILDREN = 8, "getChildren";
    /// Waits until the server has caught up with its leader.
    SYNC = 9, "sync";
    /// Keeps the session alive.
    PING = 11, "ping";
    /// Returns the names of a node's children, and its stat.
    GET_CHILDREN2 = 12, "getChildren2";
    /// Fails unless a node has a certain version. Only allowed within a multi.
    CHECK = 13, "check";
    /// Executes several writes atomically.
    MULTI = 14, "multi";
    /// Creates a node and returns its path and stat.
    CREATE2 = 15, "create2";
    /// Changes the members of the ensemble.
    RECONFIG = 16, "reconfig";
    /// Fails unless the client has a certain kind of watch on a node.
    CHECK_WATCHES = 17, "checkWatches";
    /// Removes watches on a node.
    REMOVE_WATCHES = 18, "removeWatches";
    /// Creates a container node.
    CREATE_CONTAINER = 19, "createContainer";
    /// Deletes an empty container node. Used only by servers; refused if a client sends it.
    DELETE_CONTAINER = 20, "deleteContainer";
    /// Creates a node with a time to live.
    CREATE_TTL = 21, "createTTL";
    /// Executes several reads, each of which succeeds or fails on its own.
    MULTI_READ = 22, "multiRead";
    /// Authenticates the client.
    AUTH = 100, "auth";
    /// Registers one-shot watches again after a reconnect.
    SET_WATCHES = 101, "setWatches";
    /// Performs one step of SASL authentication.
    SASL = 102, "sasl";
    /// Returns the paths of the session's ephemeral nodes.
    GET_EPHEMERALS = 103, "getEphemerals";
    /// Returns the number of descendants of a node.
    GET_ALL_CHILDREN_NUMBER = 104, "getAllChildrenNumber";
    /// Registers watches again after a reconnect, including persistent ones.
    SET_WATCHES2 = 105, "setWatches2";
    /// Registers a persistent watch.
    ADD_WATCH = 106, "addWatch";
    /// Returns the identities of the connection.
    WHO_AM_I = 107, "whoAmI";
    /// Creates a session. Used only by servers.
    CREATE_SESSION = -10, "createSession";
    /// Ends the session.
    CLOSE_SESSION = -11, "closeSession";
    /// Marks a failed operation within a multi. Also marks the end of a multi.
    ERROR = -1, "error";
}

impl OpCode {
    /// Creates the opcode with this number, whether or not such an operation exists.
    #[must_use]
    pub const fn new(number: i32) -> Self {
        Self(number)
    }

    /// Returns the number.
    #[must_use]
    pub const fn number(self) -> i32 {
        self.0
    }
}

impl fmt::Debug for OpCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => f.write_str(name),
            None => write!(f, "op {}", self.0),
        }
    }
}

impl Record for OpCode {
    const MIN_LEN: usize = 4;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        input.int().map(Self)
    }

    fn encode(&self, output: &mut BytesMut) {
        output.put_i32(self.0);
    }
}
