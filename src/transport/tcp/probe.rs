//! Asks which server listens at an address, without joining it.

use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::{ConnectionRefusal, LinkError, TcpConfig, prepare};
use crate::transport::links::dial::introduce;
use crate::transport::links::hello::Hello;
use crate::types::{Lane, ServerId};

impl TcpConfig {
    /// Checks this server's certificate and key as [`bind`](super::TcpTransport::bind) would, but opens no port. Then runs a
    /// handshake of this server with itself in memory. The inner error is why that fails.
    pub(crate) async fn try_handshake(&self) -> Result<Result<(), String>, super::TransportError> {
        Ok(match prepare(self)?.tls {
            Some(tls) => tls.try_with_itself().await,
            None => Ok(()),
        })
    }

    /// Checks that `server` of this cluster listens at `address`, which has the form `host:port`. Does not affect that
    /// server's connections. Call it within a tokio runtime that has I/O and time enabled.
    ///
    /// # Errors
    ///
    /// Returns [`LinkError::Refused`] or [`LinkError::Tls`] if another server answers. Any other error means that no
    /// server could be asked.
    #[doc(hidden)]
    pub async fn probe(&self, server: ServerId, address: &str) -> Result<(), LinkError> {
        let tls = prepare(self).map_err(|error| LinkError::Connect(error.to_string()))?.tls;
        if let Some(tls) = &tls {
            tls.set_addresses(&[(server, address.to_owned())].into());
        }
        let connect = async {
            let allowed = |found: &_| self.security.check_address(*found).is_ok();
            let found: Vec<_> = lookup_host(address).await?.filter(allowed).collect();
            TcpStream::connect(&found[..]).await
        };
        let stream =
            timeout(self.limits.connect, connect).await.map_err(|_| LinkError::Timeout("connecting"))?;
        let stream = stream.map_err(|error| LinkError::Connect(format!("{address}: {error}")))?;
        let hello = Hello { cluster: self.cluster, from: server, to: server, lane: Lane::Urgent };
        match timeout(self.limits.handshake, introduce(tls.as_ref(), Box::new(stream), hello)).await {
            // Only `server` itself gives this refusal. An accepted connection would replace a real one.
            Ok(Ok(_) | Err(LinkError::Refused(ConnectionRefusal::SameId))) => Ok(()),
            Ok(Err(error)) => Err(error),
            Err(_) => Err(LinkError::Timeout("the handshake")),
        }
    }
}
