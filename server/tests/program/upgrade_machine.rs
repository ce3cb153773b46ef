//! `quorate upgrade-machine`, used on servers that are embedded in this process and share an HTTP port.

use quorate::machine::{Context, Machine};
use quorate::transport::streams::Streams;
use quorate::{Server, ServerBuilder};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::process::Command;

use super::harness::{PROGRAM, TempDir, wait_until};

const SECRET: &str = "0123456789abcdef0123456789abcdef";

/// Replies with the version in effect.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Build<const VERSION: u16>;

impl<const VERSION: u16> Machine for Build<VERSION> {
    const VERSION: u16 = VERSION;
    const OLDEST_VERSION: u16 = 1;
    type Command = ();
    type Reply = u16;
    type Query = ();
    type Answer = ();

    fn apply(&mut self, (): (), at: &Context) -> u16 {
        at.version
    }

    fn query(&self, (): ()) {}
}

async fn http_port() -> (String, Streams) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let streams = Streams::over_http("/quorum");
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(
        axum::serve(listener, axum::Router::new().route_service("/quorum", streams.clone())).into_future(),
    );
    (address, streams)
}

async fn start<const VERSION: u16>(builder: ServerBuilder) -> Server {
    builder.machine::<Build<VERSION>>("points").hold_machine("points").start().await.unwrap()
}

/// Retries the command until it exits with this code and prints this text. On a busy machine, a member can respond too late.
async fn until_exits(words: [&str; 3], code: i32, text: &str) {
    let exits = || async {
        let output = Command::new(PROGRAM)
            .env("QUORATE_SECRET", SECRET)
            .arg("upgrade-machine")
            .args(words)
            .output()
            .await
            .unwrap();
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code() == Some(code) && printed.contains(text)).then_some(())
    };
    wait_until(&format!("{words:?} exits with {code} and prints {text:?}"), exits).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn held_machine_is_upgraded_only_once_all_servers_run_its_version() {
    let dir = TempDir::new();
    let ports = [http_port().await, http_port().await];
    let builder = |id: usize| {
        let members = (1..).zip(ports.iter().map(|(address, _)| address));
        let builder = Server::builder(dir.0.join(id.to_string())).members(id as u64, members).observers([2]);
        builder.secret(SECRET).streams(ports[id - 1].1.clone())
    };
    let new = start::<2>(builder(1)).await;
    let old = start::<1>(builder(2)).await;
    let client = new.client().unwrap();
    let in_effect = async || client.machine::<Build<2>>("points").send(()).await.unwrap();
    assert_eq!(in_effect().await, 1);

    let url = &*format!("http://{}/quorum", ports[0].0);
    until_exits(["zoo.cfg", "points", "2"], 2, "is not the address").await;
    until_exits([url, "pints", "2"], 2, r#"their state machines are ["points"]"#).await;
    until_exits([url, "points", "2"], 4, &format!("server 2 at {} supports only version 1", ports[1].0))
        .await;
    old.stop().await;
    until_exits([url, "points", "2"], 4, "did not respond").await;

    let _second = start::<2>(builder(2)).await;
    until_exits([url, "points", "3"], 4, "supports only version 2; server 2").await;
    assert_eq!(
        client.exists("/zookeeper/machines/points/2").await.unwrap(),
        None,
        "a refused upgrade was stored"
    );
    assert_eq!(in_effect().await, 1);
    for version in ["2", "2", "1"] {
        until_exits([url, "points", version], 0, r#"Version 2 of "points" is in effect."#).await;
        assert_eq!(in_effect().await, 2);
    }
}
