//! Log-ins and the audit log. `tests/deployments/test_logins.py` has what needs Java or a KDC.

use std::fs;
use std::path::Path;

use quorate::client::digest_identity;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::client::{Client, SESSION_TIMEOUT};
use super::harness::{TempDir, TestServer, free_ports, get, run, wait_until};

/// Runs a command of the shell, which logs in as `ann`.
async fn as_ann(server: &TestServer, password: &str, command: &[&str]) -> (Option<i32>, String) {
    let jaas = server.data.join("client.jaas");
    let properties = server.data.join("client.properties");
    fs::write(&jaas, format!("Client {{ Module required username=ann password=\"{password}\"; }};")).unwrap();
    fs::write(&properties, format!("java.security.auth.login.config={}", jaas.display())).unwrap();
    let address = format!("127.0.0.1:{}", server.client);
    let timeout = SESSION_TIMEOUT.to_string();
    let options = [
        "shell",
        "-server",
        &address,
        "-timeout",
        &timeout,
        "-client-configuration",
        properties.to_str().unwrap(),
    ];
    run(&options.iter().chain(command).map(Path::new).collect::<Vec<_>>()).await
}

#[tokio::test]
async fn only_clients_that_log_in_are_served_and_their_changes_are_audited() {
    let dir = TempDir::new();
    let jaas = dir.0.join("jaas.conf");
    fs::write(&jaas, "\u{feff}Server {\r\n  Module required\r\n\r\n  user_ann = \"hunter2\" ;\r\n};\r\n")
        .unwrap();
    let mut server = TestServer::standalone(&dir, "sessionRequireClientSASLAuth=true\naudit.enable=true\n");
    server.add(&format!("java.security.auth.login.config={}\n", jaas.display()));
    server.run();
    server.mode().await;

    let (code, text) = as_ann(&server, "hunter2", &["create", "/a result=failure", "", "sasl:ann:r"]).await;
    assert_eq!(code, Some(0), "{text}");
    assert_eq!(as_ann(&server, "hunter2", &["get", "/a result=failure"]).await.0, Some(0));
    assert_eq!(as_ann(&server, "guess", &["create", "/b"]).await.0, Some(1));
    assert_eq!(Client::connect(server.client).await.create("/b", b"").await, Some(-124));
    assert_eq!(as_ann(&server, "hunter2", &["get", "/b"]).await.0, Some(1));
    assert_eq!(server.get("/api/node?path=/").await.0, 403);

    server.terminate().await;
    let log = server.log();
    assert_eq!(log.matches("the password of \"ann\" is wrong").count(), 1, "{log}");
    assert!(!log.contains("hunter2") && !log.contains("guess"), "{log}");
    let created = log.lines().find(|line| line.contains("operation=\"create\"")).unwrap();
    assert!(created.contains("ann") && created.contains("znode=\"/a result=failure\""), "{created}");
    assert!(created.contains("identities=\"ip:127.0.0.1,sasl:ann\""), "{created}");
    assert!(created.ends_with("result=\"success\"") && log.contains("serverStop"), "{log}");
}

#[tokio::test]
async fn admin_server_needs_a_log_in_but_its_own_commands_and_the_probes_do_not() {
    let dir = TempDir::new();
    let [probes] = free_ports();
    let mut server = TestServer::standalone(&dir, &format!("admin.users={}\n", digest_identity("ann:pw").id));
    server.add(&format!(
        "metricsProvider.className=a.PrometheusMetricsProvider\nmetricsProvider.httpPort={probes}\n"
    ));
    server.add("metricsProvider.httpHost=127.0.0.1\n");
    server.run();
    let mut client = Client::connect(server.client).await;
    for path in ["/small", "/large", "/large/a"] {
        assert_eq!(client.create(path, b"").await, Some(0));
    }

    assert_eq!(server.get("/api/node?path=/").await.0, 401);
    // `ann:pw` and `ann:px`
    for (credentials, status) in [("YW5uOnB3", "200"), ("YW5uOnB4", "401")] {
        let mut stream = TcpStream::connect(("127.0.0.1", server.admin)).await.unwrap();
        let headers = format!("Host: localhost\r\nAuthorization: Basic {credentials}\r\nConnection: close");
        stream
            .write_all(format!("GET /commands/icfg HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes())
            .await
            .unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        assert!(answer.split(' ').nth(1) == Some(status) && !answer.contains("ann:"), "{answer}");
    }
    wait_until("the probe succeeds", || async {
        get(probes, "/health/ready", "pod").await.filter(|(code, _)| *code == 200)
    })
    .await;
    assert_eq!(get(probes, "/api/node?path=/", "localhost").await.unwrap().0, 404);

    let top = server.wait_for_command("top").await;
    assert!(top.find("2  /large").unwrap() < top.find("1  /small").unwrap(), "{top}");
    assert!(top.contains("127.0.0.1:"), "{top}");
}
