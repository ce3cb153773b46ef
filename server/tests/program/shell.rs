use std::process::Stdio;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::timeout;

use super::client::SESSION_TIMEOUT;
use super::harness::{DEADLINE, PROGRAM, TempDir, TestServer, free_ports};

/// The result of one run of the program: exit code, standard output without the greeting, and standard error.
struct CommandOutput {
    code: Option<i32>,
    out: String,
    err: String,
}

async fn run(address: &str, words: &[&str]) -> CommandOutput {
    let result = Command::new(PROGRAM)
        .args(["shell", "-server", address, "-timeout", &SESSION_TIMEOUT.to_string()])
        .args(words)
        .stdin(Stdio::null())
        .output()
        .await
        .unwrap();
    let out = String::from_utf8(result.stdout).unwrap();
    let out = out.strip_prefix(&format!("Connecting to {address}\n")).unwrap_or(&out);
    // Remove the connection event from the output. There is no such event if the command failed before there was a connection.
    let connected = event("SyncConnected type:None path:null").join("\n") + "\n";
    let out = out.strip_prefix(&connected).unwrap_or(out).to_owned();
    CommandOutput { code: result.status.code(), out, err: String::from_utf8(result.stderr).unwrap() }
}

async fn start_server() -> (TempDir, TestServer, String) {
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "extendedTypesEnabled=true\n");
    server.run();
    server.mode().await;
    let address = format!("127.0.0.1:{}", server.client);
    (dir, server, address)
}

#[tokio::test]
async fn read_only_shell_reads_from_a_server_without_a_quorum() {
    let dir = TempDir::new();
    let mut servers = TestServer::three(&dir, "readonlymode.enabled=true\n");
    servers[0].run_as_new();
    assert_eq!(servers[0].mode().await, "read-only");
    let address = format!("127.0.0.1:{}", servers[0].client);
    let read = run(&address, &["-r", "ls", "/"]).await;
    assert!(read.code == Some(0) && read.out.ends_with("\n[zookeeper]\n"), "{} {}", read.out, read.err);
    let write = run(&address, &["-r", "create", "/a"]).await;
    assert_eq!((write.code, write.err.as_str()), (Some(1), "Not a read-only call: /a\n"));
}

#[tokio::test]
async fn single_command_has_the_output_of_zkcli_and_an_exit_code() {
    let (_dir, _server, address) = start_server().await;
    // The expected outputs come from zkCli.sh 3.8.0, which prints confirmations on standard error, and results on standard
    // output.
    for (words, code, out, err) in [
        (&["create", "/app", "hello"][..], 0, "", "Created /app\n"),
        (&["create", "/app"], 1, "", "Node already exists: /app\n"),
        (&["create", "-s", "/app/s-", "it's"], 0, "", "Created /app/s-0000000000\n"),
        (&["ls", "/app"], 0, "[s-0000000000]\n", ""),
        (&["ls", "-R", "/app"], 0, "/app\n/app/s-0000000000\n", ""),
        (&["get", "/app"], 0, "hello\n", ""),
        (&["get", "/app/s-0000000000"], 0, "it's\n", ""),
        (&["get", "/none"], 1, "", "Node does not exist: /none\n"),
        (&["set", "-v", "7", "/app", "x"], 1, "", "version No is not valid : /app\n"),
        (&["getAcl", "/app"], 0, "'world,'anyone\n: cdrwa\n", ""),
        (&["whoami"], 0, "Auth scheme: User\nip: 127.0.0.1\n", ""),
        (&["delete", "/app"], 1, "", "Node not empty: /app\n"),
        (&["deleteall", "/app"], 0, "", ""),
        (&["create", "-t", "60000", "/ttl"], 0, "", "Created /ttl\n"),
        (&["rmr", "/ttl"], 0, "", "The command 'rmr' has been deprecated. Please use 'deleteall' instead.\n"),
        (&["reconfig", "-remove", "1"], 1, "", "KeeperErrorCode = Reconfig is disabled\n"),
        (&["ls"], 1, "", "ls [-s] [-w] [-R] path\n"),
    ] {
        let output = run(&address, words).await;
        assert_eq!((output.code, &*output.out, &*output.err), (Some(code), out, err), "{words:?}");
    }
}

