use std::path::Path;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::net::TcpStream;
use tokio::process::{Child, ChildStdout, Command};

use super::client::Client;
use super::harness::{PROGRAM, TempDir, free_ports, get, is_free, wait_until};

/// `quorate up` with three servers.
struct Up {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
    port: u16,
    admin: u16,
}

impl Up {
    fn start(dir: &Path) -> Self {
        let (port, admin) = consecutive_free_ports();
        let mut child = Command::new(PROGRAM)
            .args([
                "up",
                "--servers",
                "3",
                "--port",
                &port.to_string(),
                "--admin-port",
                &admin.to_string(),
                "--dir",
            ])
            .arg(dir)
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, lines, port, admin }
    }

    async fn line(&mut self) -> String {
        self.lines.next_line().await.unwrap().expect("`quorate up` must not end")
    }

    /// Waits until a server has this role. Returns the server and its process id.
    async fn server(&mut self, role: &str, is_wanted: impl Fn(&str) -> bool) -> (String, Pid) {
        loop {
            // A status line looks like this: `server 1 (process 4201): leader, epoch 2, …`
            let line = self.line().await;
            let Some((server, rest)) = line.split_once(" (process ") else { continue };
            let (pid, status) = rest.split_once("): ").unwrap();
            if status.starts_with(role) && is_wanted(server) {
                return (server.to_owned(), Pid::from_raw(pid.parse().unwrap()).unwrap());
            }
        }
    }

    async fn wait_until_all_servers_have_ended(&self) {
        for port in self.port..self.port + 3 {
            wait_until("the port is closed", || async {
                TcpStream::connect(("127.0.0.1", port)).await.is_err().then_some(())
            })
            .await;
        }
    }
}

#[tokio::test]
async fn up_runs_an_ensemble_until_ctrl_c() {
    let dir = TempDir::new();
    let mut up = Up::start(&dir.0);
    let [a, b, c] = [up.port, up.port + 1, up.port + 2];
    assert_eq!(up.line().await, format!("connect to  127.0.0.1:{a},127.0.0.1:{b},127.0.0.1:{c}"));
    up.server("leader", |_| true).await;
    // On a busy machine the leader can change, and calls can fail. So repeat them until they succeed.
    wait_until("a write to one server is visible on another", || async {
        Client::connect(a).await.create("/x", b"1").await?;
        let mut other = Client::connect(c).await;
        other.sync().await?;
        (other.get("/x").await? == Ok(b"1".to_vec())).then_some(())
    })
    .await;
    wait_until("the admin page is ready", || get(up.admin, "/health/ready", "localhost")).await;

    kill_process(pid(&up.child), Signal::INT).unwrap();
    assert_eq!(up.child.wait().await.unwrap().code(), Some(0));
    up.wait_until_all_servers_have_ended().await;
    assert!(dir.0.join("server-2/zoo.cfg").exists(), "--dir must keep the files");
}

#[tokio::test]
async fn another_server_leads_when_the_leader_is_killed_and_the_killed_one_returns() {
    let dir = TempDir::new();
    let mut up = Up::start(&dir.0);
    let (killed, pid) = up.server("leader", |_| true).await;
    kill_process(pid, Signal::KILL).unwrap();
    up.server("leader", |server| server != killed).await;
    let (_, new_pid) = up.server("follower", |server| server == killed).await;
    assert_ne!(new_pid, pid);

    // The servers also exit if `quorate up` is killed and so cannot stop them.
    up.child.kill().await.unwrap();
    up.wait_until_all_servers_have_ended().await;
}

#[tokio::test]
async fn up_ends_with_the_reason_if_a_server_fails() {
    let dir = TempDir::new();
    let (port, admin) = consecutive_free_ports();
    let _taken = std::net::TcpListener::bind(("127.0.0.1", port + 1)).unwrap();
    let port = port.to_string();
    let admin = admin.to_string();
    let output = Command::new(PROGRAM)
        .args(["up", "--port", &port, "--admin-port", &admin, "--dir"])
        .arg(&dir.0)
        .output()
        .await
        .unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(error.contains("server-2") && error.contains("is the port in use?"), "{error}");
}

fn pid(child: &Child) -> Pid {
    Pid::from_raw(i32::try_from(child.id().unwrap()).unwrap()).unwrap()
}

/// Returns the first client port and the first admin port for three servers. Their quorum ports are free too.
fn consecutive_free_ports() -> (u16, u16) {
    let found = (0..100).find_map(|_| {
        let [port, _, last_port, admin, _, last_admin] = free_ports();
        let are_consecutive = last_port == port + 2 && last_admin == admin + 2;
        (are_consecutive && (0..3).all(|n| is_free(port + 700 + n))).then_some((port, admin))
    });
    found.expect("no consecutive free ports were found")
}
