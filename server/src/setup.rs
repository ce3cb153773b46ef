//! Reads all that configures a server: its `zoo.cfg`, the Java properties, the image's variables and the data directory.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use quorate::node::entropy;

use crate::config::java::{JavaFlags, Surroundings};
use crate::config::{
    self, DataDirState, HAD_DATA, InvalidConfig, Parsed, Properties, ServerPlan, ServerSettings, Warning,
    image,
};
use crate::error::RunError;
use crate::input::{self, MAX_CONFIG_LEN, MAX_VALUE_LEN, read_properties};

/// ZooKeeper's own directory in `dataDir`.
const ZOOKEEPER_DATA: &str = "version-2";

/// Everything that configures a server.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    pub(crate) settings: ServerSettings,
    pub(crate) plan: ServerPlan,
    pub(crate) warnings: Vec<Warning>,
}

impl Setup {
    /// Reads a configuration file, its dynamic configuration file if it names one, its Java properties, and `myid`.
    pub(crate) fn load(file: &Path) -> Result<Self, RunError> {
        Self::of(parse(file)?)
    }

    /// Like [`load`](Self::load), but reads no Java properties.
    pub(crate) fn load_without_java(file: &Path) -> Result<Self, RunError> {
        let (properties, dynamic) = read_files(file)?;
        Self::of(Parsed::new(
            &file.display().to_string(),
            &properties,
            dynamic.as_ref(),
            &JavaFlags::default(),
        ))
    }

    fn of(Parsed { settings, problems, warnings }: Parsed) -> Result<Self, RunError> {
        if problems.is_empty() { Self::new(settings, warnings) } else { Err(InvalidConfig(problems).into()) }
    }

    pub(crate) fn new(mut settings: ServerSettings, mut warnings: Vec<Warning>) -> Result<Self, RunError> {
        let real = |dir: &Path| fs::canonicalize(dir).ok();
        settings
            .data_log_dir
            .take_if(|log| real(log).is_some_and(|log| Some(log) == real(&settings.data_dir)));
        let has_zookeeper_data = has_zookeeper_data(&settings);
        let my_id = match read_if_exists(&settings.data_dir.join("myid"), MAX_VALUE_LEN)? {
            None if is_of_image(Path::new(&*settings.file)) => Some(id_from_variables(&settings, None)?),
            stored => stored,
        };
        let data_dir = DataDirState {
            my_id,
            initialize: settings.data_dir.join("initialize").exists(),
            had_data: settings.data_dir.join(HAD_DATA).exists() || has_zookeeper_data,
            is_in_image: Path::new(&*settings.file) == image_file(),
        };
        let seed = entropy().map_err(|source| RunError::System { what: "entropy", source })?;
        let mut plan = ServerPlan::of(&settings, &data_dir, seed)?;
        plan.node.peer.set_enforces_quotas(!settings.features.ignores_quotas);
        warnings.extend(plan.warnings.iter().cloned());
        if has_zookeeper_data && !plan.directories.snapshots.exists() {
            let text = format!(
                "{} has the data of a ZooKeeper server, but it has not been imported: run `quorate import` on one of the servers; the others \
                 then get the data from that server",
                settings.data_dir.join(ZOOKEEPER_DATA).display()
            );
            warnings.push(Warning { place: None, text });
        }
        Ok(Self { settings, plan, warnings })
    }
}

/// Reads a configuration and its Java properties, and continues after problems.
pub(crate) fn parse(file: &Path) -> Result<Parsed, RunError> {
    let (properties, dynamic) = read_files(file)?;
    Ok(Parsed::new(&file.display().to_string(), &properties, dynamic.as_ref(), &java_flags(file)))
}

/// Finds the Java properties for the configuration in `file`.
pub(crate) fn java_flags(file: &Path) -> JavaFlags {
    let file = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
    JavaFlags::find(file.parent().unwrap_or(&file), &ThisMachine)
}

struct ThisMachine;

impl Surroundings for ThisMachine {
    fn variable(&self, name: &str) -> Option<String> {
        std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
    }

    fn read(&self, file: &Path) -> Result<Option<String>, String> {
        if file.is_dir() {
            return Ok(None);
        }
        read_if_exists(file, MAX_CONFIG_LEN).map_err(|error| error.to_string())
    }
}

/// Returns a variable of the image, unless it is empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

/// Returns the path of the image's `zoo.cfg`.
pub(crate) fn image_file() -> PathBuf {
    Path::new(&variable("ZOO_CONF_DIR").unwrap_or_else(|| "/conf".to_owned())).join("zoo.cfg")
}

/// Returns whether the image's variables stand for this configuration and its `myid`, until `quorate container` has written them.
fn is_of_image(file: &Path) -> bool {
    variable("ZOO_CONF_DIR").is_some_and(|dir| Path::new(&dir).join("zoo.cfg") == file)
}

/// Returns the id that `ZOO_MY_ID` and the text of `myid` give together.
pub(crate) fn id_from_variables(
    settings: &ServerSettings,
    stored: Option<&str>,
) -> Result<String, InvalidConfig> {
    image::server_id(
        settings,
        variable("ZOO_MY_ID"),
        stored,
        &rustix::system::uname().nodename().to_string_lossy(),
    )
}

/// Returns whether ZooKeeper has written anything. A directory that cannot be read may have data.
pub(crate) fn has_zookeeper_data(settings: &ServerSettings) -> bool {
    settings.data_log_dir.iter().chain([&settings.data_dir]).any(|dir| {
        match fs::read_dir(dir.join(ZOOKEEPER_DATA)) {
            Ok(mut entries) => entries.next().is_some(),
            Err(error) => error.kind() == io::ErrorKind::PermissionDenied,
        }
    })
}

/// Reads a configuration file, and its dynamic configuration file if it names one.
pub(crate) fn read_files(file: &Path) -> Result<(Properties, Option<Properties>), RunError> {
    let properties = if is_of_image(file) && !file.exists() {
        Properties::parse(&file.display().to_string(), &image::configuration(variable))
    } else {
        read_properties(file)?
    };
    let dynamic = config::dynamic_file(&properties).map(|file| read_properties(&file)).transpose()?;
    Ok((properties, dynamic))
}

fn read_if_exists(file: &Path, limit: u64) -> Result<Option<String>, RunError> {
    match input::read_text(file, limit) {
        Err(RunError::Unreadable { source, .. }) if source.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}
