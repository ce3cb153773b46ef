use std::path::Path;

use super::client::Client;
use super::harness::{TempDir, TestServer, run, wait_until};

#[tokio::test]
async fn ensemble_survives_sigkill_of_its_leader_without_data_loss() {
    let dir = TempDir::new();
    let mut servers = TestServer::three(&dir, "");
    for server in servers.iter_mut() {
        server.run();
    }

    let mut modes = Vec::new();
    for server in &servers {
        modes.push(server.mode().await);
    }
    let leader = modes.iter().position(|mode| mode == "leader").expect("there must be a leader");
    assert_eq!(modes.iter().filter(|mode| *mode == "follower").count(), 2, "{modes:?}");

    let follower = (leader + 1) % 3;
    let mut client = Client::connect(servers[follower].client).await;
    assert_eq!(client.create("/kept", b"before").await, Some(0));
    let epoch = epoch(&servers[follower]).await;

    servers[leader].kill().await;

    let elected = wait_until("there is a new leader", || async {
        for (index, server) in servers.iter().enumerate().filter(|(index, _)| *index != leader) {
            if server.command("status").await.1.contains("Mode: leader") {
                return Some(index);
            }
        }
        None
    })
    .await;
    let mut client = Client::connect(servers[elected].client).await;
    assert_eq!(client.get("/kept").await, Some(Ok(b"before".to_vec())));
    assert_eq!(client.set("/kept", b"after").await, Some(0));
    assert!(self::epoch(&servers[elected]).await > epoch, "a new leader must have a new epoch");

    servers[leader].run();
    assert_eq!(servers[leader].mode().await, "follower");
    let mut client = Client::connect(servers[leader].client).await;
    assert_eq!(client.sync().await, Some(0));
    assert_eq!(
        client.get("/kept").await,
        Some(Ok(b"after".to_vec())),
        "the restarted server must have caught up"
    );

    for server in &mut servers {
        assert_eq!(server.terminate().await, Some(0), "{}", server.log());
    }
}

#[tokio::test]
async fn two_new_servers_of_three_name_the_third_and_wait_unless_they_are_declared_new() {
    let dir = TempDir::new();
    let mut servers = TestServer::three(&dir, "");
    for server in servers[..2].iter_mut() {
        server.run();
    }
    for server in &servers[..2] {
        server.until_get("/health/ready", 503, "so start server 3").await;
        let (code, status) = run(&[Path::new("status"), &server.file]).await;
        assert!(code != Some(0) && status.contains("`initialize`"), "{status}");
    }
    for server in &mut servers[..2] {
        server.kill().await;
        server.run_as_new();
    }
    assert_eq!(Client::connect(servers[0].client).await.create("/first", b"").await, Some(0));
}

#[tokio::test]
async fn first_three_of_five_new_servers_elect_a_leader() {
    let dir = TempDir::new();
    let mut servers = TestServer::ensemble(&dir, &[""; 5], "");
    for server in servers[..3].iter_mut() {
        server.run();
    }
    assert_eq!(Client::connect(servers[0].client).await.create("/first", b"").await, Some(0));
    for server in &mut servers[3..] {
        server.run();
        assert_eq!(server.mode().await, "follower");
    }
}

#[tokio::test]
async fn server_that_joins_without_data_records_that_it_has_had_data() {
    let dir = TempDir::new();
    let mut servers = TestServer::three(&dir, "");
    servers[2].add("db.autocreate=false\n");
    let file = servers[2].data.join("quorate.had-data");
    servers[2].run();
    servers[2].until_get("/health/live", 200, "live\n").await;
    assert!(!file.exists(), "`quorate.had-data` must not exist before the server has data");
    assert!(servers[2].log().contains("has no data, and does not vote"), "{}", servers[2].log());
    for server in servers[..2].iter_mut() {
        server.run();
    }
    wait_until("the file exists", || async { file.exists().then_some(()) }).await;
}

#[tokio::test]
async fn server_without_its_data_does_not_vote_until_it_has_recovered() {
    let dir = TempDir::new();
    let mut servers = TestServer::three(&dir, "");
    for server in servers.iter_mut() {
        server.run();
    }
    let mut client = Client::connect(servers[0].client).await;
    assert_eq!(client.create("/kept", b"x").await, Some(0));
    // The write needed only two servers. Wait until all three servers serve clients.
    for server in &servers {
        server.mode().await;
    }
    for server in &mut servers {
        assert_eq!(server.terminate().await, Some(0));
    }
    std::fs::remove_dir_all(servers[2].data.join("quorate")).unwrap();
    servers[2].run();
    wait_until("the server logs that it may have lost data", || async {
        servers[2].log().contains("disk_state=MaybeLost").then_some(())
    })
    .await;
    // The empty server and one server with data do not form a quorum, because the empty server does not vote.
    servers[0].run();
    servers[0].until_get("/health/live", 200, "live\n").await;
    servers[0].until_get("/health/ready", 503, "no answer from: server").await;
    servers[1].run();
    assert_eq!(servers[2].mode().await, "follower");
    let mut client = Client::connect(servers[2].client).await;
    assert_eq!(client.sync().await, Some(0));
    assert_eq!(client.get("/kept").await, Some(Ok(b"x".to_vec())));
}

