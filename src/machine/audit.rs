//! Runs a call on copies of the state first, to find out whether every server would get the same result. The simulator turns
//! this on.
//!
//! A clone has everything that the state has, also the order of its hash maps. A copy that was encoded and decoded has only what
//! a snapshot has, and its hash maps get a new order. Which of these copies differ shows the likely cause.

use crate::types::{Encoded, ErrorCode};

use super::Context;
use super::encoding::on_large_stack;
use super::instance::{Call, Failure, Hashes, Instance};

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
    let audit = || find_cause(state, call, at);
    if state.is_deep() { on_large_stack(audit) } else { audit() }
}

fn find_cause(state: &dyn Instance, call: Call<'_>, at: &Context) -> Result<Option<&'static str>, Failure> {
    let snapshot = state.encode()?.1?;
    let cloned =
        |copies| (0..copies).map(|_| run(&mut *state.copy()?, call, at)).collect::<Result<Vec<_>, _>>();
    let restored = |copies| {
        (0..copies).map(|_| run(&mut *state.decode(&snapshot)?, call, at)).collect::<Result<Vec<_>, _>>()
    };
    let mut clones = cloned(2)?;
    let mut copies = restored((DECODED_LEN / snapshot.len().max(1)).clamp(1, MAX_COPIES))?;
    if clones.iter().chain(&copies).all(|effect| Some(effect) == clones.first()) {
        return Ok(None);
    }
    let reordered = Reordered::find(state, call, at)?;
    let differ = |effects: &[&[Option<Effect>]]| {
        let mut effects =
            effects.iter().copied().flatten().map(|effect| effect.map(|it| reordered.without_order(it)));
        effects.next().is_some_and(|first| effects.any(|effect| effect != first))
    };
    if !differ(&[&clones, &copies]) {
        return Ok(None);
    }
    clones.extend(cloned(DIAGNOSTIC_COPIES)?);
    copies.extend(restored(DIAGNOSTIC_COPIES)?);
    let cause = match (differ(&[&clones]), differ(&[&copies])) {
        (true, _) => OUTSIDE,
        (_, true) => ORDER,
        _ => INCOMPLETE,
    };
    // Only one server answers a query, so the answer may differ from time to time.
    Ok(Some(cause).filter(|cause| *cause == INCOMPLETE || !matches!(call, Call::Query(_))))
}

/// The hashes of a reply, and those of the state after it.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Effect {
    reply: Result<Hashes, ErrorCode>,
    state: Hashes,
}

/// Returns `None` if the call panics.
fn run(state: &mut dyn Instance, call: Call<'_>, at: &Context) -> Result<Option<Effect>, Failure> {
    let Ok(outcome) = state.call(call, None, at) else { return Ok(None) };
    let reply = outcome.map(|Encoded { bytes, hash }| {
        let decoded = match state.hashes_of_reply(&bytes) {
            Some(hashes) if matches!(call, Call::Command(..)) => Some(hashes),
            _ => None,
        };
        Hashes { content: decoded.map_or(hash, |decoded| decoded.content), fingerprint: Some(hash) }
    });
    Ok(Some(Effect { reply, state: state.hashes()? }))
}

/// Whether encoding and decoding alone change the order in a call's reply, and in the state after it. The sets of `imbl` do that.
struct Reordered {
    reply: bool,
    state: bool,
}

impl Reordered {
    fn find(state: &dyn Instance, call: Call<'_>, at: &Context) -> Result<Self, Failure> {
        let mut after = state.copy()?;
        let reply = after.call(call, None, at).ok().and_then(Result::ok).unwrap_or_default();
        let (hashes, bytes) = after.encode()?;
        let bytes = bytes?;
        let tries = || 0..DIAGNOSTIC_COPIES;
        let replies = tries().map_while(|_| after.hashes_of_reply(&reply.bytes)?.fingerprint);
        let states = tries().map_while(|_| after.decode(&bytes).and_then(|copy| copy.hashes()).ok());
        Ok(Self {
            reply: matches!(call, Call::Command(..)) && { replies }.any(|hash| hash != reply.hash),
            state: { states }.any(|copy| copy != hashes),
        })
    }

    fn without_order(&self, Effect { reply, state }: Effect) -> Effect {
        let mask = |hashes: Hashes, is_reordered: bool| Hashes {
            fingerprint: if is_reordered { None } else { hashes.fingerprint },
            ..hashes
        };
        Effect { reply: reply.map(|reply| mask(reply, self.reply)), state: mask(state, self.state) }
    }
}
