//! Who gets in at the ports of a server. `logins.rs` has SASL, and `tests/deployments/test_protections.py` compares with ZooKeeper.

use std::fs;
use std::net::TcpStream;

use quorate::peer::MemberChange;
use quorate_admin::parts::routes;

use super::harness::{TempDir, TestServer, free_ports, wait_until};

/// Stands for the machine's address on the network.
const OUTSIDE: &str = "127.0.0.2";

fn is_open(host: &str, port: u16) -> bool {
    TcpStream::connect((host, port)).is_ok()
}

/// Starts the only voter of an ensemble, with `settings` as its whole configuration of ports for clients. Its line ends with
/// `listed`. In both, `PORT` stands for its client port. Returns its line without that end too.
async fn voter(dir: &TempDir, settings: &str, listed: &str) -> (TestServer, String) {
    let mut server = TestServer::standalone(dir, "");
    let [quorum, election] = free_ports();
    let line = format!("server.1=127.0.0.1:{quorum}:{election}");
    let data = server.data.display();
    let text = format!(
        "dataDir={data}\ninitLimit=7200\nsyncLimit=7200\nstandaloneEnabled=false\nadmin.serverPort={}\n{line}{listed}\n{settings}",
        server.admin
    );
    fs::write(&server.file, text.replace("PORT", &server.client.to_string())).unwrap();
    fs::write(server.data.join("myid"), "1").unwrap();
    server.run();
    server.until_get("/health/ready", 200, "").await;
    (server, line)
}

#[tokio::test]
#[cfg(target_os = "linux")]
async fn client_port_is_open_only_at_the_host_that_the_file_names() {
    for (settings, listed, expected) in [
        ("clientPort=PORT", ";127.0.0.1:PORT", [true, false]),
        ("clientPortAddress=127.0.0.1", ";PORT", [true, false]),
        ("clientPort=0", ";PORT", [false, false]),
    ] {
        let dir = TempDir::new();
        let (server, _) = voter(&dir, settings, listed).await;
        assert_eq!(["127.0.0.1", OUTSIDE].map(|host| is_open(host, server.client)), expected, "{settings}");
    }
}

#[tokio::test]
#[cfg(target_os = "linux")]
async fn moved_client_port_keeps_the_configured_host() {
    let dir = TempDir::new();
    let [moved] = free_ports();
    let (server, line) = voter(&dir, "clientPortAddress=127.0.0.1", ";PORT").await;
    server.join(&format!("{line};{moved}")).await;
    wait_until("the new port is open", || async { is_open("127.0.0.1", moved).then_some(()) }).await;
    assert!(!is_open(OUTSIDE, moved));
}

#[tokio::test]
async fn skip_acl_opens_the_members_only_together_with_reconfig_enabled() {
    for (reconfig, is_allowed) in [("", false), ("reconfigEnabled=true", true)] {
        let dir = TempDir::new();
        let [quorum, election] = free_ports();
        let (server, _) = voter(&dir, &format!("skipACL=yes\n{reconfig}"), ";127.0.0.1:PORT").await;
        let client = quorate::Client::connect(&format!("127.0.0.1:{}", server.client)).await.unwrap();
        let observer = format!("server.2=127.0.0.1:{quorum}:{election}:observer").parse().unwrap();
        let changed = client.change_members(MemberChange::add(observer)).await;
        assert_eq!(changed.is_ok(), is_allowed, "{changed:?}");
    }
}

#[tokio::test]
#[cfg(target_os = "linux")]
async fn admin_server_shows_no_nodes_to_callers_who_cannot_connect_as_clients() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "admin.serverAddress=0.0.0.0\n");
    server.run();
    let client = quorate::Client::connect(&format!("127.0.0.1:{}", server.client)).await.unwrap();
    client.create("/payroll", "confidential").ephemeral().await.unwrap();
    let _watch = client.watch("/payroll").await.unwrap();

    let list = server.get("/commands").await.1;
    let commands = list.split('"').filter(|part| part.starts_with("/commands/"));
    let others = ["/members", "/backup", "/api/sizes", "/commands/wchc", "/commands/%64ump"];
    let mut closed = Vec::new();
    for route in routes().map(|(route, _)| route).chain(commands).chain(others) {
        let (status, text) = server.get(&format!("{route}?path=/payroll")).await;
        assert!(!text.contains("payroll") && !text.contains("confidential"), "{route}: {text}");
        if status == 403 {
            assert!(text.contains("set admin.users"), "{text}");
            closed.push(route.rsplit('/').next().unwrap());
        }
    }
    let expected = "facts work tree largest value dump watches watches_by_path backup sizes wchc %64ump";
    assert_eq!(closed.join(" "), expected);
    assert!(server.wait_for_command("top").await.contains("/payroll"));
    assert!(server.command("check").await.1.contains("need no log-in, but see no nodes"));
}

#[tokio::test]
async fn check_finds_a_host_for_clients_that_this_machine_does_not_have() {
    let dir = TempDir::new();
    let server = TestServer::standalone(&dir, "clientPortAddress=192.0.2.1\n");
    let (code, text) = server.command("check").await;
    assert!(code == Some(2) && text.contains("cannot listen at \"192.0.2.1\""), "{text}");
}
