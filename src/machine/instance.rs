//! A machine without its type. Every call of the host's code passes through here, and none lets a panic escape.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::LazyLock;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use sync_wrapper::SyncWrapper;

use crate::types::{Encoded, ErrorCode};

use super::encoding::{self, FieldHashes, Inspected};
use super::fingerprint::fingerprint;
use super::{Context, MAX_REPLY_LEN, Machine};

/// What a machine is called with.
#[derive(Clone, Copy, Debug)]
pub(super) enum Call<'a> {
    Command(&'a [u8], Rules),
    SessionEnded,
    Query(&'a [u8]),
}

/// How a logged command is executed. Its leader decides that, so the command has the same effect in every later release.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Rules {
    /// As in 0.1.2: unknown fields are dropped, and a command that cannot be decoded has no effect.
    Lenient,
    /// A server that cannot decode all of the command stops.
    Whole,
    /// Like `Whole`, and a reply may be one that 0.1.2 refuses, and so leaves out of its digest.
    AnyReply,
}

impl Rules {
    /// Returns the version in the command's transaction. Quorate 0.1.2 has a positive one there, and does not read it.
    pub(crate) const fn to_version(self) -> i32 {
        match self {
            Self::Lenient => 1,
            Self::Whole => -2,
            Self::AnyReply => -3,
        }
    }

    pub(crate) fn from_version(version: i32) -> Self {
        [Self::Whole, Self::AnyReply]
            .into_iter()
            .find(|it| it.to_version() == version)
            .unwrap_or(Self::Lenient)
    }
}

/// The reply or answer of a call, or why there is none.
pub(super) type Outcome = Result<Encoded, ErrorCode>;

/// Returns the hash by which replies are compared.
pub(super) fn hash_of(outcome: &Outcome) -> u64 {
    outcome.as_ref().map_or_else(|code| *code as u64, |reply| reply.hash)
}

/// The message of a panic, or an error of serde.
pub(super) type Failure = String;

/// A command that is decoded already.
pub(crate) struct Decoded(AssertUnwindSafe<SyncWrapper<Box<dyn Any + Send>>>);

/// The hashes of a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Hashes {
    /// Ignores the order of all collections.
    pub(super) content: u64,
    /// Ignores only the order of maps and of std's sets. Nested options have none.
    pub(super) fingerprint: Option<u64>,
}

/// The hashes of a state, and bytes from which it comes back.
pub(super) type EncodedState = (Hashes, Result<Vec<u8>, Failure>);

pub(super) trait Instance: Any + Send + Sync {
    /// Runs a call. A command is decoded, unless `decoded` has it.
    fn call(&mut self, call: Call<'_>, decoded: Option<Decoded>, at: &Context) -> Result<Outcome, Failure>;

    fn answer(&self, query: &[u8]) -> Result<Outcome, Failure>;

    fn copy(&self) -> Result<Box<dyn Instance>, Failure>;

    fn encode(&self) -> Result<EncodedState, Failure>;

    /// Decodes another state of this type.
    fn decode(&self, bytes: &[u8]) -> Result<Box<dyn Instance>, Failure>;

    fn hashes(&self) -> Result<Hashes, Failure>;

    /// Returns the hashes of the fields. `bytes` is the encoded state, if it has that form.
    fn hash_fields(&self, bytes: Option<&[u8]>) -> Option<FieldHashes>;

    /// Returns whether the state is cheap to encode. Needs a large stack.
    fn is_small(&self) -> bool;

    /// Decodes a reply, and returns its hashes.
    fn hashes_of_reply(&self, bytes: &[u8]) -> Option<Hashes>;

    /// Returns whether recursion over the state needs a large stack.
    fn is_deep(&self) -> bool;

    /// Describes a call, for a message.
    fn describe(&self, call: Call<'_>, at: &Context) -> String;
}

/// Runs the host's code, and returns the message if it panics.
pub(super) fn guarded<T>(run: impl FnOnce() -> T) -> Result<T, Failure> {
    catch_unwind(AssertUnwindSafe(run)).map_err(|panic| panic_message(&*panic).to_owned())
}

/// Returns the message in the payload of a panic.
pub(crate) fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let message = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref().copied());
    message.unwrap_or("no message")
}

/// Decodes the state in a snapshot, which another build may have saved. Fails if that would drop any data. `content` is the hash of the
/// saved state, if the snapshot has it.
pub(super) fn decode_snapshot<M: Machine>(
    bytes: &[u8],
    content: Option<u64>,
) -> Result<Box<dyn Instance>, Failure> {
    let state = guarded(|| encoding::decode::<M>(bytes))??;
    // A `Serialize` that panics is reported at the next snapshot.
    match guarded(|| encoding::lost_name(&state, bytes, content)) {
        Ok(Some(name)) => Err(format!(
            "the snapshot has data in `{name}`, which this build would drop. Keep that field in the type"
        )),
        _ => Ok(Box::new(state)),
    }
}

/// Decodes a client's command. Returns `None` if it is not wholly one of this machine.
pub(super) fn decode_command<M: Machine>(bytes: &[u8]) -> Option<Decoded> {
    let command = guarded(|| encoding::decode_whole::<M::Command>(bytes)).ok()??;
    Some(Decoded(AssertUnwindSafe(SyncWrapper::new(Box::new(command)))))
}

