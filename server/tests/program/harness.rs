use std::ffi::OsStr;
use std::fs;
use std::future::Future;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use super::client::SESSION_TIMEOUT;

/// The timeout that ends a hung test and its server processes. It is not a performance requirement.
pub(crate) const DEADLINE: Duration = Duration::from_secs(20 * 60);
const POLL: Duration = Duration::from_millis(30);

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_quorate");

/// Calls `poll` until it returns a value. `what` describes the awaited condition.
pub(crate) async fn wait_until<T, F: Future<Output = Option<T>>>(
    what: &str,
    mut poll: impl FnMut() -> F,
) -> T {
    let polling = async {
        loop {
            if let Some(answer) = poll().await {
                return answer;
            }
            sleep(POLL).await;
        }
    };
    timeout(DEADLINE, polling).await.unwrap_or_else(|_| panic!("timed out while waiting until {what}"))
}

/// A directory that is deleted at the end of the test.
pub(crate) struct TempDir(
    pub(crate) PathBuf,
    #[expect(dead_code, reason = "removes the directory when it is dropped")] tempfile::TempDir,
);

impl TempDir {
    pub(crate) fn new() -> Self {
        let dir = tempfile::TempDir::with_prefix_in("program-", env!("CARGO_TARGET_TMPDIR")).unwrap();
        Self(dir.path().to_owned(), dir)
    }
}

/// Returns free ports that no other test of this process gets.
///
/// They are below 32,768. The system uses higher ports for outgoing connections, so a higher port could be taken before
/// the test's server binds it.
pub(crate) fn free_ports<const N: usize>() -> [u16; N] {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    // Derive the first port from the process id, so that concurrent test processes rarely collide.
    let first = 10_000 + std::process::id() % 360 * 50;
    let next = || u16::try_from(first + NEXT.fetch_add(1, Ordering::Relaxed)).unwrap();
    std::array::from_fn(|_| std::iter::repeat_with(next).find(|port| is_free(*port)).unwrap())
}

pub(crate) fn is_free(port: u16) -> bool {
    TcpListener::bind(("127.0.0.1", port)).is_ok()
}

/// A server: its configuration, and its process while it runs.
pub(crate) struct TestServer {
    pub(crate) file: PathBuf,
    pub(crate) data: PathBuf,
    pub(crate) client: u16,
    pub(crate) admin: u16,
    child: Option<Child>,
}

impl TestServer {
    /// Creates a standalone server.
    pub(crate) fn standalone(dir: &TempDir, extra_config: &str) -> Self {
        let [client, admin] = free_ports();
        Self::new(&dir.0, client, admin, extra_config)
    }

    /// Creates an ensemble of three servers.
    pub(crate) fn three(dir: &TempDir, extra_config: &str) -> Vec<Self> {
        Self::ensemble(dir, &["", "", ""], extra_config)
    }

    /// Creates an ensemble with one server for each role. A role is the suffix of the `server.N` line, such as `:observer`,
    /// and may be empty.
    pub(crate) fn ensemble(dir: &TempDir, roles: &[&str], extra_config: &str) -> Vec<Self> {
        let ports: Vec<[u16; 4]> = roles.iter().map(|_| free_ports()).collect();
        let lines: String = (ports.iter().zip(roles).zip(1..))
            .map(|(([quorum, election, ..], role), n)| {
                format!("server.{n}=127.0.0.1:{quorum}:{election}{role}\n")
            })
            .collect();
        // `initLimit` and `syncLimit` are one hour each, so that no leader steps down on a busy machine. Failover is still
        // fast, because the servers detect a process exit without a timeout.
        let extra_config = format!("initLimit=7200\nsyncLimit=7200\n{lines}{extra_config}");
        let servers = ports.iter().zip(1..).map(|([.., client, admin], n)| {
            let server = Self::new(&dir.0.join(format!("{n}")), *client, *admin, &extra_config);
            fs::write(server.data.join("myid"), format!("{n}\n")).unwrap();
            server
        });
        servers.collect()
    }

    fn new(server_dir: &Path, client: u16, admin: u16, extra_config: &str) -> Self {
        let data = server_dir.join("data");
        fs::create_dir_all(&data).unwrap();
        let file = server_dir.join("zoo.cfg");
        let text = format!(
            "tickTime=500\nmaxSessionTimeout={SESSION_TIMEOUT}\ndataDir={}\nclientPortAddress=127.0.0.1\nclientPort={client}\n\
             admin.serverPort={admin}\n{extra_config}",
            data.display()
        );
        fs::write(&file, text).unwrap();
        Self { file, data, client, admin, child: None }
    }

    /// Runs the server in the foreground.
    pub(crate) fn run(&mut self) {
        self.run_with(&[]);
    }

    /// Like `run`, but waits until the server has started or has exited. Returns its log, as an error if it has exited.
    pub(crate) async fn run_until_started(&mut self) -> Result<String, String> {
        self.run();
        loop {
            let has_exited = self.child.as_mut().unwrap().try_wait().unwrap().is_some();
            match self.log() {
                log if has_exited => return Err(log),
                log if log.contains("the server is running") => return Ok(log),
                _ => sleep(POLL).await,
            }
        }
    }

    /// Like `run`, for a new server that votes without waiting for all others.
    pub(crate) fn run_as_new(&mut self) {
        fs::write(self.data.join("initialize"), "").unwrap();
        self.run();
    }

