//! Starts replicas as processes, kills one, wipes one and adds one, and prints which shards moved.
#![expect(clippy::disallowed_methods, reason = "this program measures real time")]

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{self, Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs};

use quorate::Client;
use quorate::recipes::{Leadership, Router, Shards};
use tokio::time::{sleep, timeout};

use super::service::{Result, SHARDS};

pub async fn run() -> Result {
    timeout(Duration::from_secs(300), Demo::new()?.run()).await?
}

/// The replicas `a` to `d`, as processes on this machine.
struct Demo {
    dir: PathBuf,
    secret: String,
    /// The first of eight ports: one for each replica, then one for the clients of each.
    port: u16,
    running: BTreeMap<char, Child>,
    /// The replica that had each shard at the last look.
    owners: Vec<Option<char>>,
}

impl Demo {
    fn new() -> Result<Self> {
        let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
        let mut eights = (0..2_000).map(|n| 10_000 + (process::id() as u16 % 2_000 + n) % 2_000 * 8);
        let port = eights.find(|&port| (port..port + 8).all(is_free)).ok_or("no free ports")?;
        let dir = env::temp_dir().join(format!("quorate-replicas-{}", process::id()));
        fs::create_dir(&dir)?;
        let secret = quorate::node::entropy()?.iter().map(|byte| format!("{byte:02x}")).collect();
        Ok(Self { dir, secret, port, running: BTreeMap::new(), owners: vec![None; SHARDS as usize] })
    }

    async fn run(&mut self) -> Result {
        "abc".chars().try_for_each(|name| self.start(name))?;
        let client =
            Client::connect(&"abc".chars().map(|name| self.address(name, 4)).collect::<Vec<_>>().join(","))
                .await?;
        let router = Shards::new(&client, "/app/shards", SHARDS)?.router().await?;
        self.show("started a, b and c with empty directories", &router).await;

        client.put("/app/pause", "50").await?;
        while !client.get("/app/round").await.is_ok_and(|round| round.bytes().ends_with(b"every 50 ms")) {
            sleep(Duration::from_millis(10)).await;
        }
        let scheduler = Leadership::new(&client, "/app/scheduler")?.leaders().next().await?;
        let scheduler =
            scheduler.and_then(|leader| self.name(&leader.name)).ok_or("there is no scheduler")?;
        println!("{scheduler} is the scheduler, and uses the new configuration");

        self.kill(scheduler)?;
        self.show(&format!("killed {scheduler}"), &router).await;
        self.start(scheduler)?;
        self.show(&format!("restarted {scheduler}"), &router).await;

        self.kill('b')?;
        fs::remove_dir_all(self.dir.join("b"))?;
        self.show("killed b, and wiped its directory", &router).await;
        self.start('b')?;
        self.show("restarted b", &router).await;

        self.start('d')?;
        self.show("added d", &router).await;
        let mut leaving = self.running.remove(&'a').ok_or("a does not run")?;
        writeln!(leaving.stdin.as_ref().ok_or("no input")?, "leave")?;
        self.show("told a to leave", &router).await;
        while leaving.try_wait()?.is_none() {
            sleep(Duration::from_millis(10)).await;
        }

        for (name, process) in &mut self.running {
            writeln!(process.stdin.as_ref().ok_or("no input")?, "status")?;
            let status = BufReader::new(process.stdout.as_mut().ok_or("no output")?).lines().next();
            println!("{name}: {}", status.ok_or("a replica has ended")??);
        }
        Ok(())
    }

    /// Starts a replica. It does not matter whether it has run before.
    fn start(&mut self, name: char) -> Result {
        let seeds: Vec<_> = "abc".chars().map(|name| self.address(name, 0)).collect();
        let mut command = Command::new(env::current_exe()?);
        command.arg(self.dir.join(name.to_string())).args([
            self.address(name, 0),
            seeds.join(","),
            self.address(name, 4),
        ]);
        command.env("SECRET", &self.secret).stdin(Stdio::piped()).stdout(Stdio::piped());
        self.running.insert(name, command.spawn()?);
        Ok(())
    }

    fn kill(&mut self, name: char) -> Result {
        let mut process = self.running.remove(&name).ok_or("no such replica runs")?;
        process.kill()?;
        Ok(process.wait().map(drop)?)
    }

    /// Waits until the running replicas have equal numbers of shards, and prints which shards have moved.
    async fn show(&mut self, event: &str, router: &Router) {
        let start = Instant::now();
        let owners = loop {
            let owners: Vec<_> = (0..SHARDS).map(|shard| self.name(&router.owner(shard)?)).collect();
            let count = |name: &char| owners.iter().filter(|owner| **owner == Some(*name)).count();
            if self.running.keys().all(|name| count(name) == owners.len() / self.running.len()) {
                break owners;
            }
            sleep(Duration::from_millis(5)).await;
        };
        let has_moved =
            |(old, new): (&Option<char>, &Option<char>)| new.filter(|_| old != new).unwrap_or('·');
        let moved: String = self.owners.iter().zip(&owners).map(has_moved).collect();
        let all: String = owners.iter().flatten().collect();
        println!("{event:<42} owners {all}   moved {moved}   after {:.2} s", start.elapsed().as_secs_f64());
        self.owners = owners;
    }

    fn address(&self, name: char, offset: u16) -> String {
        format!("127.0.0.1:{}", self.port + offset + (name as u16 - 'a' as u16))
    }

    fn name(&self, address: &str) -> Option<char> {
        ('a'..='d').find(|name| self.address(*name, 0) == address)
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        while let Some(name) = self.running.keys().next().copied() {
            drop(self.kill(name));
        }
        drop(fs::remove_dir_all(&self.dir));
    }
}
