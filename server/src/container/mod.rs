//! `quorate container`: the entry point of the image. It writes a configuration from the variables of ZooKeeper's official image.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use crate::config::{InvalidConfig, Problem};
use crate::console::errln;
use crate::input::{self, MAX_CONFIG_LEN, MAX_VALUE_LEN};
use crate::run::{self, LogFormat, RunError};

/// The first line of a written configuration. A file without it was mounted by the operator, and is used as it is.
const HEADING: &str = "# Written from the environment at each start.\n";

/// The variables that are one setting each, with the defaults of the official image. An empty one is left out.
const SETTINGS: [(&str, &str, &str); 11] = [
    ("ZOO_DATA_DIR", "dataDir", "/data"),
    ("ZOO_DATA_LOG_DIR", "dataLogDir", "/datalog"),
    ("ZOO_TICK_TIME", "tickTime", "2000"),
    ("ZOO_INIT_LIMIT", "initLimit", "5"),
    ("ZOO_SYNC_LIMIT", "syncLimit", "2"),
    ("ZOO_AUTOPURGE_SNAPRETAINCOUNT", "autopurge.snapRetainCount", ""),
    ("ZOO_AUTOPURGE_PURGEINTERVAL", "autopurge.purgeInterval", ""),
    ("ZOO_MAX_CLIENT_CNXNS", "maxClientCnxns", ""),
    ("ZOO_STANDALONE_ENABLED", "standaloneEnabled", ""),
    ("ZOO_ADMINSERVER_ENABLED", "admin.enableServer", ""),
    ("ZOO_4LW_COMMANDS_WHITELIST", "4lw.commands.whitelist", ""),
];

/// Runs a server in the foreground.
pub(crate) async fn main(format: LogFormat) -> ExitCode {
    match prepare() {
        Ok(file) => run::main(&file, format, false).await,
        Err(failure) => {
            errln!("quorate: {failure}");
            failure.exit_code()
        }
    }
}

/// Writes `zoo.cfg` and `myid`. Returns the path of the first.
fn prepare() -> Result<PathBuf, RunError> {
    let variable = |name: &str| {
        std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
    };
    let file = Path::new(&variable("ZOO_CONF_DIR").unwrap_or_else(|| "/conf".to_owned())).join("zoo.cfg");
    let is_written = !file.exists() || input::read(&file, MAX_CONFIG_LEN)?.starts_with(HEADING.as_bytes());
    if is_written {
        write(&file, &configuration(variable))?;
    }
    let cfg = run::parse(&file)?.cfg;
    if cfg.servers.is_empty() && variable("ZOO_SERVERS").is_some() && is_written {
        return Err(refusal(
            "ZOO_SERVERS",
            "it lists no server".to_owned(),
            "write server.1=zk1:2888:3888;2181 server.2=…",
        ));
    }
    let invalid = |error, fix| refusal("ZOO_MY_ID", error, fix);
    let wanted = match variable("ZOO_MY_ID").as_deref() {
        Some("hostname") => {
            let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
            let mut found = cfg.servers.iter().filter(|(_, server)| is_host(&server.line.quorum.host, &name));
            let error = || {
                invalid(
                    format!("not exactly one server has the host {name:?}"),
                    "correct ZOO_SERVERS, or write a number",
                )
            };
            Some(found.next().filter(|_| found.next().is_none()).ok_or_else(error)?.0.to_string())
        }
        id => id.map(str::to_owned),
    };
    let my_id = cfg.data_dir.join("myid");
    let old =
        input::read(&my_id, MAX_VALUE_LEN).ok().map(|old| String::from_utf8_lossy(&old).trim().to_owned());
    match (old.filter(|old| !old.is_empty()), wanted) {
        (Some(old), Some(wanted)) if old != wanted => {
            return Err(invalid(
                format!("it is {wanted:?}, but the volume is that of server {old:?}"),
                "mount the right volume",
            ));
        }
        (Some(_), _) => {}
        (None, Some(wanted)) if wanted.parse::<u64>().is_err() => {
            return Err(invalid(format!("{wanted:?} is not a server id"), "write a number, or `hostname`"));
        }
        (None, _) if cfg.data_dir.as_os_str().is_empty() => {}
        (None, wanted) => {
            let id = wanted.and_then(|wanted| wanted.parse().ok()).unwrap_or(1);
            if !cfg.standalone && !cfg.servers.contains_key(&id) {
                return Err(invalid(format!("no server has the id {id}"), "correct it, or ZOO_SERVERS"));
            }
            write(&my_id, &format!("{id}\n"))?;
        }
    }
    Ok(file)
}

fn refusal(variable: &str, error: String, fix: &str) -> RunError {
    InvalidConfig(vec![Problem {
        file: variable.into(),
        line: None,
        setting: None,
        error,
        fix: fix.to_owned(),
    }])
    .into()
}

fn configuration(variable: impl Fn(&str) -> Option<String>) -> String {
    let (servers, extra) =
        (variable("ZOO_SERVERS").unwrap_or_default(), variable("ZOO_CFG_EXTRA").unwrap_or_default());
    let is_extra = |key| extra.split_whitespace().any(|line| line.split('=').next() == Some(key));
    let mut text = HEADING.to_owned();
    for (name, key, default) in SETTINGS {
        let value = variable(name).unwrap_or_else(|| default.to_owned()).replace(['\r', '\n'], " ");
        text += &if value.is_empty() || is_extra(key) { String::new() } else { format!("{key}={value}\n") };
    }
    // Without any port, the container would be of no use.
    if !servers.contains(';') && !extra.contains("lientPort=") {
        text += "clientPort=2181\n";
    }
    servers.split_whitespace().chain(extra.split_whitespace()).fold(text, |text, line| text + line + "\n")
}

/// Returns whether two names have the same first label.
fn is_host(listed: &str, own: &str) -> bool {
    listed
        .split('.')
        .next()
        .zip(own.split('.').next())
        .is_some_and(|(listed, own)| listed.eq_ignore_ascii_case(own))
}

fn write(file: &Path, text: &str) -> Result<(), RunError> {
    let dir = file.parent().unwrap_or(file);
    // The settings may have passwords.
    let create = |()| fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(file);
    let written =
        fs::create_dir_all(dir).and_then(create).and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|source| RunError::DataDirectory { dir: dir.to_owned(), source })
}
