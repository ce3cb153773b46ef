//! A state that fails or panics while it loads. These tests use a real server, because any panic fails a simulated world.

use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, fs, process};

use quorate::recipes::{Route, Router, Shard, Shards};
use quorate::service::{BoxError, ServiceHandle, SessionScope};
use quorate::{Client, Server};
use tokio::time::sleep;

use crate::counter::{Count, increment};

/// Runs `test` as the shutdown future of a service with one shard, which must still be serving afterwards.
async fn with_shard(name: &str, test: impl AsyncFnOnce(Client, Shard)) {
    let dir = env::temp_dir().join(format!("quorate-tickets-{name}-{}", process::id()));
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let builder = Server::builder(&dir).address(&address).seeds([&address]).voters(1);
    let service = ServiceHandle::<Router>::new();
    let set_up = |session: SessionScope| async move {
        let shards = Shards::new(session.client(), "/shards", 1)?;
        Ok::<_, BoxError>(session.serve_shards(shards, "here", |_| async { Ok(()) }).await?)
    };
    let mut has_finished = false;
    let requests = async {
        let shard = loop {
            if let Ok(Route::Mine(shard)) = service.current().map(|router| router.route("")) {
                break shard;
            }
            sleep(Duration::from_millis(10)).await;
        };
        test(service.client().unwrap(), shard).await;
        has_finished = true;
    };
    service.run(builder, requests, set_up).await.unwrap();
    assert!(has_finished);
    fs::remove_dir_all(dir).unwrap();
}

#[tokio::test]
async fn next_request_loads_a_count_that_was_unreadable() {
    with_shard("unreadable", async |client, shard| {
        for bad in [&b"many"[..], b"\xff", u64::MAX.to_string().as_bytes()] {
            client.put("/count-0", bad).await.unwrap();
            assert!(increment(&client, &shard).await.is_err());
        }
        client.put("/count-0", "41").await.unwrap();
        assert_eq!(increment(&client, &shard).await.unwrap(), 42);
    })
    .await;
}

#[tokio::test]
async fn next_request_loads_the_count_after_a_cancelled_write() {
    with_shard("cancelled", async |client, shard| {
        assert_eq!(increment(&client, &shard).await.unwrap(), 1);
        let mut cancelled = Box::pin(increment(&client, &shard));
        assert!(futures::poll!(&mut cancelled).is_pending());
        while client.get("/count-0").await.unwrap().text() != Ok("2") {
            sleep(Duration::from_millis(10)).await;
        }
        drop(cancelled);
        assert_eq!(increment(&client, &shard).await.unwrap(), 3);
    })
    .await;
}

#[tokio::test]
async fn next_request_loads_the_count_after_a_panic() {
    with_shard("panic", async |client, shard| {
        client.put("/count-0", "41").await.unwrap();
        let state = shard.state::<Count>();
        let request = tokio::spawn(async move {
            let _stored = state.0.lock().await;
            panic!("the load has a bug");
        });
        assert!(request.await.unwrap_err().is_panic());
        assert_eq!(increment(&client, &shard).await.unwrap(), 42);
    })
    .await;
}

#[tokio::test]
async fn next_request_creates_a_state_whose_default_panicked() {
    struct Fragile;

    impl Default for Fragile {
        fn default() -> Self {
            static HAS_PANICKED: AtomicBool = AtomicBool::new(false);
            assert!(HAS_PANICKED.swap(true, Ordering::Relaxed), "the first call has a bug");
            Self
        }
    }

    with_shard("default", async |client, shard| {
        let request = |shard: Shard| tokio::spawn(async move { drop(shard.state::<Fragile>()) });
        assert!(request(shard.clone()).await.unwrap_err().is_panic());
        request(shard.clone()).await.unwrap();
        assert_eq!(increment(&client, &shard).await.unwrap(), 1);
    })
    .await;
}
