use std::collections::BTreeMap;
use std::time::Duration;

use quorate::hooks::Resources;
use quorate::machine::MachineStatus;
use quorate::peer::{EnsembleProblem, Inspection, Role, Status};
use quorate::{Now, ServerId};

use crate::members::Verdict;
use crate::observe::Totals;

/// The current state of a server.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Facts {
    /// When the facts were collected.
    pub now: Now,
    /// The time since its start.
    pub up: Duration,
    /// Its status.
    pub status: Status,
    /// The conditions that an operator has to end.
    pub problems: Vec<EnsembleProblem>,
    /// Their texts for the page.
    pub(crate) public_problems: Vec<String>,
    /// How the other members are doing.
    pub(crate) members: BTreeMap<ServerId, Verdict>,
    /// Why it accepts no clients: a label, and a sentence.
    pub(crate) not_serving: Option<(&'static str, String)>,
    pub(crate) resources: Resources,
    /// The host's own state machines.
    pub machines: Vec<MachineStatus>,
    /// Its contents.
    pub inspection: Inspection,
    /// Its counters.
    pub totals: Totals,
}

impl Facts {
    /// Returns ZooKeeper's name for the server's current mode.
    #[must_use]
    pub fn mode(&self, is_standalone: bool) -> String {
        match self.status.role {
            _ if self.status.read_only => "read-only".to_owned(),
            _ if !self.status.serving => Role::Looking.to_string(),
            Role::Leading if is_standalone => "standalone".to_owned(),
            role => role.to_string(),
        }
    }
}
