//! A machine without its type. Every call of the host's code passes through here, and none lets a panic escape.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::Serialize;

use crate::types::{Encoded, ErrorCode};

use super::fingerprint::fingerprint;
use super::{Context, MAX_REPLY_LEN, Machine, encoding};

/// What a machine is called with.
#[derive(Clone, Copy, Debug)]
pub(super) enum Call<'a> {
    Command(&'a [u8]),
    SessionEnded,
    Query(&'a [u8]),
}

/// The reply or answer of a call, or why there is none.
pub(super) type Outcome = Result<Encoded, ErrorCode>;

/// The message of a panic, or an error of serde.
pub(super) type Failure = String;

/// A command that is decoded already.
pub(crate) struct Decoded(AssertUnwindSafe<Box<dyn Any + Send>>);

pub(super) trait Instance: Any + Send + Sync {
    /// Runs a call. A command is decoded, unless `decoded` has it.
    fn call(&mut self, call: Call<'_>, decoded: Option<Decoded>, at: &Context) -> Result<Outcome, Failure>;

    fn answer(&self, query: &[u8]) -> Result<Outcome, Failure>;

    fn copy(&self) -> Result<Box<dyn Instance>, Failure>;

    fn encode(&self) -> Result<Vec<u8>, Failure>;

    /// Decodes another state of this type.
    fn decode(&self, bytes: &[u8]) -> Result<Box<dyn Instance>, Failure>;

    fn fingerprint(&self) -> Result<u64, Failure>;

    /// Describes a call, for a message.
    fn describe(&self, call: Call<'_>, at: &Context) -> String;
}

/// Runs the host's code, and returns the message if it panics.
pub(super) fn guarded<T>(run: impl FnOnce() -> T) -> Result<T, Failure> {
    catch_unwind(AssertUnwindSafe(run)).map_err(|panic| {
        let message = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref().copied());
        message.unwrap_or("no message").to_owned()
    })
}

pub(super) fn decode_state<M: Machine>(bytes: &[u8]) -> Result<Box<dyn Instance>, Failure> {
    Ok(Box::new(guarded(|| encoding::decode::<M>(bytes))??))
}

/// Decodes a client's command. Returns `None` if it is not one of this machine.
pub(super) fn decode_command<M: Machine>(bytes: &[u8]) -> Option<Decoded> {
    let command = guarded(|| encoding::decode_untrusted::<M::Command>(bytes)).ok()??;
    Some(Decoded(AssertUnwindSafe(Box::new(command))))
}

fn encode_reply(reply: &impl Serialize) -> Outcome {
    let bytes = encoding::encode(reply).ok().filter(|bytes| bytes.len() <= MAX_REPLY_LEN);
    let (bytes, hash) = bytes.zip(fingerprint(reply).ok()).ok_or(ErrorCode::ReplyTooLarge)?;
    Ok(Encoded { bytes: bytes.into(), hash })
}

fn answer(machine: &impl Machine, query: &[u8]) -> Outcome {
    encode_reply(&machine.query(encoding::decode_untrusted(query).ok_or(ErrorCode::OtherTypes)?))
}

impl<M: Machine> Instance for M {
    fn call(&mut self, call: Call<'_>, decoded: Option<Decoded>, at: &Context) -> Result<Outcome, Failure> {
        guarded(|| match call {
            Call::Command(bytes) => {
                let command = match decoded.map(|Decoded(command)| command.0.downcast::<M::Command>()) {
                    Some(Ok(command)) => *command,
                    _ => encoding::decode(bytes).map_err(|_| ErrorCode::OtherTypes)?,
                };
                encode_reply(&self.apply(command, at))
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

    fn encode(&self) -> Result<Vec<u8>, Failure> {
        guarded(|| encoding::encode(self))?
    }

    fn decode(&self, bytes: &[u8]) -> Result<Box<dyn Instance>, Failure> {
        decode_state::<M>(bytes)
    }

    fn fingerprint(&self) -> Result<u64, Failure> {
        guarded(|| fingerprint(self))?.map_err(|error| error.to_string())
    }

    fn describe(&self, call: Call<'_>, at: &Context) -> String {
        let text = guarded(|| match call {
            Call::Command(bytes) => format!("the command {}", encoding::describe::<M::Command>(bytes)),
            Call::SessionEnded => format!("the end of session {}", at.session),
            Call::Query(bytes) => format!("the query {}", encoding::describe::<M::Query>(bytes)),
        });
        text.unwrap_or_else(|_| "an input that cannot be shown".to_owned())
    }
}
