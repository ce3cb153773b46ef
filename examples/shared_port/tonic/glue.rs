//! Carries the quorum's streams in a streaming gRPC call.
use futures::stream::{BoxStream, StreamExt as _, TryStreamExt as _};
use quorate::transport::streams::Streams;
use std::error::Error as _;
use std::io::{Error, ErrorKind};
use std::iter::successors;
use tokio::io::{duplex, join};
use tokio_util::compat::TokioAsyncReadCompatExt as _;
use tokio_util::io::{ReaderStream, StreamReader};
use tonic::{Request, Response, Result, Streaming};

use super::{Chunk, quorum_client::QuorumClient, quorum_server::Quorum};

pub fn streams() -> Streams {
    Streams::new(|address| async move {
        let mut client = QuorumClient::connect(format!("http://{address}")).await.map_err(with_kind)?;
        let (writer, written) = duplex(1 << 16);
        let sent = ReaderStream::new(written).map(|data| Chunk { data: data.unwrap_or_default() });
        let received = client.carry(sent).await.map_err(Error::other)?.into_inner().map_err(Error::other);
        Ok(join(StreamReader::new(received.map_ok(|chunk| chunk.data)), writer).compat())
    })
}

/// Keeps the kind of the error. The servers replace a leader at once if its port refuses connections.
fn with_kind(error: tonic::transport::Error) -> Error {
    let mut causes = successors(error.source(), |cause| (*cause).source());
    let kind = causes.find_map(|cause| cause.downcast_ref::<Error>()).map_or(ErrorKind::Other, Error::kind);
    Error::new(kind, error)
}

#[tonic::async_trait]
impl Quorum for Streams {
    type CarryStream = BoxStream<'static, Result<Chunk>>;
    async fn carry(&self, request: Request<Streaming<Chunk>>) -> Result<Response<Self::CarryStream>> {
        let ((writer, written), received) = (duplex(1 << 16), request.into_inner().map_err(Error::other));
        self.accept(join(StreamReader::new(received.map_ok(|chunk| chunk.data)), writer).compat());
        Ok(Response::new(ReaderStream::new(written).map(|data| Ok(Chunk { data: data? })).boxed()))
    }
}
