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
