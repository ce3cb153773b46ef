//! Renews the certificates of a running service.

use std::sync::Arc;

use super::ServiceHandle;
use crate::remote::{ClientTlsConfig, TlsError};
use crate::server::Certificates;
use crate::transport::links::validity::{check_dates, handshake_time};
use crate::transport::links::{TlsConfig, TransportError, check_issuer};

/// The part of the configuration that errors name.
const PART: &str = "the new certificate";

impl<T> ServiceHandle<T> {
    /// Replaces the certificates for connections to other servers, as [`Server::replace_certificates`](crate::Server::replace_certificates)
    /// does. This needs neither a session nor a quorum, so it also ends an outage after an expiry. But a new replica that still
    /// waits for its ensemble needs a restart.
    ///
    /// # Errors
    ///
    /// Returns the errors of that call. Also returns an error if the new certificate is not valid now, if none of the new authorities
    /// confirms it, or unless the [server runs](Self::node). Then the old certificates stay in use.
    pub fn replace_certificates(&self, certificates: &TlsConfig) -> Result<(), TransportError> {
        let refused = |reason| TransportError::Tls { what: PART, reason };
        let current = self.certificates().map_err(refused)?;
        check_dates(&certificates.chain, handshake_time()).map_err(refused)?;
        check_issuer(certificates)?;
        current.replace_for_servers(certificates)
    }

    /// Replaces the certificates for remote clients, as
    /// [`Server::replace_client_certificates`](crate::Server::replace_client_certificates) does.
    ///
    /// # Errors
    ///
    /// Returns the errors of that call. Also returns an error if the new certificate is not valid now, or unless the
    /// [server runs](Self::node). Then the old certificates stay in use.
    pub fn replace_client_certificates(&self, certificates: &ClientTlsConfig) -> Result<(), TlsError> {
        let refused = |cause| TlsError { part: PART, cause };
        let current = self.certificates().map_err(refused)?;
        check_dates(&certificates.chain, handshake_time()).map_err(refused)?;
        current.replace_for_clients(certificates)
    }

    fn certificates(&self) -> Result<Arc<Certificates>, String> {
        let certificates = self.0.read().certificates.upgrade();
        certificates
            .ok_or_else(|| "the server does not run; try again once the service has started, or restart it with the new certificate".to_owned())
    }
}
