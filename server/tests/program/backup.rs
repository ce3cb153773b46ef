use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;
use std::time::{Duration, Instant};

use tokio::process::Command;

use super::client::Client;
use super::harness::{PROGRAM, TempDir, TestServer, run, wait_until};

/// Waits until a line of the server's metrics starts with `start`.
async fn until_metric(server: &TestServer, start: &str) {
    let line = format!("\n{start}");
    wait_until(start, || async { server.get("/metrics").await.1.contains(&line).then_some(()) }).await;
}

#[tokio::test]
async fn backup_of_a_running_server_is_restored_on_another_one() {
    let dir = TempDir::new();
    let new_dir = TempDir::new();
    let file = dir.0.join("today");
    let backup = Path::new("backup");
    let mut server = TestServer::standalone(&dir, "");
    let (code, text) = run(&[backup, &server.file, &file]).await;
    assert_eq!(code, Some(1), "`backup` must fail while the server is not running: {text}");

    server.run();
    let mut client = Client::connect(server.client).await;
    assert_eq!(client.create("/kept", b"x").await, Some(0));
    assert_eq!(client.restrict_access("/kept").await, Some(0));
    let (code, text) = run(&[backup, &server.file, &file]).await;
    assert_eq!(code, Some(0), "{text}");
    assert!(run(&[backup, &server.file, &server.file]).await.1.contains("is not a backup"));
    assert_eq!(run(&[backup, &server.file, &file]).await.0, Some(0), "an older backup is replaced");
    let piped = Command::new(PROGRAM).arg(backup).arg(&server.file).arg("-").output().await.unwrap();
    assert!(
        piped.status.success() && quorate::backup::check_stream(&mut &piped.stdout[..]).is_ok(),
        "{piped:?}"
    );
    assert_eq!(server.get("/backup").await.0, 401, "a backup request without the key must be refused");

    let restore = Path::new("restore");
    let (code, text) = run(&[restore, &server.file, &file]).await;
    assert_eq!(code, Some(3), "`restore` must fail while the server is running: {text}");
    assert_eq!(server.terminate().await, Some(0));
    let (code, text) = run(&[restore, &server.file, &file]).await;
    assert!(code == Some(1) && text.contains("contains the data of a server"), "{text}");

    let mut new = TestServer::standalone(&new_dir, &format!("dataLogDir={}/log\n", new_dir.0.display()));
    #[expect(clippy::disallowed_methods, reason = "only the least duration is checked")]
    let began = Instant::now();
    let (code, text) = run(&[restore, &new.with_short_sessions(), &file]).await;
    assert!(code == Some(0) && text.starts_with("Restored "), "{text}");
    assert!(began.elapsed() >= Duration::from_secs(1), "a client of the old server may still hold a lock");
    new.run();
    assert_eq!(Client::connect(new.client).await.get("/kept").await, Some(Err(-102)), "the ACL was lost");
}

#[tokio::test]
async fn server_saves_backups_by_itself() {
    let dir = TempDir::new();
    let backups = dir.0.join("backups");
    fs::create_dir(&backups).unwrap();
    let mut server = TestServer::standalone(&dir, &format!("backup.dir={}\n", backups.display()));
    server.run();
    let file = wait_until("there is a backup", || async {
        let files = fs::read_dir(&backups).unwrap().map(|file| file.unwrap().path());
        files.into_iter().find(|file| file.extension().is_some_and(|extension| extension == "backup"))
    })
    .await;
    assert!(quorate::backup::check(file).is_ok());
}

