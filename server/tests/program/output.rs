//! Tests of output that cannot be written.

use std::io::Write as _;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Stdio;

use tokio::process::Command;

use super::client::Client;
use super::harness::{PROGRAM, TempDir, TestServer, get, wait_until};

/// Returns a command of the program whose standard output and standard error are pipes without a reader.
fn unread(args: &[&str]) -> Command {
    let closed_pipe = || std::io::pipe().unwrap().1;
    let mut command = Command::new(PROGRAM);
    command.args(args).stdin(Stdio::null()).stdout(closed_pipe()).stderr(closed_pipe()).kill_on_drop(true);
    command
}

async fn exit_code(args: &[&str]) -> Option<i32> {
    unread(args).status().await.unwrap().code()
}

#[tokio::test]
async fn server_serves_although_its_log_cannot_be_written() {
    let dir = TempDir::new();
    let server = TestServer::standalone(&dir, "snapCount=10\n");
    let file = server.file.to_str().unwrap();
    let mut process = unread(&["server", file]).spawn().unwrap();
    wait_until("the server is ready", || {
        assert_eq!(process.try_wait().unwrap(), None, "the server has ended");
        async { get(server.admin, "/health/ready", "localhost").await.filter(|(code, _)| *code == 200) }
    })
    .await;
    let mut client = Client::connect(server.client).await;
    for node in 0..30 {
        assert_eq!(client.create(&format!("/{node}"), b"").await, Some(0));
    }

    let backup = dir.0.join("backup");
    assert_eq!(exit_code(&["backup", file, backup.to_str().unwrap()]).await, Some(0));
    assert!(backup.exists());
    // The only effect of these commands is their output, so they fail.
    let address = format!("127.0.0.1:{}", server.client);
    assert_eq!(exit_code(&["members", file]).await, Some(1));
    assert_eq!(exit_code(&["lock", "/0", "--server", &address]).await, Some(1));
    assert_eq!(exit_code(&["dump", "--server", &address]).await, Some(1));

    exit_code(&["stop", file]).await;
    assert_eq!(process.wait().await.unwrap().code(), Some(0));
}

#[tokio::test]
async fn server_serves_and_counts_its_lost_lines_while_the_reader_of_its_log_stalls() {
    let (_reader, mut log) = UnixStream::pair().unwrap();
    log.set_nonblocking(true).unwrap();
    while log.write(&[b'\n'; 512]).is_ok() {}
    log.set_nonblocking(false).unwrap();
    let dir = TempDir::new();
    let server = TestServer::standalone(&dir, "");
    let file = server.file.to_str().unwrap();
    let mut process = unread(&["server", file]).stderr(OwnedFd::from(log)).spawn().unwrap();
    wait_until("the server is ready", || async {
        get(server.admin, "/health/ready", "localhost").await.filter(|(code, _)| *code == 200)
    })
    .await;
    let (_, metrics) = get(server.admin, "/metrics", "localhost").await.unwrap();
    assert_ne!(metrics.lines().find_map(|line| line.strip_prefix("lost_log_lines ")).unwrap(), "0");
    exit_code(&["stop", file]).await;
    assert_eq!(process.wait().await.unwrap().code(), Some(0));
}

#[tokio::test]
async fn failed_commands_keep_their_exit_codes_although_nothing_can_be_printed() {
    let dir = TempDir::new();
    let missing = dir.0.join("missing");
    let missing = missing.to_str().unwrap();
    let commands: [&[&str]; 13] = [
        &["server", missing],
        &["start", missing],
        &["stop", missing],
        &["restart", missing],
        &["status", missing],
        &["members", missing],
        &["remove", missing, "1"],
        &["backup", missing, missing],
        &["restore", missing, missing],
        &["import", missing],
        &["lock", "not a path"],
        &["shell", "-timeout", "soon"],
        &["no-such-command"],
    ];
    for args in commands {
        let printed = Command::new(PROGRAM).args(args).output().await.unwrap();
        assert!(!printed.status.success() && !printed.stderr.is_empty(), "{args:?}");
        assert_eq!(exit_code(args).await, printed.status.code(), "{args:?}");
    }
}
