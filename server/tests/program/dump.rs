use std::fs;
use std::process::Output;

use quorate::{ErrorCode, LocalEnsemble, ZnodePath};
use quorate_server::dump::{Dumped, Loaded, dump_to, load_from};
use tokio::process::Command;

use super::client::Client;
use super::harness::{PROGRAM, TempDir, TestServer};

async fn run(server: &TestServer, args: &[&str]) -> Output {
    let address = format!("127.0.0.1:{}", server.client);
    let (command, rest) = args.split_first().unwrap();
    Command::new(PROGRAM).args([command, "--server", &address]).args(rest).output().await.unwrap()
}

#[tokio::test]
async fn library_calls_work_with_an_embedded_client() {
    let ensemble = LocalEnsemble::start(1).unwrap();
    let client = ensemble.client().unwrap();
    let tree = "{\"path\":\"/a\",\"data\":\"1\"}\n{\"path\":\"/a/b\"}\n";
    assert_eq!(load_from(&client, tree.as_bytes()).await, Ok(Loaded { created: 2, replaced: 0, ignored: 0 }));
    let mut out = Vec::new();
    let dumped = dump_to(&client, &ZnodePath::parse("/a").unwrap(), false, &mut out).await.unwrap();
    assert_eq!((dumped, &*out), (Dumped { written: 2, hidden: 0, redacted: 0 }, tree.as_bytes()));
    assert_eq!(load_from(&client, &b"{\"path\":\"/c\"}\nno JSON\n"[..]).await.unwrap_err().line, 2);
}

#[tokio::test]
async fn acl_with_a_hidden_password_hash_is_reported_and_not_loaded() {
    let ensemble = LocalEnsemble::start(1).unwrap();
    let client = ensemble.client().unwrap();
    let node = r#"{"path":"/a","acl":["world:anyone:r","digest:ann:hash:cdrwa"]}"#;
    load_from(&client, node.as_bytes()).await.unwrap();
    let mut out = Vec::new();
    let dumped = dump_to(&client, &ZnodePath::parse("/a").unwrap(), false, &mut out).await.unwrap();
    assert_eq!(dumped, Dumped { written: 1, hidden: 0, redacted: 1 });

    let other = LocalEnsemble::start(1).unwrap();
    let client = other.client().unwrap();
    let error = load_from(&client, &*out).await.unwrap_err();
    assert!(error.reason.contains("dump again with --auth"), "{error}");
    assert_eq!(client.exists("/a").await, Ok(None));
}

#[tokio::test]
async fn node_named_zookeeper_below_a_chroot_is_dumped() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    let mut client = Client::connect(server.client).await;
    for path in ["/app", "/app/zookeeper"] {
        assert_eq!(client.create(path, b"").await, Some(0));
    }
    let address = format!("127.0.0.1:{}/app", server.client);
    let tree = Command::new(PROGRAM).args(["dump", "--server", &address]).output().await.unwrap();
    assert!(String::from_utf8_lossy(&tree.stdout).contains("\"/zookeeper\""), "{tree:?}");
}

#[tokio::test]
async fn dump_of_a_missing_node_fails() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    Client::connect(server.client).await;
    let dump = run(&server, &["dump", "/missing"]).await;
    let message = String::from_utf8_lossy(&dump.stderr);
    assert!(!dump.status.success() && message.contains("/missing does not exist"), "{dump:?}");
}

