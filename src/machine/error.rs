use thiserror::Error;

use crate::types::Zxid;

/// Why a server stops because of a machine. Its log and snapshots are intact.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum MachineError {
    /// The ensemble has a machine, or has had a version of one, that this server's program lacks.
    #[error(
        "the data needs version {version} of the machine {name:?}, which this build does not include. Nothing was changed. Start a \
         build that includes it or, if this build's type can run that version, lower its `OLDEST_VERSION`. If the other servers are \
         serving with this same build, move this server's data aside instead, so that it rejoins them with an empty directory"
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
        "the machine {name:?} panicked at {zxid} on {input}: {message:?}. Start a fixed build. If all servers stopped at this \
         command, you can instead start them all with `skip_commands(Zxid::from_u64({:#x})..=Zxid::from_u64({:#x}))`; if they report \
         different ranges, use the one with the largest end on all of them",
        .zxid.as_u64(),
        .last.as_u64()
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
        /// The end of this server's log.
        last: Zxid,
    },
    /// The program cannot decode a saved state, or make a conversion that has worked for the leader. In the simulator, also a state
    /// that cannot be saved.
    #[error("the state of the machine {name:?} at {zxid} cannot be {action}: {cause:?}. Start a fixed build")]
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
        "the state of this server at {zxid} differs from that of a quorum. Check that the state machines {names:?} do not depend on a \
         clock, random numbers or HashMap iteration order, that they serialize all fields, and that any change to `apply` branches on \
         the version in its `Context`. If a new build is at fault, roll back to the previous one. Otherwise, move this server's data \
         aside and restart it, so that it resynchronises from the quorum"
    )]
    #[non_exhaustive]
    Diverged {
        /// The names of the machines.
        names: Vec<String>,
        /// The zxid of the compared states.
        zxid: Zxid,
    },
    /// The log gives a different state with this build than the server has recorded, at its last stop or while it ran.
    #[error(
        "replaying the log up to {zxid} gives the state machines {names:?} a different state than was recorded for them. \
         Nothing was changed. If this build changes what a command does, roll it back, or raise `VERSION` and keep the old behaviour \
         for older commands. If the previous build was at fault, the server recovers once a quorum of other servers is running. To \
         accept the replayed state instead, stop all servers, and on each delete the file `last-stop` (here in {location})"
    )]
    #[non_exhaustive]
    ReplayDiffers {
        /// The names of the machines.
        names: Vec<String>,
        /// The last transaction that was applied before the stop.
        zxid: Zxid,
        /// Where the storage is.
        location: String,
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
    /// The program cannot decode all of a committed command.
    #[error(
        "this build is too old for the machine {name:?}: it does not understand {input} at {zxid}. Nothing was changed. Start the \
         build that the other servers run. If this build is actually newer, restore the variant or field that was removed from its \
         command type"
    )]
    #[non_exhaustive]
    NotUnderstood {
        /// The name of the machine.
        name: String,
        /// The transaction.
        zxid: Zxid,
        /// The bytes of the command.
        input: String,
    },
}

pub(super) fn failed(name: &str, zxid: Zxid, action: &'static str) -> impl Fn(String) -> MachineError {
    move |cause| MachineError::State { name: name.to_owned(), zxid, action, cause }
}
