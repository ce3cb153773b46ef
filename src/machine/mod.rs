//! [`Machine`], a replicated state of your own, beside the tree and in the same log.
//!
//! Start at the trait [`Machine`], which has a complete example. Its types need `serde` with the feature `derive`.
//!
//! A machine has a node, `/zookeeper/machines/NAME`. A command is a write to that node, whose data goes to the machine instead of
//! being stored. So it is forwarded, numbered, limited and answered like any write. The node's ACL says who may send commands
//! (WRITE) and queries (READ). Its data version is the version of the machine, and its watches fire when the state may have
//! changed.

// | file | contents |
// |---|---|
// | `registry`, `program` | the machines that a server's program has, and what it states about them to its leader |
// | `installed`, `slot` | the machines that are in effect, as part of the replicated state |
// | `instance` | a machine without its type: bytes in, bytes out |
// | `encoding` | values as bytes that come back as the same values |
// | `fingerprint`, `history` | hashes of values, and of all replies |
// | `task`, `snapshot` | copies that are encoded or converted outside the step, and their place in a snapshot |
// | `second_copy` | copies that follow the machines, so that a snapshot needs no clone |
// | `last_stop` | the hashes that a server records, and that the next start must reach again |
// | `audit` | the simulator's search for what is not deterministic |

mod audit;
pub(crate) mod encoding;
mod error;
mod fingerprint;
mod history;
mod installed;
mod instance;
mod last_stop;
mod program;
mod registry;
mod second_copy;
mod slot;
mod snapshot;
mod status;
mod task;
#[cfg(test)]
pub(crate) mod tests;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::types::{SessionId, WallTime, Zxid};

pub(crate) use installed::{Installed, MachineDigest, QueryTime};
#[allow(unused_imports, reason = "services are an optional feature")]
pub(crate) use instance::panic_message;
pub(crate) use instance::{Decoded, Rules};
pub(crate) use last_stop::LastStop;
pub(crate) use program::{Offer, Program, Step};
pub(crate) use second_copy::Copies;
pub(crate) use snapshot::{Contents, Restoring, SavedMachines, Unrestorable, empty_section};
pub(crate) use task::{EncodedStates, Encoding, SecondCopies, TaskResult, Unsaved};

pub use error::MachineError;
pub use registry::Machines;
pub use status::MachineStatus;
pub use task::{MachineTask, MachineTaskDone};

/// The parent of the machines' nodes.
pub(crate) const NODES: &str = "/zookeeper/machines";

/// The largest encoded reply or answer, in bytes.
pub const MAX_REPLY_LEN: usize = 4 << 20;

/// Your own replicated state machine. Its state starts as its `Default`, and every server applies the same commands in the same order.
///
/// 1. Implement this trait. The state and the four associated types need serde's `Serialize` and `Deserialize`.
/// 2. Register the type under a name on every server, with `ServerBuilder::machine` or [`Machines::with`].
/// 3. Get a handle from [`Client::machine`](crate::Client::machine), and call [`send`](crate::client::MachineClient::send) or
///    [`query`](crate::client::MachineClient::query).
///
/// ```
/// use quorate::LocalEnsemble;
/// use quorate::machine::{Context, Machine, Machines};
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
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> { futures::executor::block_on(async {
/// let ensemble = LocalEnsemble::start_with(3, &Machines::new().with::<Counter>("visits"))?;
/// let visits = ensemble.client()?.machine::<Counter>("visits");
/// assert_eq!(visits.send(2).await?, 2);
/// # Ok(()) }) }
/// ```
///
/// Every implementation MUST follow these rules. The simulator checks the first four, and running servers notice when the first
/// three are broken.
///
/// 1. A change of what a command does takes a higher [`VERSION`](Self::VERSION), and a branch on [`Context::version`]. Servers
///    replay their logs with the new code, and notice a changed result only up to their last record of the state, or beside a running
///    quorum.
/// 2. `apply` and `session_ended` depend only on the state and their arguments: not on a clock, random numbers, or the order in
///    which a `HashMap` or `HashSet` is iterated. The state may contain these two.
/// 3. `Serialize` writes all of the state that has any effect, and `Deserialize` reads it back.
/// 4. `apply` does not panic, whatever the command. A panic stops every server.
/// 5. `apply` and `query` are quick, because the server does nothing else meanwhile. For each snapshot, another thread clones the
///    state and encodes the clone. All writes wait for `clone`, unless the server keeps [second copies](Machines::with_second_copies).
/// 6. A change of a clone does not change the original. So the two share no `Mutex` or atomic.
#[doc(alias("StateMachine", "fsm", "state_machine"))]
pub trait Machine: Clone + Default + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// A request to change the state.
    type Command: Serialize + DeserializeOwned + Send + 'static;
    /// The result of a command.
    type Reply: Serialize + DeserializeOwned + Send + 'static;
    /// A request to read the state.
    type Query: Serialize + DeserializeOwned;
    /// The result of a query.
    type Answer: Serialize + DeserializeOwned + Send + 'static;

    /// The version of the machine's behaviour. It takes effect once all members have it.
    const VERSION: u16 = 1;

    /// The lowest version that this type can run, because `apply` branches on [`Context::version`]. It needs that until
    /// [`VERSION`](Self::VERSION) is in effect, and for older commands in the log. A server refuses data of a lower version, unless it
    /// has [another type](Machines::with_upgrade) for that.
    const OLDEST_VERSION: u16 = Self::VERSION;

    /// Executes a command. Every server does this, in the order of the log, and again when it replays its log.
    fn apply(&mut self, command: Self::Command, at: &Context) -> Self::Reply;

    /// Answers a query. Only the caller's server does this, for a client in its process often on the caller's thread.
    /// Several threads may do so at once.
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
    /// The [version](Machine::VERSION) that is in effect at this point of the log.
    pub version: u16,
}

impl Context {
    /// Creates a context, for example to call a machine in a unit test. Its version is the highest possible one.
    #[must_use]
    pub const fn new(zxid: Zxid, session: SessionId, time: WallTime) -> Self {
        Self { zxid, session, time, version: u16::MAX }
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

/// Returns the path of the node by which a client asks for a version of a [held](Machines::holding) machine.
pub(crate) fn request_for(node: &str, version: u16) -> String {
    format!("{node}/{version}")
}

/// Returns the path of the node which records that a higher version was [held](Machines::holding) while `version` was in effect.
pub(crate) fn hold_mark(name: &str, version: u16) -> String {
    format!("{NODES}/{name}/held-at-{version}")
}

/// Returns whether a path is one that [`request_for`] returns.
pub(crate) fn is_request(path: &str) -> bool {
    name_in(path)
        .and_then(|rest| rest.split_once('/'))
        .is_some_and(|(_, version)| version.parse::<u16>().is_ok())
}
