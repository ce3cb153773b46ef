//! What `quorate check` and the log say about a configuration that means something different in ZooKeeper.
//! `tests/interop/security.py` has the trust stores, which need OpenSSL.

use std::fs;

use super::harness::{TempDir, TestServer, wait_until};

const PROVIDER: &str = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n";

/// Returns the notes of `quorate check`, which must find no problem.
async fn notes(server: &TestServer) -> Vec<String> {
    let (code, text) = server.command("check").await;
    assert!(code == Some(0) && !text.contains("hunter2"), "{text}");
    text.lines().filter_map(|line| line.strip_prefix("note: ")).map(str::to_owned).collect()
}

/// Checks that `check` and the started server both give exactly the `expected` warnings that mention ZooKeeper. Returns them.
async fn assert_warns(mut server: TestServer, expected: &[&str]) -> Vec<String> {
    let mut notes = notes(&server).await;
    notes.retain(|note| note.contains("ZooKeeper"));
    let matches =
        notes.len() == expected.len() && notes.iter().zip(expected).all(|(note, part)| note.contains(part));
    assert!(matches, "expected {expected:?}, found {notes:#?}");

    let log = log_of_start(&mut server).await;
    let warnings: Vec<_> =
        log.lines().filter(|line| line.contains("WARN") && line.contains("ZooKeeper")).collect();
    assert_eq!(warnings.len(), notes.len(), "{log}");
    assert!(notes.iter().all(|note| log.contains(note)) && !log.contains("hunter2"), "{log}");
    notes
}

async fn log_of_start(server: &mut TestServer) -> String {
    server.run();
    let server = &*server;
    wait_until("the server runs", || async {
        Some(server.log()).filter(|log| log.contains("the server is running"))
    })
    .await
}

fn with_jaas(dir: &TempDir, options: &str, settings: &str) -> TestServer {
    let jaas = dir.0.join("jaas");
    fs::write(&jaas, format!("Server {{ Module required {options}; }};")).unwrap();
    TestServer::standalone(dir, &format!("java.security.auth.login.config={}\n{settings}", jaas.display()))
}

#[tokio::test]
async fn passwords_and_acls_that_zookeeper_ignores_cause_warnings() {
    let with_super = format!("{PROVIDER}SASLAuthenticationProvider.superPassword=hunter2\n");
    for (options, settings, expected) in [
        ("user_ann=hunter2", PROVIDER, &[][..]),
        ("user_super=unused", &with_super, &[]),
        ("user_ann=hunter2", &with_super, &["the user \"super\" can log in"]),
        ("user_ann=hunter2", "", &["without its SASL provider"]),
    ] {
        let dir = TempDir::new();
        assert_warns(with_jaas(&dir, options, settings), expected).await;
    }
}

#[cfg(feature = "kerberos")]
mod kerberos {
    use super::*;

    const USUAL: &str = "useKeyTab=true storeKey=true principal=\"zookeeper/zk\"";
    const SHORT: &str = "kerberos.removeRealmFromPrincipal=true\n";

    /// Creates a server with keys for `zookeeper/zk` in `realms`, at a site whose default realm is `USERS.EXAMPLE`.
    fn with_keys(dir: &TempDir, realms: &[&str], options: &str, settings: &str) -> TestServer {
        let counted = |bytes: &[u8]| [&(bytes.len() as u16).to_be_bytes()[..], bytes].concat();
        let mut keytab = vec![5, 2];
        for (service, realm) in realms.iter().map(|realm| ("zookeeper", *realm)).chain([("HTTP", "WEB")]) {
            let name = [realm, service, "zk"].map(|part| counted(part.as_bytes())).concat();
            let entry = [&[0, 2][..], &name, &[0; 9], &[0, 18], &counted(&[7; 32])].concat();
            keytab.extend((entry.len() as u32).to_be_bytes().into_iter().chain(entry));
        }
        fs::write(dir.0.join("keytab"), keytab).unwrap();
        fs::write(dir.0.join("krb5.conf"), "[libdefaults]\ndefault_realm = USERS.EXAMPLE\n").unwrap();
        fs::write(dir.0.join("java.env"), "JVMFLAGS=-Djava.security.krb5.conf=$ZOOCFGDIR/krb5.conf").unwrap();
        let options = format!("keyTab=\"{}\" {options}", dir.0.join("keytab").display());
        with_jaas(dir, &options, &format!("{PROVIDER}{settings}"))
    }