#[tokio::test]
async fn dumped_tree_is_loaded_into_another_server() {
    let dir = TempDir::new();
    let other_dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    let mut client = Client::connect(server.client).await;
    for (path, data) in
        [("/b", &b"two\nlines"[..]), ("/a", b""), ("/a/y", b"1"), ("/a/x", b"\xff"), ("/c", b"")]
    {
        assert_eq!(client.create(path, data).await, Some(0));
    }
    let tree = run(&server, &["dump"]).await;
    assert!(tree.status.success(), "{tree:?}");
    let text = String::from_utf8(tree.stdout.clone()).unwrap();
    assert_eq!(
        text,
        "{\"path\":\"/\",\"data\":\"\",\"first\":true}\n{\"path\":\"/a\",\"data\":\"\"}\n{\"path\":\"/a/x\",\"hex\":\"ff\"}\n{\"path\":\"/a/y\",\"data\":\"1\"}\n\
         {\"path\":\"/b\",\"data\":\"two\\nlines\"}\n{\"path\":\"/c\",\"data\":\"\",\"last\":true}\n"
    );

    let mut other = TestServer::standalone(&other_dir, "");
    other.run();
    let mut client = Client::connect(other.client).await;
    assert_eq!(client.create("/b", b"old").await, Some(0));
    let file = dir.0.join("tree");
    fs::write(&file, &tree.stdout).unwrap();
    let loaded = run(&other, &["load", file.to_str().unwrap()]).await;
    assert!(loaded.status.success(), "{loaded:?}");
    assert_eq!(run(&other, &["dump"]).await.stdout, tree.stdout);

    let reader = quorate::Client::connect(&format!("127.0.0.1:{}", other.client)).await.unwrap();
    assert!(run(&other, &["load", file.to_str().unwrap()]).await.status.success());
    let stat = reader.get("/c").linearizable().await.unwrap().stat;
    assert_eq!((stat.version, stat.aversion), (1, 0), "an unchanged ACL is not written");

    fs::write(&file, "{\"path\":\"/new\"}\n{\"path\":\"/missing/child\"}\n").unwrap();
    let refused = run(&other, &["load", file.to_str().unwrap()]).await;
    let message = String::from_utf8(refused.stderr).unwrap();
    assert!(!refused.status.success() && message.contains("line 2: /missing/child: "), "{message}");

    // Without the password, the dump fails and leaves out the protected node.
    assert_eq!(client.restrict_access("/a").await, Some(0));
    let partial = run(&other, &["dump"]).await;
    assert!(!partial.status.success());
    assert!(!String::from_utf8(partial.stdout).unwrap().contains("/a"));
    let auth = dir.0.join("auth");
    fs::write(&auth, "ann:secret\n").unwrap();
    let all = run(&other, &["dump", "--auth", auth.to_str().unwrap(), "/a"]).await;
    assert!(
        all.status.success()
            && all.stdout.starts_with(b"{\"path\":\"/a\",\"data\":\"\",\"acl\":[\"digest:ann:")
    );
}

#[tokio::test]
async fn counters_are_set_where_a_loaded_child_needs_them_and_before_the_quotas() {
    let ensemble = LocalEnsemble::start(1).unwrap();
    let client = ensemble.client().unwrap();
    let tree = r#"{"path":"/lock","sequence":2000000000}
        {"path":"/lock/n0000000005","ephemeral":"0x1"}

        {"path":"/queue","sequence":9}
        {"path":"/queue/n0000000005"}
        {"path":"/zookeeper/quota/queue"}
        {"path":"/zookeeper/quota/queue/zookeeper_limits","data":"count=-1,bytes=-1=;countHardLimit=2"}
        {"path":"/zookeeper/quota/queue/zookeeper_stats","data":"count=2,bytes=0"}"#;
    assert_eq!(load_from(&client, tree.as_bytes()).await, Ok(Loaded { created: 6, replaced: 0, ignored: 1 }));
    assert!(client.create("/queue/n", "").sequential().await.unwrap_err().is(ErrorCode::QuotaExceeded));
    client.delete("/queue/n0000000005").await.unwrap();
    assert_eq!(client.create("/queue/n", "").sequential().await.unwrap().path.as_str(), "/queue/n0000000009");

    for (tree, cause) in
        [(r#"{"path":"/a","sequence":3000000000}"#, "limit"), (r#"{"path":"/a","first":true}"#, "cut off")]
    {
        let error = load_from(&client, tree.as_bytes()).await.unwrap_err();
        assert!(error.reason.contains(cause), "{error}");
    }
}

#[tokio::test]
async fn node_beyond_a_limit_is_refused_with_that_limit() {
    let ensemble = LocalEnsemble::start(1).unwrap();
    let acl: Vec<_> = (0..1_025).map(|number| format!("sasl:{number}:r")).collect();
    for (line, limit) in [
        (serde_json::json!({"path": "/a", "data": "x".repeat(2 << 20)}), "jute.maxbuffer"),
        (serde_json::json!({"path": "/a", "acl": acl}), "the limit is 1024"),
    ] {
        let error = load_from(&ensemble.client().unwrap(), line.to_string().as_bytes()).await.unwrap_err();
        assert!(error.reason.contains(limit), "{error}");
    }
}
