//! quorate's own links over QUIC. Replicas with seeds need these in place of a `Transport`, because they have no ids at first.

use std::io;

use futures::{AsyncRead, AsyncWrite};
use quinn::{Endpoint, RecvStream, SendStream};
use quorate::transport::streams::Streams;
use tokio_util::compat::TokioAsyncReadCompatExt as _;
use tokio_util::task::AbortOnDropHandle;

use crate::dial::connect_to_any;
use crate::tls::ANY_SERVER;

/// Returns streams for the builder's `streams`. Each has a connection of its own. Keep the task while the server runs.
pub fn over_quic(endpoint: Endpoint) -> (Streams, AbortOnDropHandle<()>) {
    let open = async |endpoint: Endpoint, address: String| {
        let addresses = tokio::net::lookup_host(address).await?;
        let connection = connect_to_any(&endpoint, addresses, ANY_SERVER).await?;
        Ok(join(connection.open_bi().await?))
    };
    let (listener, streams) =
        (endpoint.clone(), Streams::new(move |address| open(endpoint.clone(), address)));
    let accepting = streams.clone();
    let task = tokio::spawn(async move {
        while let Some(incoming) = listener.accept().await {
            let streams = accepting.clone();
            tokio::spawn(async move {
                streams.accept(join(incoming.await?.accept_bi().await?));
                io::Result::Ok(())
            });
        }
    });
    (streams, AbortOnDropHandle::new(task))
}

fn join((send, receive): (SendStream, RecvStream)) -> impl AsyncRead + AsyncWrite {
    tokio::io::join(receive, send).compat()
}
