//! Runs one server in the foreground, from the configuration file to the exit code.

mod certificates;
mod clients;
pub(crate) mod environment;
mod error;
mod files;
mod host;
mod limits;
mod load;
mod log_limit;
pub(crate) mod logging;
mod peers;
mod pid_file;
mod quorum_thread;
mod server;
pub(crate) mod signals;
mod split;

use std::path::Path;
use std::process::ExitCode;

use crate::config::ZooCfg;
use crate::console::errln;

pub(crate) use clients::hold_client_ports;
pub use error::RunError;
pub(crate) use files::file_system;
pub use load::{LoadedConfig, load};
pub use logging::LogFormat;
pub(crate) use pid_file::pid_file_contains;
pub use pid_file::{Holder, PidFile, find_holder};
pub(crate) use quorum_thread::EVENT_INTERVAL;
pub use server::RunningServer;

#[doc(hidden)]
pub use crate::deprecated::run::*;

/// Runs the server configured in `file` until it receives a signal to stop, or fails.
pub async fn main(file: &Path, format: LogFormat, detached: bool) -> ExitCode {
    main_with(file, format, detached, StartFlags::default()).await
}

/// The options of the commands that start a server.
#[derive(clap::Args, Clone, Copy, Debug, Default)]
pub(crate) struct StartFlags {
    /// Do not vote until a leader has synchronised this server. Use this once, after its disk was restored from an image
    #[arg(long)]
    pub(crate) no_vote: bool,
}

pub(crate) async fn main_with(file: &Path, format: LogFormat, detached: bool, flags: StartFlags) -> ExitCode {
    logging::start(format);
    if detached {
        signals::leave_terminal();
    }
    limits::raise();
    match serve(file, flags).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            // The log may be JSON, or go elsewhere, so print the reason as plain text too.
            tracing::error!("{failure}");
            errln!("quorate: {failure}");
            failure.exit_code()
        }
    }
}

async fn serve(file: &Path, flags: StartFlags) -> Result<(), RunError> {
    let properties = load::read_properties(file)?;
    let mut loaded = load::load_from(file, &properties)?;
    loaded.plan.node.peer.set_waits_for_sync(flags.no_vote);
    for warning in &loaded.warnings {
        tracing::warn!("{warning}");
    }
    let server = RunningServer::start_with(loaded, ZooCfg::forbids_reconfig(&properties)).await?;
    server.run(signals::stop()).await
}
