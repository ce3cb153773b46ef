use std::io;

use thiserror::Error;

use crate::peer::ConfigError;
use crate::storage::StorageError;
use crate::transport::tcp::TransportError;

/// Why the configuration, the directory or the port of a server cannot be used. No server was started.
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
    /// The operating system provided no entropy, or no thread.
    #[error(
        "the operating system failed to provide random bytes or to start a thread ({0}); check the resource limits of the process"
    )]
    System(#[from] io::Error),
}
