use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::client::{Client, SESSION_TIMEOUT};
use super::harness::{TempDir, TestServer, get, wait_until};

async fn json(server: &TestServer, path: &str) -> Value {
    let (_, body) = server.get(path).await;
    serde_json::from_str(&body).unwrap_or_else(|error| panic!("{path}: {error}: {body}"))
}

#[tokio::test]
async fn envi_has_the_host_name() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "4lw.commands.whitelist=envi\n");
    server.run();
    Client::connect(server.client).await;
    let mut stream = TcpStream::connect(("127.0.0.1", server.client)).await.unwrap();
    let mut reply = String::new();
    stream.write_all(b"envi").await.unwrap();
    stream.read_to_string(&mut reply).await.unwrap();
    assert!(reply.contains("\nhost.name="), "{reply}");
}

#[tokio::test]
async fn admin_server_has_the_commands_of_zookeeper() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    let mut client = Client::connect(server.client).await;
    assert_eq!(client.create("/app", b"data").await, Some(0));
    client.get("/app").await.unwrap().unwrap();

    for name in [
        "configuration",
        "connections",
        "dirs",
        "dump",
        "environment",
        "hash",
        "is_read_only",
        "last_snapshot",
        "leader",
        "monitor",
        "observers",
        "ruok",
        "server_stats",
        "stats",
        "voting_view",
        "watches",
        "watches_by_path",
        "watch_summary",
        "zabstate",
    ] {
        let reply = json(&server, &format!("/commands/{name}")).await;
        assert_eq!((&reply["command"], &reply["error"]), (&Value::from(name), &Value::Null), "{reply}");
        assert!(reply.as_object().unwrap().len() > 2 || name == "ruok", "{name} has no content: {reply}");
    }
    assert_eq!(json(&server, "/commands/srvr").await["server_stats"]["server_state"], "standalone");
    assert_eq!(json(&server, "/commands/conf").await["client_port"], server.client);
    assert_eq!(json(&server, "/commands/leader").await["is_leader"], true);
    let monitor = json(&server, "/commands/mntr").await;
    assert_eq!(
        (&monitor["znode_count"], &monitor["num_alive_connections"]),
        (&5.into(), &1.into()),
        "{monitor}"
    );
    assert!(monitor["cnt_fsynctime"].as_u64().unwrap() > 0);
    assert!(monitor["packets_received"].as_u64().unwrap() >= 2);
    let connections = json(&server, "/commands/cons").await;
    assert_eq!(connections["connections"][0]["session_timeout"], SESSION_TIMEOUT, "{connections}");
    let (code, body) = server.get("/commands/nonsense").await;
    assert_eq!(code, 404);
    assert!(body.contains("Unknown command: nonsense"));
    assert!(server.get("/commands").await.1.contains("href=\"/commands/ruok\""));
}

#[tokio::test]
async fn connections_to_the_http_ports_are_limited() {
    let dir = TempDir::new();
    let [port] = super::harness::free_ports();
    let class = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    let extra_config = format!(
        "metricsProvider.className={class}\nmetricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort={port}\n"
    );
    let mut server = TestServer::standalone(&dir, &extra_config);
    server.run();
    Client::connect(server.client).await;
    for port in [port, server.admin] {
        wait_until("the port answers", || get(port, "/metrics", "localhost")).await;
        let mut connections = Vec::new();
        for _ in 0..64 {
            connections.push(TcpStream::connect(("127.0.0.1", port)).await.unwrap());
        }
        let result = timeout(Duration::from_millis(300), get(port, "/metrics", "localhost")).await;
        assert!(result.is_err(), "port {port} accepts more connections than its limit");
        drop(connections);
        assert_eq!(get(port, "/metrics", "localhost").await.unwrap().0, 200);
    }
}