    #[tokio::test]
    async fn passwords_and_tickets_that_zookeeper_refuses_cause_warnings() {
        let with_super = "SASLAuthenticationProvider.superPassword=hunter2\n";
        let with_users = format!("{USUAL}; Old required user_kafka=hunter2 \"user_a\\nb\"=hunter2");
        for (options, settings, expected) in [
            (USUAL, SHORT, &[][..]),
            (USUAL, with_super, &["the users \"super\" can log in with a password"]),
            (&with_users, "", &["the users \"a\u{fffd}b\", \"kafka\" can log in with a password"]),
            (&USUAL.replace("storeKey=true", ""), "", &["lacks useKeyTab=true or storeKey=true"]),
            (
                "useKeyTab=true storeKey=true principal=\"*\" user_ann=hunter2",
                "",
                &["has the principal \"*\""],
            ),
        ] {
            let dir = TempDir::new();
            assert_warns(with_keys(&dir, &["USERS.EXAMPLE"], options, settings), expected).await;
        }
    }

    #[tokio::test]
    async fn keys_outside_the_default_realm_cause_warnings_until_the_realms_are_named() {
        let (both, in_services) = (["USERS.EXAMPLE", "SERVICES"], USUAL.replace("zk\"", "zk@SERVICES\""));
        let namesake =
            "key, \"SERVICES\", whereas ZooKeeper shortens those in the default realm \"USERS.EXAMPLE\"";
        let dir = TempDir::new();
        let warnings = assert_warns(with_keys(&dir, &both, &in_services, SHORT), &[namesake]).await;
        let suggested = format!("{SHORT}{}\n", warnings[0].rsplit_once(": ").unwrap().1);
        assert!(
            suggested.contains("security.auth_to_local=RULE:[1:$1@$0](.*@USERS[.]EXAMPLE)"),
            "{suggested}"
        );

        for (options, settings, expected) in [
            (&*in_services, &*suggested, &[][..]),
            (&in_services, &suggested.replace("//\n", "// DEFAULT\n"), &[namesake]),
            (&in_services, "", &[]),
            (USUAL, SHORT, &["\"SERVICES\", \"USERS.EXAMPLE\", whereas ZooKeeper shortens", "has no realm"]),
        ] {
            let dir = TempDir::new();
            assert_warns(with_keys(&dir, &both, options, settings), expected).await;
        }

        let dir = TempDir::new();
        let server = with_keys(&dir, &["USERS.EXAMPLE"], USUAL, SHORT);
        fs::remove_file(dir.0.join("krb5.conf")).unwrap();
        assert_warns(server, &["none was found in"]).await;
    }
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
        let note = notes(&server).await.into_iter().find(|note| note.contains("a silent leader"));
        assert_eq!(note.is_some(), expected.is_some(), "{timing}: {note:?}");
        assert!(note.unwrap_or_default().contains(expected.unwrap_or_default()), "{timing}");
    }
}

#[tokio::test]
async fn log_names_the_optional_settings_that_are_on() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "answerBeforeLocalSync=true\n");
    fs::write(
        dir.0.join("java.env"),
        "JVMFLAGS='-Dzookeeper.keepClientsDuringElection=true -DleaderGivesWay=true'",
    )
    .unwrap();
    let line = "these optional settings are on: answerBeforeLocalSync, keepClientsDuringElection\n";
    for text in [server.command("check").await.1, log_of_start(&mut server).await] {
        assert!(text.contains(line) && text.contains("-DleaderGivesWay has no effect"), "{text}");
    }
}
