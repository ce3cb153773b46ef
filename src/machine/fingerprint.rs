//! A hash of any serde value that ignores the order of maps and sets. Servers compare it, and snapshots contain it. So a change
//! here is a change of format.

use std::any::type_name;
use std::fmt::Display;

use serde::ser::{self, Serialize};
use thiserror::Error;

use crate::types::hash::xxh3_seeded;

/// MessagePack's `nil`.
const NIL: u8 = 0xc0;

/// Returns the hash of `value`, or an error if it would not be decoded as the same value.
pub(super) fn fingerprint(value: &(impl Serialize + ?Sized)) -> Result<u64, Unhashable> {
    value.serialize(Hasher(0))
}

/// Returns a hash of two hashes, in this order.
pub(super) fn chain(first: u64, second: u64) -> u64 {
    xxh3_seeded(first, &second.to_le_bytes())
}

/// Returns whether a collection is a hash set. serde's data model has no sets, but passes the collection itself to `collect_seq`.
pub(super) fn is_hash_set<I>() -> bool {
    type_name::<I>().split('<').next().is_some_and(|name| name.ends_with("HashSet"))
}

/// The error of a value's `Serialize`.
#[derive(Debug, Error)]
#[error("{0}")]
pub(super) struct Unhashable(String);

impl ser::Error for Unhashable {
    fn custom<T: Display>(message: T) -> Self {
        Self(message.to_string())
    }
}

type Hashed = Result<u64, Unhashable>;

/// The hash of what precedes the next value.
struct Hasher(u64);

/// The sum of the hashes of a map's entries, and the hash of the last key.
struct Unordered {
    sum: u64,
    key: u64,
}

impl Hasher {
    fn bytes(self, bytes: &[u8]) -> u64 {
        xxh3_seeded(self.0, bytes)
    }

    fn named(self, name: &str) -> Self {
        Self(self.bytes(name.as_bytes()))
    }

    fn add(&mut self, value: &(impl Serialize + ?Sized)) -> Result<(), Unhashable> {
        self.0 = chain(self.0, fingerprint(value)?);
        Ok(())
    }
}

macro_rules! numbers {
    ($($method:ident: $type:ty),*) => {$(
        fn $method(self, number: $type) -> Hashed {
            Ok(self.bytes(&number.to_le_bytes()))
        }
    )*};
}

impl ser::Serializer for Hasher {
    type Ok = u64;
    type Error = Unhashable;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Unordered;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    numbers!(serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64, serialize_i128: i128);
    numbers!(serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64, serialize_u128: u128);

    fn serialize_f32(self, number: f32) -> Hashed {
        self.serialize_f64(number.into())
    }

    /// Processors differ in the bits of a NaN.
    fn serialize_f64(self, number: f64) -> Hashed {
        self.serialize_u64(if number.is_nan() { u64::MAX } else { number.to_bits() })
    }

    fn serialize_bool(self, value: bool) -> Hashed {
        self.serialize_u8(value.into())
    }

    fn serialize_char(self, value: char) -> Hashed {
        self.serialize_u32(value.into())
    }

    fn serialize_str(self, text: &str) -> Hashed {
        self.serialize_bytes(text.as_bytes())
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Hashed {
        Ok(self.bytes(bytes))
    }

    fn serialize_none(self) -> Hashed {
        self.serialize_str("None")
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Hashed {
        // MessagePack has one value for `None`, for `()`, and for `Some` of either.
        let mut first = [0];
        if value.serialize(&mut rmp_serde::Serializer::new(&mut first[..])).is_ok() && first == [NIL] {
            return Err(Unhashable(
                "`Some(None)` and `Some(())` would become `None`; use a bool or an enum".to_owned(),
            ));
        }
        value.serialize(self.named("Some"))
    }

    fn serialize_unit(self) -> Hashed {
        Ok(self.0)
    }

    fn serialize_unit_struct(self, _: &'static str) -> Hashed {
        self.serialize_unit()
    }

    fn serialize_unit_variant(self, _: &'static str, _: u32, variant: &'static str) -> Hashed {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Hashed {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T>(self, _: &'static str, _: u32, variant: &'static str, value: &T) -> Hashed
    where
        T: Serialize + ?Sized,
    {
        value.serialize(self.named(variant))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self, Unhashable> {
        Ok(self)
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(mut self, items: I) -> Hashed {
        let mut items = items.into_iter();
        if is_hash_set::<I>() {
            let sum = items.try_fold(0, |sum, item| Ok(fingerprint(&item)?.wrapping_add(sum)))?;
            return self.serialize_u64(sum);
        }
        items.try_for_each(|item| self.add(&item)).map(|()| self.0)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, Unhashable> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self, Unhashable> {
        Ok(self)
    }

    fn serialize_tuple_variant(self, _: &str, _: u32, variant: &str, _: usize) -> Result<Self, Unhashable> {
        Ok(self.named(variant))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Unordered, Unhashable> {
        Ok(Unordered { sum: self.0, key: 0 })
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Self, Unhashable> {
        Ok(self)
    }

    fn serialize_struct_variant(self, _: &str, _: u32, variant: &str, _: usize) -> Result<Self, Unhashable> {
        Ok(self.named(variant))
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! ordered {
    ($($kind:ident: $method:ident($($name:ident)?)),*) => {$(
        impl ser::$kind for Hasher {
            type Ok = u64;
            type Error = Unhashable;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result<(), Unhashable> {
                $(self.add($name)?;)?
                self.add(value)
            }

            fn end(self) -> Hashed {
                Ok(self.0)
            }
        }
    )*};
}

ordered!(
    SerializeSeq: serialize_element(),
    SerializeTuple: serialize_element(),
    SerializeTupleStruct: serialize_field(),
    SerializeTupleVariant: serialize_field(),
    SerializeStruct: serialize_field(name),
    SerializeStructVariant: serialize_field(name)
);

impl ser::SerializeMap for Unordered {
    type Ok = u64;
    type Error = Unhashable;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Unhashable> {
        self.key = fingerprint(key)?;
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Unhashable> {
        self.sum = self.sum.wrapping_add(chain(self.key, fingerprint(value)?));
        Ok(())
    }

    fn end(self) -> Hashed {
        Ok(self.sum)
    }
}
