//! A service of 13 processes: three embed the servers of the quorum, ten do not. One of the 13 is the active worker. This
//! program kills that process, and prints how long the take-over took.
//!
//! `run_service` contains all of the service's coordination: a lock, a list of members, live configuration and one
//! active worker.
#![expect(clippy::disallowed_methods, reason = "this program measures real time")]
use std::fs::{self, File};
use std::future::ready;
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;
use std::process::{self, Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{collections::BTreeMap, env, error::Error, net::TcpListener, thread};

use quorate::Server;
use quorate::client::{Client, ClientOptions};
use quorate::node::entropy;
use quorate::recipes::{Config, Group, Leadership, Lock, Members, across_sessions};
use quorate::remote::ConnectOptions;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// The service, as it runs in each process.
async fn run_service(client: Client, name: &str, dir: &Path) -> Result {
    // The lock: only one process at a time runs `prepare`.
    let guard = Lock::new(&client, "/service/lock")?.named(name).acquire().await?;
    prepare(dir)?;
    guard.release().await?;
    // Group membership. A process leaves the group when its session ends.
    let group = Group::new(&client, "/service/members")?;
    let _membership = group.join(&name).await?;
    // Live configuration: the pause between two jobs in milliseconds, 50 until someone sets it.
    let pause = Config::follow(&client, "/service/pause", 50).await?;
    // One active worker. If its process fails, another process takes over.
    let leadership = Leadership::new(&client, "/service/worker")?.named(name);
    leadership.lead(|_| work(name, group.members(), &pause)).await?
}

/// Fails if two processes call this function at the same time.
fn prepare(dir: &Path) -> io::Result<()> {
    let file = dir.join("preparing");
    File::create_new(&file)?;
    fs::remove_file(file)
}

/// Does one job after the other, and prints a line for each: the process, the number of members, and the pause.
async fn work(name: &str, mut members: Members, pause: &Config<u64>) -> Result {
    loop {
        println!("{name} {} {}", members.current().await?.len(), pause.get());
        tokio::time::sleep(Duration::from_millis(*pause.get())).await;
    }
}

/// Runs one process of the service. Processes 1 to 3 also embed a server of the quorum.
#[tokio::main]
async fn run_process(number: u16, dir: &Path, port: u16) -> Result {
    let addresses = |first| [0, 1, 2].map(|n| format!("127.0.0.1:{}", first + n));
    let (peers, clients) = (addresses(port), addresses(port + 3));
    let mut client = ClientOptions::new(entropy()?);
    // The session of a killed process expires after this time.
    client.session_timeout = Duration::from_secs(1);
    let name = number.to_string();
    // After a session expiry, the service starts again with a new client.
    let work = |client| run_service(client, &name, dir);
    if let Some(own) = clients.get(usize::from(number) - 1) {
        let builder = Server::builder(dir.join(&name)).members(number.into(), (1..).zip(peers));
        let server = builder.clients(own).start().await?;
        return across_sessions(|| ready(server.client_with(client.clone())), work).await?;
    }
    let options = ConnectOptions { client, ..ConnectOptions::new()? };
    let builder = Client::builder(clients.join(",")).options(options);
    across_sessions(|| builder.clone().into_future(), work).await?
}

/// Starts all processes, kills the active worker, and waits for the next one.
#[tokio::main]
async fn run() -> Result {
    thread::spawn(|| {
        thread::sleep(Duration::from_secs(300));
        eprintln!("no process took over within five minutes");
        process::exit(1)
    });
    let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let mut sixes = (0..3_000).map(|n| 10_000 + (process::id() as u16 % 3_000 + n) % 3_000 * 6);
    let port = sixes.find(|&port| (port..port + 6).all(is_free)).ok_or("no free ports")?;
    let dir = env::temp_dir().join(format!("quorate-service-{}", process::id()));
    fs::create_dir(&dir)?;
    let (lines, out) = io::pipe()?;
    let start = |number: u16| -> Result<(String, Child)> {
        let mut command = Command::new(env::current_exe()?);
        command.arg(number.to_string()).arg(&dir).arg(port.to_string());
        Ok((number.to_string(), command.stdin(Stdio::piped()).stdout(out.try_clone()?).spawn()?))
    };
    let mut processes = (1..=13).map(start).collect::<Result<BTreeMap<_, _>>>()?;
    let mut lines = BufReader::new(lines).lines();
    // Waits until a worker prints a line that `is_wanted` accepts. Returns the name of that worker's process.
    let mut wait = |is_wanted: &dyn Fn(&str, &str, &str) -> bool| loop {
        let line = lines.next().ok_or("all processes have ended")??;
        match line.split(' ').collect::<Vec<_>>()[..] {
            [name, members, pause] if is_wanted(name, members, pause) => return Result::Ok(name.to_owned()),
            [_, _, _] => {}
            _ => return Err(line.into()),
        }
    };

    let active = wait(&|_, members, _| members == "13")?;
    println!("13 processes are members; process {active} is the active worker");
    let client = Client::connect(&format!("127.0.0.1:{},127.0.0.1:{}", port + 3, port + 4)).await?;
    client.create("/service/pause", "5").await?;
    wait(&|_, _, pause| pause == "5")?;
    println!("the active worker uses the new configuration");

    let mut killed = processes.remove(&active).ok_or("the active worker is not one of the processes")?;
    killed.kill()?;
    let start = Instant::now();
    let next = wait(&|name, _, _| name != active)?;
    println!("killed process {active}; process {next} took over after {:.2?}", start.elapsed());
    wait(&|_, members, _| members == "12")?;
    println!("12 processes are members");

    for mut process in processes.into_values().chain([killed]) {
        process.kill()?;
        process.wait()?;
    }
    Ok(fs::remove_dir_all(dir)?)
}

fn main() -> Result {
    let args: Vec<String> = env::args().skip(1).collect();
    let [number, dir, port] = &args[..] else { return run() };
    // Each process exits when its parent does.
    thread::spawn(|| io::stdin().read_line(&mut String::new()).map(|_| process::exit(0)));
    let (number, port) = (number.parse()?, port.parse()?);
    run_process(number, dir.as_ref(), port).map_err(|error| {
        println!("process {number} failed: {error}");
        error
    })
}
