//! The result of a step, the checks that make it fail, and functions that wait.

use std::error::Error;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use tokio::time::{sleep, timeout};

/// The maximum time to wait for anything, even on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);

static BEGAN: LazyLock<Instant> = LazyLock::new(Instant::now);

pub type Failure = Box<dyn Error + Send + Sync>;
pub type Outcome<T = ()> = Result<T, Failure>;

/// Returns an error with the source line and the message, unless the condition is true.
macro_rules! hold {
    ($condition:expr, $($words:tt)+) => {
        if !$condition {
            return Err(format!("{}:{}: {}", file!(), line!(), format_args!($($words)+)).into());
        }
    };
}

/// Returns an error with both values, unless they are equal.
macro_rules! same {
    ($got:expr, $wanted:expr, $($words:tt)+) => {
        match (&$got, &$wanted) {
            (got, wanted) => $crate::outcome::hold!(*got == *wanted, "{}: {got:?} instead of {wanted:?}", format_args!($($words)+)),
        }
    };
}

/// Returns an error, unless the value matches the pattern.
macro_rules! matched {
    ($got:expr, $pattern:pat $(if $guard:expr)?, $($words:tt)+) => {
        match &$got {
            $pattern $(if $guard)? => {}
            got => $crate::outcome::hold!(false, "{}: {got:?}", format_args!($($words)+)),
        }
    };
}

/// Checks the Stat of a node that was created a moment ago, with data of this length. This is a macro because each of the
/// three clients has its own type for a Stat.
macro_rules! same_as_new {
    ($stat:expr, $len:expr, $owner:expr) => {{
        let stat = &$stat;
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?.as_millis() as i64;
        $crate::outcome::hold!(
            stat.czxid > 0 && stat.czxid == stat.mzxid && stat.czxid == stat.pzxid,
            "zxids of {stat:?}"
        );
        $crate::outcome::hold!(
            stat.ctime == stat.mtime && (now - stat.ctime).abs() < 60_000,
            "times of {stat:?} at {now}"
        );
        hold!((stat.version, stat.cversion, stat.aversion) == (0, 0, 0), "versions of {stat:?}");
        hold!((stat.data_length, stat.num_children) == ($len, 0), "sizes of {stat:?}");
        $crate::outcome::hold!(stat.ephemeral_owner == $owner, "owner of {stat:?} is not {:#x}", $owner);
    }};
}

pub(crate) use {hold, matched, same, same_as_new};

/// Prints a line with the time since the start.
pub fn report(message: impl std::fmt::Display) {
    println!("{:7.2} s  {message}", BEGAN.elapsed().as_secs_f64());
}

/// Returns the output of the future, or an error after [`DEADLINE`].
pub async fn within<T>(what: &str, future: impl Future<Output = T>) -> Outcome<T> {
    timeout(DEADLINE, future).await.map_err(|_| format!("timed out waiting until {what}").into())
}

/// Calls `ask` until it returns a value. Returns an error after [`DEADLINE`].
pub async fn until<T>(what: &str, mut ask: impl AsyncFnMut() -> Outcome<Option<T>>) -> Outcome<T> {
    let asked = async {
        loop {
            if let Some(answer) = ask().await? {
                return Ok(answer);
            }
            sleep(POLL).await;
        }
    };
    within(what, asked).await?
}
