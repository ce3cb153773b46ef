use std::fs;

use super::client::Client;
use super::harness::{TempDir, TestServer, wait_until};

#[tokio::test]
async fn start_status_restart_and_stop_work_like_zkserver() {
    let dir = TempDir::new();
    let server = TestServer::standalone(&dir, "");
    let heading = format!("Using config: {}\n", server.file.display());
    let port = server.client;

    assert_eq!(server.command("status").await.0, Some(1));
    let (code, output) = server.command("start").await;
    assert_eq!(code, Some(0), "{output}");
    // On a busy machine, the output can also say that the server is still opening its data.
    assert!(output.starts_with(&format!("{heading}Starting quorate ... STARTED")), "{output}");
    let expected = format!(
        "{heading}Client port found: {port}. Client address: 127.0.0.1. Client SSL: false.\nMode: standalone\n"
    );
    // The server accepts connections before it serves clients, so the first `status` can fail.
    assert_eq!(server.wait_for_command("status").await, expected);
    let pid = fs::read_to_string(server.data.join("quorate.pid")).unwrap();
    let (code, output) = server.command("start").await;
    assert_eq!(code, Some(1));
    assert!(output.ends_with(&format!("already running as process {}.\n", pid.trim())), "{output}");

    let mut client = Client::connect(port).await;
    assert_eq!(client.create("/kept", b"x").await, Some(0));
    let output = server.wait_for_command("restart").await;
    assert!(has_stopped(&output) && output.contains("Starting quorate ... STARTED"), "{output}");
    assert_ne!(
        fs::read_to_string(server.data.join("quorate.pid")).unwrap(),
        pid,
        "`restart` must start a new process"
    );
    let mut client = Client::connect(port).await;
    assert_eq!(client.get("/kept").await, Some(Ok(b"x".to_vec())));

    let output = server.wait_for_command("stop").await;
    assert!(output.starts_with(&heading) && has_stopped(&output), "{output}");
    let (code, output) = server.command("stop").await;
    assert_eq!(code, Some(0));
    assert!(output.contains("no quorate to stop"), "{output}");
}

/// Returns whether the output says that the server has stopped. "no quorate to stop" counts too: if `stop` times out, the
/// server may exit before the test retries the command.
fn has_stopped(output: &str) -> bool {
    output.contains("Stopping quorate ... STOPPED\n") || output.contains("no quorate to stop")
}

#[tokio::test]
async fn pid_file_left_by_a_crash_is_ignored() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    server.mode().await;
    server.kill().await;
    assert!(!fs::read_to_string(server.data.join("quorate.pid")).unwrap().is_empty());
    assert!(server.command("stop").await.1.contains("no quorate to stop"));
    server.run();
    assert_eq!(server.mode().await, "standalone");
    assert_eq!(server.terminate().await, Some(0));
    assert_eq!(
        fs::read_to_string(server.data.join("quorate.pid")).unwrap(),
        "",
        "a clean stop must empty the pid file"
    );
}

#[tokio::test]
async fn server_is_stopped_even_if_its_pid_file_was_removed() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    server.mode().await;
    fs::remove_file(server.data.join("quorate.pid")).unwrap();
    assert!(server.command("start").await.1.contains("already running"));
    assert!(has_stopped(&server.wait_for_command("stop").await));
    assert_eq!(server.exit().await, Some(0));
}

#[tokio::test]
async fn changed_data_dir_stays_empty_while_the_old_server_has_the_ports() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    server.mode().await;
    let new = dir.0.join("new");
    server.add(&format!("dataDir={}\n", new.display()));
    let (code, output) = server.command("restart").await;
    assert_eq!(code, Some(1), "{output}");
    assert!(!new.join("quorate").exists(), "the new directory must not contain a database");
    assert_eq!(server.terminate().await, Some(0));
}

#[tokio::test]
async fn log_is_written_to_data_log_dir_and_read_after_a_restart() {
    let dir = TempDir::new();
    let log = dir.0.join("log-disk");
    let mut server = TestServer::standalone(&dir, &format!("dataLogDir={}\nsnapCount=20\n", log.display()));
    server.run();
    let mut client = Client::connect(server.client).await;
    assert_eq!(client.create("/kept", b"0").await, Some(0));
    let names = |dir: &std::path::Path| -> Vec<String> {
        let entries = fs::read_dir(dir.join("quorate")).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    };
    while !names(&server.data).iter().any(|name| name.starts_with("snapshot-")) {
        assert_eq!(client.set("/kept", b"1").await, Some(0));
    }
    server.kill().await;
    assert!(names(&log).iter().any(|name| name.starts_with("log-")), "{:?}", names(&log));
    assert!(names(&server.data).iter().all(|name| name.starts_with("snapshot") || name == "lock"));

    server.run();
    let mut client = Client::connect(server.client).await;
    assert_eq!(client.get("/kept").await, Some(Ok(b"1".to_vec())));
    assert_eq!(server.terminate().await, Some(0));
}

#[tokio::test]
async fn log_format_json_writes_json_lines() {
    let dir = TempDir::new();
    let server = TestServer::standalone(&dir, "ticktime=5\n");
    let out = fs::File::create(dir.0.join("json")).unwrap();
    let mut child = tokio::process::Command::new(super::harness::PROGRAM)
        .args(["server", "--log-format", "json"])
        .arg(&server.file)
        .stderr(out)
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    server.mode().await;
    child.kill().await.unwrap();
    let output = fs::read_to_string(dir.0.join("json")).unwrap();
    let lines: Vec<serde_json::Value> =
        output.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines[0]["level"], "WARN");
    assert!(lines[0]["message"].as_str().unwrap().contains("did you mean `tickTime`?"), "{output}");
    assert!(lines.len() > 3);
}

#[tokio::test]
async fn server_raises_its_limit_of_open_files() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "maxClientCnxns=0\n");
    server.run_limited("-S -n 64");
    let mut clients = Vec::new();
    for _ in 0..100 {
        clients.push(Client::connect(server.client).await);
    }
    for client in &mut clients {
        assert_eq!(client.sync().await, Some(0));
    }
    assert_eq!(server.terminate().await, Some(0));
}

#[tokio::test]
async fn silent_connections_leave_file_descriptors_for_clients_and_storage() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "maxClientCnxns=0\nsnapCount=20\n");
    server.run_limited("-n 150");
    server.mode().await;
    let mut silent = Vec::new();
    for _ in 0..300 {
        silent.push(tokio::net::TcpStream::connect(("127.0.0.1", server.client)).await.unwrap());
    }
    let mut client = Client::connect(server.client).await;
    assert_eq!(client.create("/written", b"").await, Some(0));
    for _ in 0..50 {
        assert_eq!(client.set("/written", b"x").await, Some(0));
    }
    wait_until("there is a snapshot", || async {
        let mut names = fs::read_dir(server.data.join("quorate")).unwrap();
        names
            .any(|entry| entry.unwrap().file_name().to_string_lossy().starts_with("snapshot-0"))
            .then_some(())
    })
    .await;
    assert_eq!(server.terminate().await, Some(0));
}

#[tokio::test]
async fn max_client_cnxns_limits_the_connections_of_one_address() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "maxClientCnxns=2\n");
    server.run();
    let mut first = Client::connect(server.client).await;
    let _second = Client::connect(server.client).await;
    assert!(Client::try_connect(server.client).await.is_none(), "the third connection must be closed");
    assert_eq!(first.sync().await, Some(0), "the other connections must still work");
    drop(first);
    let mut third = Client::connect(server.client).await;
    assert_eq!(third.sync().await, Some(0));
}
