//! Counts the connections of simulated servers.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::StreamExt as _;
use parking_lot::Mutex;
use quorate::ServerBuilder;
use quorate::transport::streams::Streams;
use quorate::transport::tcp::Security;
use quorate_sim::net;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio_util::compat::TokioAsyncReadCompatExt as _;

const PING: &[u8] = b"QRT~";

/// The sums over all servers that are attached.
#[derive(Clone, Default)]
pub struct Traffic(Arc<Mutex<Totals>>);

#[derive(Clone, Copy, Default)]
pub struct Totals {
    /// The attempts to connect that have failed.
    pub failed: u64,
    pub opened: u64,
    /// The connections that are open now.
    pub open: u64,
    /// The pings in both directions.
    pub pings: u64,
}

/// The end of a connection that has opened it.
struct Connection {
    stream: DuplexStream,
    traffic: Traffic,
}

impl Traffic {
    /// Gives a server counted streams at port 7100. They are not encrypted, so that pings show. Call it within a host.
    pub fn attach(&self, builder: ServerBuilder) -> io::Result<ServerBuilder> {
        let traffic = self.clone();
        let streams = Streams::new(move |address| {
            let connecting = traffic.clone().connect(address);
            async { Ok(connecting.await?.compat()) }
        });
        let builder = builder.streams(streams.clone()).security(Security::InsecureTrustedNetwork);
        let mut port = net::listen(7100)?;
        tokio::spawn(async move {
            while let Some(Ok(accepted)) = port.next().await {
                streams.accept(accepted.compat());
            }
        });
        Ok(builder)
    }

    pub fn totals(&self) -> Totals {
        *self.0.lock()
    }

    async fn connect(self, address: String) -> io::Result<Connection> {
        let stream = net::connect(address).await.inspect_err(|_| self.0.lock().failed += 1)?;
        self.0.lock().opened += 1;
        self.0.lock().open += 1;
        Ok(Connection { stream, traffic: self })
    }

    fn record(&self, bytes: &[u8]) {
        if bytes == PING {
            self.0.lock().pings += 1;
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = ready!(Pin::new(&mut self.stream).poll_read(context, into));
        self.traffic.record(into.filled());
        Poll::Ready(read)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, bytes));
        self.traffic.record(bytes);
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.traffic.0.lock().open -= 1;
    }
}
