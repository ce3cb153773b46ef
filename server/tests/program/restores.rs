//! Repeated restores: their epochs, and the lists of members that come with their data.

use std::fs;
use std::path::Path;

use jiff::Timestamp;

use super::client::Client;
use super::harness::{TempDir, TestServer, free_ports, run, wait_until};

const YEAR_2026: i64 = 1_767_225_600;

async fn command(name: &str, server: &TestServer, more: &[&Path]) {
    let (code, text) = run(&[&[Path::new(name), &server.with_short_sessions()], more].concat()).await;
    assert_eq!(code, Some(0), "{name}: {text}");
}

/// Starts the server, and waits until it has stored a list of members with its present port. Returns its epoch.
async fn start(server: &mut TestServer) -> i64 {
    server.run();
    let own = format!("=127.0.0.1:{}:", server.first_quorum_port());
    wait_until("the members are stored", || async {
        let list = Client::connect(server.client).await.get("/zookeeper/config").await?.ok()?;
        String::from_utf8(list).ok()?.find(&own)
    })
    .await;
    let metrics = server.get("/metrics").await.1;
    metrics.lines().find_map(|line| line.strip_prefix("epoch ")).unwrap().parse().unwrap()
}

/// Stops the server and gives it a new port. Returns when the clock has passed its `epoch`.
async fn retire(server: &mut TestServer, epoch: i64) {
    server.terminate().await;
    let [port] = free_ports();
    let old = server.first_quorum_port();
    let text = fs::read_to_string(&server.file).unwrap();
    fs::write(&server.file, text.replace(&format!(":{old}:"), &format!(":{port}:"))).unwrap();
    let clock = || Timestamp::now().as_second() - YEAR_2026;
    assert!(epoch < clock() + 60, "the epoch {epoch} is ahead of the clock");
    wait_until("the clock has passed the epoch", || async { (clock() > epoch).then_some(()) }).await;
}

#[tokio::test]
async fn each_restore_and_recovery_has_a_later_epoch_and_its_own_members() {
    let dir = TempDir::new();
    let mut server = TestServer::ensemble(&dir, &[""], "standaloneEnabled=false\n").remove(0);
    let backup = dir.0.join("backup");
    let mut epochs = vec![start(&mut server).await];
    let mut lists = Vec::new();
    // The second backup is one of a restored ensemble, and is restored three times.
    for round in 0..5 {
        if round < 2 {
            command("backup", &server, &[&backup]).await;
        }
        retire(&mut server, epochs[round]).await;
        if round == 2 {
            command("recover", &server, &[Path::new("--accept-loss")]).await;
        } else {
            command("move-away", &server, &[]).await;
            command("restore", &server, &[&backup]).await;
        }
        epochs.push(start(&mut server).await);
        let list = Client::connect(server.client).await.get("/zookeeper/config").await.unwrap().unwrap();
        let list = String::from_utf8(list).unwrap();
        assert!(list.contains("\n# ensemble: ") && !lists.contains(&list), "{list}");
        lists.push(list);
    }
    assert!(epochs.is_sorted_by(|earlier, later| earlier < later), "{epochs:?}");
}