#[tokio::test]
async fn quiet_prints_only_the_answer() {
    let (_dir, _server, address) = start_server().await;
    for (words, code, out, err) in [
        (&["create", "/app", "hello"][..], 0, "/app\n", ""),
        (&["create", "-s", "/app/s-"], 0, "/app/s-0000000000\n", ""),
        (&["create", "/app/with space"], 0, "/app/with space\n", ""),
        (&["ls", "/app"], 0, "s-0000000000\nwith space\n", ""),
        (&["get", "/app"], 0, "hello\n", ""),
        (&["get", "/none"], 1, "", "Node does not exist: /none\n"),
    ] {
        let output = run(&address, &[&["--quiet"], words].concat()).await;
        assert_eq!((output.code, &*output.out, &*output.err), (Some(code), out, err), "{words:?}");
    }
}

#[tokio::test]
async fn json_prints_one_document_per_command_and_event() {
    let (_dir, _server, address) = start_server().await;
    let mut shell = PipedShell::open_with(&address, &["--json"]);
    let lines = "create /app 'it is \"quoted\"'\nget -w -s /app\nls /\ngetAcl /app\nwhoami\nset /app x\nget /none\nnonsense\nredo 2\n\
                 history\nclose\nls /\n";
    shell.send(lines).await;
    let mut documents = Vec::new();
    while documents.len() < 13 {
        documents.push(serde_json::from_str::<Value>(&shell.line().await).unwrap());
    }
    assert_eq!(documents[0], json!({"created": "/app"}));
    assert_eq!(documents[1]["data"], "it is \"quoted\"");
    assert_eq!(
        (&documents[1]["stat"]["version"], &documents[1]["stat"]["dataLength"]),
        (&0.into(), &14.into())
    );
    assert_eq!(documents[2], json!({"children": ["app", "zookeeper"]}));
    assert_eq!(documents[3], json!({"acl": [{"scheme": "world", "id": "anyone", "permissions": "rwcda"}]}));
    assert_eq!(documents[4], json!({"identities": [{"scheme": "ip", "id": "127.0.0.1"}]}));
    assert_eq!(documents[5], json!({"event": "NodeDataChanged", "path": "/app"}));
    assert_eq!(documents[6], json!({}));
    assert_eq!(documents[7], json!({"error": "Node does not exist: /none", "code": -101}));
    assert!(documents[8]["error"].as_str().unwrap().contains("nonsense"), "{}", documents[8]);
    assert_eq!(documents[9], documents[2], "`redo 2` must repeat `ls /`");
    assert!(documents[10]["output"].as_str().unwrap().contains("getAcl /app"), "{}", documents[10]);
    assert_eq!(documents[11], json!({}));
    assert_eq!(documents[12], json!({"error": "Not connected", "code": null}));
    assert_eq!(shell.quit("").await, Some(1), "a failed command sets the exit code");
}

#[tokio::test]
async fn unreachable_server_and_invalid_address_fail_immediately() {
    let [unused_port] = free_ports();
    let output = run(&format!("127.0.0.1:{unused_port}"), &["ls", "/"]).await;
    assert_eq!((output.code, &*output.err), (Some(1), "KeeperErrorCode = ConnectionLoss for /\n"));
    let output = run("127.0.0.1:nonsense", &["ls", "/"]).await;
    assert_eq!(output.code, Some(2));
    assert!(output.err.contains("has no valid port"), "{}", output.err);
}

#[tokio::test]
async fn chroot_applies_to_every_path() {
    let (_dir, _server, address) = start_server().await;
    assert_eq!(run(&address, &["create", "/app"]).await.code, Some(0));
    let address_with_chroot = format!("{address}/app");
    assert_eq!(run(&address_with_chroot, &["create", "/a", "data"]).await.err, "Created /a\n");
    assert_eq!(run(&address_with_chroot, &["ls", "/"]).await.out, "[a]\n");
    assert_eq!(run(&address_with_chroot, &["get", "/b"]).await.err, "Node does not exist: /b\n");
    assert_eq!(run(&address, &["get", "/app/a"]).await.out, "data\n");
    // Below a chroot, `/zookeeper` is not reserved.
    assert_eq!(run(&address_with_chroot, &["create", "/zookeeper"]).await.code, Some(0));
    assert_eq!(run(&address_with_chroot, &["deleteall", "/zookeeper"]).await.code, Some(0));
    assert_eq!(run(&address, &["ls", "/app"]).await.out, "[a]\n");
}

