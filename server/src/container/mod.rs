//! `quorate container`: the entry point of the image. It writes a configuration from the variables of ZooKeeper's official image.
//!
//! The image has no shell. So this command also does by itself what an operator would do on a machine.

mod paused;
mod removal;
mod variables;

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::{Command, ExitCode};

use crate::config::image::{self, HEADING};
use crate::data_dir;
use crate::error::RunError;
use crate::input::{self, MAX_CONFIG_LEN, MAX_VALUE_LEN};
use crate::run::{self, LogFormat, signals};
use crate::setup::{self, Setup, image_file, variable};

/// The options of `quorate container`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct ContainerOptions {
    /// Format of the log
    #[arg(long, value_enum, default_value_t = LogFormat::Human)]
    log_format: LogFormat,
    /// Join the ensemble as a guest, remove the servers with these ids from it, and exit. The chart runs this before it shrinks
    #[arg(long, value_name = "IDS", value_delimiter = ',')]
    remove: Vec<u64>,
}

pub(crate) async fn main(options: &ContainerOptions) -> ExitCode {
    run::prepare_process(options.log_format);
    let result = serve(options).await;
    let user = rustix::process::geteuid().as_raw();
    let advice = match &result {
        Err(RunError::InvalidConfig(_)) if is_written(&image_file()).unwrap_or(false) => {
            "this zoo.cfg is generated from environment variables; put additional settings in ZOO_CFG_EXTRA"
                .to_owned()
        }
        Err(RunError::DataDirectory { source, .. })
            if source.kind() == std::io::ErrorKind::PermissionDenied =>
        {
            format!(
                "the container runs as user {user}; on the host, run `chown -R {user}` for the directory of that volume, or start the \
             container with --user and the directory's owner"
            )
        }
        _ => return run::exit_code(result),
    };
    let code = run::exit_code(result);
    crate::log_writer::write_plain(&advice);
    code
}

async fn serve(options: &ContainerOptions) -> Result<(), RunError> {
    // Process 1 of a container ignores a signal that it does not handle.
    let mut stop = pin!(signals::stop());
    variables::check(&image_file(), !is_written(&image_file())?)?;
    let setup = Setup::load(&prepare()?)?;
    if !options.remove.is_empty() {
        return removal::remove(setup, &options.remove, stop).await;
    }
    match variable("QUORATE_PAUSED").as_deref() {
        None | Some("false") => {}
        Some("true") => return paused::wait(&setup.settings, stop).await,
        Some(other) => {
            let error = format!("{other:?} is neither true nor false");
            return Err(image::refusal("QUORATE_PAUSED", error, "set it to true or false").into());
        }
    }
    let directories = setup.plan.directories.clone();
    data_dir::finish_interrupted(&directories)?;
    let Some(server) = run::start(setup, &mut stop).await? else { return Ok(()) };
    let node = server.node().clone();
    let mut is_removed = false;
    let end = async {
        tokio::select! {
            signal = stop => signal,
            () = removal::until_found_removed(node) => {
                is_removed = true;
                "it was removed from the ensemble"
            }
        }
    };
    server.run(end).await?;
    if !is_removed {
        return Ok(());
    }
    let old = data_dir::move_away_removed(&directories)?;
    tracing::warn!(
        "this server was removed from the ensemble, so its data was moved to {}; it is restarting as a guest, which serves clients \
         without being a member",
        old.display()
    );
    let program = std::env::current_exe().ok().or_else(|| std::env::args_os().next().map(PathBuf::from));
    let source = Command::new(program.unwrap_or_default()).args(std::env::args_os().skip(1)).exec();
    Err(RunError::System { what: "new process", source })
}

fn is_written(file: &Path) -> Result<bool, RunError> {
    Ok(!file.exists() || input::read(file, MAX_CONFIG_LEN)?.starts_with(HEADING.as_bytes()))
}

/// Writes `zoo.cfg` and `myid`. Returns the path of the first.
fn prepare() -> Result<PathBuf, RunError> {
    let file = image_file();
    let is_written = is_written(&file)?;
    if is_written {
        write(&file, &image::configuration(variable))?;
    }
    let settings = setup::parse(&file)?.settings;
    if settings.ensemble.servers.is_empty() && variable("ZOO_SERVERS").is_some() && is_written {
        let fix = "write server.1=zk1:2888:3888;2181 server.2=…";
        return Err(image::refusal("ZOO_SERVERS", "it lists no server".to_owned(), fix).into());
    }
    let is_chosen = variable("ZOO_SERVERS").is_some()
        || variable("ZOO_CFG_EXTRA").is_some_and(|extra| extra.contains("clientPort="));
    if is_written && settings.clients.secure.is_some() && !is_chosen {
        tracing::warn!(
            "port 2181 also accepts clients without TLS; to close it, add clientPort=0 to ZOO_CFG_EXTRA"
        );
    }
    let my_id = settings.data_dir.join("myid");
    let old = input::read_text(&my_id, MAX_VALUE_LEN).ok();
    let old = old.as_deref().map(str::trim).filter(|old| !old.is_empty());
    let id = setup::id_from_variables(&settings, old)?;
    if old.is_none() && !settings.data_dir.as_os_str().is_empty() {
        write(&my_id, &format!("{id}\n"))?;
    }
    Ok(file)
}

fn write(file: &Path, text: &str) -> Result<(), RunError> {
    let dir = file.parent().unwrap_or(file);
    // The settings may have passwords.
    let create = |()| fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(file);
    let written =
        fs::create_dir_all(dir).and_then(create).and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|source| RunError::DataDirectory { dir: dir.to_owned(), source })
}
