use std::fs;
use std::process::Stdio;

use tokio::process::Command;

use super::client::Client;
use super::harness::{PROGRAM, TempDir, free_ports};

#[tokio::test]
async fn variables_configure_a_server_that_keeps_the_id_of_its_volume() {
    let (dir, [port, quorum]) = (TempDir::new(), free_ports());
    let container = |id: &str| {
        let mut command = Command::new(PROGRAM);
        command
            .arg("container")
            .kill_on_drop(true)
            .env("ZOO_MY_ID", id)
            .env("ZOO_ADMINSERVER_ENABLED", "false");
        command
            .envs(["ZOO_CONF_DIR", "ZOO_DATA_DIR", "ZOO_DATA_LOG_DIR"].map(|name| (name, dir.0.join(name))));
        command.env("ZOO_SERVERS", format!(" server.7=127.0.0.1:{quorum}:1;127.0.0.1:{port}\r\n"));
        command.env("ZOO_CFG_EXTRA", "standaloneEnabled=false\n  tickTime=500");
        command
    };
    assert_eq!(container("8").output().await.unwrap().status.code(), Some(2));
    assert_eq!(container("7").env("ZOO_SERVERS", "zk1:2888").output().await.unwrap().status.code(), Some(2));
    let mut server = container("7").stderr(Stdio::null()).spawn().unwrap();
    assert_eq!(Client::connect(port).await.create("/a", b"").await, Some(0));
    server.kill().await.unwrap();
    let written = fs::read_to_string(dir.0.join("ZOO_CONF_DIR/zoo.cfg")).unwrap();
    assert_eq!(Vec::from_iter(written.lines().filter(|line| line.starts_with("tickTime"))), ["tickTime=500"]);

    let refused = container("8").output().await.unwrap();
    let text = String::from_utf8_lossy(&refused.stderr);
    assert!(
        refused.status.code() == Some(2) && text.contains("the volume is that of server \"7\""),
        "{text}"
    );
}
