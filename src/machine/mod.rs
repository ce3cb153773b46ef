//! Layer 3: [`Machine`], the host's own replicated state, beside the tree and in the same log.
//!
//! A machine has a node, `/zookeeper/machines/NAME`. A command is a write to that node, whose data goes to the machine instead of
//! being stored. So it is forwarded, numbered, limited and answered like any write. The node's ACL says who may send commands
//! (WRITE) and queries (READ). Its data version is the version of the machine, and its watches fire when the state may have
//! changed.
//!
//! | file | contents |
//! |---|---|
//! | `registry` | the machines that a server's program has |
//! | `installed` | the machines that are in effect, as part of the replicated state |
//! | `instance` | a machine without its type: bytes in, bytes out |
//! | `encoding`, `fingerprint` | values as bytes, and as hashes that ignore the order of maps and sets |
//! | `snapshot` | copies that are encoded outside the step, and their restoration |
//! | `audit` | the simulator's search for what is not deterministic |

mod audit;
pub(crate) mod encoding;
mod error;
mod fingerprint;
mod installed;
mod instance;
mod registry;
mod snapshot;
mod status;
#[cfg(test)]
pub(crate) mod tests;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::types::{SessionId, WallTime, Zxid};

pub(crate) use installed::Installed;
pub(crate) use instance::Decoded;
pub(crate) use registry::Offer;
pub(crate) use snapshot::{Restoring, TaskResult, Unrestorable, empty_section};

pub use error::MachineError;
pub use registry::Machines;
pub use snapshot::{MachineTask, MachineTaskDone};
pub use status::MachineStatus;

/// The parent of the machines' nodes.
pub(crate) const NODES: &str = "/zookeeper/machines";

/// The largest encoded reply or answer, in bytes.
pub const MAX_REPLY_LEN: usize = 4 << 20;

/// A state that all servers keep equal. It starts as its `Default`.
///
/// ```
/// use quorate::machine::{Context, Machine};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Default, Serialize, Deserialize)]
/// struct Counter(u64);
///
/// impl Machine for Counter {
///     type Command = u64;
///     type Reply = u64;
///     type Query = ();
///     type Answer = u64;
///
///     fn apply(&mut self, more: u64, _: &Context) -> u64 {
///         self.0 = self.0.saturating_add(more);
///         self.0
///     }
///
///     fn query(&self, (): ()) -> u64 {
///         self.0
///     }
/// }
/// ```
///
/// Every implementation MUST follow these rules. The simulator checks the first three, and running servers notice when the first
/// two are broken.
///
/// 1. `apply` and `session_ended` depend only on the state and their arguments: not on a clock, random numbers, or the order in
///    which a `HashMap` or `HashSet` is iterated. The state may contain these two.
/// 2. `Serialize` writes all of the state that has any effect, and `Deserialize` reads it back. No value of any of
///    the five types is or contains `Some(None)` or `Some(())`, which cannot be encoded.
/// 3. `apply` does not panic, whatever the command. A panic stops every server.
/// 4. `apply` and `query` are quick, because the server does nothing else meanwhile. For each snapshot, another thread clones the
///    state and encodes the clone. All writes wait for `clone`.
/// 5. A change of the state's fields, or of what a command does, is a new type with a higher [`VERSION`](Self::VERSION).
pub trait Machine: Clone + Default + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// A request to change the state.
    type Command: Serialize + DeserializeOwned + Send + 'static;
    /// The result of a command.
    type Reply: Serialize + DeserializeOwned + Send + 'static;
    /// A request to read the state.
    type Query: Serialize + DeserializeOwned;
    /// The result of a query.
    type Answer: Serialize + DeserializeOwned + Send + 'static;

    /// The version of the state and its behaviour; see [`Machines::with_upgrade`].
    const VERSION: u16 = 1;

    /// Executes a command. Every server does this, in the order of the log, and again when it replays its log.
    fn apply(&mut self, command: Self::Command, at: &Context) -> Self::Reply;

    /// Answers a query. Only the caller's server does this, for a client in its process often on the caller's thread.
    fn query(&self, query: Self::Query) -> Self::Answer;

    /// Handles the end of [`at.session`](Context::session), if that session has sent a command to this machine. This happens in the
    /// transaction that ends the session.
    fn session_ended(&mut self, _at: &Context) {}
}

/// The transaction in which a machine is called. It is the same on every server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Context {
    /// The position in the log. Later commands have larger ones, so it can serve as a fencing token.
    pub zxid: Zxid,
    /// The session that has sent the command, or that has ended.
    pub session: SessionId,
    /// The leader's clock. It goes back if that clock does, or if the next leader's clock is behind.
    pub time: WallTime,
}

impl Context {
    /// Creates a context, for example to call a machine in a unit test.
    #[must_use]
    pub const fn new(zxid: Zxid, session: SessionId, time: WallTime) -> Self {
        Self { zxid, session, time }
    }
}

/// Returns the path of a machine's node.
pub(crate) fn node_of(name: &str) -> String {
    format!("{NODES}/{name}")
}

/// Returns the rest of a path below [`NODES`].
pub(crate) fn name_in(path: &str) -> Option<&str> {
    path.strip_prefix(NODES)?.strip_prefix('/')
}
