//! Encodes and decodes the fields of records.

use bytes::{BufMut as _, Bytes, BytesMut};

use quorate::types::{
    Acl, AclEntry, ChildNames, Identity, Permissions, RequestPath, SessionId, Stat, WallTime, Zxid,
};

use super::{DecodeError, Decoder, Record};

/// Defines records that are encoded field by field, in the order listed.
macro_rules! records {
    ($($(#[$doc:meta])* pub struct $name:ident { $($(#[$field_doc:meta])* $field:ident: $kind:ty),* $(,)? })*) => {$(
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, Debug)]
        pub struct $name {
            $($(#[$field_doc])* pub $field: $kind),*
        }

        $crate::record::field::record_fields!($name { $($field: $kind),* });
    )*};
}

/// Implements `Record` for an existing type. The fields are encoded in the order listed.
macro_rules! record_fields {
    ($name:ident { $($field:ident: $kind:ty),* $(,)? }) => {
        impl $crate::record::Record for $name {
            const MIN_LEN: usize = 0 $(+ <$kind as $crate::record::Record>::MIN_LEN)*;

            fn decode(
                input: &mut $crate::record::Decoder,
            ) -> Result<Self, $crate::record::DecodeError> {
                Ok(Self { $($field: $crate::record::Record::decode(input)?),* })
            }

            fn encode(&self, output: &mut bytes::BytesMut) {
                $($crate::record::Record::encode(&self.$field, output);)*
            }
        }
    };
}

pub(crate) use record_fields;
pub(super) use records;

impl Record for bool {
    const MIN_LEN: usize = 1;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        input.boolean()
    }

    fn encode(&self, output: &mut BytesMut) {
        output.put_u8(u8::from(*self));
    }
}

/// A flag at the end of a record, which older versions of the protocol do not send.
impl Record for Option<bool> {
    const MIN_LEN: usize = 0;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        if input.remaining() == 0 { Ok(None) } else { input.boolean().map(Some) }
    }

    fn encode(&self, output: &mut BytesMut) {
        for flag in self.iter() {
            flag.encode(output);
        }
    }
}

impl Record for i32 {
    const MIN_LEN: usize = 4;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        input.int()
    }

    fn encode(&self, output: &mut BytesMut) {
        output.put_i32(*self);
    }
}

impl Record for i64 {
    const MIN_LEN: usize = 8;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        input.long()
    }

    fn encode(&self, output: &mut BytesMut) {
        output.put_i64(*self);
    }
}

/// A buffer. Null and empty are different.
impl Record for Option<Bytes> {
    const MIN_LEN: usize = 4;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        input.buffer()
    }

    fn encode(&self, output: &mut BytesMut) {
        put_slice(output, self.as_deref());
    }
}

/// A string. Null and empty are different.
impl Record for Option<Box<str>> {
    const MIN_LEN: usize = 4;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        input.text()
    }

    fn encode(&self, output: &mut BytesMut) {
        put_slice(output, self.as_deref().map(str::as_bytes));
    }
}

/// A string. Null is decoded as an empty string.
impl Record for Box<str> {
    const MIN_LEN: usize = 4;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        Ok(input.text()?.unwrap_or_default())
    }

    fn encode(&self, output: &mut BytesMut) {
        put_slice(output, Some(self.as_bytes()));
    }
}

/// A path. Null is decoded as an empty path.
impl Record for RequestPath {
    const MIN_LEN: usize = 4;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        Ok(input.text()?.unwrap_or_else(|| Self::from("")))
    }

    fn encode(&self, output: &mut BytesMut) {
        put_slice(output, Some(self.as_str().as_bytes()));
    }
}

