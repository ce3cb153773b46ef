//! The data for the page's tree, lists and ensemble. `tests/deployments/test_admin_page.py` has the page itself.

use std::time::Duration;

use futures::future::try_join_all;
use quorate::Client;
use quorate::recipes::Semaphore;
use serde_json::{Value, json};

use super::*;

async fn get(admin: &AdminService, route: &str) -> Value {
    let (status, text) = ask(admin, "GET", route).await;
    assert_eq!(status, 200, "{text}");
    serde_json::from_str(&text).unwrap()
}

async fn until(admin: &AdminService, route: &str, condition: impl Fn(&Value) -> bool) -> Value {
    for _ in 0..3_000 {
        let answer = get(admin, route).await;
        if condition(&answer) {
            return answer;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    unreachable!("{route} still answers {}", get(admin, route).await)
}

async fn alone() -> (AdminService, Server, Client) {
    let admin = AdminService::new().showing_nodes();
    let server = start(&admin, 1).await;
    let client = server.client().unwrap();
    (admin, server, client)
}

#[tokio::test]
async fn filter_and_pages_cover_all_children_and_ephemeral_nodes() {
    let (admin, _server, client) = alone().await;
    client.put("/wide", "").await.unwrap();
    let create = |number| client.create(format!("/wide/child-{number:04}"), "").ephemeral().into_future();
    try_join_all((0..4_100).rev().map(create)).await.unwrap();

    let oldest = get(&admin, "/api/tree?path=/wide&children.offset=4000").await;
    assert_eq!(
        (&oldest["children"][0], &oldest["children"][99]),
        (&json!("child-4000"), &json!("child-4099"))
    );
    let newest = get(&admin, "/api/tree?path=/wide&children.filter=CHILD-0007").await;
    assert_eq!(newest["children"], json!(["child-0007"]));
    assert_eq!(newest["pages"]["children"]["total"], 4_100);

    let session = client.session_id().unwrap();
    let lists = get(&admin, &format!("/api/facts?ephemerals.filter={session}&ephemerals.offset=4099")).await;
    assert_eq!(lists["ephemerals"][0]["path"], "/wide/child-4099");
    assert_eq!(lists["sessions"][0]["ephemeral_count"], 4_100);
}

#[tokio::test]
async fn whole_value_is_available_unless_an_acl_protects_it() {
    let (admin, _server, client) = alone().await;
    client.put("/large", vec![0xab; 100_000]).await.unwrap();
    assert_eq!(get(&admin, "/api/tree?path=/large").await["data"]["cut"], true);
    assert_eq!(get(&admin, "/api/value?path=/large").await["hex"], "ab".repeat(100_000));
    client.add_auth("digest", "owner:password").await.unwrap();
    client.create("/private", "hidden").acl(Acl::creator_only()).await.unwrap();
    for (path, status) in [("/private", 403), ("/missing", 404), ("large", 400)] {
        assert_eq!(ask(&admin, "GET", &format!("/api/value?path={path}")).await.0, status, "{path}");
    }
}

#[tokio::test]
async fn each_node_of_a_semaphore_shows_its_holders_and_waiters() {
    let (admin, _server, client) = alone().await;
    let semaphore = Semaphore::new(&client, "/downloads", 2).unwrap();
    let _permits = [semaphore.acquire().await.unwrap(), semaphore.acquire().await.unwrap()];
    for semaphore in [semaphore.clone(), semaphore] {
        tokio::spawn(async move { semaphore.acquire().await });
    }
    let states = |node: &Value| {
        let rows = node["contenders"]["rows"].as_array().unwrap();
        Value::from_iter(rows.iter().map(|row| json!([row["holds"], row["may_wait"]])))
    };
    let expected = json!([[true, false], [true, false], [true, true], [false, false]]);
    for path in ["/downloads", "/downloads/leases", "/downloads/locks"] {
        until(&admin, &format!("/api/tree?path={path}"), |node| states(node) == expected).await;
    }
}

#[tokio::test]
async fn stopped_member_is_away_on_each_page_without_an_alert_or_a_loss_of_readiness() {
    let hub = Hub::new(ClusterId::new(1));
    let admins = [(); 3].map(|()| AdminService::new());
    let starts = (1..).zip(&admins).map(|(id, admin)| {
        let builder = Server::builder("unused").members(id, (1..=3).map(|id| (id, "")));
        let builder = builder.transport(Arc::new(hub.join(ServerId::new(id))));
        builder.storage(Arc::new(MemoryStorage::new())).monitor(admin.monitor()).start()
    });
    let mut servers = try_join_all(starts).await.unwrap();
    let healths = |overview: &Value| [0, 1, 2].map(|row| overview["ensemble"][row]["health"].clone());
    for admin in &admins {
        until(admin, "/api/overview", |overview| healths(overview) == ["healthy"; 3]).await;
    }
    servers.remove(0).stop().await;
    for admin in admins.iter().skip(1) {
        let overview =
            until(admin, "/api/overview", |overview| healths(overview) == ["away", "healthy", "healthy"])
                .await;
        assert!(overview["ensemble"][0]["reason"].as_str().unwrap().contains("no report"), "{overview}");
        assert!(admin.is_ready().await);
        assert!(admin.metrics().await.unwrap().contains("\nproblems 0\n"));
    }
}
