//! Hashes by which two values are compared, although their type has no `Eq`.
//!
//! Neither hash of a [`Survey`] depends on the order of a sequence, because serde cannot tell a sequence from a set. A field that is empty or
//! zero adds nothing to the content, so a release that adds one still has the same state as the release before. Servers compare
//! the content, so a change to it is a change of format.

use std::collections::BTreeMap;
use std::fmt::Display;

use serde::ser::{self, Serialize};
use thiserror::Error;

use super::super::fingerprint::is_hash_set;
use super::MAX_DEPTH;
use super::fields::{Field, FieldHashes};
use super::numbers::{self, Ordinary};
use crate::types::hash::xxh3;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Survey {
    pub(super) content: u64,
    /// A sum over the types of all parts, and the names of all fields. It tells text from bytes, and a `u8` from a `u32`.
    types: u64,
}

pub(super) enum Unsurveyed {
    TooDeep,
    /// `Serialize` has failed with this message.
    Failed(String),
}

impl Survey {
    pub(super) fn of(value: &impl Serialize, max_depth: usize) -> Result<Self, Unsurveyed> {
        let mut surveyor = Surveyor { levels_left: max_depth, ..Surveyor::default() };
        match value.serialize(&mut surveyor) {
            _ if surveyor.is_too_deep => Err(Unsurveyed::TooDeep),
            Ok(content) => Ok(Self { content, types: surveyor.types }),
            Err(error) => Err(Unsurveyed::Failed(format!("{error}{}", place(surveyor.field)))),
        }
    }
}

/// Returns the hashes of a value's fields, with the order of each sequence that may be a list.
pub(super) fn hash_fields(value: &impl Serialize) -> Option<FieldHashes> {
    let tally = Some(Box::default());
    let mut surveyor = Surveyor { levels_left: MAX_DEPTH + 1, tally, ..Surveyor::default() };
    let content = surveyor.descend_into(0, value).ok()?;
    if surveyor.is_too_deep {
        return None;
    }
    let mut hashes = surveyor.tally?.hashes;
    hashes.content = content;
    Some(hashes)
}

/// Returns why `copy`, which was decoded from the bytes of `value`, is not that value.
pub(super) fn explain<T: Serialize>(value: &T, copy: Result<T, String>) -> String {
    let by_field = |value: &T| {
        let fields = Some(BTreeMap::new());
        let mut surveyor = Surveyor { levels_left: MAX_DEPTH, fields, ..Surveyor::default() };
        let _as_far_as_it_gets = value.serialize(&mut surveyor);
        (surveyor.fields.unwrap_or_default(), surveyor.wide_field)
    };
    let (fields, wide_field) = by_field(value);
    match (copy, wide_field) {
        (Ok(copy), _) => {
            let (others, _) = by_field(&copy);
            let mut names = fields.keys().chain(others.keys()).rev();
            let changed = names.find(|name| fields.get(*name) != others.get(*name));
            format!("it would be decoded as another value{}", place(changed.copied().unwrap_or_default()))
        }
        (Err(message), Some(field)) if message.contains("128") || message.contains("untagged") => format!(
            "{message}; serde reads no 128-bit number below `tag`, `untagged` or `flatten`, and there is one{}",
            place(field)
        ),
        (Err(message), _) => message,
    }
}

fn place(field: &str) -> String {
    if field.is_empty() { String::new() } else { format!(", in the field {field:?}") }
}

#[derive(Debug, Error)]
#[error("{0}")]
struct Failed(String);

impl ser::Error for Failed {
    fn custom<T: Display>(message: T) -> Self {
        Self(message.to_string())
    }
}

type Content = Result<u64, Failed>;

#[derive(Default)]
struct Surveyor {
    types: u64,
    levels_left: usize,
    is_too_deep: bool,
    /// The innermost field.
    field: &'static str,
    /// The last field with a number of 128 bits.
    wide_field: Option<&'static str>,
    /// For a message: a sum over the parts in each field.
    fields: Option<BTreeMap<&'static str, u64>>,
    tally: Option<Box<Tally>>,
}

