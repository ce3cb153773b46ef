//! Writes the extended form: MessagePack that a type sees as it would see JSON, and that has what JSON lacks.
//!
//! It is human-readable in serde's sense, because serde assumes that below `tag`, `untagged` and `flatten`. Its bytes are
//! [read](super::read) as a sequence unless a type asks for bytes, so that none takes them for text. Keys can be any value.
//! Three extensions of MessagePack hold nested options and numbers beyond 64 bits.

use rmp::Marker;
use rmp_serde::encode::Error;
use serde::ser::{self, Serialize, Serializer as _};

use super::UNUSED;

/// `nil` within as many `Some`s as the one byte of data says.
pub(super) const SOME: u8 = 0;
pub(super) const U128: u8 = 1;
pub(super) const I128: u8 = 2;

const NIL: u8 = Marker::Null.to_u8();
const ONE_BYTE_EXTENSION: u8 = Marker::FixExt1.to_u8();

/// Encodes a value. Without `marks_some`, `Some(None)` is written like `None`.
pub(super) fn encode(value: &impl Serialize, marks_some: bool) -> Result<Vec<u8>, String> {
    let mut encoder = Encoder { out: vec![UNUSED], marks_some };
    value.serialize(&mut encoder).map_err(|error| error.to_string())?;
    Ok(encoder.out)
}

struct Encoder {
    out: Vec<u8>,
    marks_some: bool,
}

/// An array or a map. Its length is filled in at the end, because `Serialize` need not know it.
struct Collection<'a> {
    encoder: &'a mut Encoder,
    len_at: usize,
    len: u32,
}

impl Encoder {
    fn begin(&mut self, marker: Marker) -> Result<Collection<'_>, Error> {
        self.out.push(marker.to_u8());
        let len_at = self.out.len();
        self.out.extend([0; 4]);
        Ok(Collection { encoder: self, len_at, len: 0 })
    }

    /// Begins a map whose only key is the name of a variant.
    fn variant(&mut self, name: &str) -> Result<&mut Self, Error> {
        self.out.push(Marker::FixMap(1).to_u8());
        self.serialize_str(name).map(|()| self)
    }

    fn wide(&mut self, kind: u8, bytes: [u8; 16]) -> Result<(), Error> {
        self.out.extend([Marker::FixExt16.to_u8(), kind]);
        self.out.extend(bytes);
        Ok(())
    }
}

macro_rules! scalars {
    ($($method:ident: $type:ty),*) => {$(
        fn $method(self, value: $type) -> Result<(), Error> {
            rmp_serde::Serializer::new(&mut self.out).$method(value)
        }
    )*};
}

impl<'a> ser::Serializer for &'a mut Encoder {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Collection<'a>;
    type SerializeTuple = Collection<'a>;
    type SerializeTupleStruct = Collection<'a>;
    type SerializeTupleVariant = Collection<'a>;
    type SerializeMap = Collection<'a>;
    type SerializeStruct = Collection<'a>;
    type SerializeStructVariant = Collection<'a>;

    scalars!(serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64);
    scalars!(serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64);
    scalars!(serialize_f32: f32, serialize_f64: f64, serialize_bool: bool);
    scalars!(serialize_char: char, serialize_str: &str, serialize_bytes: &[u8]);

    fn serialize_u128(self, number: u128) -> Result<(), Error> {
        match u64::try_from(number) {
            Ok(number) => self.serialize_u64(number),
            Err(_) => self.wide(U128, number.to_be_bytes()),
        }
    }

    fn serialize_i128(self, number: i128) -> Result<(), Error> {
        match (i64::try_from(number), u128::try_from(number)) {
            (Ok(number), _) => self.serialize_i64(number),
            (_, Ok(number)) => self.serialize_u128(number),
            _ => self.wide(I128, number.to_be_bytes()),
        }
    }

    fn serialize_none(self) -> Result<(), Error> {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        let start = self.out.len();
        value.serialize(&mut *self)?;
        let somes = match self.out.get(start..) {
            Some([NIL]) if self.marks_some => 1,
            Some([ONE_BYTE_EXTENSION, SOME, somes]) => somes.saturating_add(1),
            _ => return Ok(()),
        };
        self.out.splice(start.., [ONE_BYTE_EXTENSION, SOME, somes]);
        Ok(())
    }

    fn serialize_unit(self) -> Result<(), Error> {
        self.out.push(NIL);
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<(), Error> {
        self.serialize_unit()
    }

    fn serialize_unit_variant(self, _: &'static str, _: u32, variant: &'static str) -> Result<(), Error> {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T>(self, _: &str, _: u32, variant: &str, value: &T) -> Result<(), Error>
    where
        T: Serialize + ?Sized,
    {
        value.serialize(self.variant(variant)?)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Collection<'a>, Error> {
        self.begin(Marker::Array32)
    }

    fn serialize_tuple(self, _: usize) -> Result<Collection<'a>, Error> {
        self.begin(Marker::Array32)
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Collection<'a>, Error> {
        self.begin(Marker::Array32)
    }

    fn serialize_tuple_variant(
        self,
        _: &str,
        _: u32,
        variant: &str,
        _: usize,
    ) -> Result<Collection<'a>, Error> {
        self.variant(variant)?.begin(Marker::Array32)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Collection<'a>, Error> {
        self.begin(Marker::Map32)
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Collection<'a>, Error> {
        self.begin(Marker::Map32)
    }

    fn serialize_struct_variant(
        self,
        _: &str,
        _: u32,
        variant: &str,
        _: usize,
    ) -> Result<Collection<'a>, Error> {
        self.variant(variant)?.begin(Marker::Map32)
    }
}

impl Collection<'_> {
    fn add(&mut self, value: &(impl Serialize + ?Sized)) -> Result<(), Error> {
        self.len = self
            .len
            .checked_add(1)
            .ok_or_else(|| <Error as ser::Error>::custom("a collection is too long"))?;
        value.serialize(&mut *self.encoder)
    }

    fn finish(self) -> Result<(), Error> {
        let place = self.encoder.out.iter_mut().skip(self.len_at);
        for (place, byte) in place.zip(self.len.to_be_bytes()) {
            *place = byte;
        }
        Ok(())
    }
}

macro_rules! collections {
    ($($kind:ident: $method:ident($($name:ident)?)),*) => {$(
        impl ser::$kind for Collection<'_> {
            type Ok = ();
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result<(), Error> {
                $(self.encoder.serialize_str($name)?;)?
                self.add(value)
            }

            fn end(self) -> Result<(), Error> {
                self.finish()
            }
        }
    )*};
}

collections!(
    SerializeSeq: serialize_element(),
    SerializeTuple: serialize_element(),
    SerializeTupleStruct: serialize_field(),
    SerializeTupleVariant: serialize_field(),
    SerializeStruct: serialize_field(name),
    SerializeStructVariant: serialize_field(name)
);

impl ser::SerializeMap for Collection<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        key.serialize(&mut *self.encoder)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.add(value)
    }

    fn end(self) -> Result<(), Error> {
        self.finish()
    }
}