    /// Like `run`, but passes `options` to `quorate server`.
    pub(crate) fn run_with(&mut self, options: &[&str]) {
        self.spawn(Command::new(PROGRAM), options);
    }

    /// Like `run`, with a limit on open files. `files` are arguments of `ulimit`: `-S -n 64` sets a soft limit, which
    /// the server can raise; `-n 64` sets a hard limit.
    pub(crate) fn run_limited(&mut self, files: &str) {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("ulimit {files}; exec \"$0\" \"$@\""), PROGRAM]);
        self.spawn(command, &[]);
    }

    /// Like `run`, with a variable in the environment.
    pub(crate) fn run_with_variable(&mut self, name: &str, value: impl AsRef<OsStr>) {
        let mut command = Command::new(PROGRAM);
        command.env(name, value);
        self.spawn(command, &[]);
    }

    fn spawn(&mut self, mut command: Command, options: &[&str]) {
        let log = fs::OpenOptions::new().create(true).append(true).open(self.data.join("log")).unwrap();
        command.arg("server").args(options).arg(&self.file);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.child = Some(command.kill_on_drop(true).spawn().unwrap());
    }

    /// Adds lines to the configuration.
    pub(crate) fn add(&self, lines: &str) {
        let text = fs::read_to_string(&self.file).unwrap();
        fs::write(&self.file, format!("{text}{lines}")).unwrap();
    }

    /// Returns a copy of the configuration with which `restore` and `recover` wait for one second.
    pub(crate) fn with_short_sessions(&self) -> PathBuf {
        let text = fs::read_to_string(&self.file).unwrap();
        let copy = self.file.with_extension("short");
        fs::write(
            &copy,
            text.replace(&format!("maxSessionTimeout={SESSION_TIMEOUT}"), "maxSessionTimeout=1000"),
        )
        .unwrap();
        copy
    }

    /// Returns the quorum port of server 1.
    pub(crate) fn first_quorum_port(&self) -> u16 {
        let text = fs::read_to_string(&self.file).unwrap();
        let ports = text.lines().find_map(|line| line.strip_prefix("server.1=127.0.0.1:")).unwrap();
        ports.split(':').next().unwrap().parse().unwrap()
    }

    pub(crate) fn signal(&self, signal: rustix::process::Signal) {
        let pid = i32::try_from(self.child.as_ref().unwrap().id().unwrap()).unwrap();
        rustix::process::kill_process(rustix::process::Pid::from_raw(pid).unwrap(), signal).unwrap();
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.data.join("log")).unwrap_or_default()
    }

    /// Kills the process with SIGKILL.
    pub(crate) async fn kill(&mut self) {
        self.child.take().unwrap().kill().await.unwrap();
    }

    /// Stops the process with SIGTERM. Returns the exit code.
    pub(crate) async fn terminate(&mut self) -> Option<i32> {
        self.signal(rustix::process::Signal::TERM);
        self.exit().await
    }

    /// Waits until the process has ended. Returns the exit code.
    pub(crate) async fn exit(&mut self) -> Option<i32> {
        let mut child = self.child.take().unwrap();
        timeout(DEADLINE, child.wait()).await.expect("the process must end").unwrap().code()
    }

    /// Runs a command of the program with this server's configuration file. Returns the exit code and the standard output.
    pub(crate) async fn command(&self, name: &str) -> (Option<i32>, String) {
        let Output { status, stdout, .. } =
            Command::new(PROGRAM).arg(name).arg(&self.file).output().await.unwrap();
        (status.code(), String::from_utf8(stdout).unwrap())
    }

    /// Retries a command until it succeeds, and returns its output. A single attempt can time out while it waits for the server.
    pub(crate) async fn wait_for_command(&self, name: &str) -> String {
        wait_until(&format!("`{name}` succeeds"), || async {
            let (code, text) = self.command(name).await;
            (code == Some(0)).then_some(text)
        })
        .await
    }

    /// Repeats `join` until it succeeds. A new leader refuses it until it has stored its first members.
    pub(crate) async fn join(&self, line: &str) {
        let args = [Path::new("join"), &self.file, Path::new(line)];
        wait_until("`join` succeeds", || async { (run(&args).await.0 == Some(0)).then_some(()) }).await;
    }

    /// Waits until the server reports its mode, and returns it.
    pub(crate) async fn mode(&self) -> String {
        let text = self.wait_for_command("status").await;
        text.lines().find_map(|line| line.strip_prefix("Mode: ")).unwrap().to_owned()
    }

    /// Sends a request to the admin server. Returns the status code and the body.
    pub(crate) async fn get(&self, path: &str) -> (u16, String) {
        wait_until("the admin server answers", || get(self.admin, path, "localhost")).await
    }

    /// Waits until the admin server answers with this status code, and a body that contains `body`. A busy server can briefly report that it is not live.
    pub(crate) async fn until_get(&self, path: &str, code: u16, body: &str) {
        wait_until(&format!("{path} answers {code}, {body}"), || async {
            Some(self.get(path).await).filter(|answer| answer.0 == code && answer.1.contains(body)).map(drop)
        })
        .await;
    }
}

/// Runs a command of the program. Returns the exit code and everything that it printed.
pub(crate) async fn run(args: &[&Path]) -> (Option<i32>, String) {
    let output = Command::new(PROGRAM).args(args).output().await.unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(text).unwrap())
}

/// Sends a request to the HTTP server at this port. Returns the status code and the body, or `None` if the server does not answer.
pub(crate) async fn get(port: u16, path: &str, host: &str) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}
