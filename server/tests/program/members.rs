use std::fs;
use std::path::Path;

use quorate::ErrorCode;
use quorate::peer::MemberChange;

use super::client::Client;
use super::harness::{TempDir, TestServer, run, wait_until};

/// Creates four servers, of which only the fourth has `server.4` in its configuration. Also returns that line.
fn three_and_a_new_one(dir: &TempDir) -> (Vec<TestServer>, String) {
    let servers = TestServer::ensemble(dir, &["", "", "", ""], "");
    let text = fs::read_to_string(&servers[3].file).unwrap();
    let new = text.lines().find(|line| line.starts_with("server.4=")).unwrap();
    for server in &servers[..3] {
        let text = fs::read_to_string(&server.file).unwrap();
        fs::write(&server.file, text.replace(new, "")).unwrap();
    }
    (servers, new.to_owned())
}

#[tokio::test]
async fn lost_server_is_replaced_and_a_running_one_removed_while_a_client_writes() {
    let dir = TempDir::new();
    let (mut servers, new) = three_and_a_new_one(&dir);
    for server in servers[..3].iter_mut() {
        server.run();
    }
    let mut client = Client::connect(servers[0].client).await;
    assert_eq!(client.create("/kept", b"x").await, Some(0));
    let members = servers[0].wait_for_command("members").await;
    assert!(members.contains("server.3=127.0.0.1:") && !members.contains("server.4="), "{members}");

    servers[1].kill().await;
    servers[3].run();
    let path = |text: &'static str| Path::new(text);
    // Retry: the command fails and changes nothing if the new server has not started in time, or while the new ensemble
    // is still storing its first list.
    wait_until("server 4 has replaced server 2", || async {
        let (code, text) = run(&[path("replace"), &servers[0].file, path("2"), Path::new(&new)]).await;
        let is_too_early =
            ["members were not changed", "is in progress"].iter().any(|reason| text.contains(reason));
        assert!(code == Some(0) || is_too_early, "{text}");
        (code == Some(0)).then_some(())
    })
    .await;
    wait_until("server 4 knows the new members", || async {
        let members = servers[3].wait_for_command("members").await;
        (members.contains("server.4=127.0.0.1:") && !members.contains("server.2=")).then_some(())
    })
    .await;
    let mut client = Client::connect(servers[3].client).await;
    assert_eq!(client.set("/kept", b"y").await, Some(0));

    let (code, text) = run(&[path("remove"), &servers[0].file, path("3")]).await;
    assert!(code == Some(0) && !text.contains("server.3="), "{text}");
    wait_until("server 3 says that it was removed", || async {
        let log = servers[2].log();
        // If server 3 was the leader, it may find the new leader before the new leader has applied the removal. Server
        // 3 then tries to join for `initLimit` (an hour here) before it reports its removal. The test therefore also
        // accepts a logged attempt to join.
        let joins =
            log.split_once("voters=1, 4").is_some_and(|(_, later)| later.contains("a leader was found"));
        (joins || log.contains("it was removed from the ensemble")).then_some(())
    })
    .await;
    let mut client = Client::connect(servers[0].client).await;
    assert_eq!(client.sync().await, Some(0));
    assert_eq!(client.get("/kept").await, Some(Ok(b"y".to_vec())));
}

#[tokio::test]
async fn only_valid_changes_by_the_servers_user_are_accepted() {
    let dir = TempDir::new();
    let (mut servers, new) = three_and_a_new_one(&dir);
    for server in servers[..3].iter_mut() {
        server.run();
    }
    servers[0].wait_for_command("status").await;
    for (args, reason) in [
        (["join", "server.9=zk9"], "write server.4=host:2888:3888"),
        (["join", "server.9=participant"], "server 9 has no address"),
        (["join", "server.9=zk1:1:2,server.8=zk1:1:2"], "have the same address"),
    ] {
        let (code, text) = run(&[Path::new(args[0]), &servers[0].file, Path::new(args[1])]).await;
        assert!(code == Some(1) && text.contains(reason), "{args:?}: {text}");
    }
    let (code, text) =
        run(&[Path::new("replace"), &servers[0].file, Path::new("server.9"), Path::new(&new)]).await;
    assert!(code == Some(1) && text.contains("server 9 is not a member"), "{text}");
    let taken = Path::new("server.2=zk9:1:2");
    let (code, text) = run(&[Path::new("replace"), &servers[0].file, Path::new("3"), taken]).await;
    assert!(code == Some(1) && text.contains("server 2 is already a voter"), "{text}");
    let remove = Path::new("remove");
    let (code, text) = run(&[remove, &servers[0].file, Path::new("9")]).await;
    assert!(code == Some(1) && text.contains("server 9 is not a member"), "{text}");

    servers[3].run();
    servers[3].until_get("/health/ready", 200, "ready\n").await;
    // A guest can serve before a new ensemble has stored its first list.
    wait_until("server 4 warns", || async {
        servers[3].log().contains("differs from the members").then_some(())
    })
    .await;
    for (server, differs) in [(&servers[3], 1), (&servers[0], 0)] {
        let (_, metrics) = server.get("/metrics").await;
        assert!(metrics.contains(&format!("\nconfigured_members_differ {differs}\n")), "{metrics}");
    }
    let mistyped = new.replace("server.4", "server.2");
    let (code, text) = run(&[Path::new("join"), &servers[0].file, Path::new(&mistyped)]).await;
    assert!(code == Some(1) && text.contains("is not server 2 of this ensemble"), "{text}");

    let (code, text) = run(&[remove, &servers[0].file, Path::new("1"), Path::new("2"), Path::new("3")]).await;
    assert!(code == Some(1) && text.contains("there is no voter"), "{text}");

    fs::write(servers[0].data.join("quorate.key"), "guessed").unwrap();
    let (code, text) = run(&[Path::new("members"), &servers[0].file]).await;
    assert!(code == Some(1) && text.contains("another server has this admin port"), "{text}");
    let (code, text) = run(&[remove, &servers[0].file, Path::new("3")]).await;
    assert!(code == Some(1) && text.contains("as the server's user"), "{text}");
}

#[tokio::test]
async fn native_client_cannot_change_the_members_if_reconfig_is_switched_off() {
    for (setting, expected) in
        [("", ErrorCode::Unimplemented), ("reconfigEnabled=false", ErrorCode::ReconfigDisabled)]
    {
        let dir = TempDir::new();
        let mut server = TestServer::standalone(&dir, setting);
        server.run();
        server.wait_for_command("status").await;
        let client = quorate::Client::connect(&format!("127.0.0.1:{}", server.client)).await.unwrap();
        let error = client.change_members(MemberChange::default()).await.unwrap_err();
        assert!(error.is(expected), "{setting}: {error}");
    }
}

#[tokio::test]
async fn probe_of_a_removed_server_says_so() {
    let dir = TempDir::new();
    let mut servers = TestServer::three(&dir, "");
    for server in servers.iter_mut() {
        server.run();
    }
    assert_eq!(Client::connect(servers[2].client).await.create("/a", b"").await, Some(0));
    let remove = [Path::new("remove"), &servers[0].file, Path::new("3")];
    wait_until("`remove` succeeds", || async { (run(&remove).await.0 == Some(0)).then_some(()) }).await;
    servers[2].until_get("/health/ready", 503, "if it was removed").await;
}
