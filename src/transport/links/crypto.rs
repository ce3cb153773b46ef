//! The cryptography of all TLS in this crate.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// Returns ring, which the feature `tokio` has chosen.
#[cfg(feature = "tokio")]
#[must_use]
#[allow(deprecated, reason = "ring has no post-quantum key exchange; rustls warns of that from 0.23.48 on")]
pub fn ring_provider() -> Arc<CryptoProvider> {
    let provider = rustls::crypto::ring::default_provider();
    #[cfg(feature = "ecdsa-sha512")]
    let provider = CryptoProvider {
        signature_verification_algorithms: super::ecdsa::algorithms(
            provider.signature_verification_algorithms,
        ),
        ..provider
    };
    Arc::new(provider)
}

#[cfg(feature = "tokio")]
pub(crate) fn crypto_provider() -> Result<Arc<CryptoProvider>, &'static str> {
    Ok(ring_provider())
}

/// Returns the provider that the host has installed, or else the one that the features of rustls name.
#[cfg(not(feature = "tokio"))]
#[allow(deprecated, reason = "no other function of rustls finds the provider of its features")]
pub(crate) fn crypto_provider() -> Result<Arc<CryptoProvider>, &'static str> {
    // rustls panics if there is none, and offers no way to check first.
    std::panic::catch_unwind(|| Arc::clone(rustls::ClientConfig::builder().crypto_provider())).map_err(|_| {
        "rustls has no crypto provider; call `CryptoProvider::install_default` first, or turn on quorate's feature `tokio`"
    })
}
