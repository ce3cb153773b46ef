//! Which JAAS files and keytabs a server accepts. `tests/deployments/test_logins.py` has the tickets of a real KDC.

use std::fs;
use std::path::Path;

use super::check::verdict;
use super::harness::{TempDir, TestServer, run};

const JAAS: &str = "java.security.auth.login.config";

fn with_jaas(dir: &TempDir, options: &str, settings: &str) -> TestServer {
    let jaas = dir.0.join("jaas");
    fs::write(&jaas, format!("Server {{ Module required {options}; }};")).unwrap();
    TestServer::standalone(dir, &format!("{JAAS}={}\n{settings}", jaas.display()))
}

#[tokio::test]
async fn two_jaas_files_must_have_the_same_section_for_the_server() {
    for (of_flag, refusal) in [
        (Some("Server { Module required user_ann=hunter2; }; KafkaServer { Module required; };"), None),
        (Some("Server { Module required user_ann=renewed; };"), Some("has a different section")),
        (Some("Client { Module required; };"), Some("has a different section")),
        (None, Some("cannot be compared")),
    ] {
        let dir = TempDir::new();
        let mut server = with_jaas(&dir, "user_ann=hunter2", "");
        if let Some(text) = &of_flag {
            fs::write(dir.0.join("other"), text).unwrap();
        }
        fs::write(dir.0.join("java.env"), format!("JVMFLAGS=-D{JAAS}=$ZOOCFGDIR/other")).unwrap();
        let report = verdict(&mut server).await.err();
        assert_eq!(report.is_some(), refusal.is_some(), "{of_flag:?}: {report:?}");
        assert!(report.unwrap_or_default().contains(refusal.unwrap_or_default()));
    }
}

#[tokio::test]
async fn commands_work_with_files_that_the_server_would_refuse() {
    let dir = TempDir::new();
    let mut server = with_jaas(&dir, "user_ann=hunter2", "");
    server.run_until_started().await.unwrap();
    fs::write(
        dir.0.join("java.env"),
        format!("if [ -n \"$KAFKA\" ]; then\nJVMFLAGS=-D{JAAS}=/kafka.jaas\nfi"),
    )
    .unwrap();
    assert_eq!((server.command("check").await.0, server.command("restart").await.0), (Some(2), Some(2)));
    assert_eq!(server.mode().await, "standalone");
    let (code, text) = run(&[Path::new("backup"), &server.file, &dir.0.join("backup")]).await;
    assert_eq!(code, Some(0), "{text}");
    let file = server.file.clone();
    let ((code, text), exit) = tokio::join!(async { run(&[Path::new("stop"), &file]).await }, server.exit());
    assert_eq!((code, exit), (Some(0), Some(0)), "{text}");
}

#[cfg(feature = "kerberos")]
mod kerberos {
    use super::*;

    const SHORT: &str = "kerberos.removeRealmFromPrincipal=true\n";

    /// Creates a server with keys for `zookeeper/zk` in `realms`. `krb5` is the text of its `krb5.conf`, if that exists.
    fn with_keys(
        dir: &TempDir,
        realms: &[&str],
        krb5: Option<&str>,
        options: &str,
        settings: &str,
    ) -> TestServer {
        let counted = |bytes: &[u8]| [&(bytes.len() as u16).to_be_bytes()[..], bytes].concat();
        let mut keytab = vec![5, 2];
        for realm in realms {
            let name = [realm, "zookeeper", "zk"].map(|part| counted(part.as_bytes())).concat();
            let entry = [&[0, 2][..], &name, &[0; 9], &[0, 18], &counted(&[7; 32])].concat();
            keytab.extend((entry.len() as u32).to_be_bytes().into_iter().chain(entry));
        }
        fs::write(dir.0.join("keytab"), keytab).unwrap();
        if let Some(text) = &krb5 {
            fs::write(dir.0.join("krb5.conf"), text).unwrap();
        }
        fs::write(dir.0.join("java.env"), "JVMFLAGS=-Djava.security.krb5.conf=$ZOOCFGDIR/krb5.conf").unwrap();
        with_jaas(dir, &format!("keyTab=\"{}\" {options}", dir.0.join("keytab").display()), settings)
    }

    #[tokio::test]
    async fn passwords_beside_a_keytab_count_only_with_any_principal() {
        let with_super = "SASLAuthenticationProvider.superPassword=hunter2\n";
        for (principal, expected) in
            [("zookeeper/zk@A", "tickets\n"), ("*", "tickets, and the passwords of its users (2)")]
        {
            let dir = TempDir::new();
            let options = format!("principal=\"{principal}\"; Old required user_ann=hunter2");
            let report = verdict(&mut with_keys(&dir, &["A"], None, &options, with_super)).await.unwrap();
            assert!(report.contains(&format!("SASL accepts Kerberos {expected}")), "{report}");
        }
    }

    #[tokio::test]
    async fn unknown_default_realm_is_refused_only_where_it_matters() {
        let in_a = Some("[libdefaults]\ndefault_realm = A");
        let none = Some("");
        let with_rule = &format!("{SHORT}security.auth_to_local=RULE:[1:$1@$0](.*@A)s/@.*//");
        for (realms, krb5, principal, settings, refusal) in [
            (&["A", "B"][..], in_a, "zookeeper/zk", SHORT, None),
            (&["B"], none, "zookeeper/zk", SHORT, None),
            (&["A", "B"], none, "zookeeper/zk@B", SHORT, None),
            (&["A", "B"], none, "*", "", None),
            (&["A", "B"], none, "*", with_rule, None),
            (&["B"], None, "zookeeper/zk@B", "", None),
            (&["A", "B"], none, "*", SHORT, Some("Set default_realm")),
            (&["A", "B"], none, "zookeeper/zk", "", Some("Set default_realm")),
            (&["B"], in_a, "zookeeper/zk", "", Some("Add the realm to the principal")),
            (&["B"], None, "zookeeper/zk@B", SHORT, Some("Make the file readable")),
        ] {
            let dir = TempDir::new();
            let options = format!("principal=\"{principal}\"");
            let report = verdict(&mut with_keys(&dir, realms, krb5, &options, settings)).await.err();
            assert_eq!(report.is_some(), refusal.is_some(), "{realms:?}, {krb5:?}, {principal}: {report:?}");
            assert!(report.unwrap_or_default().contains(refusal.unwrap_or_default()));
        }
    }
}
