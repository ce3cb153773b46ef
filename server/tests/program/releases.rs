//! Runs the program on what each release has stored. `tests/releases/fixtures` has the fixtures.

#[path = "../../../tests/releases/listing.rs"]
mod listing;

use std::fs;
use std::path::{Path, PathBuf};

use quorate::SessionId;

use super::client::Client;
use super::harness::{TempDir, TestServer, run};
use listing::{assert_nodes, assert_restored_nodes, copy_files};

fn releases() -> Vec<PathBuf> {
    listing::releases(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

/// Creates a server with the data of the fixture `standalone`. If `is_split`, its log is in a `dataLogDir`.
fn standalone(dir: &TempDir, release: &Path, is_split: bool) -> TestServer {
    let server = TestServer::standalone(dir, "");
    let log = if is_split { dir.0.join("transactions") } else { server.data.clone() };
    server.add(&format!("dataLogDir={}\n", log.display()));
    copy_files(&release.join("standalone/data"), &server.data.join("quorate"));
    copy_files(&release.join("standalone/log"), &log.join("quorate"));
    server
}

async fn start(server: &mut TestServer) -> quorate::Client {
    server.run();
    server.mode().await;
    quorate::Client::connect(&format!("127.0.0.1:{}", server.client)).await.unwrap()
}

/// Starts the server, and asserts that it has the nodes and the open session of the fixture `standalone`.
async fn assert_whole(server: &mut TestServer, release: &Path) {
    assert_nodes(&start(server).await, &release.join("standalone")).await;
    assert!(resumes_session(server, release).await, "the session is lost");
}

/// Starts the server, and asserts that it has the lasting nodes of that fixture, and has ended its session.
async fn assert_restored(server: &mut TestServer, release: &Path) {
    assert_restored_nodes(&start(server).await, &release.join("standalone")).await;
    assert!(!resumes_session(server, release).await, "the session was revived");
}

async fn resumes_session(server: &TestServer, release: &Path) -> bool {
    let text = fs::read_to_string(release.join("standalone/session.txt")).unwrap();
    let (id, password) = text.trim().split_once(' ').unwrap();
    let id = SessionId::from_u64(u64::from_str_radix(id, 16).unwrap());
    let password = u128::from_str_radix(password, 16).unwrap().to_be_bytes();
    Client::try_resume(server.client, id, password).await.is_some()
}

#[tokio::test]
async fn server_starts_with_the_data_in_one_directory_or_in_two() {
    for release in releases() {
        for is_split in [false, true] {
            let dir = TempDir::new();
            assert_whole(&mut standalone(&dir, &release, is_split), &release).await;
        }
    }
}

#[tokio::test]
async fn data_is_recovered() {
    for release in releases() {
        let dir = TempDir::new();
        let mut server = standalone(&dir, &release, true);
        let (code, text) = run(&[Path::new("recover"), &server.file]).await;
        assert!(code == Some(1) && text.contains("in epoch 2") && !text.contains("damaged"), "{text}");
        let (code, text) =
            run(&[Path::new("recover"), Path::new("--accept-loss"), &server.with_short_sessions()]).await;
        assert_eq!(code, Some(0), "{text}");
        assert_restored(&mut server, &release).await;
    }
}

#[tokio::test]
async fn backup_is_restored_but_not_over_the_data_of_any_release() {
    let backups: Vec<_> = releases().into_iter().filter(|release| release.join("backup").exists()).collect();
    assert!(!backups.is_empty());
    for release in backups {
        let restore = Path::new("restore");
        let backup = release.join("backup");
        for other in releases() {
            let dir = TempDir::new();
            let (code, text) = run(&[restore, &standalone(&dir, &other, false).file, &backup]).await;
            assert!(code == Some(1) && text.contains("contains the data of a server"), "{text}");
        }
        let dir = TempDir::new();
        let mut server = TestServer::standalone(&dir, "");
        let (code, text) = run(&[restore, &server.with_short_sessions(), &backup]).await;
        assert_eq!(code, Some(0), "{text}");
        assert_restored(&mut server, &release).await;
    }
}

#[tokio::test]
async fn dump_is_loaded() {
    let dumps: Vec<_> = releases()
        .into_iter()
        .filter_map(|release| fs::read_to_string(release.join("dump.jsonl")).ok())
        .collect();
    assert!(!dumps.is_empty());
    for dump in dumps {
        let ensemble = quorate::LocalEnsemble::start(1).unwrap();
        let client = ensemble.client().unwrap();
        client.add_auth("digest", "owner:secret").await.unwrap();
        quorate_server::dump::load_from(&client, dump.as_bytes()).await.unwrap();
        let mut again = Vec::new();
        quorate_server::dump::dump_to(&client, &quorate::ZnodePath::root(), false, &mut again).await.unwrap();
        // Only the command marks the first and the last line.
        let dump = dump.replace(",\"first\":true", "").replace(",\"last\":true", "");
        let expected: Vec<_> = dump.lines().filter(|line| !line.contains("/ephemeral\"")).collect();
        assert_eq!(str::from_utf8(&again).unwrap().lines().collect::<Vec<_>>(), expected);
    }
}