#[tokio::test]
async fn metrics_for_common_alerts_are_present() {
    let dir = TempDir::new();
    let [port] = super::harness::free_ports();
    let class = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    let extra_config = format!(
        "metricsProvider.className={class}\nmetricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort={port}\n"
    );
    let mut server = TestServer::standalone(&dir, &extra_config);
    server.run();
    let mut client = Client::connect(server.client).await;
    assert_eq!(client.create("/app", b"data").await, Some(0));
    let (_, text) = server.get("/metrics").await;
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let (name, value) = line.rsplit_once(' ').unwrap();
        assert!(value.parse::<f64>().is_ok(), "{line}");
        let name = name.split('{').next().unwrap();
        let base = name.trim_end_matches("_count").trim_end_matches("_sum");
        assert!(
            [name, base].iter().any(|name| text.contains(&format!("# TYPE {name} "))),
            "{line} has no type"
        );
    }
    for name in [
        "znode_count",
        "num_alive_connections",
        "approximate_data_size",
        "watch_count",
        "election_time_count",
        "open_file_descriptor_count",
        "max_file_descriptor_count",
        "fsynctime_count",
        "snapshottime_count",
        "avg_latency",
        "outstanding_requests",
        "uptime",
        "ephemerals_count",
        "global_sessions",
        "packets_received",
        "packets_sent",
        "readlatency_count",
        "updatelatency_count",
        "quorum_size",
        "learners",
        "synced_followers",
        "pending_syncs",
        "looking_count",
        "proposal_count",
        "commit_count",
        "unavailable_time_count",
        "auth_failed_count",
        "connection_rejected",
        "node_changed_watch_count",
    ] {
        assert!(text.contains(&format!("\n{name} ")), "{name} is missing in\n{text}");
    }
    let (code, _) = get(port, "/metrics", "prometheus.example").await.unwrap();
    assert_eq!(code, 200, "the port for metrics accepts any host name");
    assert_eq!(
        get(port, "/commands/ruok", "x").await.unwrap().0,
        404,
        "the port for metrics serves only metrics"
    );
}

#[tokio::test]
async fn admin_page_shows_only_nodes_that_everybody_may_read() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    let mut client = Client::connect(server.client).await;
    assert_eq!(client.create("/open", b"<script>alert(1)</script>").await, Some(0));
    assert_eq!(client.create("/closed", b"secret").await, Some(0));
    for path in ["/open/shown", "/closed/hidden"] {
        assert_eq!(client.create_watched_ephemeral(path).await, Some(0));
    }
    assert_eq!(client.restrict_access("/closed").await, Some(0));

    let open = json(&server, "/api/tree?path=/open").await;
    assert_eq!(open["data"]["text"], "<script>alert(1)</script>");
    assert_eq!((&open["stat"]["version"], &open["acl"][0]["id"]), (&0.into(), &"anyone".into()));
    let (code, body) = server.get("/api/tree?path=/closed").await;
    assert_eq!(code, 403);
    assert!(!body.contains("secret"), "{body}");
    assert_eq!(server.get("/api/tree?path=/none").await.0, 404);
    assert_ne!(server.get("/api/tree?path=no//path").await.0, 200);
    let root = json(&server, "/api/tree").await;
    assert_eq!(root["children"], serde_json::json!(["closed", "open", "zookeeper"]));
    for list in ["/api/facts", "/commands/dump", "/commands/watches", "/commands/watches_by_path"] {
        let (_, body) = server.get(list).await;
        assert!(body.contains("/open/shown") && !body.contains("/closed/hidden"), "{list}: {body}");
    }

    let (code, page) = server.get("/").await;
    assert_eq!(code, 200);
    assert!(
        page.contains("page.js") && !page.contains("http"),
        "the page must not load anything from other servers"
    );
    assert_eq!(server.get("/page.js").await.0, 200);
    assert_eq!(server.get("/page.css").await.0, 200);
    wait_until("the history has a sample", || async {
        let reply = json(&server, "/api/overview").await;
        (!reply["history"]["at"].as_array().unwrap().is_empty()).then_some(())
    })
    .await;
    let facts = json(&server, "/api/facts").await;
    assert_eq!(facts["connections"].as_array().unwrap().len(), 1, "{facts}");
}

#[tokio::test]
async fn loopback_admin_server_refuses_other_host_names() {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    server.mode().await;
    for (host, code) in [
        ("localhost", 200),
        ("127.0.0.1:8080", 200),
        ("[::1]:8080", 200),
        ("LOCALHOST:1", 200),
        ("evil.example", 403),
        ("127.0.0.1.evil.example", 403),
        ("localhost.evil.example:8080", 403),
        ("", 403),
    ] {
        assert_eq!(get(server.admin, "/api/overview", host).await.unwrap().0, code, "{host}");
    }
}
