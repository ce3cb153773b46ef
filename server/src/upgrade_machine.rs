//! `quorate upgrade-machine`: puts a new version of a held state machine of an embedded service into effect.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use quorate::hooks::{MachineVersions, MemberReport, upgrade_machine};
use thiserror::Error;
use tokio::time::timeout;

use crate::console::{self, errln};
use crate::dump;
use crate::embedded::SecretOptions;
use crate::holders::{ANSWER_TIMEOUT, printable};

/// How long the version may take to come into effect. The servers may first convert a large state in a dry run.
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(60);

/// The options of `quorate upgrade-machine`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct UpgradeOptions {
    /// The address of an embedded server: host:port, or http://host:port/path
    address: String,
    /// The name of the state machine
    machine: String,
    /// The VERSION of the state machine in the new build
    version: u16,
    #[command(flatten)]
    secret: SecretOptions,
}

#[derive(Debug, Error)]
enum UpgradeError {
    #[error("{0} is not the address of an embedded server; write host:port, or http://host:port/path")]
    NoAddress(String),
    #[error(
        "no server has a state machine named {name:?}; their state machines are {known:?}. Nothing was changed"
    )]
    UnknownMachine { name: String, known: Vec<String> },
    #[error(
        "not all servers are running version {version} of {name:?}: {}. Nothing was changed. Complete the rollout, and run this \
         command again",
        .obstacles.join("; ")
    )]
    Rollout { name: String, version: u16, obstacles: Vec<String> },
    #[error(
        "the version is not in effect after {} s. The request remains stored, so it may still take effect. `quorate members` shows \
         whether a server is down or a conversion failed",
        UPGRADE_TIMEOUT.as_secs()
    )]
    Late,
    #[error("{0}")]
    Other(String),
}

impl UpgradeError {
    fn other(error: impl ToString) -> Self {
        Self::Other(error.to_string())
    }

    fn exit_code(&self) -> ExitCode {
        match self {
            Self::NoAddress(_) | Self::UnknownMachine { .. } => ExitCode::from(2),
            Self::Rollout { .. } => ExitCode::from(4),
            Self::Late | Self::Other(_) => ExitCode::FAILURE,
        }
    }
}

pub(crate) async fn main(options: &UpgradeOptions) -> ExitCode {
    match upgrade(options).await {
        Ok(version) => {
            console::result(&format!("Version {version} of {:?} is in effect.\n", options.machine))
        }
        Err(error) => {
            errln!("quorate: {}", printable(&error.to_string()));
            error.exit_code()
        }
    }
}

/// Returns the version that is in effect afterwards.
async fn upgrade(
    UpgradeOptions { address, machine, version, secret }: &UpgradeOptions,
) -> Result<u16, UpgradeError> {
    let operator = secret.operator(Path::new(address)).map_err(UpgradeError::other)?;
    let operator = operator.ok_or_else(|| UpgradeError::NoAddress(address.clone()))?;
    let members = operator.members().await.map_err(UpgradeError::Other)?;
    let in_effect = members
        .iter()
        .flat_map(machines_of)
        .filter(|it| it.name == *machine)
        .filter_map(|it| it.in_effect)
        .max();
    if let Some(in_effect) = in_effect.filter(|in_effect| in_effect >= version) {
        return Ok(in_effect);
    }
    // A stored request would take effect at the end of the rollout, when nobody has decided that the new build works.
    check_rollout(&members, machine, *version)?;
    let client = dump::connect(operator.builder, address).await.map_err(UpgradeError::other)?;
    let upgraded = timeout(UPGRADE_TIMEOUT, upgrade_machine(&client, machine, *version)).await;
    // The result is known, and the session would expire.
    drop(timeout(ANSWER_TIMEOUT, client.close()).await);
    upgraded.map_err(|_| UpgradeError::Late)?.map_err(UpgradeError::other)?;
    Ok(*version)
}

/// Checks that every member is running a build with this version.
fn check_rollout(members: &[MemberReport], name: &str, version: u16) -> Result<(), UpgradeError> {
    let known: BTreeSet<_> = members.iter().flat_map(machines_of).map(|it| it.name.clone()).collect();
    if !known.contains(name) && members.iter().any(|member| member.state.is_ok()) {
        return Err(UpgradeError::UnknownMachine {
            name: name.to_owned(),
            known: known.into_iter().collect(),
        });
    }
    let obstacle = |member: &MemberReport| {
        let why = match (&member.state, machines_of(member).iter().find(|it| it.name == name)) {
            (_, Some(machine)) if machine.newest >= version => return None,
            (_, Some(machine)) => format!("supports only version {}", machine.newest),
            (Ok(_), None) => "does not have this state machine".to_owned(),
            (Err(error), None) => format!("did not respond ({error})"),
        };
        Some(format!("server {} at {} {why}", member.server.number(), member.address))
    };
    let obstacles: Vec<_> = members.iter().filter_map(obstacle).collect();
    if obstacles.is_empty() {
        Ok(())
    } else {
        Err(UpgradeError::Rollout { name: name.to_owned(), version, obstacles })
    }
}

fn machines_of(member: &MemberReport) -> &[MachineVersions] {
    member.state.as_ref().map_or(&[], |state| &state.machine_versions)
}
