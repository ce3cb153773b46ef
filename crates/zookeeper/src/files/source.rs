use std::io::{self, Read};

use adler2::Adler32;
use bytes::Bytes;

use crate::record::{Decoder, Record};

/// The maximum number of bytes that a read allocates in advance. Beyond that, the buffer grows only as bytes arrive.
const MAX_RESERVED: usize = 64 << 10;
/// The longest buffer or string, in bytes. A larger length is treated as damage: ZooKeeper's own limit is 1 MiB by
/// default.
const MAX_BUFFER_LEN: usize = 64 << 20;

/// Reads the fields of a file or a stream sequentially, and computes the checksum of the bytes read.
///
/// An error of the kind `UnexpectedEof` or `InvalidData` means that the input is truncated or damaged. Memory use is
/// proportional to the bytes that were read, whatever value a length field contains.
pub(super) struct Source<R> {
    input: R,
    offset: u64,
    checksum: Adler32,
}

impl<R: Read> Source<R> {
    pub(super) fn new(input: R) -> Self {
        Self { input, offset: 0, checksum: Adler32::new() }
    }

    /// Returns the number of bytes read so far.
    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the checksum of everything that was read so far.
    pub(super) fn checksum(&self) -> u32 {
        self.checksum.checksum()
    }

    /// Reads exactly `len` bytes.
    pub(super) fn bytes(&mut self, len: usize) -> io::Result<Bytes> {
        let bytes = self.up_to(len)?;
        if bytes.len() < len {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "unexpected end of the data"));
        }
        Ok(bytes)
    }

    /// Reads `len` bytes, or fewer at the end of the file.
    pub(super) fn up_to(&mut self, len: usize) -> io::Result<Bytes> {
        let mut bytes = Vec::with_capacity(len.min(MAX_RESERVED));
        self.input.by_ref().take(len as u64).read_to_end(&mut bytes)?;
        self.checksum.write_slice(&bytes);
        self.offset += bytes.len() as u64;
        Ok(bytes.into())
    }

    /// Reads a record whose encoding always has the same length.
    pub(super) fn fixed<T: Record>(&mut self) -> io::Result<T> {
        let bytes = self.bytes(T::MIN_LEN)?;
        T::decode(&mut Decoder::new(bytes)).map_err(invalid)
    }

    /// Reads a buffer, or `None` for null.
    pub(super) fn buffer(&mut self) -> io::Result<Option<Bytes>> {
        match self.fixed()? {
            -1 => Ok(None),
            length => match usize::try_from(length) {
                Ok(length) if length <= MAX_BUFFER_LEN => self.bytes(length).map(Some),
                _ => Err(invalid(format!("invalid field length {length}"))),
            },
        }
    }

    /// Reads a string. Null is read as an empty string.
    pub(super) fn text(&mut self) -> io::Result<Box<str>> {
        let bytes = self.buffer()?.unwrap_or_default();
        std::str::from_utf8(&bytes).map(Box::from).map_err(invalid)
    }
}

/// Returns the error for damaged content.
pub(super) fn invalid(cause: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause.to_string())
}