#[tokio::test]
async fn ensemble_continues_from_one_of_three_servers_and_refuses_the_others() {
    let dir = TempDir::new();
    let mut servers = TestServer::three(&dir, "");
    for server in servers.iter_mut() {
        server.run();
    }
    let mut client = Client::connect(servers[0].client).await;
    assert_eq!(client.create("/kept", b"x").await, Some(0));
    // The write needed only two servers. Wait until all three servers serve clients.
    for server in &servers {
        server.mode().await;
    }
    for server in &mut servers {
        assert_eq!(server.terminate().await, Some(0));
    }
    let recover = Path::new("recover");
    let (code, text) = run(&[recover, &servers[0].file]).await;
    assert!(code == Some(1) && text.contains("--accept-loss"), "{text}");
    let (code, text) = run(&[recover, Path::new("--accept-loss"), &servers[0].with_short_sessions()]).await;
    assert!(code == Some(0) && text.contains("The old data is in "), "{text}");

    servers[0].run();
    servers[1].run();
    until_metric(&servers[0], "problems 1\n").await;

    // With an empty directory, the old member helps to found the new ensemble.
    assert_eq!(servers[1].terminate().await, Some(0));
    fs::remove_dir_all(servers[1].data.join("quorate")).unwrap();
    servers[1].run();
    assert_eq!(Client::connect(servers[1].client).await.get("/kept").await, Some(Ok(b"x".to_vec())));

    servers[2].run();
    for server in &servers {
        let others = if server.client == servers[2].client { 2 } else { 1 };
        until_metric(server, &format!("other_ensemble_servers {others}\n")).await;
    }
}

#[tokio::test]
async fn member_runs_alone_only_after_a_recovery_that_names_the_others_as_lost() {
    let dir = TempDir::new();
    let mut servers = TestServer::three(&dir, "");
    for server in servers.iter_mut() {
        server.run();
    }
    assert_eq!(Client::connect(servers[0].client).await.create("/kept", b"x").await, Some(0));
    for server in &mut servers {
        server.kill().await;
    }
    let server = &mut servers[0];
    let config = fs::read_to_string(&server.file).unwrap();
    let kept: Vec<_> = config.lines().filter(|line| !line.starts_with("server.")).collect();
    fs::write(&server.file, kept.join("\n")).unwrap();
    let (code, text) = run(&[Path::new("server"), &server.file]).await;
    assert!(code == Some(2) && text.contains("an ensemble with server 2, server 3"), "{text}");

    let recover = async |flags: &str| {
        let file = server.with_short_sessions();
        let args: Vec<_> = flags.split(' ').map(Path::new).chain([&*file]).collect();
        run(&args).await
    };
    let (code, text) = recover("recover --accept-loss --lost 2").await;
    assert!(code == Some(1) && text.contains("omits server 3."), "{text}");
    assert!(!server.data.join("quorate.new").exists(), "a failed command must remove what it wrote");
    // Several runs within a second need different names for the old data.
    for _ in 0..3 {
        let (code, text) = recover("recover --accept-loss --lost 2,3 --min-epoch 1900000000").await;
        assert!(code == Some(0) && text.contains("You can now start the server"), "{text}");
    }
    server.run();
    assert_eq!(Client::connect(server.client).await.get("/kept").await, Some(Ok(b"x".to_vec())));
    until_metric(server, "epoch 190").await;
}

#[tokio::test]
async fn restores_on_all_servers_form_one_ensemble() {
    let dir = TempDir::new();
    let file = dir.0.join("today");
    let mut servers = TestServer::three(&dir, "");
    for server in servers.iter_mut() {
        server.run();
    }
    assert_eq!(Client::connect(servers[0].client).await.create("/kept", b"x").await, Some(0));
    assert_eq!(run(&[Path::new("backup"), &servers[0].file, &file]).await.0, Some(0));
    for server in &mut servers {
        server.mode().await;
    }
    for server in &mut servers {
        server.kill().await;
        fs::remove_dir_all(server.data.join("quorate")).unwrap();
        assert_eq!(run(&[Path::new("restore"), &server.with_short_sessions(), &file]).await.0, Some(0));
    }
    for server in servers.iter_mut() {
        server.run();
    }
    let mut results = Vec::new();
    for server in &servers {
        server.mode().await;
    }
    for server in &servers {
        results.push(Client::connect(server.client).await.create("/once", b"").await);
    }
    assert_eq!(results, [Some(0), Some(-110), Some(-110)]);
}

