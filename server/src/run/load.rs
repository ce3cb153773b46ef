use std::fs;
use std::io;
use std::path::Path;

use quorate::node::entropy;

use super::RunError;
use crate::config::{DataDirState, HAD_DATA, Properties, ServerPlan, Warning, ZooCfg};

/// ZooKeeper's own directory in `dataDir`.
const ZOOKEEPER_DATA: &str = "version-2";

/// A configuration, combined with the files in the data directory that affect it.
#[derive(Clone, Debug)]
pub struct LoadedConfig {
    /// The settings of the configuration file.
    pub cfg: ZooCfg,
    /// How to run the server.
    pub plan: ServerPlan,
    /// Warnings for the operator.
    pub warnings: Vec<Warning>,
}

/// Reads a configuration file, its dynamic configuration file if it names one, and `myid`.
///
/// # Errors
///
/// Returns an error if a file cannot be read, or if the configuration is invalid.
pub fn load(file: &Path) -> Result<LoadedConfig, RunError> {
    load_from(file, &read_properties(file)?)
}

/// Like [`load`], with the `properties` that were read from `file`.
pub(super) fn load_from(file: &Path, properties: &Properties) -> Result<LoadedConfig, RunError> {
    let dynamic = ZooCfg::dynamic_file(properties).map(|file| read_properties(&file)).transpose()?;
    let (cfg, mut warnings) = ZooCfg::read(&file.display().to_string(), properties, dynamic.as_ref())?;
    let my_id = cfg.data_dir.join("myid");
    let zookeeper_data = cfg.data_dir.join(ZOOKEEPER_DATA);
    let data_dir = DataDirState {
        my_id: read_if_exists(&my_id)?.map(Properties::decode),
        initialize: cfg.data_dir.join("initialize").exists(),
        had_data: cfg.data_dir.join(HAD_DATA).exists() || zookeeper_data.exists(),
    };
    let seed = entropy().map_err(|source| RunError::System { what: "entropy", source })?;
    let plan = ServerPlan::new(&cfg, &data_dir, seed)?;
    warnings.extend(plan.warnings.iter().cloned());
    if zookeeper_data.exists() && !plan.directories.snapshots.exists() {
        let text = format!(
            "{} has the data of a ZooKeeper server, but it has not been imported: run `quorate import` on one of the servers; the others \
             then get the data from that server",
            zookeeper_data.display()
        );
        warnings.push(Warning { place: None, text });
    }
    Ok(LoadedConfig { cfg, plan, warnings })
}

pub(super) fn read_properties(file: &Path) -> Result<Properties, RunError> {
    let bytes = read(file)?;
    Ok(Properties::parse(&file.display().to_string(), &Properties::decode(bytes)))
}

/// Reads a whole file.
pub(super) fn read(file: &Path) -> Result<Vec<u8>, RunError> {
    fs::read(file).map_err(|source| RunError::Unreadable { file: file.to_owned(), source })
}

fn read_if_exists(file: &Path) -> Result<Option<Vec<u8>>, RunError> {
    match fs::read(file) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(RunError::Unreadable { file: file.to_owned(), source }),
    }
}
