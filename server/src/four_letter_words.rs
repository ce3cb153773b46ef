//! Sends a four-letter word to a server.

use std::io;
use std::time::Duration;

use thiserror::Error;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How many bytes of the answer to a four-letter word are read at most. The rest of a longer answer is dropped.
const MAX_ANSWER_LEN: u64 = 1 << 20;

/// Why a four-letter word got no answer.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum WordError {
    /// No server listens at the address, or the connection broke.
    #[error("{address}: {source}; is the server running?")]
    Io {
        /// The server's host and port.
        address: String,
        /// The cause.
        source: io::Error,
    },
    /// There was no answer in time.
    #[error(
        "{0}: no answer in time; is the server overloaded, or is a different program listening on this port?"
    )]
    Timeout(String),
}

/// Sends a four-letter word, such as `srvr`, to the server at `host` and `port`, and returns the answer.
///
/// # Errors
///
/// Returns an error if the connection fails, or if the answer is not complete within `limit`.
pub async fn send_four_letter_word(
    host: &str,
    port: u16,
    word: &str,
    limit: Duration,
) -> Result<String, WordError> {
    let address = format!("{host}:{port}");
    let exchange = async {
        let mut stream = TcpStream::connect((host, port)).await?;
        stream.write_all(word.as_bytes()).await?;
        let mut answer = Vec::new();
        stream.take(MAX_ANSWER_LEN).read_to_end(&mut answer).await?;
        Ok(String::from_utf8_lossy(&answer).into_owned())
    };
    match timeout(limit, exchange).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(source)) => Err(WordError::Io { address, source }),
        Err(_) => Err(WordError::Timeout(address)),
    }
}
