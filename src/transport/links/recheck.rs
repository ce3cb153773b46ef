//! Ends open connections whose certificates are no longer trusted, after an authority was removed.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use parking_lot::RwLock;
use rustls::pki_types::{CertificateDer, UnixTime};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::trust::Trust;

/// The authorities that a port trusts now.
#[derive(Default)]
pub(crate) struct CurrentTrust {
    trust: RwLock<Option<Arc<Trust>>>,
    /// How often authorities were removed.
    removals: AtomicU64,
}

/// A stream that fails at its next read or write once its certificate is no longer trusted.
pub(crate) struct Rechecked<S> {
    stream: S,
    chain: Vec<CertificateDer<'static>>,
    /// The chain is checked as of this time, so a certificate that has expired since then stays trusted.
    opened: Option<UnixTime>,
    current: Arc<CurrentTrust>,
    /// The number of removals after which the chain was last checked.
    removals: u64,
}

impl CurrentTrust {
    pub(crate) fn set(&self, new: Option<Arc<Trust>>) {
        let mut trust = self.trust.write();
        if trust.as_ref().zip(new.as_ref()).is_some_and(|(old, new)| !new.has_all_of(old)) {
            self.removals.fetch_add(1, Ordering::Release);
        }
        *trust = new;
    }

    /// Wraps a stream whose other side has presented `chain`. Its handshake may have begun before the last removal.
    pub(crate) fn watch<S>(self: &Arc<Self>, chain: Vec<CertificateDer<'static>>, stream: S) -> Rechecked<S> {
        let opened = (!chain.is_empty()).then(UnixTime::now);
        Rechecked { stream, chain, opened, current: Arc::clone(self), removals: 0 }
    }
}

impl<S: Unpin> Rechecked<S> {
    fn checked(&mut self) -> io::Result<Pin<&mut S>> {
        let removals = self.current.removals.load(Ordering::Acquire);
        if removals != self.removals {
            let trust = self.current.trust.read().clone();
            if trust
                .zip(self.opened)
                .is_some_and(|(trust, opened)| !trust.leads_to_authority(&self.chain, opened))
            {
                return Err(io::Error::other("the CA that issued its certificate is no longer trusted"));
            }
            self.removals = removals;
        }
        Ok(Pin::new(&mut self.stream))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Rechecked<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.checked()?.poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Rechecked<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.checked()?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.checked()?.poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