#[tokio::test]
async fn ephemeral_node_of_a_single_command_outlives_the_command() {
    let (_dir, _server, address) = start_server().await;
    assert_eq!(run(&address, &["create", "-e", "/e"]).await.code, Some(0));
    assert_eq!(run(&address, &["ls", "/"]).await.out, "[e, zookeeper]\n");
}

#[tokio::test]
async fn command_that_is_not_wholly_carried_out_fails() {
    let (_dir, _server, address) = start_server().await;
    for (script, code) in [
        ("# a comment\ncreate /a\ncreate /a\ncreate /a/b x world:anyone:r\n", 0),
        ("craete /b\nls /\n", 1),
        ("set /a two words\nls /\n", 1),
        ("setAcl /a world:anyone:r,typo\n", 1),
        ("setAcl -R /a world:anyone:cdrwa\n", 1),
    ] {
        assert_eq!(PipedShell::open(&address).quit(script).await, Some(code), "{script}");
    }
    assert_eq!(run(&address, &["get", "/a"]).await.out, "null\n");
}

#[tokio::test]
async fn lines_from_a_pipe_are_run_as_commands() {
    let (_dir, _server, address) = start_server().await;
    let mut shell = PipedShell::open(&address);
    assert_eq!(shell.run_command("create /app 'two words'").await, [""; 0]);
    assert_eq!(shell.run_command("get -w /app").await, ["two words"]);
    assert_eq!(
        shell.run_command("set /app \"\"").await,
        event("SyncConnected type:NodeDataChanged path:/app")
    );
    assert_eq!(shell.run_command("get /app").await, [""]);
    assert_eq!(shell.run_command("history").await.last().unwrap(), "8 - history");
    assert_eq!(shell.run_command("redo 2").await, [""], "`redo 2` must repeat `get -w /app`");
    assert_eq!(shell.run_command("printwatches off").await, [""; 0]);
    assert_eq!(shell.run_command("printwatches on").await, [""; 0]);
    assert_eq!(shell.run_command("close").await, event("Closed type:None path:null"));
    assert_eq!(shell.run_command("ls /").await, ["Not connected"]);
    assert_eq!(shell.run_command("connect").await, [""; 0]);
    assert_eq!(
        shell.run_command("ls /app").await,
        event("SyncConnected type:None path:null")
            .iter()
            .chain(&["[]".to_owned()])
            .cloned()
            .collect::<Vec<_>>()
    );
    assert_eq!(shell.quit("get /none\nquit\nls /\n").await, Some(1), "a failed command sets the exit code");
}

#[tokio::test]
async fn session_moves_to_another_server_with_its_watches_and_ephemerals() {
    let dir = TempDir::new();
    let mut servers = TestServer::three(&dir, "");
    for server in servers.iter_mut() {
        server.run();
    }
    for server in &servers {
        server.mode().await;
    }
    // The shell tries the servers in this order, so it connects to the first one.
    let addresses: Vec<String> =
        servers.iter().map(|server| format!("127.0.0.1:{}", server.client)).collect();
    let mut shell = PipedShell::open(&addresses.join(","));
    shell.run_command("create -e /mine here").await;
    shell.run_command("addauth digest me:secret").await;
    shell.run_command("get -w /mine").await;
    shell.run_command("addWatch /watched").await;

    servers[0].kill().await;
    shell.until_line("WatchedEvent state:Disconnected type:None path:null").await;
    shell.until_line("WatchedEvent state:SyncConnected type:None path:null").await;

    assert_eq!(shell.run_command("getEphemerals").await, ["[/mine]"]);
    assert_eq!(shell.run_command("whoami").await, ["Auth scheme: User", "ip: 127.0.0.1", "digest: me"]);
    shell.send("create /watched\n").await;
    shell.until_line("WatchedEvent state:SyncConnected type:NodeCreated path:/watched").await;
    shell.send("delete /mine\n").await;
    shell.until_line("WatchedEvent state:SyncConnected type:NodeDeleted path:/mine").await;
    assert_eq!(shell.quit("ls /\n").await, Some(0));
}

