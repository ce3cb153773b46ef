//! The records of ZooKeeper's client protocol. A server decodes requests and encodes replies; a client, a test or a fuzzer
//! does the reverse.
//!
//! The encoding is ZooKeeper's *jute*. Fields follow one another without tags. Numbers are big-endian. A buffer, a string
//! or a vector starts with its 32-bit length, where -1 stands for null. On the wire, a header and its record form a frame,
//! which starts with a 32-bit length too. [`Frames`] splits a stream into frames, and [`encode_frame`] writes one.
//!
//! Decoding allocates in proportion to the bytes that have arrived, whatever value a length field contains. Decoded znode data
//! is a slice of the frame ([`Bytes`]), not a copy. Bytes after a record are ignored, as in ZooKeeper.
//!
//! ```
//! use quorate_zookeeper::record::{Decoder, OpCode, ReadRequest, Record, RequestBody, RequestHeader};
//!
//! let body = RequestBody::GetData(ReadRequest { path: "/app".into(), watch: true });
//! let mut bytes = bytes::BytesMut::new();
//! RequestHeader { xid: 1, op: body.op() }.encode(&mut bytes);
//! body.encode(&mut bytes);
//!
//! let mut input = Decoder::new(bytes.freeze());
//! let header = RequestHeader::decode(&mut input)?;
//! assert_eq!(header.op, OpCode::GET_DATA);
//! assert_eq!(RequestBody::decode(header.op, &mut input)?, body);
//! # Ok::<(), quorate_zookeeper::record::DecodeError>(())
//! ```

mod connect;
mod decoder;
mod field;
mod frame;
mod multi;
mod op_code;
mod request;
mod request_body;
mod response;
#[cfg(test)]
pub(crate) mod tests;

use bytes::{BufMut as _, Bytes, BytesMut};

pub use connect::{ConnectRequest, ConnectResponse, ReplyHeader, RequestHeader, xid};
pub use decoder::{DecodeError, Decoder};
pub(crate) use field::put_length;
#[cfg(feature = "files")]
pub(crate) use field::record_fields;
pub use frame::{FrameTooLong, Frames};
pub use multi::{MultiOp, MultiReadRequest, MultiRequest, MultiResponse, MultiResult};
pub use op_code::OpCode;
pub use request::{
    AddWatchRequest, AuthPacket, CreateRequest, CreateTtlRequest, PathRequest, ReadRequest, ReconfigRequest,
    SaslRequest, SetAclRequest, SetDataRequest, SetWatches, SetWatches2, VersionedRequest, WatchesRequest,
};
pub use request_body::{RequestBody, RequestBodyError};
pub use response::{
    AclResponse, Children2Response, ChildrenResponse, CountResponse, Create2Response, DataResponse,
    EphemeralsResponse, ErrorResponse, PathResponse, SaslResponse, WatcherEvent, WhoAmIResponse,
};

/// The largest frame that ZooKeeper accepts by default, in bytes (`jute.maxbuffer`).
pub const DEFAULT_MAX_FRAME: usize = 0xf_ffff;

/// A value that the protocol encodes: a record, or a field of one.
pub trait Record: Sized {
    /// Length of the shortest encoding, in bytes.
    const MIN_LEN: usize;

    /// Decodes a value from the front of `input`.
    ///
    /// # Errors
    ///
    /// Returns an error if the bytes do not encode such a value. In that case, part of `input` may have been consumed.
    fn decode(input: &mut Decoder) -> Result<Self, DecodeError>;

    /// Appends the encoding to `output`.
    fn encode(&self, output: &mut BytesMut);
}

/// Appends one frame to `output`: a length prefix, followed by the bytes that `fill` writes.
pub fn encode_frame(output: &mut BytesMut, fill: impl FnOnce(&mut BytesMut)) {
    let start = output.len();
    output.put_i32(0);
    fill(output);
    let len = output.len() - start - 4;
    // If the length does not fit in the prefix, write `i32::MAX`, so that the receiver rejects the frame.
    let len = i32::try_from(len).unwrap_or(i32::MAX);
    if let Some(prefix) = output.get_mut(start..start + 4) {
        prefix.copy_from_slice(&len.to_be_bytes());
    }
}

/// Returns a frame that holds only `record`.
#[must_use]
pub fn frame_of(record: &impl Record) -> Bytes {
    let mut output = BytesMut::new();
    encode_frame(&mut output, |output| record.encode(output));
    output.freeze()
}
