//! Starts, signals and queries `quorate server` processes, for the binaries `faults` and `clients`.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

/// How long a server may take to accept a connection, and to answer a four-letter word.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// A `quorate server` with a directory for its `zoo.cfg`, its log and its data. The process is killed when this is dropped.
pub struct ServerProcess {
    home: PathBuf,
    client_address: String,
    /// `None` while the server is down.
    child: Option<Child>,
}

impl ServerProcess {
    /// Creates the empty data directory in `home`. The server is neither configured nor started.
    pub fn new(home: PathBuf, client_address: String) -> io::Result<Self> {
        let server = Self { home, client_address, child: None };
        fs::create_dir_all(server.data_dir())?;
        Ok(server)
    }

    pub fn client_address(&self) -> &str {
        &self.client_address
    }

    pub fn data_dir(&self) -> PathBuf {
        self.home.join("data")
    }

    pub fn config_file(&self) -> PathBuf {
        self.home.join("zoo.cfg")
    }

    pub fn log_file(&self) -> PathBuf {
        self.home.join("log")
    }

    pub fn write_id(&self, id: u64) -> io::Result<()> {
        fs::write(self.data_dir().join("myid"), id.to_string())
    }

    /// Writes `zoo.cfg` with `dataDir` and these lines. Replaces the file atomically, because a running server may read it.
    pub fn configure(&self, lines: &str) -> io::Result<()> {
        let draft = self.home.join("zoo.cfg.new");
        fs::write(&draft, format!("dataDir={}\n{lines}", self.data_dir().display()))?;
        fs::rename(draft, self.config_file())
    }

    /// Starts the server if it is down. `quorate` is a command that runs the binary; this adds the arguments.
    pub fn start(&mut self, mut quorate: Command) -> io::Result<()> {
        if self.child.is_none() {
            let log = File::options().create(true).append(true).open(self.log_file())?;
            quorate.arg("server").arg(self.config_file());
            self.child = Some(quorate.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?);
        }
        Ok(())
    }

    /// Kills the server with SIGKILL if it is running, and waits until it has exited.
    pub fn kill(&mut self) -> io::Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// Sends a signal if the server is running.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        if let Some(child) = &self.child {
            kill_process(Pid::from_child(child), signal)?;
        }
        Ok(())
    }

    /// Returns the exit status if the process has exited since the last call. The server is then down.
    pub fn take_exit_status(&mut self) -> io::Result<Option<ExitStatus>> {
        let Some(child) = &mut self.child else { return Ok(None) };
        let status = child.try_wait()?;
        if status.is_some() {
            self.child = None;
        }
        Ok(status)
    }

    /// Returns the response to a four-letter word, or `None` if the server does not respond.
    pub fn ask(&self, word: &str) -> Option<String> {
        let address = self.client_address.parse().ok()?;
        let mut stream = TcpStream::connect_timeout(&address, ANSWER_TIMEOUT).ok()?;
        stream.set_read_timeout(Some(ANSWER_TIMEOUT)).ok()?;
        stream.write_all(word.as_bytes()).ok()?;
        let mut text = String::new();
        stream.read_to_string(&mut text).ok()?;
        Some(text)
    }

    /// Returns `None` if the server is not serving clients.
    pub fn status(&self) -> Option<Status> {
        let text = self.ask("srvr")?;
        let field = |name| text.lines().find_map(|line| line.strip_prefix(name));
        let zxid = u64::from_str_radix(field("Zxid: 0x")?, 16).ok()?;
        Some(Status { mode: field("Mode: ")?.to_owned(), epoch: zxid >> 32 })
    }

    /// Returns the log, which is empty before the first start.
    pub fn log(&self) -> io::Result<String> {
        match fs::read(self.log_file()) {
            Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
            Err(error) => Err(error),
        }
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            eprintln!("cannot kill the server in {}: {error}", self.home.display());
        }
    }
}

/// What a server reports about itself while it is serving clients.
pub struct Status {
    /// For example `leader` or `follower`.
    pub mode: String,
    pub epoch: u64,
}
