//! What the bench and its processes exchange, as lines of JSON. `CuratorCallers.java` reads them too.

use std::path::PathBuf;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// What one call does. [`callers`](crate::callers) has the details.
#[derive(Clone, Copy, PartialEq, Debug, ValueEnum, Serialize, Deserialize)]
pub enum Feature {
    Get,
    LinearizableGet,
    Set,
    MixedOwnKeys,
    MixedOneKey,
    MostlyGets,
    CreateAndDelete,
    Multi,
    Watch,
    Children,
    Entries,
    Command,
    Query,
    MixedMachine,
    Lock,
    FreeLock,
    ReadLock,
    MultiLock,
    Leadership,
    Semaphore,
    TightSemaphore,
    Counter,
    SharedValue,
    Put,
    BoundedPut,
    Consumer,
    Barrier,
    DoubleBarrier,
    OpenMirror,
    FollowMirror,
    MirrorBurst,
    Config,
    Group,
    Registry,
    Route,
}

/// How quorate's callers run.
#[derive(Clone, Copy, PartialEq, ValueEnum, Serialize, Deserialize)]
pub enum Tasks {
    /// Each is a task of tokio.
    Tokio,
    /// Each is a task of smol, with an independent client.
    Smol,
    /// All callers of one client are futures in one task of tokio.
    One,
}

/// What the size of a load counts.
#[derive(Clone, Copy, PartialEq)]
pub enum Unit {
    Bytes,
    Nodes,
    /// Nodes that each call returns, so that a call counts as that many.
    ListedNodes,
}

impl Feature {
    /// Returns the small size. The large one is ten times as many nodes, or a hundred times as many bytes.
    pub const fn size(self) -> Option<(u32, Unit)> {
        match self {
            Self::Get
            | Self::Set
            | Self::CreateAndDelete
            | Self::Multi
            | Self::Command
            | Self::Query
            | Self::SharedValue
            | Self::Put => Some((100, Unit::Bytes)),
            Self::Children | Self::Entries => Some((1_000, Unit::ListedNodes)),
            Self::OpenMirror | Self::MirrorBurst => Some((100, Unit::ListedNodes)),
            Self::Consumer | Self::Route => Some((1_000, Unit::Nodes)),
            Self::FollowMirror | Self::Group | Self::Registry => Some((100, Unit::Nodes)),
            _ => None,
        }
    }

    pub const fn is_in_curator(self) -> bool {
        !matches!(
            self,
            Self::Entries
                | Self::Command
                | Self::Query
                | Self::MixedMachine
                | Self::FollowMirror
                | Self::MirrorBurst
                | Self::Registry
                | Self::Route
        )
    }
}

/// The first message to a process of quorate. Answered with `()` once it can be used.
#[derive(Serialize, Deserialize)]
pub enum Settings {
    Embedded { dir: PathBuf, id: u64, members: Vec<(u64, String)>, clients: String },
    Remote { servers: Vec<String> },
}

/// One step of a turn.
#[derive(Clone, Serialize, Deserialize)]
pub struct Request(pub Step, pub Load);

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Step {
    /// Creates the nodes that the calls need. Answered with `()`.
    Prepare,
    /// Starts the callers, which then wait. Answered with `()`.
    Arm,
    /// Answered with the number of calls, and the seconds until the last has ended.
    Run,
    /// Checks that the tree shows this many calls, and deletes the nodes. Answered with `()`.
    Finish(u64),
    /// Answered with the most bytes of memory that the process has used.
    PeakMemory,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Load {
    pub feature: Feature,
    pub path: String,
    pub callers: u16,
    pub clients: u16,
    pub tasks: Tasks,
    pub size: u32,
    pub seconds: f64,
    /// The process runs the callers whose numbers leave the remainder `part` after a division by `parts`.
    pub part: u16,
    pub parts: u16,
}
