//! A ZooKeeper-style quorum inside your own service, without a second cluster to operate.
//!
//! Three or five of your processes each embed a server. Together they elect a leader and replicate one tree of znodes
//! with ZAB. An acknowledged write survives the loss of any minority of these processes. Your code talks to the server in
//! its own process through a [`Client`]. On top of the client, [`recipes`] offers shards, locks, leadership, membership and
//! configuration. A [`Machine`](machine::Machine) replicates a state of your own beside the tree.
//!
#![cfg_attr(
    feature = "tokio-no-provider",
    doc = " **Start with [`Server`],** or with [`service`] for shards, readiness and a graceful shutdown."
)]
//! The guide is in the repository, and begins at `docs/guide/setup.md`.
//!
//! The [`election`], [`zab`], the [`tree`], [sessions](session) and [watches](watch) are pure state machines. They take
//! inputs and the time, and return outputs such as "persist this" or "send that". A *host* carries those out. So the same
//! code runs on any executor, and in the crate `quorate-sim`, which tests your service under repeatable faults.
//!
//! # Three depths of use
//!
//! 1. **`Server`** is the whole host for a tokio service, with files and encrypted links. Identical replicas find each
//!    other. Processes without a server use `Client::connect`. This depth needs the feature `tokio`. Most users stop here.
//! 2. **[`Node`]** is the host as one future, for any executor and a fixed list of servers. Implement
//!    [`Transport`](transport::Transport) for your own network, or [`Storage`](storage::Storage) for your own disk, and pass
//!    them to [`Node::start`]. Each trait has a conformance suite. [`FileStorage`](storage::FileStorage) and
//!    [`SystemClock`](node::SystemClock) work on any executor, and `TcpTransport` on tokio. For tests there are
//!    [`Hub`](transport::Hub) and [`MemoryStorage`](storage::MemoryStorage).
//! 3. **The pure parts** are for a host of your own. [`Peer`](peer::Peer) is a whole server as one state machine.
//!    [`Consensus`](consensus::Consensus) is only the election and ZAB: one ordered log of bytes.
//!
//! # Features
//!
//! `tokio` adds `Server`, services and remote clients, and `http` the quorum within your HTTP port. Both use ring for TLS. They
//! include `tokio-no-provider` and `http-no-provider`, which alone use the crypto provider that you have chosen for rustls.
//!
//! # What we promise
//!
//! * *Writes* are linearizable, and durable on a quorum before they are acknowledged. Each is executed once, no matter
//!   how often the connection breaks.
//! * *Reads* are answered by the server that the client is connected to, in the session's order: a session sees its
//!   own writes and never goes back in time, even when it moves to another server. Only a read that you mark as
//!   [`local`](client::ReadCall::local) does not wait for the session's open writes.
//!   [`linearizable`](client::ReadCall::linearizable) reads cost a round trip to a quorum and no log write.
//! * *Watches* report a change before any read shows it. A one-shot watch fires once. A persistent watch continues
//!   after a reconnect where it left off, or reports that events were lost.
//! * *Sessions* end when they are closed, or when the client is silent for the session timeout. Their ephemeral nodes
//!   are deleted in the transaction that ends the session, or in several if there are very many.
//!
//! # Quick start
//!
//! ```
//! use futures::executor::block_on;
//! use quorate::LocalEnsemble;
//! use quorate::recipes::Lock;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! // Three servers in this process, without files and network. In production, each process starts one `Server`.
//! let ensemble = LocalEnsemble::start(3)?;
//! let client = ensemble.client()?;
//! block_on(async {
//!     let lock = Lock::new(&client, "/locks/build")?.acquire().await?;
//!     println!("this process holds the lock, with fencing token {}", lock.token());
//!     lock.release().await
//! })?;
//! # Ok(())
//! # }
//! ```

#![cfg_attr(docsrs, feature(doc_cfg))]
#![forbid(unsafe_code)]
#![warn(unreachable_pub)]
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod backup;
pub mod client;
pub mod codec;
pub mod consensus;
#[doc(hidden)]
mod deprecated;
pub mod election;
#[doc(hidden)]
pub mod hooks;
mod load;
mod local;
pub mod machine;
pub mod node;
pub mod peer;
#[cfg(feature = "tokio-no-provider")]
mod platform;
pub mod quorum;
pub mod recipes;
#[cfg(feature = "tokio-no-provider")]
pub mod remote;
#[cfg(feature = "tokio-no-provider")]
mod server;
#[cfg(feature = "tokio-no-provider")]
pub mod service;
pub mod session;
pub mod storage;
pub mod transport;
pub mod tree;
pub mod types;
pub mod watch;
pub mod zab;

pub use client::Client;
pub use local::LocalEnsemble;
pub use node::Node;
#[cfg(feature = "tokio-no-provider")]
pub use server::{ReplicaError, Server, ServerBuilder, StartError, StopReason};
// The types that most programs need. The others are in the modules; all plain data types are in `types`.
pub use types::{
    Acl, AclEntry, ClusterId, CreateMode, Epoch, ErrorCode, ExpectedVersion, Identity, Lane, Lifetime, Now,
    PathError, Permissions, Refusal, SeededRng, ServerId, SessionId, Stat, Time, WallTime, WatchEvent,
    WatchEventKind, ZnodePath, Zxid,
};

#[doc(hidden)]
#[expect(deprecated, reason = "programs of 0.1.0 import it from here")]
pub use types::Expected;

#[cfg(feature = "tokio-no-provider")]
#[doc(hidden)]
#[expect(deprecated, reason = "programs of 0.1.1 import it from here")]
pub use deprecated::server::ServerOptions;
