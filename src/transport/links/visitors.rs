//! Visitors: workers and tools that connect to the port of the servers, and have proved a secret.

use std::io::Cursor;

use tokio::io::{AsyncReadExt as _, join, split};

use super::frames::Stream;
use super::greeting::GREETING_LEN;

/// The start of a client's greeting, and of a tool's.
pub(crate) const CLIENT_MAGIC: [u8; 8] = *b"QRT-user";
pub(crate) const TOOL_MAGIC: [u8; 8] = *b"QRT-tool";

/// Which secret a visitor has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Rank {
    Worker,
    /// It has the replicas' own secret.
    Operator,
}

/// What a visitor comes for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Visit {
    /// A session.
    Worker,
    /// A session to which no ACL applies.
    Superuser,
    /// A question of an operator's tool.
    Tool,
}

/// Takes the stream of a visitor, and the address that it comes from.
pub(super) type Reception = Box<dyn Fn(Visit, Box<dyn Stream>, String) + Send + Sync>;

impl Visit {
    /// Returns the visit that this greeting asks for, if the rank allows it.
    pub(super) fn of(rank: Rank, greeting: &[u8]) -> Option<Self> {
        match (rank, *greeting.first_chunk()?) {
            (Rank::Worker, CLIENT_MAGIC) => Some(Self::Worker),
            (Rank::Operator, CLIENT_MAGIC) => Some(Self::Superuser),
            (Rank::Operator, TOOL_MAGIC) => Some(Self::Tool),
            _ => None,
        }
    }
}

/// Returns the stream as it was before its greeting was read.
pub(super) fn unread(greeting: [u8; GREETING_LEN], stream: Box<dyn Stream>) -> Box<dyn Stream> {
    let (read, write) = split(stream);
    Box::new(join(Cursor::new(greeting).chain(read), write))
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::super::secret::{CallerSide, worker_secret};
    use super::super::{Endpoint, Port, StreamNetwork as _, TcpLimits, TcpNetwork, Tls, incoming, listen};
    use super::*;

    #[tokio::test]
    async fn worker_is_heard_only_as_a_client() {
        let listener = listen(([127, 0, 0, 1], 0).into()).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let tls = Tls::with_secret(&[7; 32], None).ok();
        let network = std::sync::Arc::new(TcpNetwork);
        let endpoint = Endpoint { network, tls, is_loopback_only: true, limits: TcpLimits::default() };
        let port = Port::open(endpoint, incoming(listener));
        let (sender, visits) = std::sync::mpsc::channel();
        port.answer_calls(Some);
        port.receive_visitors(move |visit, _, _| sender.send(visit).unwrap());
        let worker = CallerSide::new(worker_secret([7; 32]).unwrap().as_bytes()).unwrap();
        for magic in [*b"QRT-call", TOOL_MAGIC, *b"anything", CLIENT_MAGIC] {
            let mut stream = worker.connect(TcpNetwork.connect(&address).await.unwrap()).await.unwrap();
            let question = crate::codec::encode_frame(&"who are the members?").unwrap();
            stream.write_all(&[&magic[..], &[0, 1, 0, 1], &question].concat()).await.unwrap();
            assert!(stream.read_u8().await.is_err());
        }
        assert_eq!((Vec::from_iter(visits.try_iter()), port.refused()), (vec![Visit::Worker], 3));
    }
}
