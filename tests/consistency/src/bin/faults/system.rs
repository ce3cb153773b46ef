//! Commands, time and waiting.

use std::error::Error;
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::thread::sleep;
use std::time::{Duration, Instant};

pub type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// How long a healthy ensemble may take for anything. This is far more than it needs, also on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(90);

/// Returns the time since the start of the run. All clients are in this process, so they share this clock.
pub fn now() -> Duration {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}

/// Runs a command whose arguments contain no spaces.
pub fn execute(line: &str) -> Outcome {
    let mut words = line.split_whitespace();
    succeed(Command::new(words.next().unwrap_or_default()).args(words))
}

/// Runs a command. If it fails, returns its message.
pub fn succeed(command: &mut Command) -> Outcome {
    let output = command.stdin(Stdio::null()).output().map_err(|error| format!("{command:?}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr).trim_end()).into())
}

/// Repeats `attempt` until it returns a value, for at most [`PATIENCE`].
pub fn until<T>(what: &str, mut attempt: impl FnMut() -> Outcome<Option<T>>) -> Outcome<T> {
    let deadline = now() + PATIENCE;
    loop {
        match attempt()? {
            Some(value) => return Ok(value),
            None if now() > deadline => {
                return Err(format!("waited {PATIENCE:?} in vain until {what}").into());
            }
            None => sleep(Duration::from_millis(200)),
        }
    }
}
