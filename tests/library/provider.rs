//! Which crypto provider quorate uses. A process can install only one, so this test is a program of its own.

use std::sync::atomic::{AtomicBool, Ordering};

use quorate::Server;
use quorate::transport::streams::Streams;
use rustls::crypto::{CryptoProvider, GetRandomFailed, SecureRandom};
use tokio_util::compat::TokioAsyncReadCompatExt as _;

static IS_USED: AtomicBool = AtomicBool::new(false);

#[derive(Debug)]
struct Observed(&'static dyn SecureRandom);

impl SecureRandom for Observed {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        IS_USED.store(true, Ordering::Relaxed);
        self.0.fill(bytes)
    }
}

#[tokio::test]
async fn installed_provider_is_used_only_without_the_feature_tokio() {
    #[allow(deprecated, reason = "any provider will do")]
    let ring = rustls::crypto::ring::default_provider();
    let secure_random = Box::leak(Box::new(Observed(ring.secure_random)));
    CryptoProvider { secure_random, ..ring }.install_default().unwrap();

    let port = Streams::new(|_| std::future::pending::<std::io::Result<futures::io::Cursor<Vec<u8>>>>());
    let builder =
        Server::builder("unused").members(1, [(1, "server:1")]).secret([7; 32]).streams(port.clone());
    let server =
        builder.storage(std::sync::Arc::new(quorate::storage::MemoryStorage::new())).start().await.unwrap();
    let to_port = Streams::new(move |_| {
        let (near, far) = tokio::io::duplex(1 << 16);
        port.accept(far.compat());
        async { Ok(near.compat()) }
    });
    let worker = quorate::Client::builder("server:1").streams(to_port).secret([7; 32]).await.unwrap();
    worker.put("/a", "").await.unwrap();
    server.stop().await;
    assert_eq!(IS_USED.load(Ordering::Relaxed), !cfg!(feature = "tokio"));
}
