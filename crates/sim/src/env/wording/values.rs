//! Describes the commands, queries and results of a machine without their types.
//!
//! The text is JSON, except that keys may be any value, and bytes are written as `b"…"`.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::Value;

/// How many characters of a value are shown.
pub(super) const VALUE_LEN: usize = 80;

/// How deeply a value may be nested for its decoding to fit on any stack.
const MAX_DEPTH: usize = 64;

/// The first byte of a value in the extended encoding. A reply that could not be encoded has it twice, and then the reason.
const EXTENDED: u8 = 0xc1;

/// Returns the beginning of an encoded value as text.
pub(crate) fn describe_value(encoded: &[u8]) -> String {
    let body = match encoded {
        [EXTENDED, EXTENDED, reason @ ..] => return shortened(&String::from_utf8_lossy(reason)),
        [EXTENDED, body @ ..] | body => body,
    };
    let mut deserializer = rmp_serde::Deserializer::from_read_ref(body);
    deserializer.set_max_depth(MAX_DEPTH);
    match Text::deserialize(&mut deserializer) {
        Ok(Text(text)) => text,
        Err(rmp_serde::decode::Error::DepthLimitExceeded) => {
            format!("(a deeply nested value of {} bytes)", encoded.len())
        }
        Err(_) => format!("(an invalid value of {} bytes)", encoded.len()),
    }
}

pub(crate) fn shortened(text: &str) -> String {
    match text.char_indices().nth(VALUE_LEN) {
        Some((end, _)) => format!("{}…", text.get(..end).unwrap_or(text)),
        None => text.to_owned(),
    }
}

/// The shortened text of a value.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Text(String);

impl Text {
    fn of(value: impl fmt::Display) -> Self {
        Self(shortened(&value.to_string()))
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TextVisitor)
    }
}

struct TextVisitor;

impl<'de> Visitor<'de> for TextVisitor {
    type Value = Text;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E: Error>(self) -> Result<Text, E> {
        Ok(Text::of(Value::Null))
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Text, E> {
        Ok(Text::of(value))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Text, E> {
        Ok(Text::of(value))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Text, E> {
        Ok(Text::of(value))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Text, E> {
        Ok(Text::of(format_args!("{value:?}")))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Text, E> {
        Ok(Text::of(Value::from(shortened(value))))
    }

    fn visit_bytes<E: Error>(self, value: &[u8]) -> Result<Text, E> {
        Ok(Text::of(format_args!("b\"{}\"", value.get(..VALUE_LEN).unwrap_or(value).escape_ascii())))
    }

    /// Visits an extension of MessagePack, which is shown as its type and its bytes.
    fn visit_newtype_struct<D: Deserializer<'de>>(self, extension: D) -> Result<Text, D::Error> {
        Text::deserialize(extension)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Text, A::Error> {
        let mut shown = Vec::new();
        while shown.len() < VALUE_LEN
            && let Some(Text(item)) = items.next_element()?
        {
            shown.push(item);
        }
        while items.next_element::<IgnoredAny>()?.is_some() {}
        Ok(Text::of(format_args!("[{}]", shown.join(","))))
    }

    /// Sorts the entries, because `explore` names its points by this text, which must not depend on the order of a `HashMap`.
    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Text, A::Error> {
        let mut entries: Vec<(Text, Text)> =
            std::iter::from_fn(|| map.next_entry().transpose()).collect::<Result<_, _>>()?;
        entries.sort_unstable();
        let shown: Vec<_> =
            entries.iter().take(VALUE_LEN).map(|(key, value)| format!("{}:{}", key.0, value.0)).collect();
        Ok(Text::of(format_args!("{{{}}}", shown.join(","))))
    }
}
