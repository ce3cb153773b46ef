use std::fs;
use std::path::Path;
use std::process::Stdio;

use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::time::timeout;

use super::client::SESSION_TIMEOUT;
use super::harness::{DEADLINE, PROGRAM, TempDir, TestServer};

/// The placeholder for the root path in the recorded zkCli session, and the path that replaces it in this test. Some error
/// messages contain an index into the path, so the replacement has the same length as the path that zkCli originally used.
const ROOT: (&str, &str) = ("/ROOT", "/interop-r");

/// A command and the lines that it printed. Lines of standard output start with `  | `, and those of standard error with `  ! `.
#[derive(PartialEq, Eq, Debug)]
struct Exchange {
    command: String,
    printed: Vec<String>,
}

#[tokio::test]
async fn shell_output_matches_the_recording_of_zkcli() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/deployments/zkcli-3.8.0.transcript");
    let recorded = parse_exchanges(&fs::read_to_string(file).unwrap());
    assert!(recorded.len() > 150, "{}", recorded.len());

    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "extendedTypesEnabled=true\n");
    server.run();
    server.mode().await;
    let mut shell = Shell::open(&format!("127.0.0.1:{}", server.client)).await;
    let mut differences = Vec::new();
    for exchange in recorded {
        let printed = shell.run_command(&exchange.command.replace(ROOT.0, ROOT.1)).await;
        if printed != exchange.printed {
            differences.push((exchange, printed));
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");
}

fn parse_exchanges(text: &str) -> Vec<Exchange> {
    let mut exchanges: Vec<Exchange> = Vec::new();
    for line in text.lines() {
        match (line.strip_prefix("> "), exchanges.last_mut()) {
            (Some(command), _) => {
                exchanges.push(Exchange { command: command.to_owned(), printed: Vec::new() })
            }
            (None, Some(exchange)) => exchange.printed.push(line.to_owned()),
            (None, None) => {}
        }
    }
    exchanges
}

/// A running shell. Each command is followed by two marker commands. Their output shows where the command's output ends
/// on standard output and on standard error.
struct Shell {
    input: ChildStdin,
    out: Lines<BufReader<ChildStdout>>,
    err: Lines<BufReader<ChildStderr>>,
    _child: Child,
}

impl Shell {
    async fn open(server: &str) -> Self {
        let mut child = Command::new(PROGRAM)
            .args(["shell", "-server", server, "-timeout", &SESSION_TIMEOUT.to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let mut shell = Self {
            input: child.stdin.take().unwrap(),
            out: BufReader::new(child.stdout.take().unwrap()).lines(),
            err: BufReader::new(child.stderr.take().unwrap()).lines(),
            _child: child,
        };
        while !line(&mut shell.out).await.contains("state:SyncConnected") {}
        shell
    }

    async fn run_command(&mut self, command: &str) -> Vec<String> {
        self.input.write_all(format!("{command}\nprintwatches\nredo 99999\n").as_bytes()).await.unwrap();
        let mut printed = Vec::new();
        loop {
            let line = line(&mut self.out).await;
            if line.starts_with("printwatches is ") {
                break;
            }
            printed.push(format!("  | {}", normalise(&line)));
        }
        loop {
            let line = line(&mut self.err).await;
            if line == "Command index out of range" {
                break;
            }
            // Skip the usage text, because it lists commands that zkCli does not have.
            if !line.starts_with('\t') && !line.starts_with("quorate shell [-server") {
                printed.push(format!("  ! {}", normalise(&line)));
            }
        }
        printed
    }
}

async fn line(lines: &mut Lines<impl AsyncBufRead + Unpin>) -> String {
    timeout(DEADLINE, lines.next_line())
        .await
        .expect("the shell must print a line in time")
        .unwrap()
        .expect("the shell must not end")
}

/// Replaces the parts of a line that differ from run to run with the placeholders that the recording uses.
fn normalise(line: &str) -> String {
    let line = line.replace(ROOT.1, ROOT.0);
    let kind = match line.split_once(" = ") {
        Some((name @ ("cZxid" | "mZxid" | "pZxid"), _)) => Some((name, "zxid")),
        Some((name @ ("ctime" | "mtime"), _)) => Some((name, "date")),
        Some((name @ "ephemeralOwner", owner)) if owner != "0x0" => Some((name, "session")),
        _ => None,
    };
    kind.map(|(name, kind)| format!("{name} = <{kind}>")).unwrap_or(line)
}
