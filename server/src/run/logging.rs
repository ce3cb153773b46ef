use std::io;

use tokio::time::Instant;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use super::log_limit::LogLimit;
use crate::log_writer::LogWriter;

/// The format of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum LogFormat {
    /// Text for people
    Human,
    /// One JSON object per line
    Json,
}

/// Starts to write the log to stderr, with a rate limit per call site. A line that cannot be written is lost.
pub(super) fn start(format: LogFormat) {
    start_at(format, "info");
}

/// Like `start`, with `level` as the default log level. `RUST_LOG` overrides the default.
pub(crate) fn start_at(format: LogFormat, level: &str) {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(level));
    // A quieter log must not turn the audit log off.
    let filter =
        format!("{}=info", super::audit::TARGET).parse().into_iter().fold(filter, EnvFilter::add_directive);
    // The subscriber would report a failed write with `eprintln!`, which fails too, and panics.
    let log = tracing_subscriber::fmt()
        .log_internal_errors(false)
        .with_env_filter(filter)
        .with_writer(LogWriter::Lossy);
    let started = Instant::now();
    let limit = LogLimit::new(move || started.elapsed());
    let result = match format {
        LogFormat::Human => {
            log.with_ansi(io::IsTerminal::is_terminal(&io::stderr())).finish().with(limit).try_init()
        }
        LogFormat::Json => log.json().flatten_event(true).finish().with(limit).try_init(),
    };
    if let Err(error) = result {
        // Happens only if this library runs in a program that has its own subscriber.
        tracing::debug!("the program already writes its own log: {error}");
    }
}
