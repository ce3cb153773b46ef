use quorate::Zxid;
use quorate::peer::{Role, Status};
use serde::{Deserialize, Serialize};

use crate::observe::Sample;

/// One server's row in the status table. The server's process sends the row to `quorate up` as a line of JSON.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Row {
    pub(super) server: u64,
    /// The id of the process.
    pub(super) pid: u32,
    /// The server's role. `looking` while it does not serve clients, and `ended` after its process has exited.
    pub(super) role: String,
    pub(super) epoch: u32,
    /// The last applied zxid.
    pub(super) applied: u64,
    pub(super) sessions: u64,
    pub(super) clients: u64,
    pub(super) watches: u64,
    pub(super) reads: f64,
    pub(super) writes: f64,
    pub(super) write_ms: f64,
}

impl Row {
    /// Returns the status of the server in this process.
    pub(super) fn new(status: &Status, sample: &Sample) -> Self {
        let role = if status.serving { status.role } else { Role::Looking };
        Self {
            server: status.server.number(),
            pid: std::process::id(),
            role: role.to_string(),
            epoch: status.epoch.number(),
            applied: status.applied.as_u64(),
            sessions: status.sessions,
            clients: status.clients,
            watches: status.watches,
            reads: sample.reads,
            writes: sample.writes,
            write_ms: sample.write_ms,
        }
    }

    /// Returns the row of a server whose process has ended.
    pub(super) fn ended(self) -> Self {
        let role = "ended".to_owned();
        Self { role, sessions: 0, clients: 0, watches: 0, reads: 0.0, writes: 0.0, write_ms: 0.0, ..self }
    }

    pub(super) fn applied(&self) -> Zxid {
        Zxid::from_u64(self.applied)
    }

    pub(super) fn to_line(&self) -> String {
        // Serialising numbers and strings does not fail.
        serde_json::to_string(self).unwrap_or_default() + "\n"
    }
}
