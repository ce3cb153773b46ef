//! The drain of a service whose HTTP routes have its layer.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, put};
use parking_lot::Mutex;
use quorate::Server;
use quorate::service::{BoxError, ServiceHandle};
use quorate::transport::streams::Streams;
use quorate_sim::{Host, World, net};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::sleep;

use super::support::{check, seconds};

/// The second in which the first replica gets its signal. It looks for open requests a second later, and waits up to eight.
const SIGNAL: u64 = 6;

async fn store(State(service): State<ServiceHandle<()>>, text: String) -> Result<&'static str, StatusCode> {
    service.client()?.put("/note", text).await.map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
    Ok("stored")
}

async fn download() -> Body {
    Body::from_stream(futures::stream::once(async {
        sleep(seconds(7)).await;
        Ok::<_, BoxError>("downloaded")
    }))
}

/// Starts three replicas, and returns the one that will stop. The layer wraps the route of the quorum too.
fn start(world: &World) -> Host {
    let [first, ..] = [0, 1, 2].map(|number| {
        world.host(&format!("app-{number}.app"), move |ip| async move {
            let service = ServiceHandle::new().with_drain(seconds(1), seconds(8));
            let streams = Streams::over_http("/quorum");
            let routes = axum::Router::new()
                .route("/note", put(store).with_state(service.clone()))
                .route("/download", get(download))
                .route_service("/quorum", streams.clone())
                .layer(service.drain_layer());
            tokio::spawn(axum::serve(net::listen(80)?, routes).into_future());
            let builder = Server::builder("data").address(format!("{ip}:80")).seeds(["app:80"]);
            let signal = sleep(seconds(if number == 0 { SIGNAL } else { 1_000 }));
            service.run(builder.secret([7; 32]).streams(streams), signal, async |_| Ok(())).await?;
            Ok::<_, BoxError>(())
        })
    });
    first
}

/// Sends each text after its pause, on one connection. Returns all that arrives until the replica closes it.
async fn talk(world: &World, texts: Vec<(Duration, &'static str)>) -> String {
    let received = Arc::<Mutex<String>>::default();
    let shared = Arc::clone(&received);
    let caller = world.host("caller", move |_| {
        let (texts, received) = (texts.clone(), Arc::clone(&shared));
        async move {
            sleep(seconds(SIGNAL - 1)).await;
            let (mut stream, mut all) = (net::connect("app-0.app:80").await?, String::new());
            for (pause, text) in texts {
                sleep(pause).await;
                stream.write_all(text.as_bytes()).await?;
            }
            stream.read_to_string(&mut all).await?;
            *received.lock() = all;
            Ok::<_, BoxError>(())
        }
    });
    caller.exited().await;
    received.lock().clone()
}

const HEAD: &str = "PUT /note HTTP/1.1\r\ncontent-length: 1\r\n\r\n";

#[test]
fn kept_connection_is_closed_by_the_first_response_after_the_signal() {
    check(0..1, async |world: World| {
        let replica = start(&world);
        let texts = vec![(seconds(0), HEAD), (seconds(0), "a"), (seconds(0), HEAD), (seconds(2), "b")];
        let received = talk(&world, texts).await;
        let closes = received.split_terminator("stored").map(|head| head.contains("connection: close"));
        assert_eq!(Vec::from_iter(closes), [false, true], "{received}");
        world.timeout(seconds(3), replica.exited()).await.expect("the drain waits for the quorum's links");
    });
}

#[test]
fn upload_that_ends_in_the_second_half_of_the_limit_still_gets_the_session() {
    check(0..1, async |world: World| {
        start(&world);
        let received = talk(&world, vec![(seconds(2), HEAD), (seconds(7), "a")]).await;
        assert!(received.ends_with("stored"), "{received}");
    });
}

#[test]
fn drain_waits_for_the_body_of_a_response() {
    check(0..1, async |world: World| {
        start(&world);
        let received = talk(&world, vec![(seconds(2), "GET /download HTTP/1.1\r\n\r\n")]).await;
        assert!(received.contains("downloaded"), "{received}");
    });
}

#[test]
fn upload_that_never_ends_delays_the_shutdown_only_until_the_limit() {
    check(0..1, async |world: World| {
        start(&world);
        let began = world.now();
        assert_eq!(talk(&world, vec![(seconds(0), HEAD)]).await, "");
        assert!((seconds(SIGNAL + 9)..seconds(SIGNAL + 11)).contains(&world.now().since(began)));
    });
}
