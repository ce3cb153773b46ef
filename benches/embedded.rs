//! Three processes that each embed a server with file storage: `cargo bench --features tokio --bench embedded`.
//!
//! Each process writes and reads 100 bytes through its own `Client`. The first table shows the calls per second of the
//! leader alone, of a follower alone, and of all three together. The second table shows `local` reads of several users of
//! one `Client`, and the share of direct reads among them. The data is in the directory for temporary files.
//!
//! A second ensemble has `own_thread(false)`, and the two take turns. Each rate is followed by its ratio to that ensemble's.

#![expect(clippy::disallowed_methods, reason = "this program measures real time")]

use std::future::ready;
use std::io::{self, BufRead as _, BufReader, Lines, Write as _};
use std::net::TcpListener;
use std::ops::Range;
use std::path::Path;
use std::pin::pin;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::task::Poll;
use std::time::{Duration, Instant};
use std::{env, error::Error, fs, thread};

use futures::executor::block_on;
use futures::{StreamExt as _, TryStreamExt as _, poll, stream};
use quorate::Server;
use quorate::client::Client;
use quorate::peer::Role;
use tokio::runtime::Runtime;
use tokio::task::yield_now;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// `cargo test` also runs this bench, in a debug build, as a short smoke test.
const IS_SMOKE_TEST: bool = cfg!(debug_assertions);
const ROUNDS: usize = if IS_SMOKE_TEST { 1 } else { 5 };
const ROUND: Duration = Duration::from_millis(if IS_SMOKE_TEST { 20 } else { 400 });
const DATA: [u8; 100] = [7; 100];

fn main() -> Result<()> {
    if let [_, command, dir, number, own_thread, peers @ ..] = env::args().collect::<Vec<_>>().as_slice()
        && command == "serve"
    {
        return serve(Path::new(dir), number.parse()?, own_thread.parse()?, peers);
    }
    let dir = env::temp_dir().join(format!("quorate-embedded-{}", std::process::id()));
    let listeners = (24_000..30_000).filter_map(|port| TcpListener::bind(("127.0.0.1", port)).ok());
    let peers = listeners.take(6).map(|one| Ok(one.local_addr()?.to_string())).collect::<Result<Vec<_>>>()?;
    let (some, others) = peers.split_at(3);
    let mut ensembles = [start(&dir, true, some)?, start(&dir, false, others)?];
    let measured = print_calls(&mut ensembles).and_then(|()| print_local_reads(&mut ensembles));
    for Process { child, .. } in ensembles.iter_mut().flatten() {
        child.kill()?;
        child.wait()?;
    }
    measured.and(fs::remove_dir_all(dir).map_err(Into::into))
}

/// Starts an ensemble. Returns its processes, the leader first.
fn start(dir: &Path, own_thread: bool, peers: &[String]) -> Result<Vec<Process>> {
    let mut processes =
        (1..=3).map(|number| Process::start(dir, number, own_thread, peers)).collect::<Result<Vec<_>>>()?;
    let roles = processes.iter_mut().map(Process::receive).collect::<Result<Vec<_>>>()?;
    processes.swap(0, roles.iter().position(|role| role == "leader").ok_or("no server is the leader")?);
    Ok(processes)
}

fn print_calls(ensembles: &mut [Vec<Process>; 2]) -> Result<()> {
    println!("| calls per second | leader | follower | all three |\n|---|---:|---:|---:|");
    for (call, in_flight) in [("set", 1), ("set", 256), ("get", 1), ("get", 256)] {
        print!("| {call}, {in_flight} in flight |");
        for busy in [0..1, 1..2, 0..3] {
            let [(rate, ratio)] = measure(ensembles, busy, call, in_flight)?;
            print!(" {rate:.0} ({ratio:.2} ×) |");
        }
        println!();
    }
    Ok(())
}

fn print_local_reads(ensembles: &mut [Vec<Process>; 2]) -> Result<()> {
    println!("\n| `local` reads | at | per second | direct | sets per second |\n|---|---|---:|---:|---:|");
    for (title, readers, number) in [
        ("one task", "task", 0),
        ("one task, while another has 256 sets in flight", "task", 256),
        ("one thread", "threads", 1),
        ("two threads", "threads", 2),
    ] {
        for (busy, role) in [(0..1, "leader"), (1..2, "follower")] {
            let [(reads, ratio), (direct, _), (sets, _)] = measure(ensembles, busy, readers, number)?;
            println!("| {title} | {role} | {reads:.0} ({ratio:.2} ×) | {direct:.1} % | {sets:.0} |");
        }
    }
    Ok(())
}

/// Runs the rounds of a call, and adds up the figures of the `busy` processes. Returns the median of each figure in the first
/// ensemble, with its ratio to that in the second.
fn measure<const FIGURES: usize>(
    ensembles: &mut [Vec<Process>; 2],
    busy: Range<usize>,
    call: &str,
    number: usize,
) -> Result<[(f64, f64); FIGURES]> {
    let mut rounds = [[[0.0; FIGURES]; 2]; ROUNDS];
    for round in &mut rounds {
        for (ensemble, figures) in ensembles.iter_mut().zip(round) {
            let busy = ensemble.get_mut(busy.clone()).ok_or("there are three processes")?;
            busy.iter_mut().try_for_each(|process| process.send(call, number))?;
            for process in busy {
                for figure in &mut *figures {
                    *figure += process.receive()?.parse::<f64>()?;
                }
            }
        }
    }
    Ok(std::array::from_fn(|figure| {
        #[expect(clippy::indexing_slicing, reason = "the arrays have these lengths")]
        let [own, shared] = [0, 1].map(|ensemble| median(rounds.map(|round| round[ensemble][figure])));
        (own, own / shared)
    }))
}

