//! Turns a machine's values into bytes, so that they come back as they went in.
//!
//! Values are MessagePack, with the names of fields and variants. Names let a server notice a caller with other types. Each
//! value is decoded again at once, and the first form that returns it unchanged is used:
//!
//! | form | first bytes | for |
//! |---|---|---|
//! | plain | | nearly all values |
//! | [extended](extend) | `c1` | the others |
//! | failure | `c1 c1` | a reply that has neither form; the reason follows as text |

mod extend;
mod fields;
mod numbers;
mod read;
mod stack;
mod survey;
#[cfg(test)]
mod tests;
mod tokens;
mod whole;

use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;

use survey::{Survey, Unsurveyed};

pub(super) use stack::on_large_stack;
pub(super) use whole::{decode_whole, lost_name};

pub(crate) use fields::FieldHashes;

/// The one byte that MessagePack never uses.
const UNUSED: u8 = 0xc1;

/// How deeply a command or a query may be nested. `serde_json` has the same limit.
const MAX_REQUEST_DEPTH: usize = 128;

/// How deeply any other value may be nested.
const MAX_DEPTH: usize = 10_000;

/// How deeply a value may be nested for serde's recursion to fit on any thread's stack.
const SHALLOW: usize = 64;

/// From this length in bytes, a large stack is cheaper than finding out whether a value needs it.
const LONG: usize = 1 << 16;

/// Up to this length in bytes, a state is cheap enough to encode at every comparison.
pub(super) const SMALL: usize = 1 << 20;

/// Room for most values, in bytes.
const USUAL_LEN: usize = 128;

/// How many characters of a value a message shows.
const SHOWN: usize = 1_000;

/// A value whose `Serialize` works, on a stack that is large enough for it.
pub(super) struct Inspected<'a, T> {
    value: &'a T,
    survey: Survey,
}

/// Passes `value` to `run` if it can be serialized.
pub(super) fn inspect<T: Serialize, R>(
    value: &T,
    run: impl FnOnce(Inspected<'_, T>) -> R,
) -> Result<R, String> {
    let result = match Survey::of(value, SHALLOW) {
        Err(Unsurveyed::TooDeep) => {
            on_large_stack(|| Survey::of(value, MAX_DEPTH).map(|survey| run(Inspected { value, survey })))
        }
        shallow => shallow.map(|survey| run(Inspected { value, survey })),
    };
    result.map_err(|error| match error {
        Unsurveyed::TooDeep => format!("it is nested more than {MAX_DEPTH} levels deep"),
        Unsurveyed::Failed(message) => message,
    })
}

impl<T: Serialize + DeserializeOwned> Inspected<'_, T> {
    /// Returns a hash that ignores the order of all collections, and fields that are empty or zero.
    pub(super) fn content(&self) -> u64 {
        self.survey.content
    }

    /// Returns bytes that are decoded as the same value, or why there are none.
    pub(super) fn encode(&self) -> Result<Vec<u8>, String> {
        let returns = |bytes: &[u8]| match Survey::of(&decode_here::<T>(bytes)?, MAX_DEPTH) {
            Ok(survey) => Ok(survey == self.survey),
            Err(_) => Ok::<_, String>(false),
        };
        if let Some(bytes) = plain(self.value).filter(|bytes| returns(bytes) == Ok(true)) {
            return Ok(bytes);
        }
        let marked = extend::encode(self.value, true)?;
        if returns(&marked) == Ok(true) {
            return Ok(marked);
        }
        // A type can write `Some(None)`, and expect to read JSON's `null` for it.
        let unmarked = extend::encode(self.value, false)?;
        if unmarked != marked && returns(&unmarked) == Ok(true) {
            return Ok(unmarked);
        }
        Err(survey::explain(self.value, decode_here(&marked)))
    }
}

