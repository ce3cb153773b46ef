//! Slow HTTP requests to a whole service. A drain must cut none that the service has admitted.
//!
//! While a request waits, its handler has nothing of the `ServiceHandle`. So only `drain_layer` keeps the service available.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::routing::put;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use quorate::recipes::Router;
use quorate::service::{BoxError, ServiceHandle};

use super::draws::{millis, seconds};
use super::requests::Open;
use super::service::Service;
use crate::{CoveragePoint, net};

const PORT: u16 = 80;

/// The HTTP server of one process, and its caller.
#[derive(Clone)]
struct Uploads {
    service: Service,
    index: usize,
    handle: ServiceHandle<Router>,
}

/// Starts the HTTP server and its caller on the current host.
pub(super) fn start(
    service: &Service,
    index: usize,
    handle: &ServiceHandle<Router>,
    ip: IpAddr,
) -> io::Result<()> {
    let uploads = Uploads { service: service.clone(), index, handle: handle.clone() };
    tokio::spawn(uploads.clone().send(ip));
    let routes = axum::Router::new().route("/", put(move |body: Body| uploads.answer(body)));
    tokio::spawn(axum::serve(net::listen(PORT)?, routes.layer(handle.drain_layer())).into_future());
    Ok(())
}

impl Uploads {
    /// Sends one request after the other during each planned change.
    async fn send(self, ip: IpAddr) {
        let world = &self.service.world;
        let mut rng = self.service.world.fork_rng();
        while !self.is_past_pause() {
            let is_planned = self.service.lock().requests_must_succeed;
            if is_planned {
                // The handler judges the request, because this caller ends with the process.
                let _cut = self.upload(ip, millis(rng.below(700))).await;
            }
            world.sleep(millis(1 + rng.below(500))).await;
        }
    }

    async fn upload(&self, ip: IpAddr, duration: Duration) -> io::Result<()> {
        let mut stream = net::connect(format!("{ip}:{PORT}")).await?;
        stream.write_all(b"PUT / HTTP/1.1\r\nconnection: close\r\ncontent-length: 1\r\n\r\n").await?;
        self.service.world.sleep(duration).await;
        stream.write_all(b"x").await?;
        stream.read_to_end(&mut Vec::new()).await.map(drop)
    }

    /// Receives the upload, and returns a slow response that stores it at its end.
    async fn answer(self, body: Body) -> Body {
        if self.handle.current().is_err() {
            return Body::empty();
        }
        let open = Open::new(&self.service, self.index);
        let upload = to_bytes(body, 1).await;
        Body::from_stream(futures::stream::once(async move {
            self.service.world.sleep(millis(400)).await;
            open.end(match upload {
                Ok(data) => self.store(&data).await,
                Err(error) => Err(error.into()),
            });
            Ok::<_, !>("stored")
        }))
    }

    async fn store(&self, data: &[u8]) -> Result<(), BoxError> {
        let is_late = self.is_past_pause();
        let client = self.handle.client()?;
        client.put("/upload", data).await?;
        if is_late {
            self.service.world.inner().coverage.sometimes(CoveragePoint::UploadDrained);
        }
        Ok(())
    }

    /// Returns whether the drain's pause is over, and also the second that it may add for the routers of other replicas.
    fn is_past_pause(&self) -> bool {
        let signalled_at = self.service.with(self.index, |replica| replica.process.signalled_at);
        signalled_at.is_some_and(|at| {
            self.service.world.now().since(at) > self.service.setup.drain_pause + seconds(1)
        })
    }
}
