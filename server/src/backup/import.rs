use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use quorate::backup::NewEnsemble;
use quorate::node::{Clock as _, SystemClock};
use quorate_zookeeper::files::{self, Findings, Imported};

use super::new_data::{FoundingFlags, report};
use crate::config::{Directories, JAAS, ServerSettings};
use crate::console::errln;
use crate::data_dir::{DataSource, ensure_no_data, file_system, replace_data, show_progress};
use crate::disk;
use crate::error::RunError;
use crate::run::hold_client_ports;
use crate::setup::Setup;

/// How many quotas a message lists.
const MAX_QUOTAS: usize = 100;

/// The options of `quorate import`.
#[derive(clap::Args, Clone, Debug)]
pub struct ImportOptions {
    /// The configuration file of the new server. You can reuse the ZooKeeper server's file
    #[arg(value_name = "ZOO_CFG")]
    config: PathBuf,
    /// The dataDir of the ZooKeeper server, if it differs from the one in ZOO_CFG
    #[arg(long, value_name = "DIR")]
    from: Option<PathBuf>,
    /// The dataLogDir of the ZooKeeper server, if it had one. Without --from, the default is the one in ZOO_CFG
    #[arg(long, value_name = "DIR")]
    log: Option<PathBuf>,
    /// Import the data even if it does not match ZooKeeper's own digest
    #[arg(long)]
    accept_difference: bool,
    #[command(flatten)]
    founding: FoundingFlags,
}

/// Imports the data of a stopped ZooKeeper server into a quorate server, which must be stopped and have no data.
pub async fn import(options: &ImportOptions) -> ExitCode {
    // While this process keeps the client ports bound, a ZooKeeper server with the same ports cannot run and change its
    // data.
    let _ports = match hold_client_ports(&options.config).await {
        Ok(ports) => ports,
        Err(failure) => {
            errln!("quorate: {failure}\nNothing was changed. If ZooKeeper is running, stop it first");
            return failure.exit_code();
        }
    };
    let create = |setup: &Setup, new: &Directories| {
        ensure_no_data(&setup.plan)?;
        let (data, log) = sources(options, &setup.plan.directories);
        let total = [data]
            .into_iter()
            .chain(log)
            .map(|dir| disk::size(dir) + disk::size(&dir.join("version-2")))
            .sum();
        let _progress = show_progress("importing", total, new);
        let imported = read_directory(data, log, options.log.is_some(), options.accept_difference)?;
        write(imported, setup, new, &options.founding)
    };
    report(replace_data(&options.config, DataSource::ZooKeeper, create))
}

/// Returns whether the directory of a ZooKeeper server has a transaction log. Returns `true` if the directory cannot be
/// read, so that the import reports the read error instead.
fn has_log(dir: &Path) -> bool {
    let Ok(entries) = fs::read_dir(dir.join("version-2")).or_else(|_| fs::read_dir(dir)) else { return true };
    entries.flatten().any(|entry| entry.file_name().as_encoded_bytes().starts_with(b"log."))
}

/// Writes the imported data to the directories `new`, for the server that `plan` describes. Returns a message for the operator.
pub(super) fn write(
    (imported, findings): (Imported, Findings),
    Setup { settings, plan, .. }: &Setup,
    new: &Directories,
    founding: &FoundingFlags,
) -> Result<String, RunError> {
    let mut text = format!(
        "Imported {} nodes and {} sessions of ZooKeeper, up to zxid {:#x}.\n",
        imported.nodes,
        imported.sessions,
        imported.last_zxid.as_u64()
    );
    for damaged in &imported.damaged_snapshots {
        text += &format!(
            "A damaged snapshot was skipped. An older one and the log were used, so nothing is missing. The error was: {damaged}\n"
        );
    }
    text.extend(advice(&findings, settings).iter().map(|advice| format!("{advice}.\n")));
    let mut ensemble = NewEnsemble::begin(file_system(new)?, &plan.storage)?;
    for chunk in imported.snapshot {
        ensemble.add_snapshot(chunk)?;
    }
    ensemble.finish_with(imported.last_zxid.epoch(), &founding.options(plan))?;
    Ok(text)
}

/// Returns ZooKeeper's `dataDir` and `dataLogDir`.
fn sources<'a>(options: &'a ImportOptions, own: &'a Directories) -> (&'a Path, Option<&'a Path>) {
    let own_log = own.log.as_deref().and_then(Path::parent);
    match &options.from {
        Some(from) => (from, options.log.as_deref()),
        None => (&own.data, options.log.as_deref().or(own_log)),
    }
}

/// Reads the directories of a ZooKeeper server. `is_named` is whether the operator has named `log` for this import.
pub(crate) fn read_directory(
    data: &Path,
    log: Option<&Path>,
    is_named: bool,
    accepts_difference: bool,
) -> Result<(Imported, Findings), RunError> {
    // If the log is missing, the newest snapshot would look complete, and later transactions would be lost unnoticed.
    if !is_named && !has_log(log.unwrap_or(data)) {
        return Err(RunError::ImportWithoutLog { dir: log.unwrap_or(data).to_owned() });
    }
    let clock = SystemClock::new().map_err(|source| RunError::System { what: "clock", source })?;
    let (imported, findings) = files::read_with_findings(data, log, clock.now().wall)?;
    if imported.digest_matches == Some(false) && !accepts_difference {
        return Err(RunError::ImportDiffers { dir: data.to_owned() });
    }
    Ok((imported, findings))
}

/// Returns what clients could do with ZooKeeper's data, but not with this configuration.
pub(crate) fn advice(findings: &Findings, settings: &ServerSettings) -> Vec<String> {
    let quotas = &findings.hard_quotas;
    let largest = findings.largest_data;
    let mut advice = Vec::new();
    if !quotas.is_empty() && !settings.features.ignores_quotas {
        let shown: Vec<_> = quotas.iter().take(MAX_QUOTAS).collect();
        advice.push(format!(
            "{} hard quotas will be enforced, which ZooKeeper does only with enforceQuota=true: {shown:?}. To keep them off, write enforceQuota=false",
            quotas.len()
        ));
    }
    if findings.acl_schemes.contains("sasl") && settings.login.jaas.is_none() {
        advice.push(format!(
            "Some ACLs use the scheme sasl, but SASL is not configured, so no client can match them. Set {JAAS}=/path/jaas.conf"
        ));
    }
    if largest > settings.clients.max_buffer as usize {
        advice.push(format!(
            "A node has {largest} bytes, which is more than clients may write. Raise jute.maxbuffer"
        ));
    }
    advice
}
