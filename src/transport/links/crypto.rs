use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// Returns the cryptography of all TLS in this crate.
#[must_use]
#[allow(deprecated, reason = "ring has no post-quantum key exchange; rustls warns of that from 0.23.48 on")]
pub fn crypto_provider() -> Arc<CryptoProvider> {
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
