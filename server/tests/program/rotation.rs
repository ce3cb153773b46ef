//! Replaces the certificate files of three running servers, in the right order and in wrong ones.

use std::cell::Cell;
use std::fs;

use futures::future::join;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustix::process::Signal;

use super::client::Client;
use super::harness::{DEADLINE, TempDir, TestServer, wait_until};
use super::tls::{Authority, add_stores};

const APPLIED: &str = "the certificates for the other servers were read again";
const KEPT: &str = "cannot reload the certificates for the other servers, keeping the old ones";
const POSTPONED: &str = "to revoke a CA immediately, send SIGHUP";
const UNTRUSTED: &str = "no longer verifies against its own trust store";

/// Returns a new key and its certificate.
fn key_store(dir: &TempDir, issuer: &Authority) -> String {
    let file = dir.0.join("issued.pem");
    issuer.issue("127.0.0.1", &file);
    fs::read_to_string(file).unwrap()
}

fn intermediate_of(root: &Authority) -> Authority {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "intermediate");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    Authority(CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &root.0).unwrap())
}

async fn start(dir: &TempDir, trusted: &Authority, key_store: impl Fn() -> String) -> Vec<TestServer> {
    let mut servers = TestServer::three(dir, "sslQuorum=true\n");
    for server in &mut servers {
        fs::write(server.data.join("peer.pem"), key_store()).unwrap();
        fs::write(server.data.join("ca.pem"), trusted.0.pem()).unwrap();
        add_stores(server);
        server.run();
    }
    for server in &servers {
        server.mode().await;
    }
    servers
}

fn count(server: &TestServer, message: &str) -> usize {
    server.log().matches(message).count()
}

async fn until_count(server: &TestServer, message: &str, expected: usize) {
    let what = format!("the log has {message:?} {expected} times");
    wait_until(&what, || async { (count(server, message) >= expected).then_some(()) }).await;
}

/// Replaces a file atomically, and waits until the server has logged that it applies or rejects it. Returns whether it applies it.
async fn replace(server: &TestServer, name: &str, text: &str) -> bool {
    let applied = count(server, APPLIED);
    let kept = count(server, KEPT);
    fs::write(server.data.join("new"), text).unwrap();
    fs::rename(server.data.join("new"), server.data.join(name)).unwrap();
    wait_until("the server notices the file", || async {
        (count(server, APPLIED) + count(server, KEPT) > applied + kept).then_some(())
    })
    .await;
    count(server, APPLIED) > applied
}

/// Runs `steps` while one client of each server writes. The clients do not reconnect, so any interruption fails a write.
async fn without_failed_writes(servers: &[TestServer], steps: impl Future<Output = ()>) {
    let mut clients = Vec::new();
    for server in servers {
        clients.push(Client::connect(server.client).await);
    }
    let is_done = Cell::new(false);
    let writes = async {
        let mut is_last_round = false;
        while !is_last_round {
            is_last_round = is_done.get();
            for client in &mut clients {
                assert_eq!(client.set("/", b"x").await, Some(0));
            }
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    let steps = async {
        steps.await;
        is_done.set(true);
    };
    tokio::time::timeout(DEADLINE, join(writes, steps)).await.expect("a write has no response");
}

/// Restarts each server, which makes it read its files and open new connections.
async fn assert_each_rejoins(servers: &mut [TestServer]) {
    for server in servers {
        server.kill().await;
        server.run();
        server.mode().await;
    }
}

/// These are the steps of "Rotate the CA" in `server/docs/tls.md`.
#[tokio::test]
async fn ca_is_rotated_without_a_failed_write() {
    let dir = TempDir::new();
    let old = Authority::new();
    let new = Authority::new();
    let mut servers = start(&dir, &old, || key_store(&dir, &old)).await;
    without_failed_writes(&servers, async {
        for server in &servers {
            assert!(replace(server, "ca.pem", &(old.0.pem() + &new.0.pem())).await);
        }
        for server in &servers {
            assert!(replace(server, "peer.pem", &key_store(&dir, &new)).await);
        }
        for server in &servers {
            assert!(replace(server, "ca.pem", &new.0.pem()).await);
        }
    })
    .await;
    assert_each_rejoins(&mut servers).await;
}

#[tokio::test]
async fn new_ca_alone_is_postponed_until_the_certificates_follow() {
    let dir = TempDir::new();
    let old = Authority::new();
    let new = Authority::new();
    let mut servers = start(&dir, &old, || key_store(&dir, &old)).await;
    without_failed_writes(&servers, async {
        for server in &servers {
            assert!(!replace(server, "ca.pem", &new.0.pem()).await);
        }
    })
    .await;
    for server in &servers {
        assert!(replace(server, "peer.pem", &key_store(&dir, &new)).await);
        assert_eq!(count(server, POSTPONED), 1);
    }
    assert_each_rejoins(&mut servers).await;
}

#[tokio::test]
async fn sighup_applies_a_postponed_trust_store() {
    let dir = TempDir::new();
    let old = Authority::new();
    let servers = start(&dir, &old, || key_store(&dir, &old)).await;
    assert!(!replace(&servers[0], "ca.pem", &Authority::new().0.pem()).await);
    servers[0].signal(Signal::HUP);
    until_count(&servers[0], UNTRUSTED, 1).await;
    until_count(&servers[0], "is no longer trusted", 1).await;
}

/// The other servers may trust a CA that this one does not, so such a certificate must still be applied.
#[tokio::test]
async fn certificate_of_an_unknown_ca_is_applied_with_a_warning() {
    let dir = TempDir::new();
    let old = Authority::new();
    let servers = start(&dir, &old, || key_store(&dir, &old)).await;
    assert!(replace(&servers[0], "peer.pem", &key_store(&dir, &Authority::new())).await);
    assert_eq!(count(&servers[0], UNTRUSTED), 1);
}

#[tokio::test]
async fn incomplete_files_change_nothing_and_are_reported_once() {
    let dir = TempDir::new();
    let root = Authority::new();
    let issuer = intermediate_of(&root);
    let complete = || key_store(&dir, &issuer) + &issuer.0.pem();
    let mut servers = start(&dir, &root, complete).await;
    let renewed = complete();
    let other = complete();
    let ca = root.0.pem();
    let chain_start = |store: &str| store.find("-----BEGIN CERTIFICATE").unwrap();
    let mismatched = other[..chain_start(&other)].to_owned() + &renewed[chain_start(&renewed)..];
    let files = [
        ("peer.pem", ""),
        ("peer.pem", &renewed[..chain_start(&renewed)]),
        ("peer.pem", &renewed[..renewed.len() - 100]),
        ("peer.pem", renewed.strip_suffix(&issuer.0.pem()).unwrap()),
        ("peer.pem", &mismatched),
        ("ca.pem", ""),
        ("ca.pem", &ca[..ca.len() / 2]),
    ];
    let server = &servers[0];
    without_failed_writes(&servers, async {
        for (name, text) in files {
            let intact = fs::read_to_string(server.data.join(name)).unwrap();
            assert!(!replace(server, name, text).await, "{name}: {text}");
            assert!(replace(server, name, &intact).await);
        }
        assert!(!replace(server, "peer.pem", &mismatched).await);
        // Server 2 checks its files as often as server 1, so server 1 checks them again meanwhile.
        for _ in 0..3 {
            assert!(replace(&servers[1], "peer.pem", &complete()).await);
        }
    })
    .await;
    assert_eq!(count(server, KEPT), files.len() + 1);
    assert_each_rejoins(&mut servers[1..]).await;
}
