use thiserror::Error;

use crate::types::Zxid;

/// Why a server stops because of a machine. Its log and snapshots are intact.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum MachineError {
    /// The ensemble has a machine, or has had a version of one, that this server's program lacks.
    #[error(
        "the data needs version {version} of the machine {name:?}, which this program lacks. Nothing was changed. Start a \
         program that has it"
    )]
    #[non_exhaustive]
    Missing {
        /// The name of the machine.
        name: String,
        /// The version that is needed.
        version: u16,
    },
    /// The machine panicked while it handled a transaction. That repeats at every start.
    #[error(
        "the machine {name:?} panicked at {zxid} on {input}: {message:?}. Start a corrected program, or stop all servers and \
         run `quorate skip DIRECTORY {zxid}` for each"
    )]
    #[non_exhaustive]
    Panicked {
        /// The name of the machine.
        name: String,
        /// The transaction.
        zxid: Zxid,
        /// The command as JSON, or the end of a session.
        input: String,
        /// The message of the panic.
        message: String,
    },
    /// The state cannot be copied, encoded, decoded again, or converted to its next version.
    #[error(
        "the state of the machine {name:?} at {zxid} cannot be {action}: {cause:?}. Start a corrected program"
    )]
    #[non_exhaustive]
    State {
        /// The name of the machine.
        name: String,
        /// The zxid of the state.
        zxid: Zxid,
        /// What has failed.
        action: &'static str,
        /// The error of serde, or the message of the panic.
        cause: String,
    },
    /// This server's state differs from that of a quorum, and the ensemble has these machines.
    #[error(
        "the state of this server at {zxid} differs from that of a quorum. Check that the machines {names:?} use no clock, no \
         random numbers and no order of a HashMap, that they serialize all fields, and that all servers run the same code for \
         them. Then move this server's data away: it gets the quorum's"
    )]
    #[non_exhaustive]
    Diverged {
        /// The names of the machines.
        names: Vec<String>,
        /// The zxid of the compared states.
        zxid: Zxid,
    },
    /// The simulator has run a call on several copies of the state, with different results.
    #[error("the machine {name:?} is not deterministic at {zxid}, on {input}. Likely cause: {cause}")]
    #[non_exhaustive]
    NotDeterministic {
        /// The name of the machine.
        name: String,
        /// The transaction, or for a query the last one before it.
        zxid: Zxid,
        /// The command or query as JSON, or the end of a session.
        input: String,
        /// What the copies had in common.
        cause: &'static str,
    },
}
