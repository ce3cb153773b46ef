//! Three OS processes over TCP, killed with SIGKILL under load: no acknowledged write may be lost or executed twice.
//!
//! The program starts three copies of itself as servers. Four writers run inside these processes, as in a service that embeds a
//! server. A write counts as acknowledged once the server's process has printed a line for it. Each write creates a sequential
//! node, so a write that is executed twice leaves two nodes. At the end this process starts all three servers on their data,
//! and compares their states.
#![expect(clippy::disallowed_methods, reason = "this program measures real time")]
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::process::{self, Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{cell::RefCell, env, error::Error, fs, iter, net::TcpListener, sync::mpsc, thread};

use clap::{Parser, Subcommand};
use futures::future::try_join_all;
use quorate::node::entropy;
use quorate::{Client, ClusterId, Node, Server};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;
/// How long to wait for an expected event before the run fails.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs three servers as processes, and kills one at a time under load.
///
/// Exits with 0 if no acknowledged write is lost or executed twice, and the servers have the same state. Otherwise exits with 1.
#[derive(Parser)]
#[command(name = "three_processes", subcommand_negates_reqs = true, disable_help_subcommand = true)]
struct Options {
    /// How often a server is killed and restarted; about three of four kills hit the leader
    #[arg(long, value_name = "N", required = true)]
    kills: Option<usize>,
    #[command(subcommand)]
    role: Option<Role>,
}

#[derive(Subcommand)]
enum Role {
    /// Runs one server with its writers. The drill starts these processes itself.
    #[command(hide = true)]
    Serve {
        #[arg(long)]
        new: bool,
        number: usize,
        args: Vec<String>,
    },
}

/// Starts a server and a client that uses this server. `args` are the data directory and all addresses. Only a `new` server may
/// found the ensemble.
async fn start(number: usize, new: bool, args: &[String]) -> Result<(Server, Client)> {
    let builder =
        Server::builder(format!("{}/{number}", args[0])).members(number as u64, (0..).zip(&args[1..]));
    let server = builder.cluster(ClusterId::new(3)).may_found(new).start().await?;
    let client = server.client()?.with_timeout(TIMEOUT);
    Ok((server, client))
}

/// Runs a server's process, which exits with its parent.
#[tokio::main]
async fn serve(number: usize, new: bool, args: &[String]) -> Result<()> {
    let (server, client) =
        start(number, new, args).await.map_err(|error| format!("server {number}: {error}"))?;
    for writer in (number..4).step_by(3) {
        let work = write(writer, server.node().clone(), client.clone());
        tokio::spawn(async move { work.await.or_else(|e| writeln!(io::stdout(), "server {number}: {e}")) });
    }
    tokio::spawn(async move {
        let reason = server.stopped().await;
        writeln!(io::stdout(), "server {number}: {reason}")
    });
    Ok(io::stdin().read_line(&mut String::new()).map(drop)?)
}

/// Prints a line for each acknowledged write: its name, the server and its role, and the epoch.
async fn write(writer: usize, node: Node, client: Client) -> Result<()> {
    let session = client.connected().await?;
    for count in 0.. {
        let made = client.create(format!("/{session}-{writer}-{count}-"), "").sequential().await?;
        let (now, epoch) = (node.status().await?, made.stat.czxid.epoch());
        writeln!(io::stdout(), "{session}-{writer}-{count} {} {:?} {epoch}", now.server, now.role)?;
    }
    Ok(())
}

/// Starts the servers, then kills and restarts one at a time. If this fails, the servers exit with this process.
fn run(kills: usize) -> Result<()> {
    let dir = env::temp_dir().join(format!("quorate-processes-{}", process::id()));
    fs::create_dir_all(&dir)?;
    // Pick four consecutive ports below the ephemeral range, so that a restarted server finds its port still free. The first
    // port stays bound, so that no other run picks the same four.
    let bind = |port| TcpListener::bind(format!("127.0.0.1:{port}")).ok();
    let mut fours = (0..5_000).map(|n| 10_000 + (process::id() + n) % 5_000 * 4).map(|port| port..port + 4);
    let mut free: Vec<_> = fours.find_map(|four| four.map(bind).collect()).ok_or("no free ports")?;
    let addresses = free.drain(1..).map(|one| Ok(one.local_addr()?.to_string()));
    let args = iter::once(Ok(dir.display().to_string())).chain(addresses).collect::<Result<Vec<_>>>()?;
    let ((lines, out), (sender, receiver)) = (io::pipe()?, mpsc::channel());
    let mut lines = BufReader::new(lines).lines().map_while(io::Result::ok);
    thread::spawn(move || lines.try_for_each(|line| sender.send((Instant::now(), line))));
    let start = |server: usize, new: bool| -> Result<(usize, Child)> {
        let mut command = Command::new(env::current_exe()?);
        command.arg("serve").args(new.then_some("--new")).arg(server.to_string()).args(&args);
        command.stdin(Stdio::piped()).stdout(out.try_clone()?);
        Ok((server, command.spawn().map_err(|error| format!("server {server} cannot start: {error}"))?))
    };
    let kill = |mut server: Child| server.kill().and_then(|()| server.wait()).map(drop);
    let (mut acknowledged, mut times) = (BTreeSet::new(), Vec::new());
    let servers = (0..3).map(|n| start(n, true)).collect::<Result<BTreeMap<_, _>>>().map(RefCell::new)?;
    // Waits for an acknowledged write that is reported no earlier than `after`, belongs to `epoch` or a later epoch, and comes
    // from a server that `is_wanted` accepts. Returns the time, the server and the epoch.
    let mut wait = |after: Instant, epoch: u32, is_wanted: &dyn Fn(usize, &str) -> bool| {
        while after.elapsed() < TIMEOUT {
            for (number, server) in servers.borrow_mut().iter_mut() {
                let Some(status) = server.try_wait()? else { continue };
                return Err(format!("server {number} exited, but was not killed: {status}").into());
            }
            let Ok((now, line)) = receiver.recv_timeout(Duration::from_millis(100)) else { continue };
            let words: Vec<_> = line.split(' ').collect();
            let [write, server, role, of] = words[..] else { return Err(line.into()) };
            let (server, of): (usize, u32) = (server.parse()?, of.parse()?);
            acknowledged.insert(write.to_owned());
            if now >= after && of >= epoch && is_wanted(server, role) {
                return Result::Ok((now, server, of));
            }
        }
        Err(format!("the expected write has not happened within {TIMEOUT:?}").into())
    };
    // A new server may not vote until a leader has synchronised it. So the first kill waits for a write at each server.
    for server in 0..3 {
        wait(Instant::now(), 0, &|by, _| by == server)?;
    }
    for _ in 0..kills {
        let [dice, pause, ..] = entropy()?;
        let soon = || Instant::now() + Duration::from_millis(4 * u64::from(pause));
        let (killed, leader, epoch) = wait(soon(), 0, &|_, role| role == "Leading")?;
        let victim = if dice < 64 { (leader + 1 + usize::from(dice) % 2) % 3 } else { leader };
        servers.borrow_mut().remove(&victim).map(kill).transpose()?;
        // A new leader writes in a new epoch.
        let (role, led) = if victim == leader { ("the leader of", 1) } else { ("a follower in", 0) };
        let took = wait(killed, epoch + led, &|by, _| by != victim)?.0 - killed;
        println!("killed server {victim}, {role} epoch {epoch}: next write after {took:.1?}");
        times.extend((led == 1).then_some(took));
        wait(soon(), 0, &|by, _| by != victim)?;
        servers.borrow_mut().extend([start(victim, false)?]);
        wait(Instant::now(), 0, &|by, _| by == victim)?;
    }
    servers.into_inner().into_values().try_for_each(kill)?;
    drop(out);
    acknowledged.extend(receiver.iter().filter_map(|(_, line)| Some(line.split_once(' ')?.0.to_owned())));
    let compared = async { tokio::time::timeout(TIMEOUT, compare(&args, &acknowledged)).await };
    tokio::runtime::Runtime::new()?.block_on(compared).map_err(|_| "the servers did not agree in time")??;
    times.sort();
    let median = times.get(times.len() / 2).copied().unwrap_or_default();
    println!("{} kills of the leader, next write after {median:.1?} (median)", times.len());
    Ok(fs::remove_dir_all(dir)?)
}

/// Compares the servers' states (trees and sessions), and looks for writes that are lost or duplicated.
async fn compare(args: &[String], acknowledged: &BTreeSet<String>) -> Result<()> {
    let servers = try_join_all((0..3).map(|server| start(server, false, args))).await?;
    let names = servers[0].1.children("/").linearizable().await?.names;
    let made: Vec<_> = names.iter().filter_map(|name| Some(name.rsplit_once('-')?.0)).collect();
    let existing = made.iter().map(|write| write.to_string()).collect();
    let (lost, duplicated) = (acknowledged.difference(&existing).count(), made.len() - existing.len());
    println!("{} writes were acknowledged: {lost} lost, {duplicated} duplicated", acknowledged.len());
    let states = loop {
        let all = try_join_all(servers.iter().map(|(server, _)| server.node().status())).await?;
        if all.iter().all(|one| one.applied == all[0].applied && one.serving) {
            break BTreeSet::from_iter(all.iter().map(|one| (one.applied, one.digest)));
        }
    };
    states.iter().for_each(|(zxid, digest)| println!("state at {zxid}: {digest:016x}"));
    if lost + duplicated == 0 && states.len() == 1 { Ok(()) } else { Err("the check failed".into()) }
}

fn main() -> Result<()> {
    let options = match Options::try_parse() {
        Ok(options) => options,
        Err(error) => {
            error.print()?;
            // `--help` exits with 0, and a wrong flag with 1, like every other failure.
            process::exit(error.use_stderr().into());
        }
    };
    match options.role {
        None => run(options.kills.unwrap_or_default()),
        Some(Role::Serve { new, number, args }) => serve(number, new, &args),
    }
}
