use bytes::{Buf as _, Bytes, BytesMut};
use thiserror::Error;

/// Frames of at least this many bytes are slices of the receive buffer; shorter ones are copied.
const SHARED_LEN: usize = 16 << 10;

/// A frame length that is negative or beyond the limit. The rest of the stream cannot be split into frames: close the connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error(
    "the frame length {length} is not between 0 and {limit}; if the frame is legitimate, raise jute.maxbuffer"
)]
pub struct FrameTooLong {
    /// The length that the frame claims, in bytes.
    pub length: i32,
    /// The largest length that is accepted.
    pub limit: usize,
}

/// Splits a stream of bytes into frames.
///
/// It buffers only the received part of an unfinished frame. The buffer's capacity is at most twice the length of that
/// part. Between frames it holds no memory.
#[derive(Debug)]
pub struct Frames {
    buffer: BytesMut,
    limit: usize,
}

impl Frames {
    /// Accepts frames of up to `limit` bytes, not counting their length prefix.
    #[must_use]
    pub fn new(limit: usize) -> Self {
        Self { buffer: BytesMut::new(), limit }
    }

    /// Appends received bytes. To bound the buffer, call [`next_frame`](Self::next_frame) until it returns `None` before pushing more.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the next frame without its length prefix, or `None` if part of it has not arrived.
    ///
    /// # Errors
    ///
    /// Returns an error if the length is negative or beyond the limit. The buffer is not changed.
    pub fn next_frame(&mut self) -> Result<Option<Bytes>, FrameTooLong> {
        let Some(prefix) = self.buffer.first_chunk::<4>() else { return Ok(self.await_more()) };
        let length = i32::from_be_bytes(*prefix);
        let too_long = FrameTooLong { length, limit: self.limit };
        let len = usize::try_from(length).map_err(|_| too_long)?;
        if len > self.limit {
            return Err(too_long);
        }
        if self.buffer.len() - 4 < len {
            return Ok(self.await_more());
        }
        self.buffer.advance(4);
        let frame = self.buffer.split_to(len);
        // A node's data is a slice of its frame and may be long-lived. Copy small frames, so that they do not keep a large
        // receive buffer alive.
        let frame = if len < SHARED_LEN { Bytes::copy_from_slice(&frame) } else { frame.freeze() };
        if self.buffer.is_empty() {
            self.buffer = BytesMut::new();
        }
        Ok(Some(frame))
    }

    /// Accepts frames of up to `limit` bytes from now on. Buffered bytes are kept.
    pub fn set_limit(&mut self, limit: usize) {
        self.limit = limit;
    }

    /// Returns the first `N` buffered bytes, if there are that many.
    #[must_use]
    pub fn peek<const N: usize>(&self) -> Option<&[u8; N]> {
        self.buffer.first_chunk()
    }

    /// Returns the number of buffered bytes.
    #[must_use]
    pub fn buffered_len(&self) -> usize {
        self.buffer.len()
    }

    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.buffer.capacity()
    }

    fn await_more(&mut self) -> Option<Bytes> {
        // Copy a small remainder, so that it does not keep the large allocation of earlier frames alive.
        if self.buffer.capacity() > 2 * self.buffer.len().max(64) {
            self.buffer = BytesMut::from(&*self.buffer);
        }
        None
    }
}