/// While the data volumes are not mounted, the data directories have a `myid` but no data, so the servers appear to be a
/// new ensemble.
#[tokio::test]
async fn data_survives_a_start_of_all_servers_without_their_volumes() {
    let dir = TempDir::new();
    let mut servers = TestServer::three(&dir, "");
    let write_and_stop = async |servers: &mut [TestServer], path| {
        for server in servers.iter_mut() {
            server.run();
        }
        for (number, server) in servers.iter().enumerate() {
            let mut client = Client::connect(server.client).await;
            assert_eq!(client.create(&format!("{path}-{number}"), b"x").await, Some(0));
        }
        for server in servers {
            assert_eq!(server.terminate().await, Some(0));
        }
    };
    let move_data = |server: &TestServer, from: &str, to: &str| {
        std::fs::create_dir_all(server.data.join(to)).unwrap();
        for name in ["quorate", "quorate.had-data"] {
            std::fs::rename(server.data.join(from).join(name), server.data.join(to).join(name)).unwrap();
        }
    };
    write_and_stop(&mut servers, "/old").await;
    for server in servers.iter() {
        move_data(server, ".", "volume");
    }
    write_and_stop(&mut servers, "/new").await;

    // The volumes are mounted one by one, while the other servers run.
    for server in servers.iter_mut() {
        server.run();
    }
    for (server, message) in
        servers.iter_mut().zip(["different ensembles", "serves clients", "serves clients"])
    {
        server.kill().await;
        move_data(server, ".", "hidden");
        move_data(server, "volume", ".");
        let start = server.log().len();
        server.run();
        let is_logged = || async { server.log().split_off(start).contains(message).then_some(()) };
        wait_until(&format!("the log contains `{message}`"), is_logged).await;
    }
    for server in &servers {
        let mut client = Client::connect(server.client).await;
        assert_eq!(client.get("/old-2").await, Some(Ok(b"x".to_vec())), "{}", server.log());
    }
}

#[tokio::test]
async fn observer_serves_reads_and_forwards_writes_but_does_not_vote() {
    let dir = TempDir::new();
    let mut servers = TestServer::ensemble(&dir, &["", "", "", ":observer"], "");
    for server in servers.iter_mut() {
        server.run();
    }
    let mut modes = Vec::new();
    for server in &servers {
        modes.push(server.mode().await);
    }
    assert_eq!(modes.pop().as_deref(), Some("observer"));
    modes.sort();
    assert_eq!(modes, ["follower", "follower", "leader"]);
    let mut client = Client::connect(servers[3].client).await;
    assert_eq!(client.create("/x", b"1").await, Some(0));
    assert_eq!(client.get("/x").await, Some(Ok(b"1".to_vec())));

    let mut reply = serde_json::Value::Null;
    for server in &servers[..3] {
        let body: serde_json::Value =
            serde_json::from_str(&server.get("/commands/observers").await.1).unwrap();
        if body["synced_observers"] == 1 {
            reply = body;
        }
    }
    assert_eq!(reply["observers"], serde_json::json!([4]), "the leader must list its observer");
    // Two of the three voters are a quorum. One voter and the observer are not. A leader steps down when it has had no contact with a quorum for
    // `syncLimit`.
    for server in &mut servers {
        assert_eq!(server.terminate().await, Some(0), "{}", server.log());
        server.add("syncLimit=5\n");
    }
    for server in servers.iter_mut() {
        server.run();
    }
    servers[0].kill().await;
    wait_until("the remaining servers accept a write", || async {
        let mut client = Client::connect(servers[3].client).await;
        (client.set("/x", b"2").await? == 0).then_some(())
    })
    .await;
    servers[1].kill().await;
    servers[3].until_get("/health/ready", 503, "no answer from: server").await;
}

#[tokio::test]
async fn server_without_a_quorum_is_live_but_not_ready() {
    let dir = TempDir::new();
    let mut servers = TestServer::three(&dir, "");
    servers[0].run();
    servers[0].until_get("/health/ready", 503, "no answer from: server").await;
    servers[0].until_get("/health/live", 200, "live\n").await;
    let (code, body) = servers[0].get("/commands/monitor").await;
    assert_eq!(code, 503);
    assert!(body.contains("not currently serving requests"), "{body}");
    let (code, text) = servers[0].command("status").await;
    assert_eq!(code, Some(1), "{text}");

    for server in servers[1..].iter_mut() {
        server.run();
    }
    servers[0].until_get("/health/ready", 200, "ready\n").await;
    assert_eq!(servers[0].terminate().await, Some(0));
}

#[tokio::test]
async fn quorum_size_counts_voters_that_are_down() {
    let dir = TempDir::new();
    let mut servers = TestServer::three(&dir, "");
    for server in servers[..2].iter_mut() {
        server.run_as_new();
    }
    for server in &servers[..2] {
        server.until_get("/health/ready", 200, "ready\n").await;
        let (_, text) = server.get("/metrics").await;
        assert!(text.contains("\nquorum_size 3\n"), "{text}");
    }
}

async fn epoch(server: &TestServer) -> u64 {
    let body = server.get("/api/overview").await.1;
    serde_json::from_str::<serde_json::Value>(&body).unwrap()["epoch"].as_u64().unwrap()
}
