//! The commands, used on servers that are embedded in this process.

use std::fs;
use std::future::pending;

use futures::future::join_all;
use quorate::Server;
use quorate::recipes::{Lock, Shards};
use quorate::remote::worker_secret;
use quorate::transport::streams::Streams;
use tokio::net::TcpListener;
use tokio::process::Command;

use super::harness::{PROGRAM, TempDir, free_ports, wait_until};

const SECRET: &str = "0123456789abcdef0123456789abcdef";

/// Returns the output of a command that succeeds, or the error text of one that fails.
async fn run(secret: &str, words: &[&str]) -> Result<String, String> {
    let output = Command::new(PROGRAM).env("QUORATE_SECRET", secret).args(words).output().await.unwrap();
    let [out, error] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    if output.status.success() { Ok(out) } else { Err(error) }
}

/// Retries a command until its output has this text. On a busy machine, it can time out.
async fn until_prints(secret: &str, words: &[&str], text: &str) -> String {
    let prints = || async { run(secret, words).await.ok().filter(|output| output.contains(text)) };
    wait_until(&format!("{words:?} prints {text:?}"), prints).await
}

async fn start(dir: &TempDir, count: usize) -> (Vec<Server>, String) {
    let addresses = free_ports::<3>().map(|port| format!("127.0.0.1:{port}"));
    let start = |number: usize| {
        let builder = Server::builder(dir.0.join(number.to_string())).address(&addresses[number]);
        builder.seeds(&addresses[..1]).voters(1).zone(format!("rack-{number}")).secret(SECRET).start()
    };
    (join_all((0..count).map(start)).await.into_iter().map(Result::unwrap).collect(), addresses[0].clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_tool_reaches_the_replicas_with_their_secret() {
    let dir = TempDir::new();
    let (servers, address) = start(&dir, 3).await;
    let client = servers[0].client().unwrap();
    let address = address.as_str();
    client.put("/data", "value").await.unwrap();
    let _guard = Lock::new(&client, "/lock").unwrap().named("builder").acquire().await.unwrap();
    let shards = Shards::new(&client, "/orders", 4).unwrap();
    tokio::spawn(async move { shards.serve("app:80", |_| pending()).await });

    until_prints(SECRET, &["shell", "-server", address, "get", "/data"], "value").await;
    until_prints(SECRET, &["dump", "--server", address, "/data"], "value").await;
    until_prints(SECRET, &["lock", "--server", address, "/lock"], "holds  builder").await;
    until_prints(SECRET, &["shards", "--server", address, "/orders"], "4  0-3").await;
    until_prints(SECRET, &["top", address], "/orders").await;
    until_prints(SECRET, &["members", address, "--voters", "3"], "3 voters").await;
    let members = wait_until("three vote", || async {
        run(SECRET, &["members", address]).await.ok().filter(|it| it.matches("  voter").count() == 2)
    });
    let members = members.await;
    assert!(members.contains("leader") && members.contains("rack-0"), "{members}");

    let secret = dir.0.join("secret");
    let backup = dir.0.join("backup");
    fs::write(&secret, format!("\u{feff}{SECRET}\r\n")).unwrap();
    let words = ["backup", "--secret-file", secret.to_str().unwrap(), address, backup.to_str().unwrap()];
    until_prints("", &words, "saved").await;
    assert!(quorate::backup::check(&backup).unwrap().znodes > 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_right_secret_each_tool_gets_nothing_and_says_why() {
    let dir = TempDir::new();
    let (_servers, address) = start(&dir, 1).await;
    let wrong = "f".repeat(32);
    let backup = dir.0.join("backup");
    let of_operators: [&[&str]; 3] = [
        &["members", &address],
        &["members", &address, "--voters", "3"],
        &["backup", &address, backup.to_str().unwrap()],
    ];
    let of_clients: [&[&str]; 4] = [
        &["shell", "--quiet", "-server", &address, "ls", "/"],
        &["dump", "--server", &address],
        &["shards", "--server", &address, "/orders"],
        &["top", &address],
    ];
    let worker = run(SECRET, &["worker-secret"]).await.unwrap();
    assert_eq!(worker.trim(), worker_secret(SECRET).unwrap());
    let attempts = of_operators.iter().chain(&of_clients).flat_map(|words| [("", *words), (&*wrong, *words)]);
    let attempts =
        attempts.chain(of_operators.map(|words| (&*worker, words))).map(async |(secret, words)| {
            let is_clear = |error: &String| error.lines().next().is_some_and(|line| line.contains("secret"));
            let refusal = || async { Some(run(secret, words).await.unwrap_err()).filter(is_clear) };
            let error = wait_until(&format!("{words:?} names the secret"), refusal).await;
            assert!(
                secret.is_empty() || !error.contains(secret.trim()) && error.lines().count() == 1,
                "{error}"
            );
        });
    join_all(attempts).await;
    assert!(!backup.exists());
    until_prints(&worker, of_clients[0], "zookeeper").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tools_reach_a_quorum_inside_an_http_port_and_the_shell_works_at_the_port_for_clients() {
    let dir = TempDir::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let streams = Streams::over_http("/quorum");
    tokio::spawn(
        axum::serve(listener, axum::Router::new().route_service("/quorum", streams.clone())).into_future(),
    );
    let builder = Server::builder(&dir.0).members(1, [(1, &address)]);
    let clients = format!("127.0.0.1:{}", free_ports::<1>()[0]);
    let _server = builder.secret(SECRET).streams(streams).clients(&clients).start().await.unwrap();

    let url = format!("http://{address}/quorum");
    until_prints(SECRET, &["members", &url], &address).await;
    until_prints(SECRET, &["shell", "-server", &url, "ls", "/"], "[zookeeper]").await;
    until_prints("", &["shell", "-server", &clients, "ls", "/"], "[zookeeper]").await;
    let urls = format!("http://127.0.0.1:{}/quorum,{url}", free_ports::<1>()[0]);
    until_prints(SECRET, &["members", &urls], &address).await;
    until_prints(SECRET, &["lock", "--server", &urls, "/l"], "no client").await;
    until_prints(SECRET, &["shell", "-server", &urls, "ls", "/"], "[zookeeper]").await;
    assert!(run(SECRET, &["members", &format!("{urls}2")]).await.unwrap_err().contains("the same path"));
    let elsewhere = run(SECRET, &["members", &format!("http://{address}/other")]).await.unwrap_err();
    assert!(elsewhere.contains("404") || elsewhere.contains("in time"), "{elsewhere}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rescue_saves_the_directory_of_a_running_replica_and_replaces_no_other_file() {
    let dir = TempDir::new();
    let (servers, _) = start(&dir, 1).await;
    let written = servers[0].client().unwrap().put("/data", "value").await.unwrap().mzxid;
    let paths = ["0", "missing", "backup", "notes"].map(|name| dir.0.join(name));
    let [data, missing, backup, notes] = paths.each_ref().map(|path| path.to_str().unwrap());

    assert!(run("", &["rescue", data, backup]).await.unwrap().contains("in epoch 1"));
    assert!(quorate::backup::check(backup).unwrap().zxid >= written);

    fs::write(notes, "the notes of an operator").unwrap();
    assert!(run("", &["rescue", data, notes]).await.unwrap_err().contains("is not a backup"));
    assert_eq!(fs::read_to_string(notes).unwrap(), "the notes of an operator");
    assert!(run("", &["rescue", missing, backup]).await.unwrap_err().contains(missing));
    assert!(!fs::exists(missing).unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_names_the_replica_of_a_holder_but_not_the_server_of_a_remote_worker() {
    let dir = TempDir::new();
    let (servers, address) = start(&dir, 1).await;
    let guard = Lock::new(&servers[0].client().unwrap(), "/lock").unwrap().acquire().await.unwrap();
    let of_workers = worker_secret(SECRET).unwrap();
    let worker = quorate::Client::builder(&address).secret(&of_workers).await.unwrap();
    tokio::spawn(async move { Lock::new(&worker, "/lock").unwrap().acquire().await });

    let words = |flag| ["lock", "--server", &address, flag, "/lock"];
    assert!(!until_prints(SECRET, &words("--"), "waits").await.contains(&address));
    let table = until_prints(SECRET, &words("--wide"), &format!("{address}  {}\n", guard.path())).await;
    assert_eq!(table.matches(&address).count(), 1, "{table}");
    let json = until_prints(SECRET, &words("--json"), &format!(r#""replica":"{address}""#)).await;
    assert!(json.contains(&format!(r#""token_text":"{}""#, guard.token())), "{json}");
    assert!(!until_prints(&of_workers, &words("--wide"), "waits").await.contains(&address));
}
