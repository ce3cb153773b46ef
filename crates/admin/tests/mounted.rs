//! The service, mounted in a router of axum.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod backups;
mod browsing;
mod work;

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use http::Request;
use quorate::machine::{Context, Machine};
use quorate::storage::MemoryStorage;
use quorate::transport::Hub;
use quorate::{Acl, ClusterId, Server, ServerBuilder, ServerId};
use quorate_admin::AdminService;
use tower_service::Service as _;

async fn ask(admin: &AdminService, method: &str, path: &str) -> (u16, String) {
    let request =
        Request::builder().method(method).uri(format!("/quorate{path}")).body(Body::empty()).unwrap();
    let response = Router::new().nest_service("/quorate/", admin.clone()).call(request).await.unwrap();
    let status = response.status().as_u16();
    (status, String::from_utf8(to_bytes(response.into_body(), usize::MAX).await.unwrap().to_vec()).unwrap())
}

/// Starts server 1 of this many voters.
async fn start(admin: &AdminService, voters: u64) -> Server {
    builder(admin, voters).start().await.unwrap()
}

fn builder(admin: &AdminService, voters: u64) -> ServerBuilder {
    let transport = Arc::new(Hub::new(ClusterId::new(1)).join(ServerId::new(1)));
    let builder = Server::builder("unused").members(1, (1..=voters).map(|id| (id, "")));
    builder.transport(transport).storage(Arc::new(MemoryStorage::new())).monitor(admin.monitor())
}

#[tokio::test]
async fn health_follows_the_life_of_the_server() {
    let admin = AdminService::new();
    let health =
        async || (ask(&admin, "GET", "/health/live").await.0, ask(&admin, "GET", "/health/ready").await.0);
    assert_eq!(health().await, (200, 503), "while the server waits for the others");
    let without_quorum = start(&admin, 3).await;
    assert_eq!(health().await, (200, 503));
    without_quorum.node().until(|status| status.missing.is_some()).await.unwrap();
    assert!(ask(&admin, "GET", "/health/ready").await.1.starts_with("there is no leader"));
    assert!(ask(&admin, "GET", "/metrics").await.1.contains("\nnot_serving{reason=\"no_leader\"} 1\n"));
    without_quorum.stop().await;
    assert_eq!(health().await, (503, 503));
    let server = start(&admin, 1).await;
    server.node().until(|status| status.serving).await.unwrap();
    assert_eq!((health().await, admin.is_ready().await), ((200, 200), true));
}

#[tokio::test]
async fn waiting_replica_is_not_reported_as_stopped() {
    let admin = AdminService::new().showing_nodes();
    let (status, metrics) = ask(&admin, "GET", "/metrics").await;
    assert!(status == 200 && metrics.ends_with("\nserving 0\n"), "{status}: {metrics}");
    for path in ["/api/overview", "/api/facts", "/api/tree"] {
        assert!(ask(&admin, "GET", path).await.1.contains("waits for the other replicas"), "{path}");
    }
    start(&admin, 1).await.stop().await;
    assert!(ask(&admin, "GET", "/metrics").await.1.contains("has stopped"));
}

#[tokio::test]
async fn counters_are_live() {
    let admin = AdminService::new();
    let server = start(&admin, 1).await;
    let client = server.client().unwrap();
    let value = async |name: &str| {
        let (_, text) = ask(&admin, "GET", "/metrics").await;
        text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse::<u64>().ok()).unwrap()
    };
    client.put("/a", "").await.unwrap();
    let before = (value("commit_count").await, value("fsynctime_count").await);
    client.put("/a", "").await.unwrap();
    assert!(value("commit_count").await > before.0 && value("fsynctime_count").await > before.1);
}

#[tokio::test]
async fn page_works_below_a_prefix_and_shows_only_public_nodes() {
    let admin = AdminService::new().showing_nodes();
    let server = start(&admin, 1).await;
    let client = server.client().unwrap();
    client.put("/a b", "public").await.unwrap();
    client.add_auth("digest", "owner:password").await.unwrap();
    client.create("/private", "hidden").acl(Acl::creator_only()).await.unwrap();
    let page = ask(&admin, "GET", "/").await.1;
    let script = ask(&admin, "GET", "/page.js").await.1;
    assert!(page.contains("src=\"page.js\"") && !page.contains("=\"/") && !script.contains("/api/"));
    assert!(ask(&admin, "GET", "/api/tree?path=%2Fa+b").await.1.contains("public"));
    assert_eq!(ask(&admin, "GET", "/api/tree?path=/private").await.0, 403);
    assert!(ask(&admin, "GET", "/api/overview").await.1.contains(r#""mode":"leader""#));
    assert_eq!((ask(&admin, "POST", "/metrics").await.0, ask(&admin, "GET", "/other").await.0), (405, 404));
}

#[test]
fn page_shows_nodes_without_a_runtime_and_opens_no_session() {
    let admin = AdminService::new().showing_nodes();
    futures::executor::block_on(async {
        let server = start(&admin, 1).await;
        let before = server.node().until(|status| status.serving).await.unwrap().sessions;
        assert_eq!(ask(&admin, "GET", "/api/tree?path=/").await.0, 200);
        assert_eq!(server.node().status().await.unwrap().sessions, before);
    });
}

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Idle;

impl Machine for Idle {
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &Context) {}

    fn query(&self, (): ()) {}
}

#[tokio::test]
async fn calls_of_machines_are_counted() {
    let admin = AdminService::new();
    let server = builder(&admin, 1).machine::<Idle>("idle").start().await.unwrap();
    server.client().unwrap().machine::<Idle>("idle").send(()).await.unwrap();
    let (_, metrics) = ask(&admin, "GET", "/metrics").await;
    for line in ["machines_waiting 0", "machine_command_count 1", "machine_query_count 0"] {
        assert!(metrics.lines().any(|shown| shown == line), "{line} is not in {metrics}");
    }
}

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct NextIdle;

impl Machine for NextIdle {
    const VERSION: u16 = 2;
    const OLDEST_VERSION: u16 = 1;
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &Context) {}

    fn query(&self, (): ()) {}
}

#[tokio::test]
async fn each_machine_has_its_version_in_effect_and_that_of_the_build() {
    let admin = AdminService::new();
    let name = r#"say "hi""#;
    let server = builder(&admin, 1).machine::<NextIdle>(name).hold_machine(name).start().await.unwrap();
    let versions = async || {
        let metrics = admin.metrics().await.unwrap();
        ["machine_version", "machine_newest_version"].map(|metric| {
            let series = format!(r#"{metric}{{machine="say \"hi\""}} "#);
            metrics.lines().find_map(|line| line.strip_prefix(&series)?.parse::<u16>().ok())
        })
    };
    let machine = server.client().unwrap().machine::<NextIdle>(name);
    machine.send(()).await.unwrap();
    assert_eq!(versions().await, [Some(1), Some(2)]);
    machine.upgrade().await.unwrap();
    assert_eq!(versions().await, [Some(2), Some(2)]);
}
