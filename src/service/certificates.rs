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
    /// Replaces the certificates for connections to other servers without a restart, as
    /// [`Server::replace_certificates`](crate::Server::replace_certificates) does.
    ///
    /// This needs neither a session nor a quorum, so you can also use it to recover from an outage that an expired certificate has
    /// caused. It does not work on a new replica that is still waiting to join its ensemble; restart that replica with the new
    /// certificate.
    ///
    /// # Errors
    ///
    /// Returns an error in the same cases as `Server::replace_certificates`. It also returns an error if the new certificate has
    /// expired or is not yet valid, if it does not verify against any CA in the new `authorities`, or if the
    /// [server is not running](Self::node). After an error, the old certificates remain in use.
    #[doc(alias("reload_certificates", "rotate_certificates"))]
    pub fn replace_certificates(&self, certificates: &TlsConfig) -> Result<(), TransportError> {
        let refused = |reason| TransportError::Tls { what: PART, reason };
        let current = self.certificates().map_err(refused)?;
        check_dates(&certificates.chain, handshake_time()).map_err(refused)?;
        check_issuer(certificates)?;
        current.replace_for_servers(certificates)
    }

    /// Replaces the certificates for remote clients without a restart, as
    /// [`Server::replace_client_certificates`](crate::Server::replace_client_certificates) does.
    ///
    /// # Errors
    ///
    /// Returns an error in the same cases as `Server::replace_client_certificates`. It also returns an error if the new certificate has
    /// expired or is not yet valid, or if the [server is not running](Self::node). After an error, the old certificates remain in use.
    pub fn replace_client_certificates(&self, certificates: &ClientTlsConfig) -> Result<(), TlsError> {
        let refused = |cause| TlsError { part: PART, cause };
        let current = self.certificates().map_err(refused)?;
        check_dates(&certificates.chain, handshake_time()).map_err(refused)?;
        current.replace_for_clients(certificates)
    }

    fn certificates(&self) -> Result<Arc<Certificates>, String> {
        let certificates = self.0.read().certificates.upgrade();
        certificates
            .ok_or_else(|| "the server does not run at the moment; retry once the service has started, or restart the service with \
                            the new certificate".to_owned())
    }
}
