//! Three processes that each embed a server with file storage: `cargo bench --features tokio --bench embedded`.
//!
//! Each process writes and reads 100 bytes through its own `Client`. The table shows the calls per second of the
//! leader alone, of a follower alone, and of all three together. The data is in the directory for temporary files.

#![expect(clippy::disallowed_methods, reason = "this program measures real time")]

use std::future::ready;
use std::io::{self, BufRead as _, BufReader, Lines, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, error::Error, fs};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorate::Server;
use quorate::client::Client;
use quorate::peer::Role;
use tokio::runtime::Runtime;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const ROUNDS: usize = 5;
const ROUND: Duration = Duration::from_millis(400);
const DATA: [u8; 100] = [7; 100];

fn main() -> Result<()> {
    if let [_, command, dir, number, peers @ ..] = env::args().collect::<Vec<_>>().as_slice()
        && command == "serve"
    {
        return serve(Path::new(dir), number.parse()?, peers);
    }
    let dir = env::temp_dir().join(format!("quorate-embedded-{}", std::process::id()));
    let listeners = (24_000..30_000).filter_map(|port| TcpListener::bind(("127.0.0.1", port)).ok());
    let peers = listeners.take(3).map(|one| Ok(one.local_addr()?.to_string())).collect::<Result<Vec<_>>>()?;
    let mut processes =
        (1..=3).map(|number| Process::start(&dir, number, &peers)).collect::<Result<Vec<_>>>()?;
    let measured = print_table(&mut processes);
    for Process { child, .. } in &mut processes {
        child.kill()?;
        child.wait()?;
    }
    measured.and(fs::remove_dir_all(dir).map_err(Into::into))
}

fn print_table(processes: &mut [Process]) -> Result<()> {
    let roles = processes.iter_mut().map(Process::receive).collect::<Result<Vec<_>>>()?;
    processes.swap(0, roles.iter().position(|role| role == "leader").ok_or("no server is the leader")?);
    println!("| calls per second | leader | follower | all three |\n|---|---:|---:|---:|");
    for (call, in_flight) in [("set", 1), ("set", 256), ("get", 1), ("get", 256)] {
        let mut rates = [[0.0; ROUNDS]; 3];
        for round in 0..ROUNDS {
            for (range, rates) in [0..1, 1..2, 0..3].into_iter().zip(&mut rates) {
                #[expect(
                    clippy::indexing_slicing,
                    reason = "there are three processes, and a rate for each round"
                )]
                let (busy, rate) = (&mut processes[range], &mut rates[round]);
                busy.iter_mut().try_for_each(|process| process.send(call, in_flight))?;
                for process in busy {
                    *rate += process.receive()?.parse::<f64>()?;
                }
            }
        }
        rates.iter_mut().for_each(|rates| rates.sort_by(f64::total_cmp));
        let [leader, follower, all] = rates.map(|rates| rates[ROUNDS / 2]);
        println!("| {call}, {in_flight} in flight | {leader:.0} | {follower:.0} | {all:.0} |");
    }
    Ok(())
}

/// A process that runs [`serve`].
struct Process {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Process {
    fn start(dir: &Path, number: u64, peers: &[String]) -> Result<Self> {
        let mut command = Command::new(env::current_exe()?);
        command.arg("serve").arg(dir).arg(number.to_string()).args(peers);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().ok_or("the process has no output")?).lines();
        Ok(Self { child, output })
    }

    fn send(&mut self, call: &str, in_flight: usize) -> Result<()> {
        Ok(writeln!(self.child.stdin.as_mut().ok_or("the process has no input")?, "{call} {in_flight}")?)
    }

    fn receive(&mut self) -> Result<String> {
        Ok(self.output.next().ok_or("a server's process has ended")??)
    }
}

/// Starts a server and prints its role. Then runs a round for each line of input, and prints its calls per second.
fn serve(dir: &Path, number: u64, peers: &[String]) -> Result<()> {
    let (runtime, path) = (Runtime::new()?, format!("/{number}"));
    let builder = Server::builder(dir.join(number.to_string())).members(number, (1..).zip(peers));
    let server = runtime.block_on(builder.start())?;
    let client = runtime.block_on(async {
        let client = server.client()?;
        client.create(path.as_str(), DATA).await?;
        let leads = matches!(server.node().status().await?.role, Role::Leading);
        println!("{}", if leads { "leader" } else { "follower" });
        Result::Ok(client)
    })?;
    for line in io::stdin().lines() {
        let line = line?;
        let (call, in_flight) = line.split_once(' ').ok_or("expected a call and a number")?;
        // A service makes its calls from tasks. Calls from the main thread would each cost an extra wake-up.
        let task = runtime.spawn(round(client.clone(), path.clone(), call == "set", in_flight.parse()?));
        println!("{}", runtime.block_on(task)??);
    }
    Ok(())
}

async fn round(client: Client, path: String, write: bool, in_flight: usize) -> Result<f64> {
    let (client, path, started) = (&client, path.as_str(), Instant::now());
    let calls = stream::repeat(()).take_while(|()| ready(started.elapsed() < ROUND)).map(|()| async move {
        if write { client.set(path, DATA).await.map(drop) } else { client.get(path).await.map(drop) }
    });
    let count = calls.buffer_unordered(in_flight).try_fold(0.0, |count, ()| ready(Ok(count + 1.0))).await?;
    Ok(count / started.elapsed().as_secs_f64())
}
