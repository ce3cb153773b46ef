use std::time::Duration;

use quorate::Client;
use quorate::recipes::{Lock, RwLock};
use quorate::remote::ConnectOptions;
use serde_json::Value;
use tokio::process::Command;

use super::client::SESSION_TIMEOUT;
use super::harness::{PROGRAM, TempDir, TestServer, wait_until};

async fn client(address: &str) -> Client {
    let mut options = ConnectOptions::new().unwrap();
    options.client.session_timeout = Duration::from_millis(SESSION_TIMEOUT.unsigned_abs().into());
    Client::connect_with(address, options).await.unwrap()
}

/// Retries a command until it succeeds, because it can time out while it waits for the server.
async fn run(words: &[&str]) -> String {
    wait_until(&format!("{words:?} succeeds"), || async {
        let output = Command::new(PROGRAM).args(words).output().await.unwrap();
        output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
    })
    .await
}

#[tokio::test]
async fn holder_and_waiting_clients_are_shown_in_order() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    server.mode().await;
    let address = format!("127.0.0.1:{}", server.client);
    let first = client(&address).await;
    let second = client(&address).await;
    assert_eq!(
        run(&["lock", "/locks/build", "--server", &address]).await,
        "no client holds the lock /locks/build\n"
    );

    let guard = Lock::new(&first, "/locks/build").unwrap().named("ann").acquire().await.unwrap();
    let waiting = Lock::new(&second, "/locks/build").unwrap().named("bob");
    let mut waiting = Box::pin(waiting.acquire());
    let contenders = || async {
        let json = run(&["lock", "/build", "--json", "--server", &format!("{address}/locks")]).await;
        let found: Value = serde_json::from_str(&json).unwrap();
        (found["waiting"].as_array().unwrap().len() == 1).then_some(found)
    };
    let found = tokio::select! {
        _ = &mut waiting => panic!("two clients hold the lock"),
        found = wait_until("a client waits", contenders) => found,
    };
    assert_eq!((&found["holder"]["name"], &found["waiting"][0]["name"]), (&"ann".into(), &"bob".into()));
    assert_eq!(found["holder"]["token"], format!("0x{:x}", guard.token().as_u64()));

    let text = run(&["leader", "/locks/build", "--server", &address]).await;
    let lines: Vec<_> =
        text.lines().map(|line| line.split_whitespace().take(2).collect::<Vec<_>>()).collect();
    assert_eq!(lines, [["client", "joined"], ["leads", "ann"], ["waits", "bob"]]);
    let (code, page) = server.get("/api/tree?path=/locks/build").await;
    let page: Value = serde_json::from_str(&page).unwrap();
    assert_eq!((code, &page["contenders"]["rows"][0]["client"]["name"]), (200, &"ann".into()));

    guard.release().await.unwrap();
    assert!(waiting.await.is_ok());
}

#[tokio::test]
async fn all_readers_before_the_first_writer_are_shown_as_holders() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    server.mode().await;
    let address = format!("127.0.0.1:{}", server.client);
    let first = client(&address).await;
    let second = client(&address).await;
    let _ann = RwLock::new(&first, "/l").unwrap().named("ann").read().await.unwrap();
    let _bob = RwLock::new(&second, "/l").unwrap().named("bob").read().await.unwrap();
    for (node, name) in [("/l/a__rlock__", "cy"), ("/l/b-__WRIT__", "di"), ("/l/c-__READ__", "ed")] {
        first.create(node, name).sequential().await.unwrap();
    }

    let text = run(&["lock", "/l", "--server", &address]).await;
    let rows: Vec<_> = text.lines().skip(1).map(|line| line[..10].trim_end()).collect();
    assert_eq!(rows, ["holds  ann", "holds  bob", "holds  cy", "waits  di", "waits  ed"]);
    let page: Value = serde_json::from_str(&server.get("/api/tree?path=/l").await.1).unwrap();
    let rows = page["contenders"]["rows"].as_array().unwrap();
    assert_eq!(Vec::from_iter(rows.iter().map(|row| &row["holds"])), [true, true, true, false, false]);
    let json: Value =
        serde_json::from_str(&run(&["lock", "/l", "--json", "--server", &address]).await).unwrap();
    let names = |key: &str| json[key].as_array().unwrap().iter().map(|it| &it["name"]).collect::<Vec<_>>();
    assert_eq!(json["holder"]["name"], "ann");
    assert_eq!([names("sharing"), names("waiting")], [["bob", "cy"], ["di", "ed"]]);
}

#[tokio::test]
async fn each_node_of_a_semaphore_shows_all_its_holders_and_then_its_waiters() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    server.mode().await;
    let address = format!("127.0.0.1:{}", server.client);
    let client = client(&address).await;
    for (node, name) in
        [("/s/leases/a-lease-", "ann"), ("/s/leases/b-lease-", "bob"), ("/s/locks/c-lock-", "cy")]
    {
        client.create(node, name).sequential().with_parents().await.unwrap();
    }
    for path in ["/s", "/s/leases", "/s/locks"] {
        let text = run(&["lock", path, "--server", &address]).await;
        let rows: Vec<_> = text.lines().skip(1).map(|line| line[..10].trim_end()).collect();
        assert_eq!(rows, ["holds  ann", "maybe  bob", "waits  cy"], "{path}");
    }
}

#[tokio::test]
async fn invalid_path_or_server_is_an_error_that_names_it() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    server.mode().await;
    let address = format!("127.0.0.1:{}", server.client);
    for (words, named) in
        [(["lock", "build", "--server", &address], "build"), (["lock", "/l", "--server", "a:b"], "a:b")]
    {
        let output = Command::new(PROGRAM).args(words).output().await.unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1));
        assert!(error.starts_with("quorate: ") && error.contains(named), "{error}");
    }
}

#[tokio::test]
async fn latch_of_curator_is_shown_and_a_hidden_holder_is_not_called_absent() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    server.mode().await;
    let address = format!("127.0.0.1:{}", server.client);
    let client = client(&address).await;
    client.create("/latch", "").await.unwrap();
    let node = client.create("/latch/_c_1-latch-", "ann").sequential().await.unwrap();
    assert!(run(&["leader", "/latch", "--server", &address]).await.contains("leads  ann"));

    client.add_auth("digest", "ann:pw").await.unwrap();
    client.set_acl(node.path, quorate::Acl::creator_only()).await.unwrap();
    let shown =
        Command::new(PROGRAM).args(["leader", "/latch", "--server", &address]).output().await.unwrap();
    assert!(!shown.status.success() && shown.stdout.is_empty(), "{shown:?}");
}
