use std::net::SocketAddr;
use std::sync::Arc;

use super::{LinkError, Security, StreamNetwork, TcpLimits, Tls};

/// How a server opens and secures its streams.
pub(crate) struct Endpoint {
    pub(crate) network: Arc<dyn StreamNetwork>,
    /// `None` if the network is trusted.
    pub(crate) tls: Option<Tls>,
    pub(crate) is_loopback_only: bool,
    pub(crate) limits: TcpLimits,
}

impl Endpoint {
    /// Returns an error if a resolved address is not allowed.
    pub(super) fn check_address(&self, resolved: &str) -> Result<(), LinkError> {
        match resolved.parse::<SocketAddr>() {
            Ok(address)
                if self.is_loopback_only && Security::LoopbackOnly.check_address(address).is_err() =>
            {
                Err(LinkError::NotLoopback(address))
            }
            _ => Ok(()),
        }
    }
}
