//! Encodes a machine's values as MessagePack, with the names of fields and variants. Names let a server notice a caller with
//! other types, and let callers and servers of different versions work together as far as their types agree.

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize as _, Serialize};

use super::fingerprint::fingerprint;

/// How deeply a client's value may be nested. Decoding is recursive, so a deeper one could overflow the stack.
const MAX_DEPTH: usize = 64;

/// How many characters of a value a message shows.
const SHOWN: usize = 1_000;

pub(crate) fn encode(value: &impl Serialize) -> Result<Vec<u8>, String> {
    rmp_serde::to_vec_named(value).map_err(|error| error.to_string())
}

/// Encodes a client's value, unless a part of it would be lost.
pub(crate) fn encode_checked(value: &impl Serialize) -> Result<Vec<u8>, String> {
    fingerprint(value).map_err(|error| error.to_string())?;
    encode(value)
}

/// Decodes a value that a server has encoded or checked.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    rmp_serde::from_slice(bytes).map_err(|error| error.to_string())
}

/// Decodes a client's value, unless a part of it would be lost.
pub(super) fn decode_untrusted<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    // The library's limit does not cover enums, except in a value without a type.
    let mut rest = bytes;
    let mut untyped = rmp_serde::Deserializer::new(&mut rest);
    untyped.set_max_depth(MAX_DEPTH);
    IgnoredAny::deserialize(&mut untyped).ok()?;
    let mut is_whole = rest.is_empty();
    let value =
        serde_ignored::deserialize(&mut rmp_serde::Deserializer::from_read_ref(bytes), |_| is_whole = false);
    value.ok().filter(|_| is_whole)
}

/// Returns the start of a value as JSON, for a message.
pub(super) fn describe<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> String {
    let json = decode_untrusted::<T>(bytes).and_then(|value| serde_json::to_string(&value).ok());
    let text = json.unwrap_or_else(|| bytes.escape_ascii().take(SHOWN + 1).map(char::from).collect());
    match text.char_indices().nth(SHOWN) {
        Some((end, _)) => format!("{}…", text.get(..end).unwrap_or_default()),
        None => text,
    }
}
