use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use thiserror::Error;

use super::{Node, NodeDriver, SystemClock, entropy};

use crate::peer::{ConfigError, Ensemble, PeerConfig};
use crate::storage::{FileStorage, FileStorageOptions, StorageError};
use crate::transport::tcp::{Security, TcpConfig, TcpTransport, TransportError};
use crate::types::ServerId;

impl Node {
    /// Prepares a server with the usual choices: files in `dir`, TCP between all `peers`, majority quorums and the
    /// system clock. For any other setup, call [`start`](Self::start) directly.
    ///
    /// `options` contains the ids of the ensemble and of this server. The server listens at its own address in `peers`
    /// or, if that is a host name other than `localhost`, on all IPv4 interfaces. Unless the directory is already
    /// [formatted](FileStorage::format), `options` must specify how to treat an empty directory.
    ///
    /// Call this within a tokio runtime that has I/O and time enabled. The connections run on that runtime, so it must
    /// live as long as the server. When that runtime ends, the server ends with
    /// [`TransportClosed`](super::NodeError::TransportClosed). The returned future itself runs on any executor.
    ///
    /// ```no_run
    /// use std::collections::BTreeMap;
    ///
    /// use quorate::node::{EmbedError, Node};
    /// use quorate::storage::{FileStorageOptions, IfEmpty};
    /// use quorate::transport::tcp::Security;
    /// use quorate::{ClusterId, ServerId};
    ///
    /// # fn example() -> Result<(), EmbedError> {
    /// let peers = BTreeMap::from([1, 2, 3].map(|n| (ServerId::new(n), format!("127.0.0.1:{}", 7100 + n))));
    /// let options = FileStorageOptions::new(ClusterId::new(42), ServerId::new(1), IfEmpty::SyncBeforeVoting);
    /// let (node, driver) = Node::embed("data/server-1", options, peers, Security::LoopbackOnly)?;
    /// tokio::spawn(driver);
    /// # drop(node);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Returns an error if the directory cannot be opened, the address cannot be bound, or the peers are invalid. No server was started.
    pub fn embed(
        dir: impl Into<PathBuf>,
        options: FileStorageOptions,
        peers: BTreeMap<ServerId, String>,
        security: Security,
    ) -> Result<(Self, NodeDriver), EmbedError> {
        let (cluster, server) = (options.cluster, options.server);
        let ensemble = Ensemble::majority(peers.keys().copied());
        let config = PeerConfig::new(cluster, server, ensemble, entropy()?);
        config.validate()?;
        let clock = Arc::new(SystemClock::new()?);
        let storage = Arc::new(FileStorage::open(dir, options)?);
        let tcp = Arc::new(TcpTransport::bind(TcpConfig::from_peers(peers, cluster, server, security)?)?);
        Ok(Self::start(config.into(), tcp, storage, clock)?)
    }
}

/// Why [`Node::embed`] failed. No server was started.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum EmbedError {
    /// The peers are not a valid ensemble that contains this server.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The directory could not be opened.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The address could not be bound, or is not allowed.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The operating system provided no entropy, or no thread for the clock.
    #[error("the operating system provided no entropy or no thread ({0}); check its limits")]
    System(#[from] io::Error),
}
