//! Three processes run the README's service without `#[tokio::main]`. The one with the job is stopped, killed and hung.
//!
//! Each test starts its own executable again as the replicas.
#![cfg(unix)]

use std::future::pending;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::PathBuf;
use std::pin::pin;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;
use std::{env, fs, thread};

use futures::future::{Either, select};
use quorate::recipes::{Leadership, Lock, Term};
use quorate::remote::{ConnectOptions, worker_secret};
use quorate::service::{BoxError, ServiceHandle, SessionScope, shutdown_signal};
use quorate::{Client, Server, with_tokio};
use smol::channel::Receiver;

/// Set for a replica: its directory, its address and the seeds, one per line.
const REPLICA: &str = "QUORATE_TEST_REPLICA";
const SECRET: [u8; 32] = [7; 32];
const SESSION_TIMEOUT: Duration = Duration::from_secs(3);

/// Long enough for a busy machine.
const PATIENCE: Duration = Duration::from_secs(180);

/// About as many lines as a job prints in that time.
const MAX_LINES: usize = 8_000;

/// Prints a line for each step that it takes with a valid lease. Times are in milliseconds since 1970.
async fn job(client: Client, term: Term) -> Result<(), BoxError> {
    loop {
        let (until, now) = (client.valid_until().ok_or("there is no session")?, client.clock().now());
        if now.time < until {
            let (at, left) = (now.wall.as_millis(), until.since(now.time).as_millis() as i64);
            println!("\nstep {} {at} {}", term.token().as_u64(), at + left);
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn service(settings: String) -> Result<(), BoxError> {
    let lines: Vec<_> = settings.lines().collect();
    let builder = Server::builder(lines[0]).address(lines[1]).seeds(lines[2..].iter().copied());
    let set_up = |session: SessionScope| async move {
        let client = session.client().clone();
        client.connected().await?;
        session.lead(Leadership::new(&client, "/job")?, move |term| job(client.clone(), term));
        println!("\nsession");
        Ok(())
    };
    let builder = builder.secret(SECRET).session_timeout(SESSION_TIMEOUT);
    Ok(ServiceHandle::new().run(builder, shutdown_signal()?, set_up).await?)
}

/// Returns the lines of the input. The first makes the replica hang, and the second lets it continue.
fn commands() -> Receiver<()> {
    let (send, commands) = smol::channel::unbounded();
    thread::spawn(move || {
        for _ in std::io::stdin().lines() {
            send.try_send(()).unwrap();
        }
        // The test has ended.
        std::process::exit(1);
    });
    commands
}

async fn service_that_can_hang(settings: String) -> Result<(), BoxError> {
    let hang = async {
        let commands = commands();
        commands.recv().await?;
        commands.recv_blocking()?;
        pending().await
    };
    let service = async { with_tokio(service(settings)).await? };
    select(pin!(service), pin!(hang)).await.factor_first().0
}

fn main_loop(settings: String) -> Result<(), BoxError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (service, commands) = (runtime.spawn(service(settings)), commands());
    while !service.is_finished() {
        if commands.try_recv().is_ok() {
            commands.recv_blocking()?;
        }
        runtime.block_on(async { tokio::time::sleep(Duration::from_millis(20)).await });
    }
    runtime.block_on(service)?
}

#[derive(Clone, Copy, Debug)]
struct Step {
    replica: usize,
    token: u64,
    at: u64,
    lease_end: u64,
}

struct Replicas {
    test: &'static str,
    dir: PathBuf,
    addresses: [String; 3],
    processes: [Option<Child>; 3],
    send_line: mpsc::Sender<(usize, String)>,
    lines: mpsc::Receiver<(usize, String)>,
    steps: Vec<Step>,
}

impl Replicas {
    fn new(test: &'static str) -> Self {
        let ports = [(); 3].map(|()| TcpListener::bind((own_host(test), 0)).unwrap());
        let addresses = ports.map(|port| port.local_addr().unwrap().to_string());
        let dir = env::temp_dir().join(format!("quorate-{test}-{}", std::process::id()));
        let (send_line, lines) = mpsc::channel();
        Self { test, dir, addresses, processes: Default::default(), send_line, lines, steps: Vec::new() }
    }

    fn start(&mut self, replica: usize) {
        let dir = self.dir.join(replica.to_string());
        let settings =
            format!("{}\n{}\n{}", dir.display(), self.addresses[replica], self.addresses.join("\n"));
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", self.test, "--nocapture"]).env(REPLICA, settings);
        let process = self.processes[replica]
            .insert(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        let (output, send_line) = (BufReader::new(process.stdout.take().unwrap()), self.send_line.clone());
        thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| send_line.send((replica, line)))
        });
    }

    fn process(&mut self, replica: usize) -> &mut Child {
        self.processes[replica].as_mut().unwrap()
    }

    /// Records the replicas' output until a line fulfils `is_awaited`.
    fn read_until(&mut self, is_awaited: impl Fn(usize, &str) -> bool) {
        for _ in 0..MAX_LINES {
            let (replica, line) = self.lines.recv_timeout(PATIENCE).unwrap();
            if let Some(numbers) = line.strip_prefix("step ") {
                let numbers: Vec<_> = numbers.split(' ').map(|number| number.parse().unwrap()).collect();
                self.steps.push(Step { replica, token: numbers[0], at: numbers[1], lease_end: numbers[2] });
            }
            if is_awaited(replica, &line) {
                return;
            }
        }
        panic!("the awaited line is missing; the last step is {:?}", self.steps.last());
    }

    /// Waits until the job runs on a different replica than `old`. Returns its step.
    fn job_moves_from(&mut self, old: Option<usize>) -> Step {
        self.read_until(|replica, line| Some(replica) != old && line.starts_with("step "));
        *self.steps.last().unwrap()
    }

    fn await_session(&mut self, awaited: usize) {
        self.read_until(|replica, line| replica == awaited && line == "session");
    }
}

