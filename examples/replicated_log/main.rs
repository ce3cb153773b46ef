//! A replicated log in the style of Kafka. The brokers embed quorate for the leader, its epoch and the in-sync set, and keep the records on
//! their own connections and files. `examples/replicated_log/README.md` explains it, and `tests.rs` runs the same code in the simulator.
//!
//! This program starts three brokers as processes, kills them in turn and all together while it appends, and then reads the log back.

mod broker;
mod client;
mod controller;
mod follower;
mod io;
mod leader;
mod log;
mod partition;
mod wire;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;
use std::time::Duration;
use std::{env, fs, process};

use quorate::node::entropy;
use quorate::service::BoxError;
use quorate::{Client, Server};
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use client::LogClient;

const SECRET: &str = "REPLICATED_LOG_SECRET";

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    match &Vec::from_iter(env::args().skip(1))[..] {
        [] => timeout(Duration::from_secs(300), demonstrate()).await?,
        [dir, address, log_address, seeds @ ..] => {
            let builder = Server::builder(dir).address(address).seeds(seeds).secret(env::var(SECRET)?);
            broker::run(builder, &PathBuf::from(dir).join("log"), log_address.clone()).await
        }
        _ => Err("usage: replicated_log [DIRECTORY ADDRESS LOG_ADDRESS SEED…]".into()),
    }
}

async fn demonstrate() -> Result<(), BoxError> {
    let brokers = Brokers::new()?;
    let mut processes = vec![brokers.start(0)?, brokers.start(1)?, brokers.start(2)?];
    let connect = async || {
        LogClient::new(Client::builder(brokers.seeds.join(",")).secret(&brokers.secret).await?).await
    };
    let mut acknowledged = BTreeMap::new();
    for victims in [&[0][..], &[1], &[2], &[0, 1, 2], &[0, 1], &[1, 2], &[0, 1, 2]] {
        let mut log = connect().await?;
        let has_appended = tokio::sync::Notify::new();
        let append = async {
            for count in 0.. {
                let value = format!("record {}", acknowledged.len());
                if let Some(lost) = acknowledged.insert(log.append(&value).await?, value) {
                    return Err(BoxError::from(format!("{lost} was lost")));
                }
                if count % 100 == 99 {
                    has_appended.notify_waiters();
                }
            }
            Ok(())
        };
        let kill = async {
            has_appended.notified().await;
            for &victim in victims {
                processes[victim].kill().await?;
            }
            sleep(Duration::from_secs(if victims.len() == 1 { 5 } else { 0 })).await;
            for &victim in victims {
                processes[victim] = brokers.start(victim)?;
            }
            has_appended.notified().await;
            Ok::<_, BoxError>(())
        };
        tokio::select! {
            failed = append => failed?,
            killed = kill => killed?,
        }
        println!(
            "killed and restarted the brokers {victims:?}; {} records are acknowledged",
            acknowledged.len()
        );
    }
    let end = acknowledged.keys().last().map_or(0, |last| last + 1);
    let records = connect().await?.read(end).await?;
    if let Some((_, lost)) = acknowledged.iter().find(|(offset, value)| records[**offset].value != **value) {
        return Err(format!("{lost} was lost").into());
    }
    println!("the log has each of them, at its offset");
    for process in &mut processes {
        process.kill().await?;
    }
    Ok(fs::remove_dir_all(&brokers.dir)?)
}

/// The settings of three brokers on this machine.
struct Brokers {
    dir: PathBuf,
    secret: String,
    seeds: Vec<String>,
    log_addresses: Vec<String>,
}

impl Brokers {
    fn new() -> Result<Self, BoxError> {
        // Nothing else uses this address, so a port stays free while its broker is down.
        let [.., high, low] = process::id().to_be_bytes();
        let host = if cfg!(target_os = "linux") { [127, 77, high, low].into() } else { Ipv4Addr::LOCALHOST };
        let ports = (0..6).map(|_| TcpListener::bind((host, 0))).collect::<Result<Vec<_>, _>>()?;
        let mut seeds = Vec::new();
        for port in &ports {
            seeds.push(port.local_addr()?.to_string());
        }
        Ok(Self {
            dir: env::temp_dir().join(format!("quorate-replicated-log-{}", process::id())),
            secret: entropy()?.iter().map(|byte| format!("{byte:02x}")).collect(),
            log_addresses: seeds.split_off(3),
            seeds,
        })
    }

    fn start(&self, index: usize) -> Result<Child, BoxError> {
        let mut command = Command::new(env::current_exe()?);
        command
            .arg(self.dir.join(index.to_string()))
            .args([&self.seeds[index], &self.log_addresses[index]])
            .args(&self.seeds);
        Ok(command.env(SECRET, &self.secret).kill_on_drop(true).spawn()?)
    }
}
