use std::fs;
use std::net::TcpListener;
use std::path::Path;

use tokio::process::Command;

use super::client::Client;
use super::harness::{PROGRAM, TempDir, TestServer, run, wait_until};

/// Runs a server that is expected to fail at start-up. Returns its exit code and its standard error.
async fn run_refused_server(file: &Path) -> (Option<i32>, String) {
    let output = Command::new(PROGRAM).arg("server").arg(file).output().await.unwrap();
    (output.status.code(), String::from_utf8(output.stderr).unwrap())
}

#[tokio::test]
async fn invalid_configuration_is_refused_with_all_invalid_lines() {
    let dir = TempDir::new();
    let file = dir.0.join("zoo.cfg");
    fs::write(&file, "tickTime=often\nclientPort=0x10\nserver.1=zk\n").unwrap();
    let (code, text) = run_refused_server(&file).await;
    assert_eq!(code, Some(2), "{text}");
    for expected in [
        ":1: tickTime=often: not a whole number; write milliseconds",
        ":2: clientPort=0x10: not a whole number; write a port",
        ":3: server.1=zk: the quorum port is missing; write server.1=host:2888:3888",
        "dataDir is not set; write dataDir=",
    ] {
        assert!(text.contains(expected), "{expected} is not in {text}");
    }
    let (code, text) = run_refused_server(&dir.0.join("none.cfg")).await;
    assert_eq!(code, Some(2), "{text}");
    assert!(text.contains("none.cfg cannot be read: "), "{text}");
}

#[tokio::test]
async fn servers_on_several_machines_need_tls_or_an_explicitly_trusted_network() {
    let dir = TempDir::new();
    let file = dir.0.join("zoo.cfg");
    let lines = "initLimit=5\nsyncLimit=5\nserver.1=10.0.0.1:2888:3888\nserver.2=10.0.0.2:2888:3888\nserver.3=10.0.0.3:2888:3888\n";
    fs::write(&file, format!("dataDir={}\n{lines}", dir.0.display())).unwrap();
    let (code, text) = run_refused_server(&file).await;
    assert_eq!(code, Some(2));
    assert!(text.contains("write sslQuorum=true with ssl.quorum.keyStore.location"), "{text}");
    assert!(text.contains("quorumInsecureTrustedNetwork=true"), "{text}");
}

#[tokio::test]
async fn second_server_on_a_data_directory_is_refused() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    server.mode().await;
    let (code, text) = run_refused_server(&server.file).await;
    assert_eq!(code, Some(3), "{text}");
    let pid = fs::read_to_string(server.data.join("quorate.pid")).unwrap();
    assert!(text.contains(&format!("process {} already uses", pid.trim())), "{text}");
    assert_eq!(server.mode().await, "standalone", "the first server must continue");
}

#[tokio::test]
async fn port_in_use_is_reported() {
    let dir = TempDir::new();
    let server = TestServer::standalone(&dir, "");
    let _listener = TcpListener::bind(("127.0.0.1", server.client)).unwrap();
    let (code, text) = run_refused_server(&server.file).await;
    assert_eq!(code, Some(1));
    assert!(
        text.contains(&format!("the client port: could not listen at 127.0.0.1, port {}", server.client)),
        "{text}"
    );
    let (code, text) = server.command("start").await;
    assert_eq!(code, Some(1));
    assert!(text.ends_with("FAILED TO START\n"), "{text}");
}

#[tokio::test]
async fn server_runs_without_its_admin_port_if_that_is_in_use() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    let _listener = TcpListener::bind(("127.0.0.1", server.admin)).unwrap();
    server.run();
    assert_eq!(server.mode().await, "standalone");
    wait_until("the error is logged", || async {
        server.log().contains("the admin server could not listen at").then_some(())
    })
    .await;
}

#[tokio::test]
async fn damaged_data_stops_the_server_and_names_the_file() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    let mut client = Client::connect(server.client).await;
    for _ in 0..3 {
        client.create("/n", b"some data").await.unwrap();
        client.set("/n", b"other data").await.unwrap();
    }
    server.kill().await;
    let control = server.data.join("quorate/control");
    let len = fs::read(&control).unwrap().len();
    fs::write(&control, vec![0xa5; len]).unwrap();
    server.run();
    assert_eq!(server.exit().await, Some(3), "{}", server.log());
    let log = server.log();
    assert!(
        log.contains("quorate: the server stopped: the storage failed:") && log.contains("control"),
        "{log}"
    );
    assert!(log.contains("keep the file quorate.had-data in dataDir, or write db.autocreate=false"), "{log}");
}

#[tokio::test]
async fn standalone_server_without_its_data_starts_empty_only_on_request() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    let mut client = Client::connect(server.client).await;
    assert_eq!(client.create("/n", b"x").await, Some(0));
    server.kill().await;
    // Move the data away, to simulate a disk that is not mounted yet.
    let data = server.data.join("quorate");
    let unmounted = dir.0.join("unmounted");
    fs::rename(&data, &unmounted).unwrap();
    let (code, text) = run_refused_server(&server.file).await;
    assert_eq!(code, Some(3), "{text}");
    assert!(text.contains("check whether its disk is mounted"), "{text}");
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&unmounted, &data).unwrap();
    fs::write(server.data.join("initialize"), "").unwrap();
    server.run();
    let mut client = Client::connect(server.client).await;
    assert_eq!(client.set("/n", b"y").await, Some(0));
    assert!(server.log().contains("initialize had no effect and was removed"), "{}", server.log());
    server.kill().await;
    fs::remove_dir_all(&data).unwrap();
    fs::write(server.data.join("initialize"), "").unwrap();
    server.run();
    let mut client = Client::connect(server.client).await;
    assert_eq!(client.set("/n", b"y").await, Some(-101), "the server must have started without data");
}

#[tokio::test]
async fn server_stops_with_the_reason_if_its_disk_fails() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    let mut client = Client::connect(server.client).await;
    assert_eq!(client.create("/n", b"x").await, Some(0));
    // Simulate a removed disk: move the directory away, so that the next log segment cannot be created.
    fs::rename(server.data.join("quorate"), dir.0.join("removed")).unwrap();
    static LARGE: [u8; 1_000_000] = [7; 1_000_000];
    let mut acknowledged = 0;
    while client.set("/n", &LARGE).await == Some(0) {
        acknowledged += 1;
        assert!(acknowledged < 1_000, "the log did not start a new segment");
    }
    assert_eq!(server.exit().await, Some(3), "{}", server.log());
    assert!(server.log().contains("quorate: the server stopped: the storage failed: "), "{}", server.log());

    fs::rename(dir.0.join("removed"), server.data.join("quorate")).unwrap();
    server.run();
    let mut client = Client::connect(server.client).await;
    let kept = client.get("/n").await.unwrap().unwrap();
    assert_eq!(kept.len(), LARGE.len(), "the acknowledged write must still be there");
}

#[tokio::test]
async fn transactions_are_skipped_only_in_the_directory_of_a_stopped_server() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    server.mode().await;
    let own = server.data.join("quorate");
    let skip = async |dir: &Path, zxid: &str| run(&["skip".as_ref(), dir, zxid.as_ref()]).await;
    assert_eq!(skip(&own, "1.5").await.0, Some(1));
    server.kill().await;
    assert_eq!(skip(&server.data, "1.5").await.0, Some(1));
    assert_eq!(skip(&own, "15").await.0, Some(2));
    assert_eq!(skip(&own, "1.5").await.0, Some(0));
    let (_, text) = skip(&own, "2.7").await;
    assert!(text.contains("will skip 1.5 and 2.7"), "{text}");
}
