//! Runs the queue of `jobs.rs` in three processes, each with a server and a worker. This process adds jobs, and kills the leader
//! while its worker has a claim. Every job must be added once, and finished once. At the end all processes are killed and started
//! again, and still have the queue.

mod jobs;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::error::Error;
use std::net::TcpListener;
use std::process::{self, Stdio};
use std::time::Duration;
use std::{env, fs, io, thread};

use futures::future::{try_join, try_join_all};
use quorate::client::Watched;
use quorate::peer::Role;
use quorate::{Client, Server};
use tokio::process::{Child, Command as Process};

use jobs::{Command, Jobs};

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// How many jobs are added at once, and how often that is repeated after the kill.
const BATCH: usize = 20;
const BATCHES_AFTER_KILL: usize = 10;

/// Runs a server and a worker.
async fn serve(dir: &str, own: &str, clients: &str, seeds: &str) -> Result {
    let builder = Server::builder(dir).address(own).seeds(seeds.split(',')).clients(clients);
    let server = builder.session_timeout(Duration::from_secs(5)).machine::<Jobs>("jobs").start().await?;
    // A session's claims end with it, so after an expiry the worker simply starts again.
    server.coordinate(|client| work(&server, client, own)).await?
}

/// Works on jobs. Once, a leader's worker gets stuck with its claim.
async fn work(server: &Server, client: Client, own: &str) -> Result {
    let jobs = client.machine::<Jobs>("jobs");
    loop {
        let Watched { value: (_, _, free), watch } = jobs.query(()).watch().await?;
        if free == 0 {
            watch.await?;
        } else if let Some((number, _)) = jobs.send(Command::Claim).await? {
            let leads = server.node().status().await?.role == Role::Leading;
            if leads && client.create("/stuck", own).if_absent().await?.is_some() {
                return std::future::pending().await;
            }
            jobs.send(Command::Finish(number)).await?;
        }
    }
}

async fn run() -> Result {
    let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let mut sixes = (0..2_000).map(|n| 10_000 + (process::id() as u16 % 2_000 + n) % 2_000 * 8);
    let port = sixes.find(|&port| (port..port + 6).all(is_free)).ok_or("no free ports")?;
    let addresses = |first: u16| [0, 1, 2].map(|number| format!("127.0.0.1:{}", port + first + number));
    let (servers, clients) = (addresses(0), addresses(3));
    let dir = env::temp_dir().join(format!("quorate-jobs-{}", process::id()));
    let start = |number: usize| -> io::Result<Child> {
        let mut process = Process::new(env::current_exe()?);
        process.arg(dir.join(number.to_string())).args([
            &servers[number],
            &clients[number],
            &servers.join(","),
        ]);
        process.stdin(Stdio::piped()).kill_on_drop(true).spawn()
    };
    let mut processes = (0..3).map(start).collect::<io::Result<Vec<_>>>()?;
    let client = Client::connect(&clients.join(",")).await?;
    let jobs = client.machine::<Jobs>("jobs");

    let is_killed = Cell::new(false);
    let add = async {
        let mut numbers = BTreeSet::new();
        let mut left = BATCHES_AFTER_KILL;
        while left > 0 {
            left -= usize::from(is_killed.get());
            let added =
                try_join_all((0..BATCH).map(|_| jobs.send(Command::Add("a job".into())).into_future()))
                    .await?;
            numbers.extend(added.into_iter().flatten().map(|(number, _)| number));
        }
        Result::Ok(numbers)
    };
    let kill = async {
        let stuck = client.exists("/stuck").watch().await?;
        if stuck.value.is_none() {
            stuck.watch.await?;
        }
        let leader = client.get("/stuck").await?;
        let leader =
            servers.iter().position(|server| leader.bytes() == *server).ok_or("an unknown server")?;
        processes[leader].kill().await?;
        is_killed.set(true);
        println!("killed the leader, whose worker had a claim");
        Ok(())
    };
    let (numbers, ()) = try_join(add, kill).await?;
    let expected = (numbers.len() as u64, 0, 0);
    loop {
        match jobs.query(()).watch().await? {
            Watched { value: (_, 0, _), .. } => break,
            Watched { watch, .. } => drop(watch.await?),
        }
    }
    assert_eq!(jobs.query(()).linearizable().await?, expected, "a command was lost or executed twice");
    println!("{} jobs were added once each, and all are finished", numbers.len());

    try_join_all(processes.iter_mut().map(Child::kill)).await?;
    let mut processes = (0..3).map(start).collect::<io::Result<Vec<_>>>()?;
    let client = Client::connect(&clients.join(",")).await?;
    assert_eq!(client.machine::<Jobs>("jobs").query(()).linearizable().await?, expected);
    println!("all processes were killed and started again, and have the same queue");
    try_join_all(processes.iter_mut().map(Child::kill)).await?;
    Ok(fs::remove_dir_all(dir)?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let Ok([dir, own, clients, seeds]) = <[String; 4]>::try_from(env::args().skip(1).collect::<Vec<_>>())
    else {
        return tokio::time::timeout(Duration::from_secs(300), run()).await?;
    };
    // Exits with the parent process.
    thread::spawn(|| process::exit(io::stdin().lines().count() as i32));
    serve(&dir, &own, &clients, &seeds).await
}
