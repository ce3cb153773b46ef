//! Runs a command while holding a lock that all machines share, as `flock` does on one machine:
//! `with_lock zk1:2181,zk2:2181,zk3:2181 /locks/backup ./backup.sh /data`.
//!
//! The command finds the lock's fencing token in the environment variable `LOCK_TOKEN`. If the lock is lost, the command is
//! killed, because another machine may now acquire the lock and run the same command.

use std::error::Error;
use std::process::ExitCode;

use quorate::Client;
use quorate::recipes::Lock;
use tokio::process::Command;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode, Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [servers, path, command @ ..] = arguments.as_slice() else {
        return Err("usage: with_lock HOST:PORT,… /path/of/the/lock COMMAND [ARGUMENT …]".into());
    };
    let client = Client::connect(servers).await?;
    let outcome = run(&client, path, command).await;
    // Closing the session also releases the lock. It fails if the session has expired, which `outcome` explains better.
    drop(client.close().await);
    outcome
}

async fn run(client: &Client, path: &str, command: &[String]) -> Result<ExitCode, Box<dyn Error>> {
    let [program, arguments @ ..] = command else { return Err("there is no command to run".into()) };
    // kazoo can share the lock only if its node is never deleted.
    let guard =
        Lock::new(&client.with_persistent_parents(), path)?.named(command.join(" ")).acquire().await?;
    let token = guard.token().as_u64().to_string();
    let mut child = Command::new(program).args(arguments).env("LOCK_TOKEN", token).spawn()?;
    let status = tokio::select! {
        status = child.wait() => status?,
        loss = guard.lost() => {
            child.kill().await?;
            return Err(format!("the lock was lost ({loss:?}), so the command was killed").into());
        }
    };
    // A command that was killed by a signal has no exit code.
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    Ok(code.map_or(ExitCode::FAILURE, ExitCode::from))
}