/// Returns the hashes of a state's fields. `bytes` is the encoded state. Needs a [large stack](on_large_stack).
pub(super) fn hash_fields<T: Serialize + DeserializeOwned>(
    state: &T,
    bytes: Option<&[u8]>,
) -> Option<FieldHashes> {
    let mut hashes = survey::hash_fields(state)?;
    hashes.keep_lists(bytes.map_or_default(<[u8]>::len), || {
        survey::hash_fields(&decode_here::<T>(bytes?).ok()?)
    });
    Some(hashes)
}

/// Returns whether a state has a plain form of at most [`SMALL`] bytes. Needs a [large stack](on_large_stack).
pub(super) fn is_small(state: &impl Serialize) -> bool {
    rmp_serde::encode::write_named(&mut LimitedSink { left: SMALL }, state).is_ok()
}

/// A writer that discards its bytes, and fails once they are too many.
struct LimitedSink {
    left: usize,
}

impl io::Write for LimitedSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.left = self.left.checked_sub(bytes.len()).ok_or(io::ErrorKind::WriteZero)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Encodes a command or a query.
pub(crate) fn encode_request<T: Serialize + DeserializeOwned>(value: &T) -> Result<Vec<u8>, String> {
    let bytes = inspect(value, |value| value.encode())??;
    if is_deeper_than(&bytes, MAX_REQUEST_DEPTH) {
        return Err(format!("it is nested more than {MAX_REQUEST_DEPTH} levels deep"));
    }
    Ok(bytes)
}

/// Returns bytes whose decoding fails with this message.
pub(super) fn failure(message: &str) -> Vec<u8> {
    [&[UNUSED, UNUSED], message.as_bytes()].concat()
}

/// Returns whether these bytes have the extended form.
pub(super) fn is_extended(bytes: &[u8]) -> bool {
    bytes.first() == Some(&UNUSED)
}

/// Decodes a value that a server has encoded or checked. Fields that the type lacks are ignored.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    if bytes.len() >= LONG || is_deeper_than(bytes, SHALLOW) {
        on_large_stack(|| decode_here(bytes))
    } else {
        decode_here(bytes)
    }
}

/// Returns whether a value needs [`on_large_stack`].
pub(super) fn is_deep(value: &impl Serialize) -> bool {
    matches!(Survey::of(value, SHALLOW), Err(Unsurveyed::TooDeep))
}

/// Returns the start of a value as JSON, for a message.
pub(super) fn describe<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> String {
    let json = decode_whole::<T>(bytes).and_then(|value| serde_json::to_string(&value).ok());
    let text = json.unwrap_or_else(|| bytes.escape_ascii().take(SHOWN + 1).map(char::from).collect());
    match text.char_indices().nth(SHOWN) {
        Some((end, _)) => format!("{}…", text.get(..end).unwrap_or_default()),
        None => text,
    }
}

fn plain(value: &impl Serialize) -> Option<Vec<u8>> {
    plain_with_capacity(value, USUAL_LEN)
}

fn plain_with_capacity(value: &impl Serialize, capacity: usize) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(capacity);
    rmp_serde::encode::write_named(&mut bytes, value).ok().map(|()| bytes)
}

/// Decodes a value on the current stack.
fn decode_here<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match numbers::convert(bytes)? {
        // In a map of texts, the same bytes are no number.
        Some(converted) => decode_unchanged(&converted).or_else(|_| decode_unchanged(bytes)),
        None => decode_unchanged(bytes),
    }
}

fn decode_unchanged<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match bytes {
        [UNUSED, UNUSED, message @ ..] => Err(String::from_utf8_lossy(message).into_owned()),
        [UNUSED, extended @ ..] => read::decode(extended),
        plain => rmp_serde::from_slice(plain).map_err(|error| error.to_string()),
    }
}

/// Returns the MessagePack of a plain or extended value.
fn body(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(&[UNUSED]).unwrap_or(bytes)
}

fn is_deeper_than(bytes: &[u8], limit: usize) -> bool {
    // Each level takes at least one byte.
    bytes.len() > limit && tokens::is_deeper_than(body(bytes), limit)
}