/// The [`FieldHashes`] so far, and the place in the value.
#[derive(Default)]
struct Tally {
    hashes: FieldHashes,
    /// The id of the innermost field, and what this occurrence of it has so far.
    id: u64,
    field: Field,
    /// A hash of the keys of the maps around this place.
    keys: u64,
}

/// A collection, and the content of its items so far.
struct Collection<'a> {
    surveyor: &'a mut Surveyor,
    variant: Option<&'static str>,
    content: u64,
    key: u64,
    /// Whether its items are fields, so that an empty one adds nothing.
    has_fields: bool,
    /// For a sequence: how many items it has so far, or `None` if it is known to be a set.
    items: Option<u64>,
}

/// Returns a hash of two numbers, in this order.
#[inline]
const fn mix(first: u64, second: u64) -> u64 {
    let product = (first ^ 0x9e37_79b9_7f4a_7c15) as u128 * (second ^ 0xc2b2_ae3d_27d4_eb4f) as u128;
    (product >> 64) as u64 ^ product as u64
}

#[inline]
fn hash(bytes: impl AsRef<[u8]>) -> u64 {
    if bytes.as_ref().is_empty() { 0 } else { xxh3(bytes.as_ref()) }
}

/// Returns a number for the name of a kind of value.
const fn kind(name: &str) -> u64 {
    let mut rest = name.as_bytes();
    let mut number = 0;
    while let [first, others @ ..] = rest {
        rest = others;
        number = mix(number, *first as u64);
    }
    number
}

impl Surveyor {
    /// Counts a part of this type, and returns its content.
    #[inline]
    fn count(&mut self, kind: u64, content: u64) -> Content {
        self.types = self.types.wrapping_add(kind);
        if let Some(fields) = &mut self.fields {
            let sum = fields.entry(self.field).or_default();
            *sum = sum.wrapping_add(mix(kind, content));
        }
        self.tally_value(content);
        Ok(content)
    }

    /// Adds a value to the innermost field.
    #[inline]
    fn tally_value(&mut self, content: u64) {
        if content != 0
            && let Some(tally) = self.tally.as_mut()
        {
            tally.field.add_value(mix(tally.keys, content));
        }
    }

    /// Like `descend`, for a value in a field of its own. `name` is the hash of its name or position.
    #[inline]
    fn descend_into(&mut self, name: u64, value: &(impl Serialize + ?Sized)) -> Content {
        let outer = self.tally.as_mut().map(|tally| {
            let id = mix(tally.id, name);
            (std::mem::replace(&mut tally.id, id), std::mem::take(&mut tally.field))
        });
        let content = self.descend(value);
        if let (Some(tally), Some((id, field))) = (&mut self.tally, outer) {
            tally
                .hashes
                .add(std::mem::replace(&mut tally.id, id), std::mem::replace(&mut tally.field, field));
        }
        content
    }

    fn descend(&mut self, value: &(impl Serialize + ?Sized)) -> Content {
        self.is_too_deep |= self.levels_left == 0;
        if self.is_too_deep {
            return Err(Failed(String::new()));
        }
        self.levels_left -= 1;
        let content = value.serialize(&mut *self);
        self.levels_left += 1;
        content
    }