/// A vector. Null is decoded as an empty vector.
impl<T: Record> Record for Vec<T> {
    const MIN_LEN: usize = 4;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        let count = match input.int()? {
            -1 => return Ok(Self::new()),
            count => count,
        };
        let items = usize::try_from(count).map_err(|_| DecodeError::Length(count))?;
        let left = input.remaining();
        if items.saturating_mul(T::MIN_LEN.max(1)) > left {
            return Err(DecodeError::Count { count, left });
        }
        let mut vector = Self::with_capacity(items);
        for _ in 0..items {
            vector.push(T::decode(input)?);
        }
        Ok(vector)
    }

    fn encode(&self, output: &mut BytesMut) {
        put_length(output, self.len());
        for item in self {
            item.encode(output);
        }
    }
}

/// A vector of strings, which `ChildNames` keeps in encoded form.
impl Record for ChildNames {
    const MIN_LEN: usize = 4;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        Vec::<Box<str>>::decode(input).map(Self::from)
    }

    fn encode(&self, output: &mut BytesMut) {
        put_length(output, self.len());
        output.reserve(self.encoded_len());
        for block in self.blocks(0) {
            output.extend_from_slice(block);
        }
    }
}

impl Record for Zxid {
    const MIN_LEN: usize = 8;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        Ok(Self::from_u64(input.long()?.cast_unsigned()))
    }

    fn encode(&self, output: &mut BytesMut) {
        output.put_u64(self.as_u64());
    }
}

impl Record for SessionId {
    const MIN_LEN: usize = 8;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        Ok(Self::from_u64(input.long()?.cast_unsigned()))
    }

    fn encode(&self, output: &mut BytesMut) {
        output.put_u64(self.as_u64());
    }
}

impl Record for WallTime {
    const MIN_LEN: usize = 8;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        Ok(Self::from_millis(input.long()?))
    }

    fn encode(&self, output: &mut BytesMut) {
        output.put_i64(self.as_millis());
    }
}

// ZooKeeper's `Stat`.
record_fields!(Stat {
    czxid: Zxid,
    mzxid: Zxid,
    ctime: WallTime,
    mtime: WallTime,
    version: i32,
    cversion: i32,
    aversion: i32,
    ephemeral_owner: SessionId,
    data_length: i32,
    num_children: i32,
    pzxid: Zxid,
});

/// ZooKeeper's `Id`, and `ClientInfo`, which has the same encoding.
impl Record for Identity {
    const MIN_LEN: usize = 8;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        Ok(Self { scheme: input.text()?.unwrap_or_default(), id: input.text()?.unwrap_or_default() })
    }

    fn encode(&self, output: &mut BytesMut) {
        put_slice(output, Some(self.scheme.as_bytes()));
        put_slice(output, Some(self.id.as_bytes()));
    }
}

impl Record for AclEntry {
    const MIN_LEN: usize = 4 + Identity::MIN_LEN;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        let permissions = Permissions::from_bits(input.int()?.cast_unsigned());
        Ok(Self { permissions, identity: Record::decode(input)? })
    }

    fn encode(&self, output: &mut BytesMut) {
        output.put_u32(self.permissions.bits());
        self.identity.encode(output);
    }
}

impl Record for Acl {
    const MIN_LEN: usize = 4;

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        // Most nodes are created with the open ACL (`world:anyone`). Recognising its bytes saves five allocations.
        const OPEN: &[u8] = b"\0\0\0\x01\0\0\0\x1f\0\0\0\x05world\0\0\0\x06anyone";
        if input.skip_prefix(OPEN, 2) {
            return Ok(Self::open());
        }
        Vec::<AclEntry>::decode(input).map(Self::new)
    }

    fn encode(&self, output: &mut BytesMut) {
        put_length(output, self.entries().len());
        for entry in self.entries() {
            entry.encode(output);
        }
    }
}

fn put_slice(output: &mut BytesMut, bytes: Option<&[u8]>) {
    match bytes {
        None => output.put_i32(-1),
        Some(bytes) => {
            put_length(output, bytes.len());
            output.put_slice(bytes);
        }
    }
}

/// Appends a length as an `i32`. It always fits, because the limits on requests and data are far lower.
pub(crate) fn put_length(output: &mut BytesMut, length: usize) {
    output.put_i32(i32::try_from(length).unwrap_or(i32::MAX));
}
