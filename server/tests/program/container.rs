use std::fs;
use std::path::Path;
use std::process::Stdio;

use tokio::process::Command;

use super::client::{Client, SESSION_TIMEOUT};
use super::harness::{PROGRAM, TempDir, free_ports, get, wait_until};

#[tokio::test]
async fn variables_configure_a_server_that_keeps_the_id_of_its_volume() {
    let dir = TempDir::new();
    let [port, quorum] = free_ports();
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

/// Returns a command of the program with the variables of a container, whose files are in `dir`.
fn in_container(dir: &Path, servers: &str, extra: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(PROGRAM);
    command
        .args(arguments)
        .kill_on_drop(true)
        .env("ZOO_MY_ID", dir.file_name().unwrap())
        .env("ZOO_SERVERS", servers);
    command
        .env("ZOO_CONF_DIR", dir.join("conf"))
        .envs(["ZOO_DATA_DIR", "ZOO_DATA_LOG_DIR"].map(|name| (name, dir)));
    command.env(
        "ZOO_CFG_EXTRA",
        format!("tickTime=500 initLimit=7200 syncLimit=7200 maxSessionTimeout={SESSION_TIMEOUT} {extra}"),
    );
    command
        .env("ZOO_ADMINSERVER_ENABLED", "false")
        .env("ZOO_STANDALONE_ENABLED", "false")
        .stderr(Stdio::null());
    command
}

#[tokio::test]
async fn variables_of_a_different_image_for_members_or_protections_are_refused_before_any_write() {
    let dir = TempDir::new();
    let home = dir.0.join("1");
    let mut container = in_container(&home, "", "", &["container"]);
    container.env("ZOOKEEPER_SERVERS", "zk1:2888:3888").env("ZOO_SERVER_PASSWORDS", "confidential");
    let output = container.stderr(Stdio::piped()).output().await.unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{text}");
    for named in ["ZOOKEEPER_SERVERS", "into ZOO_SERVERS", "ZOO_SERVER_PASSWORDS", "login.config"] {
        assert!(text.contains(named), "{text}");
    }
    assert!(!text.contains("confidential") && !home.exists(), "{text}");
}

#[tokio::test]
async fn commands_read_the_variables_and_a_paused_container_leaves_the_data_to_them() {
    let dir = TempDir::new();
    let [port, quorum, metrics] = free_ports();
    let home = dir.0.join("7");
    let servers = format!("server.7=127.0.0.1:{quorum}:1;127.0.0.1:{port}");
    let extra = format!(
        "metricsProvider.className=PrometheusMetricsProvider metricsProvider.httpHost=127.0.0.1 metricsProvider.httpPort={metrics}"
    );
    let file = home.join("conf/zoo.cfg");
    let command = |name| in_container(&home, &servers, &extra, &[name, file.to_str().unwrap()]);
    let checked = command("check").output().await.unwrap();
    assert!(checked.status.success() && !home.exists(), "{checked:?}");

    let _paused =
        in_container(&home, &servers, &extra, &["container"]).env("QUORATE_PAUSED", "true").spawn().unwrap();
    assert_eq!(wait_until("the probe is answered", || get(metrics, "/health/live", "pod")).await.0, 200);
    assert_eq!(
        get(metrics, "/health/ready", "pod").await.unwrap(),
        (503, "the server is paused\n".to_owned())
    );
    assert!(command("move-away").output().await.unwrap().status.success());
}

#[tokio::test]
async fn guest_removes_a_server_which_later_returns_with_its_old_volume() {
    let dir = TempDir::new();
    let ports: [[u16; 2]; 4] = std::array::from_fn(|_| free_ports());
    let line =
        |id: usize| format!("server.{id}=127.0.0.1:{}:1;127.0.0.1:{} ", ports[id - 1][0], ports[id - 1][1]);
    let container = |id: usize, arguments| {
        in_container(
            &dir.0.join(id.to_string()),
            &(1..=id.max(3)).map(line).collect::<String>(),
            "",
            arguments,
        )
    };
    let mut servers = [1, 2, 3].map(|id| container(id, &["container"]).spawn().unwrap());
    assert_eq!(Client::connect(ports[2][1]).await.create("/a", b"x").await, Some(0));
    assert!(container(4, &["container", "--remove", "3"]).status().await.unwrap().success());
    servers[2].kill().await.unwrap();

    servers[2] = container(3, &["container"]).spawn().unwrap();
    assert_eq!(Client::connect(ports[2][1]).await.get("/a").await, Some(Ok(b"x".to_vec())));
    assert!(dir.0.join("3/quorate.removed").exists());
}