    #[inline]
    fn begin(&mut self, kind: u64, variant: Option<&'static str>) -> Result<Collection<'_>, Failed> {
        self.count(kind, 0)?;
        self.tally_value(if self.tally.is_some() { variant.map_or_default(hash) } else { 0 });
        Ok(Collection { surveyor: self, variant, content: 0, key: 0, has_fields: true, items: Some(0) })
    }

    fn wide(&mut self, kind: u64, bits: u128, narrow: Option<u64>) -> Content {
        self.wide_field = Some(self.field);
        self.count(kind, narrow.unwrap_or_else(|| hash(bits.to_le_bytes())))
    }
}

macro_rules! scalars {
    ($($method:ident($value:ident: $type:ty) => $content:expr;)*) => {$(
        #[inline]
        fn $method(self, $value: $type) -> Content {
            self.count(const { kind(stringify!($method)) }, $content)
        }
    )*};
}

/// Returns the bits of a number. Processors differ in those of a NaN.
fn bits(number: f64) -> u64 {
    if number.is_nan() { u64::MAX } else { number.to_bits() }
}

impl<'a> ser::Serializer for &'a mut Surveyor {
    type Ok = u64;
    type Error = Failed;
    type SerializeSeq = Collection<'a>;
    type SerializeTuple = Collection<'a>;
    type SerializeTupleStruct = Collection<'a>;
    type SerializeTupleVariant = Collection<'a>;
    type SerializeMap = Collection<'a>;
    type SerializeStruct = Collection<'a>;
    type SerializeStructVariant = Collection<'a>;

    scalars! {
        serialize_bool(value: bool) => value.into();
        serialize_u8(number: u8) => number.into();
        serialize_u16(number: u16) => number.into();
        serialize_u32(number: u32) => number.into();
        serialize_u64(number: u64) => number;
        serialize_i8(number: i8) => number as u64;
        serialize_i16(number: i16) => number as u64;
        serialize_i32(number: i32) => number as u64;
        serialize_i64(number: i64) => number as u64;
        serialize_f32(number: f32) => bits(number.into());
        serialize_f64(number: f64) => bits(number);
        serialize_char(value: char) => u32::from(value).into();
        serialize_str(text: &str) => hash(text);
        serialize_bytes(bytes: &[u8]) => hash(bytes);
    }

    fn serialize_u128(self, number: u128) -> Content {
        self.wide(const { kind("u128") }, number, number.try_into().ok())
    }

    fn serialize_i128(self, number: i128) -> Content {
        self.wide(const { kind("i128") }, number as u128, i64::try_from(number).ok().map(|it| it as u64))
    }

    fn serialize_none(self) -> Content {
        self.count(const { kind("none") }, 0)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Content {
        self.count(const { kind("some") }, 0)?;
        self.tally_value(1);
        Ok(mix(1, self.descend(value)?))
    }

    fn serialize_unit(self) -> Content {
        self.count(const { kind("unit") }, 0)
    }

    fn serialize_unit_struct(self, name: &'static str) -> Content {
        self.count(hash(name), 0)
    }

    fn serialize_unit_variant(self, name: &'static str, _: u32, variant: &'static str) -> Content {
        self.count(hash(name), hash(variant))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: &'static str, value: &T) -> Content {
        self.count(hash(name), 0)?;
        self.descend(value)
    }

    fn serialize_newtype_variant<T>(self, name: &str, _: u32, variant: &'static str, value: &T) -> Content
    where
        T: Serialize + ?Sized,
    {
        Ok(mix(self.count(hash(name), hash(variant))?, self.descend(value)?))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Collection<'a>, Failed> {
        Ok(Collection { has_fields: false, ..self.begin(const { kind("sequence") }, None)? })
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Content {
        let is_set = self.tally.is_some() && is_hash_set::<I>();
        let mut sequence = Collection { items: (!is_set).then_some(0), ..self.serialize_seq(None)? };
        items.into_iter().try_for_each(|item| sequence.element(&item))?;
        sequence.finish()
    }

    fn serialize_tuple(self, _: usize) -> Result<Collection<'a>, Failed> {
        self.begin(const { kind("tuple") }, None)
    }

    fn serialize_tuple_struct(self, name: &'static str, _: usize) -> Result<Collection<'a>, Failed> {
        self.begin(hash(name), None)
    }

    fn serialize_tuple_variant(
        self,
        name: &str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Collection<'a>, Failed> {
        self.begin(hash(name), Some(variant))
    }

    /// serde writes a struct with `flatten` as a map of unknown length.
    fn serialize_map(self, len: Option<usize>) -> Result<Collection<'a>, Failed> {
        Ok(Collection { has_fields: len.is_none(), ..self.begin(const { kind("map") }, None)? })
    }

    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Collection<'a>, Failed> {
        self.begin(hash(name), None)
    }

    fn serialize_struct_variant(
        self,
        name: &str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Collection<'a>, Failed> {
        self.begin(hash(name), Some(variant))
    }
}

impl Collection<'_> {
    fn add(&mut self, key: u64, content: u64) {
        if content != 0 || !self.has_fields {
            self.content = self.content.wrapping_add(mix(key, content));
        }
    }

