use std::fs;
use std::path::Path;

use super::harness::{TempDir, TestServer, run};

#[tokio::test]
async fn all_problems_are_listed_at_once_and_nothing_is_changed() {
    let dir = TempDir::new();
    let server = TestServer::standalone(&dir, "");
    let (code, text) = server.command("check").await;
    assert!(code == Some(0) && text.contains("no problems"), "{text}");

    server.add("snapCount=many\nssl.crl=true\nsecureClientPort=2281\nssl.clientAuth=none\n");
    server.add("ssl.keyStore.location=/missing.p12\nssl.keyStore.password=hunter2\n");
    server.add("backup.dir=/missing\nadmin.serverPort=2281\n");
    let flags = "\u{feff}SERVER_JVMFLAGS=\"-Dzookeeper.sessionRequireClientSASLAuth=true\"\r\n";
    fs::write(dir.0.join("java.env"), flags).unwrap();
    let (code, text) = server.command("check").await;
    for expected in
        ["snapCount", "ssl.crl", "/missing.p12", "java.env:1", "backup.dir", "is the same as", "6 problems"]
    {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    assert!(code == Some(2) && !text.contains("hunter2"), "{text}");
    assert_eq!(fs::read_dir(&server.data).unwrap().count(), 0);
}

#[tokio::test]
async fn configuration_beyond_a_limit_is_refused_with_that_limit() {
    let dir = TempDir::new();
    let server = TestServer::standalone(&dir, &"server.1=a:1:2\n".repeat(5_000));
    for (file, limit) in [(&*server.file, "4096"), (Path::new("/dev/zero"), "1024 KiB")] {
        let (code, text) = run(&[Path::new("server"), file]).await;
        assert!(code == Some(2) && text.contains(limit) && text.len() < 1_000, "{code:?}: {text}");
    }
}

#[tokio::test]
async fn report_names_its_sources_and_ends_with_the_protections() {
    let dir = TempDir::new();
    let server = TestServer::standalone(&dir, "superUser=root\n");
    let text = server.command("check").await.1;
    for expected in
        ["result: no client has to log in\n", "ACLs apply, except to [\"sasl:root\"]", " is not encrypted\n"]
    {
        assert!(text.contains(expected), "{expected}: {text}");
    }

    fs::write(dir.0.join("jaas"), "Server { Module required user_ann=\"${ann}\"; };").unwrap();
    fs::write(dir.0.join("java.env"), ". $ZOOCFGDIR/login.env\nJVMFLAGS=\"$JVMFLAGS $NOT_SET\"").unwrap();
    let flags = "-Dzookeeper.sessionRequireClientSASLAuth=true -Djava.security.auth.login.config=$ZOOCFGDIR/jaas -Dann=hunter2";
    fs::write(dir.0.join("login.env"), format!("JVMFLAGS=\"{flags}\"")).unwrap();
    let (code, text) = server.command("check").await;
    let read = ["zoo.cfg", "java.env", "login.env", "jaas"]
        .map(|name| format!("read: {}\n", dir.0.join(name).display()));
    for expected in [&*read.concat(), "not read: NOT_SET", "result: every client must log in, by sasl"] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    assert!(code == Some(0) && !text.contains("hunter2"), "{text}");
}
