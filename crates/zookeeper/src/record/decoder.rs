use bytes::{Buf as _, Bytes};
use thiserror::Error;

/// Why bytes cannot be decoded as a record. After this error, discard the input.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The record is truncated.
    #[error("the record ends too early: the next field needs {wanted} bytes, and {left} are left")]
    Short {
        /// Length of the next field in bytes.
        wanted: usize,
        /// Number of bytes that are left.
        left: usize,
    },
    /// A length is negative, but not -1.
    #[error("the length {0} is invalid; the only negative length is -1, which stands for null")]
    Length(i32),
    /// A vector claims more items than fit in the remaining bytes.
    #[error("a vector of {count} items does not fit in the {left} bytes that are left")]
    Count {
        /// Number of items that the vector claims to have.
        count: i32,
        /// Number of bytes that are left.
        left: usize,
    },
    /// An operation is not allowed at this place, such as a multi within a multi.
    #[error("operation {0} is not allowed here")]
    Misplaced(i32),
}

/// Reads the fields of records from the front of a buffer.
#[derive(Clone, Debug)]
pub struct Decoder {
    bytes: Bytes,
    strings: usize,
}

impl Decoder {
    /// Creates a decoder that reads `bytes`.
    #[must_use]
    pub fn new(bytes: Bytes) -> Self {
        Self { bytes, strings: 0 }
    }

    /// Returns the number of bytes that are left.
    #[must_use]
    pub fn remaining(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the number of strings read so far. Strings account for nearly all the time spent decoding a long record.
    #[must_use]
    pub fn strings(&self) -> usize {
        self.strings
    }

    /// Skips `prefix` if the remaining bytes start with it, and returns whether they did. `strings` is the number of
    /// strings in the prefix.
    pub(super) fn skip_prefix(&mut self, prefix: &[u8], strings: usize) -> bool {
        let is_found = self.bytes.starts_with(prefix);
        if is_found {
            self.bytes.advance(prefix.len());
            self.strings += strings;
        }
        is_found
    }

    /// Reads a 32-bit integer.
    ///
    /// # Errors
    ///
    /// Returns an error if too few bytes are left.
    pub fn int(&mut self) -> Result<i32, DecodeError> {
        self.need(4)?;
        Ok(self.bytes.get_i32())
    }

    /// Reads a 64-bit integer.
    ///
    /// # Errors
    ///
    /// Returns an error if too few bytes are left.
    pub fn long(&mut self) -> Result<i64, DecodeError> {
        self.need(8)?;
        Ok(self.bytes.get_i64())
    }

    /// Reads a boolean: any byte except zero is true.
    ///
    /// # Errors
    ///
    /// Returns an error if too few bytes are left.
    pub fn boolean(&mut self) -> Result<bool, DecodeError> {
        self.need(1)?;
        Ok(self.bytes.get_u8() != 0)
    }

    /// Reads a length, or `None` for null.
    ///
    /// # Errors
    ///
    /// Returns an error if too few bytes are left, or the length is negative but not -1.
    pub fn length(&mut self) -> Result<Option<usize>, DecodeError> {
        match self.int()? {
            -1 => Ok(None),
            length => usize::try_from(length).map(Some).map_err(|_| DecodeError::Length(length)),
        }
    }

    /// Reads a buffer, or `None` for null. The buffer is a slice of the input, not a copy.
    ///
    /// # Errors
    ///
    /// Returns an error if the length is invalid, or too few bytes are left.
    pub fn buffer(&mut self) -> Result<Option<Bytes>, DecodeError> {
        let Some(length) = self.length()? else { return Ok(None) };
        self.need(length)?;
        Ok(Some(self.bytes.split_to(length)))
    }

    /// Reads a string, or `None` for null. Bytes that are not UTF-8 become U+FFFD, as in ZooKeeper; no path may contain that
    /// character.
    ///
    /// # Errors
    ///
    /// Returns an error if the length is invalid, or too few bytes are left.
    pub fn text<T: for<'a> From<&'a str>>(&mut self) -> Result<Option<T>, DecodeError> {
        let Some(length) = self.length()? else { return Ok(None) };
        self.need(length)?;
        // Borrow the bytes: `Self::buffer` would update a reference count for each string, and a request may hold
        // 200,000 strings.
        let bytes = self.bytes.get(..length).unwrap_or_default();
        // For valid text, `from_utf8` is many times faster than `from_utf8_lossy`.
        let text =
            std::str::from_utf8(bytes).map_or_else(|_| T::from(&String::from_utf8_lossy(bytes)), T::from);
        self.bytes.advance(length);
        self.strings += 1;
        Ok(Some(text))
    }

    fn need(&self, wanted: usize) -> Result<(), DecodeError> {
        let left = self.bytes.len();
        if wanted <= left { Ok(()) } else { Err(DecodeError::Short { wanted, left }) }
    }
}
