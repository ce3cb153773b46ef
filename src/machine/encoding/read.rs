//! Reads the [extended form](super::extend).

use std::fmt::Display;

use serde::de::value::{BorrowedStrDeserializer, MapAccessDeserializer, SeqDeserializer};
use serde::de::{self, DeserializeOwned, DeserializeSeed, Error as _, Visitor};
use serde::forward_to_deserialize_any;
use thiserror::Error;

use super::MAX_DEPTH;
use super::extend::{I128, SOME, U128};
use super::tokens::{self, Token};

/// How many keys a message names, from the innermost one, and how many characters of each.
const KEYS_SHOWN: usize = 6;
const KEY_LEN_SHOWN: usize = 60;

/// Decodes a value without its first byte. An error names the field.
pub(super) fn decode<T: DeserializeOwned>(rest: &[u8]) -> Result<T, String> {
    T::deserialize(&mut Decoder { rest, somes: None, is_key: false, depth: 0 }).map_err(
        |Invalid { message, mut keys }| {
            keys.reverse();
            if keys.is_empty() { message } else { format!("{message}, in the field {:?}", keys.join(".")) }
        },
    )
}

#[derive(Debug, Error)]
#[error("{message}")]
struct Invalid {
    message: String,
    /// The keys that lead to the place, the innermost first.
    keys: Vec<String>,
}

impl de::Error for Invalid {
    fn custom<T: Display>(message: T) -> Self {
        Self { message: message.to_string(), keys: Vec::new() }
    }
}

struct Decoder<'de> {
    rest: &'de [u8],
    /// Within a nested option: how many more `Some`s precede its `nil`.
    somes: Option<u8>,
    /// Whether the next token is the key of a map.
    is_key: bool,
    depth: usize,
}

/// The rest of an array or a map.
struct Items<'a, 'de> {
    decoder: &'a mut Decoder<'de>,
    left: u32,
    key: Option<Token<'de>>,
}

impl<'de> Decoder<'de> {
    fn peek(&self) -> Option<Token<'de>> {
        match self.somes {
            Some(0) => Some(Token::Nil),
            Some(_) => Some(Token::Extension(SOME, &[])),
            None => tokens::next(&mut { self.rest }),
        }
    }

    fn next(&mut self) -> Result<Token<'de>, Invalid> {
        let token = match self.somes {
            Some(_) => self.peek(),
            // Only `peek` makes this token. From the bytes, it would open a level that nobody counts.
            None => tokens::next(&mut self.rest).filter(|token| !matches!(token, Token::Extension(SOME, []))),
        };
        self.is_key = false;
        let somes = if let Some(Token::Extension(SOME, [somes])) = token { Some(*somes) } else { self.somes };
        self.somes = somes.and_then(|somes| somes.checked_sub(1));
        token.ok_or_else(|| Invalid::custom("the value is incomplete"))
    }

    /// Lets `visit` read a collection of this length, all of it.
    fn items<T>(
        &mut self,
        len: u32,
        visit: impl FnOnce(&mut Items<'_, 'de>) -> Result<T, Invalid>,
    ) -> Result<T, Invalid> {
        if self.depth >= MAX_DEPTH {
            return Err(Invalid::custom("the value is nested too deeply"));
        }
        self.depth += 1;
        let mut items = Items { decoder: self, left: len, key: None };
        let value = visit(&mut items)?;
        items.decoder.depth -= 1;
        if items.left == 0 { Ok(value) } else { Err(Invalid::invalid_length(len as usize, &"fewer items")) }
    }
}

fn text(bytes: &[u8]) -> Result<&str, Invalid> {
    str::from_utf8(bytes).map_err(Invalid::custom)
}

impl<'de> de::Deserializer<'de> for &mut Decoder<'de> {
    type Error = Invalid;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Invalid> {
        match self.next()? {
            Token::Nil => visitor.visit_unit(),
            Token::Bool(value) => visitor.visit_bool(value),
            Token::Unsigned(number) => visitor.visit_u64(number),
            Token::Signed(number) => visitor.visit_i64(number),
            Token::F32(number) => visitor.visit_f32(number),
            Token::F64(number) => visitor.visit_f64(number),
            Token::Text(bytes) => visitor.visit_borrowed_str(text(bytes)?),
            Token::Bytes(bytes) => SeqDeserializer::new(bytes.iter().copied()).deserialize_any(visitor),
            Token::Array(len) => self.items(len, |items| visitor.visit_seq(items)),
            Token::Map(len) => self.items(len, |items| visitor.visit_map(items)),
            Token::Extension(SOME, [] | [1..=u8::MAX]) => visitor.visit_some(self),
            Token::Extension(kind, data) => match (kind, data.try_into()) {
                (U128, Ok(bytes)) => visitor.visit_u128(u128::from_be_bytes(bytes)),
                (I128, Ok(bytes)) => visitor.visit_i128(i128::from_be_bytes(bytes)),
                _ => Err(Invalid::custom("unknown extension")),
            },
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Invalid> {
        match self.peek() {
            Some(Token::Nil) => self.next().and_then(|_| visitor.visit_none()),
            Some(Token::Extension(SOME, _)) => self.deserialize_any(visitor),
            _ => visitor.visit_some(self),
        }
    }

    /// A type that reads through `serde_json::Value` takes every key as a text, as JSON has it.
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Invalid> {
        if !self.is_key {
            return self.deserialize_any(visitor);
        }
        let key = match self.peek() {
            Some(Token::Unsigned(number)) => number.to_string(),
            Some(Token::Signed(number)) => number.to_string(),
            Some(Token::Bool(value)) => value.to_string(),
            _ => return self.deserialize_any(visitor),
        };
        self.next().and_then(|_| visitor.visit_string(key))
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Invalid> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Invalid> {
        match self.peek() {
            Some(Token::Bytes(bytes)) => self.next().and_then(|_| visitor.visit_borrowed_bytes(bytes)),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Invalid> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &str,
        visitor: V,
    ) -> Result<V::Value, Invalid> {
        // A `RawValue` is written as a struct, and asks for a newtype.
        if name.starts_with("$serde_json") {
            self.deserialize_any(visitor)
        } else {
            visitor.visit_newtype_struct(self)
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, Invalid> {
        match self.next()? {
            Token::Text(name) => visitor.visit_enum(BorrowedStrDeserializer::new(text(name)?)),
            Token::Map(1) => self.items(1, |items| visitor.visit_enum(MapAccessDeserializer::new(items))),
            _ => Err(Invalid::custom("expected the variant of an enum")),
        }
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char unit unit_struct seq tuple tuple_struct map struct
        identifier ignored_any
    }
}

impl<'de> de::SeqAccess<'de> for Items<'_, 'de> {
    type Error = Invalid;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Invalid> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        seed.deserialize(&mut *self.decoder).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.decoder.rest.len().min(self.left as usize))
    }
}

impl<'de> de::MapAccess<'de> for Items<'_, 'de> {
    type Error = Invalid;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Invalid> {
        self.key = self.decoder.peek();
        self.decoder.is_key = self.left > 0;
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Invalid> {
        seed.deserialize(&mut *self.decoder).map_err(|mut error| {
            if let Some(Token::Text(key)) = self.key
                && error.keys.len() < KEYS_SHOWN
            {
                error.keys.push(String::from_utf8_lossy(key).chars().take(KEY_LEN_SHOWN).collect());
            }
            error
        })
    }
}
