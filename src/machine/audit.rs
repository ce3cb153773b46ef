//! Runs a call on copies of the state first, to find out whether every server would get the same result. The simulator turns
//! this on.
//!
//! A clone has everything that the state has, also the order of its hash maps. A copy that was encoded and decoded has only what
//! a snapshot has, and its hash maps get a new order. Which of these copies differ shows the likely cause.

use crate::types::ErrorCode;

use super::Context;
use super::instance::{Call, Failure, Instance};

/// How many bytes of copies are decoded for a call, and how many copies at most. There is at least one.
const DECODED_LEN: usize = 8 << 10;
const MAX_COPIES: usize = 8;

/// How many copies are tried after a difference. Even a map of two entries shows both orders among these.
const DIAGNOSTIC_COPIES: usize = 64;

const OUTSIDE: &str = "it reads a clock, random numbers or a global value, or iterates over a HashMap that the call brings or \
                       creates. Take the time from the `Context`";
const ORDER: &str =
    "it depends on the order of a HashMap or HashSet in its state. Sort first, or use a BTreeMap";
const INCOMPLETE: &str =
    "a field is missing from its snapshot. Check `Serialize`, and look for `#[serde(skip)]`";

/// Returns the likely cause if the call is not deterministic.
///
/// # Errors
///
/// Returns an error if the state cannot be copied, encoded or decoded.
pub(super) fn audit(
    state: &dyn Instance,
    call: Call<'_>,
    at: &Context,
) -> Result<Option<&'static str>, Failure> {
    let snapshot = state.encode()?;
    let cloned = || run(state.copy()?, call, at);
    let restored = |copies| -> Result<Vec<_>, _> {
        (0..copies).map(|_| run(state.decode(&snapshot)?, call, at)).collect()
    };
    let (first, second) = (cloned()?, cloned()?);
    let copies = restored((DECODED_LEN / snapshot.len().max(1)).clamp(1, MAX_COPIES))?;
    if copies.iter().chain([&second]).all(|result| *result == first) {
        return Ok(None);
    }
    let copies = restored(DIAGNOSTIC_COPIES)?;
    let clones = (0..DIAGNOSTIC_COPIES).map(|_| cloned()).collect::<Result<Vec<_>, _>>()?;
    let cause = if clones.iter().chain([&second]).any(|result| *result != first) {
        OUTSIDE
    } else if copies.iter().any(|result| Some(result) != copies.first()) {
        ORDER
    } else {
        INCOMPLETE
    };
    // Only one server answers a query, so the answer may differ from time to time.
    Ok(Some(cause).filter(|cause| *cause == INCOMPLETE || !matches!(call, Call::Query(_))))
}

/// The hash of a reply, and that of the state after it.
type Hashes = (Result<u64, ErrorCode>, u64);

/// Returns `None` if the call panics.
fn run(mut state: Box<dyn Instance>, call: Call<'_>, at: &Context) -> Result<Option<Hashes>, Failure> {
    let Ok(outcome) = state.call(call, None, at) else { return Ok(None) };
    Ok(Some((outcome.map(|reply| reply.hash), state.fingerprint()?)))
}