fn median(mut figures: [f64; ROUNDS]) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures[ROUNDS / 2]
}

/// A process that runs [`serve`].
struct Process {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Process {
    fn start(dir: &Path, number: u64, own_thread: bool, peers: &[String]) -> Result<Self> {
        let mut command = Command::new(env::current_exe()?);
        command.arg("serve").arg(dir).arg(number.to_string()).arg(own_thread.to_string()).args(peers);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().ok_or("the process has no output")?).lines();
        Ok(Self { child, output })
    }

    fn send(&mut self, call: &str, number: usize) -> Result<()> {
        Ok(writeln!(self.child.stdin.as_mut().ok_or("the process has no input")?, "{call} {number}")?)
    }

    fn receive(&mut self) -> Result<String> {
        Ok(self.output.next().ok_or("a server's process has ended")??)
    }
}

/// Starts a server and prints its role. Then runs a round for each line of input, and prints its figures, one in a line.
fn serve(dir: &Path, number: u64, own_thread: bool, peers: &[String]) -> Result<()> {
    let runtime = Runtime::new()?;
    let path = format!("/{number}");
    let builder =
        Server::builder(dir.join(format!("{own_thread}-{number}"))).members(number, (1..).zip(peers));
    let server = runtime.block_on(builder.own_thread(own_thread).start())?;
    let client = runtime.block_on(async {
        let client = server.client()?;
        client.create(path.as_str(), DATA).await?;
        let leads = matches!(server.node().status().await?.role, Role::Leading);
        println!("{}", if leads { "leader" } else { "follower" });
        Result::Ok(client)
    })?;
    for line in io::stdin().lines() {
        let line = line?;
        let (call, count) = line.split_once(' ').ok_or("expected a call and a number")?;
        let count: usize = count.parse()?;
        // A service makes its calls from tasks. Calls from the main thread would each cost an extra wake-up.
        let spawn_round = |write| runtime.spawn(round(client.clone(), path.clone(), write, count));
        let reader = || read_locally(client.clone(), path.clone());
        match call {
            "task" => {
                let writer = (count > 0).then(|| spawn_round(true));
                let reads = runtime.block_on(runtime.spawn(reader()))??;
                let sets = match writer {
                    Some(writer) => runtime.block_on(writer)??,
                    None => 0.0,
                };
                print_reads(&[reads], sets);
            }
            "threads" => {
                let mut threads = Vec::new();
                for _ in 0..count {
                    let reader = reader();
                    threads.push(thread::spawn(move || block_on(reader)));
                }
                let mut reads = Vec::new();
                for thread in threads {
                    reads.push(thread.join().map_err(|_| "a reader has panicked")??);
                }
                print_reads(&reads, 0.0);
            }
            _ => println!("{}", runtime.block_on(spawn_round(call == "set"))??),
        }
    }
    Ok(())
}

async fn round(client: Client, path: String, write: bool, in_flight: usize) -> Result<f64> {
    let client = &client;
    let path = path.as_str();
    let started = Instant::now();
    let calls = stream::repeat(()).take_while(|()| ready(started.elapsed() < ROUND)).map(|()| async move {
        if write { client.set(path, DATA).await.map(drop) } else { client.get(path).await.map(drop) }
    });
    let count = calls.buffer_unordered(in_flight).try_fold(0.0, |count, ()| ready(Ok(count + 1.0))).await?;
    Ok(count / started.elapsed().as_secs_f64())
}

/// The reads per second of one reader.
struct Reads {
    all: f64,
    direct: f64,
}

/// Makes one `local` read after the other, for a round.
///
/// A direct read is ready at its first poll, or at the second if it asks its task to yield. A read that is sent looks the same
/// only if the reader is preempted until the answer is there. So the count of direct reads can be a little too high, above all on
/// a thread outside the runtime.
async fn read_locally(client: Client, path: String) -> Result<Reads> {
    let mut all = 0_u32;
    let mut direct = 0_u32;
    let started = Instant::now();
    while started.elapsed() < ROUND {
        let mut read = pin!(client.get(path.as_str()).local().into_future());
        if let Poll::Ready(answer) = poll!(read.as_mut()) {
            answer?;
            direct += 1;
        } else if let Poll::Ready(answer) = poll!(read.as_mut()) {
            answer?;
            direct += 1;
            yield_now().await;
        } else {
            read.await?;
        }
        all += 1;
    }
    let seconds = started.elapsed().as_secs_f64();
    Ok(Reads { all: f64::from(all) / seconds, direct: f64::from(direct) / seconds })
}

/// Prints the reads per second of all readers, the percentage of direct reads, and the sets per second.
fn print_reads(readers: &[Reads], sets: f64) {
    let all: f64 = readers.iter().map(|reads| reads.all).sum();
    let direct: f64 = readers.iter().map(|reads| reads.direct).sum();
    println!("{all}\n{}\n{sets}", 100.0 * direct / all);
}
