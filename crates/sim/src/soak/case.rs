use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use thiserror::Error;

use quorate::types::{ServerId, Time};

use crate::env::text::{duration, time};
use crate::{CoreShape, FinalFaults, Plan, Stress, Workload, WorldConfig};

/// What a [`Swarm`](crate::Swarm) checks in addition to the invariants.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// Safety under faults, and the progress of a quorum once its faults are healed.
    #[default]
    Safety,
    /// Liveness of a quorum while all servers outside it are permanently broken: the quorum elects a leader, commits writes,
    /// answers all clients, and becomes quiescent.
    Liveness,
    /// The ability of a healthy ensemble to withstand one [`Stress`]. No other faults happen.
    Stress,
}

/// A world and everything that happens to it. [`Swarm`](crate::Swarm) generates a case from a seed. Unlike the seed, a
/// case can be shrunk and written to a file. Its text form is TOML, which lists only the values that differ from the
/// [defaults](Self::quiet), and parses back to the same case.
///
/// ```
/// use quorate_sim::{Case, Fault, Swarm};
/// use quorate::types::{ServerId, Time};
///
/// let case = Swarm::default().case(7);
/// assert_eq!(case.to_string().parse::<Case>(), Ok(case));
///
/// let case: Case = r#"
///     seed = 7
///     clients = 2
///     [plan]
///     faults = [
///         ["1.5s", { partition = [1, 2] }],
///         ["2s", { crash = 3 }],
///     ]
/// "#.parse()?;
/// assert_eq!(case.plan.faults[1], (Time::from_millis(2_000), Fault::Crash(ServerId::new(3))));
/// # Ok::<(), quorate_sim::ParseCaseError>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Case {
    /// The seed of all randomness inside the world.
    pub seed: u64,
    /// What the run is checked for.
    pub mode: Mode,
    /// The configuration of the world. Two of its fields are overridden: `keep` by the argument of [`run`](Self::run), and
    /// `links` by `plan`.
    pub config: WorldConfig,
    /// The number of clients.
    pub clients: u64,
    /// What the clients do.
    pub workload: Workload,
    /// The faults, and when they happen.
    pub plan: Plan,
    /// When the faults end and the core is healed.
    #[serde(with = "time")]
    pub until: Time,
    /// When the clients stop.
    #[serde(with = "time")]
    pub work_until: Time,
    /// Names the core: the quorum whose faults end at [`until`](Self::until). In liveness mode, it also lists the
    /// permanent faults of all other servers.
    pub final_faults: FinalFaults,
    /// How long the quorum may take to recover.
    #[serde(with = "duration")]
    pub recovery_limit: Duration,
    /// How long all clients are idle after the recovery. The quorum must still work after this time.
    #[serde(with = "duration")]
    pub idle: Duration,
    /// The scenario for stress mode. It overrides the parts of `config` that it depends on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stress: Option<Stress>,
}

/// The text is not a valid case. The message names the offending line and field where possible.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{0}")]
pub struct ParseCaseError(String);

impl Case {
    /// Creates a case with three servers, no clients and no faults.
    #[must_use]
    pub fn quiet(seed: u64) -> Self {
        Self {
            seed,
            mode: Mode::Safety,
            config: WorldConfig::default(),
            clients: 0,
            workload: Workload::default(),
            plan: Plan::default(),
            until: Time::from_millis(5_000),
            work_until: Time::from_millis(5_000),
            final_faults: FinalFaults::default(),
            recovery_limit: Duration::from_secs(60),
            idle: Duration::ZERO,
            stress: None,
        }
    }

    /// Checks that a world can be built from this case.
    fn check(&self) -> Result<(), String> {
        let servers = self.config.voters.saturating_add(self.config.observers);
        if self.config.voters == 0 || servers > 100 || self.clients > 10_000 {
            return Err(
                "a world needs 1 to 100 servers, at least one voter, and at most 10,000 clients".to_owned()
            );
        }
        let exists = |server: &ServerId| (1..=servers).contains(&server.number());
        let outages =
            self.final_faults.outages.iter().flat_map(|(server, outage)| [Some(*server), outage.server()]);
        let hub = if let CoreShape::Hub(hub) = self.final_faults.shape { Some(hub) } else { None };
        if let Some(server) = outages.flatten().chain(hub).find(|server| !exists(server)) {
            return Err(format!("`final_faults` names server {server}, which does not exist"));
        }
        let unknown =
            self.plan.faults.iter().find(|(_, fault)| !fault.servers().all(|server| exists(&server)));
        if let Some((_, fault)) = unknown {
            return Err(format!("the fault {fault} names a server that does not exist"));
        }
        match self.final_faults.core.iter().find(|server| !exists(server)) {
            Some(server) => Err(format!("the core has server {server}, which does not exist")),
            None if self.final_faults.core.is_empty() => Err("the core has no server".to_owned()),
            None => Ok(()),
        }
    }
}

impl Default for Case {
    fn default() -> Self {
        Self::quiet(0)
    }
}

/// Formats a case so that `text.parse::<Case>()` returns the same case.
impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let values = |case| serde_json::to_value(case).map_err(|_| fmt::Error);
        let mut own = values(self)?;
        let defaults = values(&Self::default())?;
        if let (Value::Object(own), Value::Object(defaults)) = (&mut own, &defaults) {
            remove_defaults(own, defaults);
        }
        for line in toml::to_string(&own).map_err(|_| fmt::Error)?.lines() {
            match line.strip_prefix("faults = [").and_then(|line| line.strip_suffix(']')) {
                // Each fault gets a line of its own.
                Some(faults) => {
                    writeln!(f, "faults = [\n    {},\n]", faults.replace("], [\"", "],\n    [\""))?;
                }
                None => writeln!(f, "{line}")?,
            }
        }
        Ok(())
    }
}

impl FromStr for Case {
    type Err = ParseCaseError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let case: Self =
            toml::from_str(text).map_err(|error| ParseCaseError(error.to_string().trim_end().to_owned()))?;
        case.check().map_err(ParseCaseError)?;
        Ok(case)
    }
}

/// Removes the values that equal their defaults.
fn remove_defaults(values: &mut Map<String, Value>, defaults: &Map<String, Value>) {
    values.retain(|name, value| match (value, defaults.get(name)) {
        (Value::Object(values), Some(Value::Object(defaults))) => {
            remove_defaults(values, defaults);
            !values.is_empty()
        }
        (value, default) => default != Some(value),
    });
}

#[cfg(test)]
#[path = "case_tests.rs"]
mod tests;