fn hashes<T: Serialize + DeserializeOwned>(value: &T, inspected: &Inspected<'_, T>) -> Hashes {
    Hashes { content: inspected.content(), fingerprint: fingerprint(value).ok() }
}

/// Encodes the result of a call. If it would not come back, the caller gets the reason. `hash` returns its hash from that of its
/// content, or `None` if it is refused.
fn encode_result<T>(result: &T, hash: impl Fn(u64) -> Option<u64>) -> Outcome
where
    T: Serialize + DeserializeOwned,
{
    // The command was executed, so a panic of serde is only the caller's concern.
    let encode = |result: Inspected<'_, T>| (hash(result.content()), guarded(|| result.encode()).flatten());
    let inspected = guarded(|| encoding::inspect(result, encode)).flatten();
    let (hash, bytes) = inspected.unwrap_or_else(|error| (hash(0), Err(error)));
    let bytes =
        bytes.unwrap_or_else(|error| encoding::failure(&format!("the server cannot encode it: {error}")));
    if bytes.len() > MAX_REPLY_LEN {
        return Err(ErrorCode::ReplyTooLarge);
    }
    let hash = hash.ok_or(ErrorCode::ReplyTooLarge)?;
    Ok(Encoded { bytes: share(bytes), hash })
}

/// Returns a reply in the form in which sessions keep it: without spare capacity. `()`, `bool` and small numbers need no memory.
fn share(reply: Vec<u8>) -> Bytes {
    static SINGLE: LazyLock<[u8; 256]> = LazyLock::new(|| std::array::from_fn(|byte| byte as u8));
    match reply[..] {
        [byte] => Bytes::from_static(SINGLE.get(byte.into()..=byte.into()).unwrap_or_default()),
        _ => reply.into_boxed_slice().into(),
    }
}

fn execute<M: Machine>(machine: &mut M, command: M::Command, rules: Rules, at: &Context) -> Outcome {
    let reply = machine.apply(command, at);
    encode_result(&reply, |content| {
        guarded(|| fingerprint(&reply).ok()).ok().flatten().or((rules == Rules::AnyReply).then_some(content))
    })
}

fn answer(machine: &impl Machine, query: &[u8]) -> Outcome {
    encode_result(&machine.query(encoding::decode_whole(query).ok_or(ErrorCode::OtherTypes)?), Some)
}

impl<M: Machine> Instance for M {
    fn call(&mut self, call: Call<'_>, decoded: Option<Decoded>, at: &Context) -> Result<Outcome, Failure> {
        guarded(|| match call {
            Call::Command(bytes, rules) => {
                let command =
                    match decoded.map(|Decoded(command)| command.0.into_inner().downcast::<M::Command>()) {
                        Some(Ok(command)) => Some(*command),
                        _ if rules == Rules::Lenient => encoding::decode(bytes).ok(),
                        _ => encoding::decode_whole(bytes),
                    };
                execute(self, command.ok_or(ErrorCode::OtherTypes)?, rules, at)
            }
            Call::SessionEnded => {
                self.session_ended(at);
                Ok(Encoded::default())
            }
            Call::Query(bytes) => answer(self, bytes),
        })
    }

    fn answer(&self, query: &[u8]) -> Result<Outcome, Failure> {
        guarded(|| answer(self, query))
    }

    fn copy(&self) -> Result<Box<dyn Instance>, Failure> {
        Ok(Box::new(guarded(|| self.clone())?))
    }

    fn encode(&self) -> Result<EncodedState, Failure> {
        guarded(|| {
            encoding::inspect(self, |state| (hashes(self, &state), guarded(|| state.encode()).flatten()))
        })?
    }

    fn decode(&self, bytes: &[u8]) -> Result<Box<dyn Instance>, Failure> {
        Ok(Box::new(guarded(|| encoding::decode::<M>(bytes))??))
    }

    fn hashes(&self) -> Result<Hashes, Failure> {
        guarded(|| encoding::inspect(self, |state| hashes(self, &state)))?
    }

    fn hash_fields(&self, bytes: Option<&[u8]>) -> Option<FieldHashes> {
        guarded(|| encoding::hash_fields(self, bytes)).ok()?
    }

    fn is_small(&self) -> bool {
        guarded(|| encoding::is_small(self)).unwrap_or_default()
    }

    fn hashes_of_reply(&self, bytes: &[u8]) -> Option<Hashes> {
        let hashes = |reply: M::Reply| encoding::inspect(&reply, |inspected| hashes(&reply, &inspected));
        guarded(|| encoding::decode(bytes).and_then(hashes)).flatten().ok()
    }

    fn is_deep(&self) -> bool {
        guarded(|| encoding::is_deep(self)).unwrap_or_default()
    }

    fn describe(&self, call: Call<'_>, at: &Context) -> String {
        let text = guarded(|| match call {
            Call::Command(bytes, _) => format!("the command {}", encoding::describe::<M::Command>(bytes)),
            Call::SessionEnded => format!("the end of session {}", at.session),
            Call::Query(bytes) => format!("the query {}", encoding::describe::<M::Query>(bytes)),
        });
        text.unwrap_or_else(|_| "an input that cannot be shown".to_owned())
    }
}
