//! Calls: one question and one answer on a stream of their own. Replicas use them to find each other before they have ids.
//!
//! The caller sends a [`Greeting`] and one frame. The other side sends the answer to the greeting, and one frame.

use std::io::ErrorKind;

use bytes::Bytes;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::frames::{FrameReader, Stream};
use super::greeting::{ANSWER_LEN, Greeting};
use super::{CallError, Callee, ConnectionRefusal, Endpoint, LinkError, Tls, describe, hello};
use crate::types::{ServerId, VersionRange};

pub(super) const PROTOCOL: Greeting = Greeting { magic: *b"QRT-call", versions: VersionRange::new(1, 1) };

/// The longest question or answer, in bytes.
const MAX_LEN: usize = 1 << 20;

/// The first byte of a record with which TLS refuses a connection.
const TLS_ALERT: u8 = 21;

/// Answers a [call](Endpoint::call).
pub(super) type Answerer = Box<dyn Fn(Bytes) -> Option<Bytes> + Send + Sync>;

impl Endpoint {
    /// Sends the frame `question` to a resolved address, and returns the answer.
    pub(crate) async fn call(&self, resolved: &str, question: &[u8]) -> Result<Bytes, CallError> {
        let answer = self.ask(resolved, question).await;
        let tls = match &answer {
            Err(CallError { callee: Callee::Unknown, error: LinkError::Handshake(_) }) => self.tls.as_ref(),
            // A server without TLS closes the stream during that handshake.
            Err(CallError { callee: Callee::Unknown, error: LinkError::Tls(_) }) => None,
            _ => return answer,
        };
        let limit = self.limits.connect + self.limits.handshake;
        if !matches!(timeout(limit, self.greet_as_link(resolved, tls)).await, Ok(Ok(true))) {
            return answer;
        }
        // A replica has links too, and may have lost only one call.
        let has_list = LinkError::Closed("it is a server with static membership".to_owned());
        self.ask(resolved, question).await.map_err(|_| CallError::stranger(has_list))
    }

    /// Returns whether the process at an address answers the greeting of a link.
    ///
    /// A server with a fixed list closes a call without an answer, and so does a proxy without a backend. But only the server
    /// refuses a greeting whose version it does not support.
    async fn greet_as_link(&self, resolved: &str, tls: Option<&Tls>) -> Result<bool, CallError> {
        let mut stream = secure(tls, self.connect(resolved).await?).await?;
        let greeting = Greeting { versions: VersionRange::new(u16::MAX, u16::MAX), ..hello::PROTOCOL };
        send(&mut stream, &greeting.encode(), &[]).await?;
        let mut answer = [0; ANSWER_LEN];
        stream.read_exact(&mut answer).await.map_err(LinkError::in_handshake)?;
        Ok(hello::decode_answer(&answer).is_some())
    }

    async fn connect(&self, resolved: &str) -> Result<Box<dyn Stream>, CallError> {
        self.check_address(resolved)?;
        let connected = timeout(self.limits.connect, self.network.connect(resolved)).await;
        connected.map_err(|_| LinkError::Timeout("connecting"))?.map_err(|error| CallError {
            callee: if error.kind() == ErrorKind::ConnectionRefused {
                Callee::Absent
            } else {
                Callee::Unknown
            },
            error: LinkError::Connect(format!("{resolved}: {error}")),
        })
    }

    async fn ask(&self, resolved: &str, question: &[u8]) -> Result<Bytes, CallError> {
        let stream = self.connect(resolved).await?;
        let exchange = async {
            let mut stream = secure(self.tls.as_ref(), stream).await?;
            send(&mut stream, &PROTOCOL.encode(), question).await?;
            let mut answer = [0; ANSWER_LEN];
            // In TLS 1.3, the caller learns only here that its certificate was refused.
            let broken = |error| CallError::of(&error, LinkError::Handshake(describe(&error)));
            let (first, rest) = answer.split_at_mut(1);
            stream.read_exact(first).await.map_err(broken)?;
            if *first == [TLS_ALERT] {
                return Err(CallError::stranger(LinkError::Handshake("it requires TLS".to_owned())));
            }
            stream.read_exact(rest).await.map_err(broken)?;
            match PROTOCOL.decode_answer(&answer) {
                Some((_, 0)) => Ok(self.receive(&mut stream).await?),
                Some(_) => Err(CallError::stranger(LinkError::Refused(ConnectionRefusal::Version))),
                None => {
                    Err(CallError::stranger(LinkError::Handshake("it uses a different protocol".to_owned())))
                }
            }
        };
        timeout(self.limits.handshake, exchange)
            .await
            .unwrap_or(Err(LinkError::Timeout("the handshake").into()))
    }

    /// Answers a caller that has sent its greeting with these `versions`.
    pub(super) async fn answer(
        &self,
        mut stream: Box<dyn Stream>,
        versions: VersionRange,
        answerer: &Answerer,
    ) -> Result<(), LinkError> {
        let question = self.receive(&mut stream).await?;
        let answer = PROTOCOL.versions.common_with(versions).and_then(|_| answerer(question));
        let greeting = PROTOCOL.encode_answer(versions, u8::from(answer.is_none()));
        // The caller may have closed the stream already.
        drop(send(&mut stream, &greeting, &answer.unwrap_or_default()).await);
        drop(stream.shutdown().await);
        Ok(())
    }

    async fn receive(&self, stream: &mut Box<dyn Stream>) -> Result<Bytes, LinkError> {
        FrameReader::new(stream, self.limits.handshake).with_max_len(MAX_LEN).next().await
    }
}

async fn secure(tls: Option<&Tls>, stream: Box<dyn Stream>) -> Result<Box<dyn Stream>, CallError> {
    match tls {
        // The names of replicas do not depend on the id.
        Some(tls) => tls.try_connect(stream, ServerId::new(0)).await,
        None => Ok(stream),
    }
}

async fn send(stream: &mut Box<dyn Stream>, greeting: &[u8], frame: &[u8]) -> Result<(), LinkError> {
    stream.write_all(&[greeting, frame].concat()).await.map_err(LinkError::in_handshake)?;
    stream.flush().await.map_err(LinkError::in_handshake)
}