#[tokio::test]
async fn interrupted_recovery_is_not_repeated_with_a_part_of_the_data() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, &format!("dataLogDir={}/log\n", dir.0.display()));
    server.run();
    assert_eq!(Client::connect(server.client).await.create("/kept", b"x").await, Some(0));
    assert_eq!(server.terminate().await, Some(0));
    let config = server.with_short_sessions();
    let recover = [Path::new("recover"), Path::new("--accept-loss"), &config];
    assert_eq!(run(&recover).await.0, Some(0));
    // This is the state just before the last rename.
    let log = dir.0.join("log/quorate");
    let new_log = dir.0.join("log/quorate.new");
    fs::rename(&log, &new_log).unwrap();
    fs::write(server.data.join("quorate.renaming"), "").unwrap();

    let (code, text) = run(&recover).await;
    assert!(code == Some(1) && text.contains(&format!("is in {}", new_log.display())), "{text}");
    assert_eq!(run(&[Path::new("server"), &server.file]).await.0, Some(1));
    fs::rename(&new_log, &log).unwrap();
    // This is the state just before the first rename: the data is whole.
    for new in [&new_log, &server.data.join("quorate.new")] {
        fs::create_dir(new).unwrap();
    }
    assert_eq!(run(&recover).await.0, Some(0));
    server.run();
    assert_eq!(Client::connect(server.client).await.get("/kept").await, Some(Ok(b"x".to_vec())));
}

#[tokio::test]
async fn server_continues_with_the_data_of_zookeeper() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    let fixture =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/zookeeper/fixtures/3.8/zookeeper/version-2");
    let zookeeper_data = server.data.join("version-2");
    fs::create_dir_all(&zookeeper_data).unwrap();
    for file in fs::read_dir(fixture).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), zookeeper_data.join(file.file_name())).unwrap();
    }
    let (code, text) = run(&[Path::new("server"), &server.file]).await;
    assert!(code == Some(3) && text.contains("run quorate import"), "must ask for an import: {text}");

    let import = Path::new("import");
    let elsewhere = server.data.join("elsewhere");
    fs::create_dir_all(&elsewhere).unwrap();
    fs::copy(zookeeper_data.join("snapshot.0"), elsewhere.join("snapshot.0")).unwrap();
    let (code, text) = run(&[import, &server.file, Path::new("--from"), &elsewhere]).await;
    assert!(code == Some(1) && text.contains("name it with --log"), "{text}");

    let (code, text) = run(&[import, &server.file]).await;
    assert!(code == Some(0) && text.starts_with("Imported "), "{text}");
    assert!(text.contains("without delay") && !text.contains("Wait"), "the sessions continue: {text}");
    let (code, text) = run(&[import, &server.file]).await;
    assert!(code == Some(1) && text.contains("contains the data of a server"), "{text}");
    server.run();
    assert_eq!(Client::connect(server.client).await.get("/shared").await, Some(Ok(Vec::new())));
    let (code, text) = run(&[import, &server.file]).await;
    assert!(code == Some(1) && text.contains("If ZooKeeper is running, stop it first"), "{text}");
}

#[tokio::test]
async fn backup_that_has_never_been_saved_shows_in_the_metrics() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "backup.dir=/dev/null\n");
    server.run();
    until_metric(&server, "backup_failures 1").await;
}

#[tokio::test]
async fn server_whose_data_was_moved_away_is_restored_from_a_pipe_for_the_owner_of_its_directory() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    let file = dir.0.join("today");
    server.run();
    assert_eq!(Client::connect(server.client).await.create("/kept", b"x").await, Some(0));
    assert_eq!(run(&[Path::new("backup"), &server.file, &file]).await.0, Some(0));
    assert_eq!(server.command("move-away").await.0, Some(3), "the server runs");
    server.terminate().await;
    assert!(server.command("move-away").await.1.contains("quorate.before-"));
    server.run();
    assert_eq!(server.exit().await, Some(3), "it must not start as a new server");

    // Only root can give the directory to another user.
    drop(chown(&server.data, Some(65_534), None));
    let mut restore = Command::new(PROGRAM);
    let output = restore
        .arg("restore")
        .arg(server.with_short_sessions())
        .arg("-")
        .stdin(fs::File::open(file).unwrap())
        .output()
        .await
        .unwrap();
    assert!(output.status.success() && !server.data.join("quorate.received").exists(), "{output:?}");
    let owners = ["", "quorate", "quorate/control", "quorate.pid"]
        .map(|name| server.data.join(name).metadata().unwrap().uid());
    assert_eq!(owners, [owners[0]; 4]);
    server.run();
    assert_eq!(Client::connect(server.client).await.get("/kept").await, Some(Ok(b"x".to_vec())));
}
