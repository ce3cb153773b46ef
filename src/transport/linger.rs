//! Keeps a stream of the host open after its last use, until the other side has closed it too.
//!
//! TCP still delivers what was written before a socket was dropped. Other streams discard it, as QUIC does with its connection. The
//! last bytes often matter most: the answer to a seed, the end of a backup, or the news that a session has expired.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::links::frames::Stream;

/// How long a dropped stream waits for the other side.
const LINGER: Duration = Duration::from_secs(2);

/// Limits the dropped streams that wait in this process, because each may hold a file descriptor. Further ones end at once.
static PLACES: Semaphore = Semaphore::const_new(512);

/// A stream that is closed in the background when it is dropped.
pub(super) struct Lingering {
    stream: Box<dyn Stream>,
    runtime: Handle,
    has_written: bool,
    is_shut_down: bool,
    /// Whether the other side has closed the stream, or it has failed. Some streams must not be polled after that.
    has_ended: bool,
}

impl Lingering {
    /// Call it within the runtime that uses the stream.
    pub(super) fn new(stream: Box<dyn Stream>) -> Self {
        Self { stream, runtime: Handle::current(), has_written: false, is_shut_down: false, has_ended: false }
    }

    fn poll<T>(
        &mut self,
        operation: impl FnOnce(Pin<&mut dyn Stream>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let result = ready!(operation(Pin::new(&mut *self.stream)));
        self.has_ended |= result.is_err();
        Poll::Ready(result)
    }
}

impl Drop for Lingering {
    fn drop(&mut self) {
        if self.has_ended || !self.has_written {
            return;
        }
        let Ok(place) = PLACES.try_acquire() else { return };
        let mut stream = std::mem::replace(&mut self.stream, Box::new(tokio::io::empty()));
        let is_shut_down = self.is_shut_down;
        let close = async move {
            let _place = place;
            if !is_shut_down {
                stream.shutdown().await?;
            }
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
        };
        self.runtime.spawn(async { timeout(LINGER, close).await });
    }
}

impl AsyncRead for Lingering {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        ready!(self.poll(|stream| stream.poll_read(context, buffer)))?;
        self.has_ended |= room > 0 && buffer.remaining() == room;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Lingering {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.has_written = true;
        self.poll(|stream| stream.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.has_written = true;
        self.poll(|stream| stream.poll_write_vectored(context, parts))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_flush(context))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll(|stream| stream.poll_shutdown(context)))?;
        self.is_shut_down = true;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests;
