//! Decides whether new certificate files would cut a server off from the other servers.
//!
//! A server cannot see the trust stores of the others, but they usually equal its own. Certificate managers replace the CA file and
//! the certificates at different times, on all servers at once. Applying each step immediately would stop the ensemble.

use futures::executor::block_on;
use quorate::hooks::try_handshake;
use quorate::transport::tcp::{Security, TcpConfig, TlsConfig};

use crate::security::stores::Pem;

/// Tries certificates with the settings of the port for other servers. Needs a tokio runtime, and a thread that may block.
pub(super) struct TrustCheck(pub(super) TcpConfig);

/// What to do with new files. The text is why a handshake with them fails.
pub(super) enum Verdict {
    Apply,
    /// The certificate is from a CA that neither trust store has. The trust stores of the other servers may have it.
    Warn(String),
    /// The new files are missing a CA or an intermediate certificate that the files in use have, and need it.
    Postpone(String),
}

impl TrustCheck {
    pub(super) fn judge(&self, in_use: &Pem, new: &Pem) -> Verdict {
        let in_use = in_use.clone().for_peers();
        let new = new.clone().for_peers();
        // Files that cannot be used at all fail to load, with a better message.
        let Some(Err(reason)) = self.handshake(new.clone()) else { return Verdict::Apply };
        let completed = TlsConfig {
            authorities: in_use.authorities.clone(),
            chain: [new.chain, in_use.chain.clone()].concat().into(),
            key: new.key,
        };
        if self.handshake(in_use) != Some(Ok(())) {
            // There is nothing to protect: the certificate in use has expired, or the trust store lists only the other servers.
            Verdict::Apply
        } else if self.handshake(completed) == Some(Ok(())) {
            Verdict::Postpone(reason)
        } else {
            Verdict::Warn(reason)
        }
    }

    /// Runs the handshake of `quorate check`, with `tls` on both sides. Returns `None` if it cannot be tried.
    fn handshake(&self, tls: TlsConfig) -> Option<Result<(), String>> {
        let mut config = self.0.clone();
        config.security = Security::MutualTls(tls);
        block_on(try_handshake(&config)).ok()
    }
}
