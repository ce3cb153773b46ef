use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use super::LinkError;
use crate::codec;

/// A ping, sent between frames. No frame begins with these bytes.
const PING: [u8; 4] = *b"QRT~";

/// How many bytes of buffer are reserved for a read. The buffer grows with the data that arrives, not with the length that a
/// frame header announces.
const READ_LEN: usize = 64 << 10;

/// A buffer is reused for the next read if it has at least this many bytes of spare capacity.
const MIN_READ_LEN: usize = 8 << 10;

/// A connection, encrypted or not.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Reads frames from a connection, and skips pings.
#[derive(Debug)]
pub(crate) struct FrameReader<R> {
    stream: R,
    buffer: BytesMut,
    /// How long a read waits for data before it fails.
    idle_timeout: Duration,
    /// The largest accepted frame, in bytes.
    max_len: usize,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(crate) fn new(stream: R, idle_timeout: Duration) -> Self {
        Self { stream, buffer: BytesMut::new(), idle_timeout, max_len: usize::MAX }
    }

    /// Refuses frames of more than `max_len` bytes.
    pub(crate) fn with_max_len(self, max_len: usize) -> Self {
        Self { max_len, ..self }
    }

    /// Sets how long a read waits for data before it fails.
    pub(crate) fn set_idle_timeout(&mut self, idle_timeout: Duration) {
        self.idle_timeout = idle_timeout;
    }

    /// Returns the next frame.
    pub(crate) async fn next(&mut self) -> Result<Bytes, LinkError> {
        loop {
            if let Some(frame) = self.take_frame()? {
                return Ok(frame);
            }
            // Reuse the rest of the buffer if possible. A frame keeps its buffer alive, so with a new buffer for each
            // read, every small frame would hold a whole buffer.
            if !self.buffer.try_reclaim(READ_LEN) && self.buffer.capacity() - self.buffer.len() < MIN_READ_LEN
            {
                self.buffer.reserve(READ_LEN);
            }
            match timeout(self.idle_timeout, self.stream.read_buf(&mut self.buffer)).await {
                Err(_) => return Err(LinkError::Silent),
                Ok(Err(error)) => return Err(LinkError::closed(error)),
                Ok(Ok(0)) => return Err(LinkError::Closed("the peer closed it".to_owned())),
                Ok(Ok(_)) => {}
            }
        }
    }

    fn take_frame(&mut self) -> Result<Option<Bytes>, LinkError> {
        while self.buffer.starts_with(&PING) {
            self.buffer.advance(PING.len());
        }
        if let Some(magic) = self.buffer.first_chunk::<4>()
            && *magic != codec::MAGIC
        {
            return Err(LinkError::Frame(codec::CodecError::Magic(*magic)));
        }
        if self.buffer.len() < codec::HEADER_LEN {
            return Ok(None);
        }
        let len = codec::frame_len(&self.buffer).map_err(LinkError::Frame)?;
        if len > self.max_len {
            return Err(LinkError::Frame(codec::CodecError::TooLong(len)));
        }
        Ok((len <= self.buffer.len()).then(|| self.buffer.split_to(len).freeze()))
    }
}

pub(super) async fn write_ping(stream: &mut (impl AsyncWrite + Unpin)) -> Result<(), LinkError> {
    let written = async {
        stream.write_all(&PING).await?;
        stream.flush().await
    };
    written.await.map_err(LinkError::closed)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Longer than any test runs.
    const NEVER: Duration = Duration::from_secs(24 * 60 * 60);

    fn run<T>(future: impl Future<Output = T>) -> T {
        tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(future)
    }

    #[test]
    fn announced_length_reserves_no_memory() {
        run(async {
            let (mut peer, stream) = tokio::io::duplex(1 << 20);
            let mut reader = FrameReader::new(stream, Duration::from_millis(10));
            let mut announced = codec::MAGIC.to_vec();
            announced.extend(u32::try_from(codec::MAX_BODY_LEN).unwrap().to_be_bytes());
            announced.extend([0; 92]);
            peer.write_all(&announced).await.unwrap();
            assert_eq!(reader.next().await, Err(LinkError::Silent));
            assert!(reader.buffer.capacity() <= 2 * READ_LEN, "{}", reader.buffer.capacity());
            peer.write_all(&vec![0; 500_000]).await.unwrap();
            assert_eq!(reader.next().await, Err(LinkError::Silent));
            assert!(reader.buffer.capacity() <= 2 << 20, "{}", reader.buffer.capacity());
        });
    }

    #[test]
    fn small_frames_that_arrive_one_by_one_share_a_buffer() {
        run(async {
            let (mut peer, stream) = tokio::io::duplex(1 << 10);
            let mut reader = FrameReader::new(stream, NEVER);
            let mut frames = Vec::new();
            for number in 0..100_u8 {
                peer.write_all(&codec::encode_frame(&number).unwrap()).await.unwrap();
                frames.push(reader.next().await.unwrap());
            }
            assert!(frames.is_sorted_by(|frame, next| frame.as_ptr_range().end == next.as_ptr()));
        });
    }

    proptest! {
        #[test]
        fn frames_are_read_as_written_however_the_stream_is_split(
            records in prop::collection::vec(prop::option::of(0_usize..3000), 0..20),
            window in 1_usize..5000,
        ) {
            let frames: Vec<_> =
                records.iter().flatten().map(|len| codec::encode_frame(&vec![1_u8; *len]).unwrap()).collect();
            let received = run(async {
                let (mut peer, stream) = tokio::io::duplex(window);
                let mut reader = FrameReader::new(stream, NEVER);
                let write = async {
                    let mut frames = frames.iter();
                    for record in &records {
                        match record {
                            Some(_) => peer.write_all(frames.next().unwrap()).await.unwrap(),
                            None => write_ping(&mut peer).await.unwrap(),
                        }
                    }
                    drop(peer);
                };
                let read = async {
                    let mut received = Vec::new();
                    while let Ok(frame) = reader.next().await {
                        received.push(frame);
                    }
                    received
                };
                tokio::join!(write, read).1
            });
            prop_assert_eq!(received, frames);
        }

        #[test]
        fn arbitrary_stream_bytes_never_panic(
            bytes in prop::collection::vec(any::<u8>(), 0..200),
            good in any::<bool>(),
        ) {
            let mut stream = if good { codec::MAGIC.to_vec() } else { Vec::new() };
            stream.extend(bytes);
            let ended = run(async {
                let mut reader = FrameReader::new(&stream[..], NEVER);
                loop {
                    if let Err(error) = reader.next().await {
                        return error;
                    }
                }
            });
            prop_assert!(matches!(ended, LinkError::Closed(_) | LinkError::Frame(_)));
        }
    }
}
