//! Carries the quorum's streams over HTTP/1.1 upgrades.
use std::io;

use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use hyper_util::rt::TokioIo;
use quorate::transport::streams::Streams;
use tokio_util::compat::TokioAsyncReadCompatExt as _;

pub fn streams() -> Streams {
    Streams::new(|address| async move {
        let tcp = tokio::net::TcpStream::connect(&address).await?;
        tcp.set_nodelay(true)?;
        let upgrade = async {
            let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(tcp)).await?;
            tokio::spawn(connection.with_upgrades());
            let request = Request::get("/quorum").header("host", address).header("upgrade", "quorate");
            let response = sender.send_request(request.body(String::new())?).await?;
            Ok::<_, axum::BoxError>(TokioIo::new(hyper::upgrade::on(response).await?).compat())
        };
        upgrade.await.map_err(io::Error::other)
    })
}

pub async fn accept(State(streams): State<Streams>, request: Request) -> impl IntoResponse {
    let upgrade = hyper::upgrade::on(request);
    tokio::spawn(async move { upgrade.await.map(|stream| streams.accept(TokioIo::new(stream).compat())) });
    (StatusCode::SWITCHING_PROTOCOLS, [(header::CONNECTION, "upgrade"), (header::UPGRADE, "quorate")])
}
