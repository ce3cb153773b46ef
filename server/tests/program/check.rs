use std::fs;
use std::path::Path;

use super::harness::{TempDir, TestServer, run};

/// Returns the report of `quorate check`, as an error if it finds a problem. Checks that the server gives the same verdict.
pub(crate) async fn verdict(server: &mut TestServer) -> Result<String, String> {
    let (code, report) = server.command("check").await;
    let started = server.run_until_started().await;
    let (Ok(log) | Err(log)) = &started;
    assert_eq!(code == Some(0), started.is_ok(), "{report}{log}");
    assert!(!report.contains("hunter2") && !log.contains("hunter2"), "{report}{log}");
    if started.is_ok() {
        return Ok(report);
    }
    let mut problems = report.lines().filter_map(|line| line.strip_prefix("problem: "));
    assert!(problems.all(|problem| log.contains(problem)) && !log.contains("is open at"), "{report}{log}");
    Err(report)
}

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
async fn bytes_that_are_not_text_are_refused_with_their_line_unless_they_are_in_a_comment() {
    let dir = TempDir::new();
    let server = TestServer::standalone(&dir, "");
    let valid = fs::read_to_string(&server.file).unwrap() + "# Größe\n";
    let utf_16: Vec<_> = format!("\u{feff}{valid}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin_1 = |text: &str| text.chars().map(|character| character as u8).collect::<Vec<_>>();
    for saved in [utf_16, latin_1(&valid)] {
        fs::write(&server.file, saved).unwrap();
        assert_eq!(server.command("check").await.0, Some(0));
    }

    fs::write(&server.file, latin_1(&format!("{valid}dataLogDir=/größe\n"))).unwrap();
    let (code, text) = server.command("check").await;
    let place = format!(":{}: dataLogDir=", valid.lines().count() + 1);
    assert!(code == Some(2) && text.contains(&place) && text.contains("save the file as UTF-8"), "{text}");
}

#[tokio::test]
async fn line_that_was_appended_in_a_different_encoding_is_refused_without_its_secret() {
    let dir = TempDir::new();
    let server = TestServer::standalone(&dir, "");
    let valid = fs::read_to_string(&server.file).unwrap();
    let line = "ssl.keyStore.password=Z\r\n";
    let utf_16: Vec<_> = line.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for appended in [utf_16, format!("\u{feff}{line}").into_bytes()] {
        fs::write(&server.file, [valid.as_bytes(), &appended].concat()).unwrap();
        let (code, text) = server.command("check").await;
        let place = format!(":{}: ", valid.lines().count() + 1);
        let problem =
            text.lines().find(|line| line.contains(&place) && line.contains("save the file as UTF-8"));
        assert!(code == Some(2) && problem.is_some_and(|line| line.contains("=…")), "{text}");
    }
}

#[tokio::test]
async fn empty_dynamic_file_does_not_make_a_server_run_alone() {
    let dir = TempDir::new();
    let dynamic = dir.0.join("zoo.cfg.dynamic");
    fs::write(&dynamic, "").unwrap();
    let server = TestServer::standalone(&dir, &format!("dynamicConfigFile={}\n", dynamic.display()));
    let (code, text) = server.command("check").await;
    assert!(code == Some(2) && text.contains("that file lists no server"), "{text}");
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

#[tokio::test]
async fn check_notes_an_election_timeout_that_is_too_long_for_common_sessions() {
    for (timing, expected) in [
        ("tickTime=2000\nmaxSessionTimeout=40000", Some("only after 10s")),
        ("tickTime=500\nmaxSessionTimeout=4000", Some("below 10s")),
        ("tickTime=500\nmaxSessionTimeout=40000", None),
        ("tickTime=2000\nminSessionTimeout=40000", None),
    ] {
        let dir = TempDir::new();
        let server = TestServer::three(&dir, &format!("syncLimit=5\n{timing}\n")).remove(0);
        let note = server
            .command("check")
            .await
            .1
            .lines()
            .find(|line| line.contains("a silent leader"))
            .map(str::to_owned);
        assert_eq!(note.is_some(), expected.is_some(), "{timing}: {note:?}");
        assert!(note.unwrap_or_default().contains(expected.unwrap_or_default()), "{timing}");
    }
}

#[tokio::test]
async fn log_names_the_optional_settings_that_are_on() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "answerBeforeLocalSync=true\n");
    fs::write(dir.0.join("java.env"), "JVMFLAGS='-Dzookeeper.audit.enable=true -DextendedTypesEnabled=true'")
        .unwrap();
    let line = "these optional settings are on: answerBeforeLocalSync, audit.enable\n";
    for text in [server.command("check").await.1, server.run_until_started().await.unwrap()] {
        assert!(text.contains(line) && text.contains("-DextendedTypesEnabled has no effect"), "{text}");
    }
}