impl Drop for Replicas {
    fn drop(&mut self) {
        for process in self.processes.iter_mut().flatten() {
            drop(process.kill().and_then(|()| process.wait()));
        }
        drop(fs::remove_dir_all(&self.dir));
    }
}

/// Returns a loopback address that no other test uses, so that a port stays free while its replica restarts.
fn own_host(test: &str) -> std::net::Ipv4Addr {
    let [.., high, low] = std::process::id().to_be_bytes();
    if cfg!(target_os = "linux") { [127, test.len() as u8, high, low] } else { [127, 0, 0, 1] }.into()
}

/// Runs `main` if this process is a replica. Otherwise starts three replicas, and checks that their job moves.
fn check(test: &'static str, main: fn(String) -> Result<(), BoxError>) -> Option<Replicas> {
    if let Ok(settings) = env::var(REPLICA) {
        main(settings).unwrap();
        return None;
    }
    let mut replicas = Replicas::new(test);
    for replica in 0..3 {
        replicas.start(replica);
    }

    let stopped = replicas.job_moves_from(None);
    let id = replicas.process(stopped.replica).id();
    assert!(Command::new("sh").args(["-c", &format!("kill {id}")]).status().unwrap().success());
    // `wait` would close the input, at which a replica exits.
    let _input = replicas.process(stopped.replica).stdin.take();
    assert!(replicas.process(stopped.replica).wait().unwrap().success());
    replicas.job_moves_from(Some(stopped.replica));
    replicas.start(stopped.replica);
    replicas.await_session(stopped.replica);

    let killed = replicas.job_moves_from(None);
    replicas.process(killed.replica).kill().unwrap();
    replicas.process(killed.replica).wait().unwrap();
    let hung = replicas.job_moves_from(Some(killed.replica));
    replicas.start(killed.replica);
    replicas.await_session(killed.replica);

    writeln!(replicas.process(hung.replica).stdin.as_ref().unwrap(), "hang").unwrap();
    replicas.job_moves_from(Some(hung.replica));
    writeln!(replicas.process(hung.replica).stdin.as_ref().unwrap(), "continue").unwrap();
    replicas.await_session(hung.replica);
    replicas.job_moves_from(None);

    for old in &replicas.steps {
        // A replica that stops releases the job before its lease ends.
        let held_until =
            if old.replica == stopped.replica && old.token < killed.token { old.at } else { old.lease_end };
        let overlap = replicas.steps.iter().find(|new| new.token > old.token && new.at < held_until);
        assert!(overlap.is_none(), "{old:?} overlaps {overlap:?}");
    }
    Some(replicas)
}

#[test]
fn job_moves_under_block_on() {
    check("job_moves_under_block_on", |settings| {
        futures::executor::block_on(service_that_can_hang(settings))
    });
}

#[test]
fn job_moves_from_a_synchronous_main_loop() {
    check("job_moves_from_a_synchronous_main_loop", main_loop);
}

#[test]
fn job_moves_under_smol_and_a_remote_worker_holds_a_lock() {
    let test = "job_moves_under_smol_and_a_remote_worker_holds_a_lock";
    let Some(replicas) = check(test, |settings| smol::block_on(service_that_can_hang(settings))) else {
        return;
    };
    let worker = async {
        let options = ConnectOptions::new()?;
        let session_timeout = options.client.session_timeout;
        let client = Client::builder(replicas.addresses.join(","))
            .secret(worker_secret(SECRET)?)
            .options(options)
            .await?;
        let guard = Lock::new(&client, "/lock")?.acquire().await?;
        let lost = pin!(guard.lost());
        let held = select(lost, smol::Timer::after(session_timeout)).await;
        Ok::<_, BoxError>(matches!(held, Either::Right(_)))
    };
    assert!(smol::block_on(with_tokio(worker)).unwrap().unwrap(), "the lock was lost");
}