#[tokio::test]
async fn connect_opens_a_new_session_after_refused_credentials() {
    let (_dir, _server, address) = start_server().await;
    let mut shell = PipedShell::open(&address);
    shell.run_command("whoami").await;
    assert_eq!(shell.run_command("addauth nonsense x").await, event("AuthFailed type:None path:null"));
    assert_eq!(shell.run_command("whoami").await, ["Not connected"]);
    shell.run_command("connect").await;
    shell.run_command("sync /").await;
    assert_eq!(shell.run_command("whoami").await, ["Auth scheme: User", "ip: 127.0.0.1"]);
    assert_eq!(shell.quit("").await, Some(0));
}

#[tokio::test]
async fn large_subtree_is_deleted_in_small_batches() {
    let (_dir, _server, address) = start_server().await;
    let lines: String = (0..300).map(|number| format!("create -s /top/{number}-\n")).collect();
    let mut shell = PipedShell::open(&address);
    shell.run_command("create /top").await;
    shell.send(&lines).await;
    assert_eq!(shell.run_command("getAllChildrenNumber /top").await, ["300"]);
    assert_eq!(shell.run_command("deleteall /top -b 7").await, [""; 0]);
    assert_eq!(shell.run_command("ls /").await, ["[zookeeper]"]);
    assert_eq!(shell.quit("").await, Some(0));
}

/// A shell that reads commands from a pipe.
struct PipedShell {
    child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl PipedShell {
    fn open(address: &str) -> Self {
        Self::open_with(address, &[])
    }

    fn open_with(address: &str, options: &[&str]) -> Self {
        let mut child = Command::new(PROGRAM)
            .args(["shell", "-server", address, "-timeout", &SESSION_TIMEOUT.to_string()])
            .args(options)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let input = child.stdin.take().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, input, output }
    }

    async fn send(&mut self, lines: &str) {
        self.input.write_all(lines.as_bytes()).await.unwrap();
    }

    /// Runs a command and returns the lines that it prints. The first command waits for the connection.
    async fn run_command(&mut self, line: &str) -> Vec<String> {
        self.send(&format!("{line}\nprintwatches\n")).await;
        let mut printed = Vec::new();
        loop {
            match &*self.line().await {
                "printwatches is on" | "printwatches is off" => break,
                line => printed.push(line.to_owned()),
            }
        }
        // Remove the greeting, which is printed before the first command.
        if printed.first().is_some_and(|line| line.starts_with("Connecting to")) {
            let greeting = 2 + event("SyncConnected type:None path:null").len();
            assert!(printed.len() >= greeting, "{printed:?}");
            printed.drain(..greeting);
        }
        printed
    }

    async fn until_line(&mut self, expected: &str) {
        while self.line().await != expected {}
    }

    async fn line(&mut self) -> String {
        let line =
            timeout(DEADLINE, self.output.next_line()).await.expect("the shell must print a line in time");
        line.unwrap().expect("the shell must not end")
    }

    /// Sends the last lines and closes the pipe. Returns the exit code.
    async fn quit(mut self, lines: &str) -> Option<i32> {
        self.send(lines).await;
        drop(self.input);
        timeout(DEADLINE, self.child.wait()).await.expect("the shell must end").unwrap().code()
    }
}

fn event(text: &str) -> Vec<String> {
    ["", "WATCHER::", "", &format!("WatchedEvent state:{text}")].map(str::to_owned).to_vec()
}

#[tokio::test]
async fn binary_data_is_written_in_base64_and_shown_in_base64_or_as_a_table() {
    let (_dir, _server, address) = start_server().await;
    assert_eq!(run(&address, &["set", "-b", "/", "AP9h"]).await.code, Some(0));
    assert_eq!(run(&address, &["get", "-b", "/"]).await.out, "AP9h\n");
    let table = run(&address, &["get", "-x", "/"]).await.out;
    assert!(table.contains(&format!("\n|00000000| 00 ff 61{:40}|..a{:13}|\n", "", "")), "{table}");
    assert!(run(&address, &["set", "-b", "/", "?"]).await.err.contains("must be Base64"));
}
