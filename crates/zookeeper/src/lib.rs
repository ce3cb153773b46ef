//! ZooKeeper's client protocol, so that existing clients (Curator, kazoo, zkCli, the C client) can use an embedded quorum.
//!
//! * [`record`]: encodes and decodes the protocol's records, for servers and for clients.
//! * [`ClientConnection`]: the server's side of one connection, as a pure state machine.
//! * [`Access`]: SASL with DIGEST-MD5 or Kerberos (feature `kerberos`), and who must log in.
//! * [`words`]: the four-letter words.
//! * `serve` (feature `tokio`): accepts clients over TCP or TLS for a [`Node`](quorate::node::Node).
//! * `files` (feature `files`): reads the data of ZooKeeper, from the directory of a server or from a running leader.

#![cfg_attr(docsrs, feature(doc_cfg))]
#![forbid(unsafe_code)]
#![warn(unreachable_pub)]
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

mod access;
mod activity;
mod connection;
#[cfg(feature = "files")]
pub mod files;
#[cfg(feature = "tokio-no-provider")]
mod listener;
pub mod record;
pub mod words;

pub use access::{Access, DigestAlgorithm, DigestResponse};
#[cfg(feature = "kerberos")]
pub use access::{Kerberos, KeytabError};
pub use activity::{Activity, LastRequest, LatencyStats};
pub use connection::{ClientConnection, ConnectionEvent, ConnectionOptions};
#[cfg(feature = "tokio-no-provider")]
pub use listener::{ConnectionRegistry, ServeOptions, Service, ServiceDriver, serve, serve_with};
#[cfg(feature = "tokio-no-provider")]
pub use quorate::remote::{ClientTls, ClientTlsConfig, TlsError};