    fn element(&mut self, value: &(impl Serialize + ?Sized)) -> Result<(), Failed> {
        let content = self.surveyor.descend_into(0, value)?;
        self.surveyor.tally_value(1);
        if let (Some(tally), Some(index)) = (&mut self.surveyor.tally, &mut self.items) {
            *index += 1;
            tally.field.add_item(*index, mix(mix(tally.keys, *index), content));
        }
        self.add(0, content);
        Ok(())
    }

    /// Adds the value of a map's last key.
    fn entry(&mut self, value: &(impl Serialize + ?Sized)) -> Result<(), Failed> {
        if self.has_fields {
            return self.surveyor.descend_into(self.key, value).map(|content| self.add(self.key, content));
        }
        let outer = self.surveyor.tally.as_ref().map_or_default(|tally| tally.keys);
        if let Some(tally) = &mut self.surveyor.tally {
            tally.keys = mix(outer, self.key);
        }
        self.surveyor.tally_value(1);
        let content = self.surveyor.descend(value)?;
        if let Some(tally) = &mut self.surveyor.tally {
            tally.keys = outer;
        }
        self.add(self.key, content);
        Ok(())
    }

    /// Adds the next value of a tuple.
    fn position(&mut self, value: &(impl Serialize + ?Sized)) -> Result<(), Failed> {
        self.key += 1;
        self.entry(value)
    }

    fn field(&mut self, name: &'static str, value: &(impl Serialize + ?Sized)) -> Result<(), Failed> {
        if self.surveyor.tally.is_some()
            && name == numbers::FIELD
            && let Some(number) =
                serde_json::to_value(value).ok().and_then(|it| Ordinary::parse(it.as_str()?))
        {
            return number.serialize(&mut *self.surveyor).map(|content| self.content = content);
        }
        let outer = std::mem::replace(&mut self.surveyor.field, name);
        let name = hash(name);
        let content = self.surveyor.descend_into(name, value)?;
        self.surveyor.field = outer;
        self.surveyor.types = self.surveyor.types.wrapping_add(name);
        self.add(name, content);
        Ok(())
    }

    fn finish(self) -> Content {
        Ok(self.variant.map_or(self.content, |variant| mix(hash(variant), self.content)))
    }
}

macro_rules! collections {
    ($($kind:ident: $method:ident($($name:ident)?) => $add:ident),*) => {$(
        impl ser::$kind for Collection<'_> {
            type Ok = u64;
            type Error = Failed;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result<(), Failed> {
                self.$add($($name,)? value)
            }

            fn end(self) -> Content {
                self.finish()
            }
        }
    )*};
}

collections!(
    SerializeSeq: serialize_element() => element,
    SerializeTuple: serialize_element() => position,
    SerializeTupleStruct: serialize_field() => position,
    SerializeTupleVariant: serialize_field() => position,
    SerializeStruct: serialize_field(name) => field,
    SerializeStructVariant: serialize_field(name) => field
);

impl ser::SerializeMap for Collection<'_> {
    type Ok = u64;
    type Error = Failed;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Failed> {
        // The tally gets the key together with its value.
        let tally = self.surveyor.tally.take();
        self.key = self.surveyor.descend(key)?;
        self.surveyor.tally = tally;
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Failed> {
        self.entry(value)
    }

    fn end(self) -> Content {
        self.finish()
    }
}
