//! The cryptography of all TLS in this crate.

use std::cell::Cell;
use std::sync::Arc;

use rustls::NamedGroup;
use rustls::crypto::CryptoProvider;

thread_local! {
    static IS_SIMULATED: Cell<bool> = const { Cell::new(false) };
}

/// Sets whether the connections that this thread prepares are simulated.
pub(crate) fn set_simulated(is_simulated: bool) {
    IS_SIMULATED.set(is_simulated);
}

/// Returns the provider for a new configuration. Simulated connections have only the cheapest key exchange, because a server would choose
/// P-384, which takes half the time of a test with many restarts.
pub(crate) fn crypto_provider() -> Result<Arc<CryptoProvider>, &'static str> {
    let mut provider = chosen_provider()?;
    let cheapest = provider.kx_groups.iter().copied().find(|group| group.name() == NamedGroup::X25519);
    if IS_SIMULATED.get()
        && let Some(cheapest) = cheapest
    {
        Arc::make_mut(&mut provider).kx_groups = vec![cheapest];
    }
    Ok(provider)
}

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
fn chosen_provider() -> Result<Arc<CryptoProvider>, &'static str> {
    Ok(ring_provider())
}

/// Returns the provider that the host has installed, or else the one that the features of rustls name.
#[cfg(not(feature = "tokio"))]
#[allow(deprecated, reason = "no other function of rustls finds the provider of its features")]
fn chosen_provider() -> Result<Arc<CryptoProvider>, &'static str> {
    // rustls panics if there is none, and offers no way to check first.
    std::panic::catch_unwind(|| Arc::clone(rustls::ClientConfig::builder().crypto_provider())).map_err(|_| {
        "rustls has no crypto provider; call `CryptoProvider::install_default` first, or turn on quorate's feature `tokio`"
    })
}
