//! A service of identical replicas, with shards, one scheduler, live configuration, readiness and metrics. `service.rs` has all
//! the coordination.
//!
//! | arguments | what the program does |
//! |---|---|
//! | none | starts three replicas; kills one, wipes one and adds one, and prints which shards moved |
//! | `DIR ADDRESS SEEDS CLIENTS` | runs one replica until SIGTERM; reads the commands `status`, `stop` and `leave` |
//! | `rescue DIR FILE` | saves the data of a replica whose ensemble has lost its majority |
//!
//! A replica needs `SECRET` in its environment. `ZONE` names its zone, `BACKUP` a file to found the ensemble from, and `LOG=info`
//! turns on its log.

mod counter;
mod demo;
mod service;

use std::{env, io, process, thread};

use futures::StreamExt as _;
use futures::channel::mpsc;
use quorate::recipes::Shard;
use quorate_admin::AdminService;

use counter::Counter;
use service::{Replica, Result, Stop};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    if let Ok(level) = env::var("LOG") {
        let level: tracing_subscriber::filter::LevelFilter = level.parse()?;
        tracing_subscriber::fmt().with_max_level(level).with_writer(io::stderr).with_ansi(false).init();
    }
    let args: Vec<String> = env::args().skip(1).collect();
    let ended = match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => demo::run().await,
        [dir, address, seeds, clients] => run_replica(dir, address, seeds, clients).await,
        ["rescue", dir, file] => rescue(dir, file).await,
        _ => Err("pass no arguments, or DIR ADDRESS SEEDS CLIENTS".into()),
    };
    ended.map_err(|error| error.to_string().into())
}

async fn run_replica(dir: &str, address: &str, seeds: &str, clients: &str) -> Result {
    let replica = Replica {
        dir: dir.into(),
        address: address.into(),
        seeds: seeds.split(',').map(String::from).collect(),
        secret: env::var("SECRET").map_err(|_| "set SECRET")?,
        clients: clients.into(),
        zone: env::var("ZONE").ok(),
        backup: env::var_os("BACKUP").map(Into::into),
    };
    let (admin, terminated) = (AdminService::new(), quorate::service::shutdown_signal()?);
    let commands = tokio::spawn(obey(admin.clone()));
    let stop = async {
        tokio::select! {
            () = terminated => Stop::ForRestart,
            Ok(how) = commands => how,
        }
    };
    service::run(&replica, &admin, &Counter(|_: &Shard, _| ()), stop).await
}

/// Reads the commands for a replica, until one stops it. A real service would mount `admin` in its HTTP router.
async fn obey(admin: AdminService) -> Stop {
    let (sender, mut commands) = mpsc::unbounded();
    thread::spawn(move || {
        io::stdin().lines().map_while(io::Result::ok).try_for_each(|line| sender.unbounded_send(line))
    });
    loop {
        match commands.next().await.as_deref() {
            Some("stop") => return Stop::ForRestart,
            Some("leave") => return Stop::ForGood,
            Some(_) => {
                let metrics = admin.metrics().await.unwrap_or_default();
                let is_shown = |line: &&str| {
                    ["quorum_size ", "synced_followers ", "learners ", "commit_count "]
                        .iter()
                        .any(|name| line.starts_with(name))
                };
                let shown: Vec<_> = metrics.lines().filter(is_shown).collect();
                println!("ready {}, {}", admin.is_ready().await, shown.join(", "));
            }
            // The parent process has ended.
            None => process::exit(1),
        }
    }
}

async fn rescue(dir: &str, file: &str) -> Result {
    let rescued = quorate::backup::rescue(dir, file).await?;
    println!("saved epoch {} up to {}", rescued.facts.epoch, rescued.facts.zxid);
    if let Some(damage) = rescued.damage {
        println!("later writes may be lost: {damage}");
    }
    Ok(())
}
