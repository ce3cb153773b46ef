//! Single faults, as data. A world applies them.

mod cut;
mod description;

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

use quorate::types::ServerId;

use crate::env::text::{duration, servers};
use crate::{Impairment, LinkFaults, Rate};

pub(crate) use cut::{Traffic, Way};
pub(crate) use description::describe_fault;

/// A fault, or the end of one, for [`World::apply`](crate::World::apply) and [`Plan`](crate::Plan). A fault that does
/// not apply has no effect: for example, crashing a stopped server does nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[non_exhaustive]
pub enum Fault {
    /// Cuts both directions between two servers. Frames in flight are lost.
    Partition(ServerId, ServerId),
    /// Cuts the direction from the first server to the second. Frames in flight are lost.
    PartitionOneway(ServerId, ServerId),
    /// Holds all frames that the first server sends to the second.
    Hold(ServerId, ServerId),
    /// Delivers the held frames from the first server to the second, and stops holding.
    Release(ServerId, ServerId),
    /// Ends a partition or an impairment between two servers, and delivers held frames.
    Repair(ServerId, ServerId),
    /// Loses all frames in flight between two servers.
    Reset(ServerId, ServerId),
    /// Sets the faults of the direction from the first server to the second.
    Link(ServerId, ServerId, LinkFaults),
    /// Sets the rate at which all links lose frames.
    DropRate(Rate),
    /// Sets the rate at which all links duplicate frames.
    DuplicateRate(Rate),
    /// Sets the rate at which all links reorder frames.
    Reorder(Rate),
    /// Sets the latency of all links between servers.
    Latency(crate::Latency),
    /// Kills the process of a server. Everything that the server has written to its disk is kept, even if it was not synced.
    Crash(ServerId),
    /// Cuts the power of a server's machine, now or during one of its next disk operations. Unsynced data may be lost; see
    /// [`StorageConfig::loss`](crate::StorageConfig::loss).
    PowerLoss(ServerId),
    /// Cuts the power of all machines now.
    PowerLossOfAll,
    /// Starts the server with the data on its disk, unless it is already running.
    Restart(ServerId),
    /// Kills the process of a server and starts it again immediately.
    Bounce(ServerId),
    /// Restarts the server with a new configuration. The `u64` is a bit mask of the voters, with bit `n` for server id
    /// `n`. All other servers are observers.
    Configure(ServerId, #[serde(with = "servers")] u64),
    /// Requests a membership change. The `u64` is a bit mask of the new voters, with bit `n` for server id `n`. All
    /// other servers become observers.
    ChangeMembers(#[serde(with = "servers")] u64),
    /// Pauses the process of a server, like `SIGSTOP`. Its clocks continue.
    Pause(ServerId),
    /// Resumes a paused server.
    Resume(ServerId),
    /// Moves the server's monotonic clock forward.
    ClockJump(ServerId, #[serde(with = "duration")] Duration),
    /// Sets the speed of the server's monotonic clock, in millionths of the correct speed.
    ClockRate(ServerId, u64),
    /// Moves the server's wall clock by this many milliseconds, forward or backward.
    WallJump(ServerId, i64),
    /// Limits the free space of the server's disk to this many bytes.
    DiskFull(ServerId, u64),
    /// Makes the server's disk hang until it is [repaired](Self::RepairDisk): operations neither complete nor fail.
    DiskHang(ServerId),
    /// Fails the next operation that changes the server's disk, other than a sync.
    IoError(ServerId),
    /// Fails the next sync of the server's disk. The unsynced data may be lost.
    FsyncError(ServerId),
    /// Cuts the power of the server's machine in the middle of the next write to its disk.
    TornWrite(ServerId),
    /// Flips a random bit of a file on the server's disk.
    BitFlip(ServerId),
    /// Flips a bit in the server's memory: in the digest of its tree, not in the data of a node.
    MemoryFlip(ServerId),
    /// Stops the server and replaces its disk by an empty one.
    WipeDisk(ServerId),
    /// Stops two servers and swaps their disks. Has no effect if either disk is unused, damaged or a replacement.
    SwapDisks(ServerId, ServerId),
    /// Saves a copy of the server's directory, replacing any earlier copy.
    CopyDirectory(ServerId),
    /// Stops the server and restores the last copy of its directory.
    RestoreDirectory(ServerId),
    /// Stops the server and unmounts its directory: at the next start, the server finds an empty one.
    Unmount(ServerId),
    /// Stops the server and mounts its original directory again, discarding the data written since the
    /// [`Unmount`](Self::Unmount). Has no effect if the server has synced with a leader since the unmount, because the
    /// quorum may rely on the new data. In a world with a [`CopyDirectory`](Self::CopyDirectory), the directory is
    /// mounted even then, and is an older image.
    Mount(ServerId),
    /// Repairs the server's disk: it responds, and has no space limit and no planned faults. The data is kept.
    RepairDisk(ServerId),
    /// Breaks the connections of a client process. Both the client and the server see each connection close.
    Disconnect(u64),
    /// Cuts a client process off from all servers, until [`Reconnect`](Self::Reconnect). Its session expires if the process
    /// stays cut off for longer than the session timeout.
    ExpireSession(u64),
    /// Lets a client process reach the servers again.
    Reconnect(u64),
    /// Sets the speed of the monotonic clock of a client process, in millionths of the correct speed.
    ClientClockRate(u64, u64),
    /// Lets a client process use a recipe for this long, in competition with all others that use it. The world checks
    /// holders, tokens and items. The process is created if it is the next one; it must have no other client.
    Contend(u64, Recipe, #[serde(with = "duration")] Duration),
    /// Restarts the server with only itself in its list of members, until [`RestoreList`](Self::RestoreList). Has no effect
    /// if the server has no data, unless all others are [formatted](Self::Format) and stopped.
    LoseList(ServerId),
    /// Like [`LoseList`](Self::LoseList), and configures the server as standalone.
    Standalone(ServerId),
    /// Restarts a server that lists only itself, with its whole list.
    RestoreList(ServerId),
    /// Requests the removal of members. The `u64` is a bit mask, with bit `n` for server id `n`.
    RemoveMembers(#[serde(with = "servers")] u64),
    /// Stops the server and empties its directory. Unlike after [`WipeDisk`](Self::WipeDisk), the server then starts as a new
    /// one, which may vote.
    Format(ServerId),
    /// Begins a backup of the server. Once complete, it replaces the server's earlier backup.
    Backup(ServerId),
    /// Stops the first server, and restores the last backup of the second in the place of its data. The number is the
    /// minimum epoch, or 0.
    Restore(ServerId, ServerId, u32),
    /// Stops the server, and recovers it as the survivor of a lost majority. The number is the minimum epoch, or 0.
    Recover(ServerId, u32),
    /// Lets the direction from the first server to the second half work, until [`Repair`](Self::Repair).
    Impair(ServerId, ServerId, Impairment),
    /// Records the next thousand frames that the server sends, also across its restarts, in place of an earlier recording.
    Record(ServerId),
    /// Delivers the [recorded](Self::Record) frames of the server once more, in their order, as a bus can. They pass all faults
    /// of a link but a partition.
    Replay(ServerId),
    /// Configures the server to disconnect its clients during an election, and restarts it if it is running.
    #[doc(hidden)]
    DisconnectClients(ServerId),
    /// Configures the server to answer before its own disk has synced, and restarts it if it is running.
    #[doc(hidden)]
    AnswerBeforeLocalSync(ServerId),
    /// Delays each sync of the server's log and snapshots by this long. Zero ends the fault.
    #[doc(hidden)]
    SlowDisk(ServerId, #[serde(with = "duration")] Duration),
    /// Asks the server to stop, and starts it again as soon as it has stopped.
    #[doc(hidden)]
    RestartCleanly(ServerId),
    /// Starts a new client process without request numbers. For this long, it writes, abandons connections and moves.
    #[doc(hidden)]
    Roam(#[serde(with = "duration")] Duration),
    /// Like [`Roam`](Self::Roam), but also injects faults that take the leader from the client's server while it has unanswered writes.
    #[doc(hidden)]
    Ambush,
    /// Like [`Roam`](Self::Roam), but writes through this server, and backs it up, stops it or cuts its power while it is ahead of its disk.
    #[doc(hidden)]
    AmbushDisk(ServerId),
}

/// What a client uses in [`Fault::Contend`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, VariantArray)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Recipe {
    /// A [`Lock`](quorate::recipes::Lock).
    Lock,
    /// A [`Leadership`](quorate::recipes::Leadership).
    Leadership,
    /// A [`Queue`](quorate::recipes::Queue), as a producer and as a consumer.
    Queue,
    /// A [`RwLock`](quorate::recipes::RwLock), as a reader and as a writer.
    RwLock,
    /// A [`Semaphore`](quorate::recipes::Semaphore) with two permits.
    Semaphore,
    /// Four [`Shards`](quorate::recipes::Shards), as a member that comes and goes.
    Shards,
}

impl Fault {
    /// Returns the servers that the fault names.
    pub(crate) fn servers(&self) -> impl Iterator<Item = ServerId> {
        let (one, other) = match *self {
            Self::Partition(a, b)
            | Self::PartitionOneway(a, b)
            | Self::Hold(a, b)
            | Self::Release(a, b)
            | Self::Repair(a, b)
            | Self::Reset(a, b)
            | Self::Link(a, b, _)
            | Self::Impair(a, b, _)
            | Self::Restore(a, b, _)
            | Self::SwapDisks(a, b) => (Some(a), Some(b)),
            Self::Crash(a)
            | Self::PowerLoss(a)
            | Self::Restart(a)
            | Self::Bounce(a)
            | Self::Configure(a, _)
            | Self::Pause(a)
            | Self::Resume(a)
            | Self::ClockJump(a, _)
            | Self::ClockRate(a, _)
            | Self::WallJump(a, _)
            | Self::DiskFull(a, _)
            | Self::DiskHang(a)
            | Self::IoError(a)
            | Self::FsyncError(a)
            | Self::TornWrite(a)
            | Self::BitFlip(a)
            | Self::MemoryFlip(a)
            | Self::WipeDisk(a)
            | Self::CopyDirectory(a)
            | Self::RestoreDirectory(a)
            | Self::Unmount(a)
            | Self::Mount(a)
            | Self::LoseList(a)
            | Self::Standalone(a)
            | Self::RestoreList(a)
            | Self::Format(a)
            | Self::Backup(a)
            | Self::Recover(a, _)
            | Self::Record(a)
            | Self::Replay(a)
            | Self::SlowDisk(a, _)
            | Self::AmbushDisk(a)
            | Self::RestartCleanly(a)
            | Self::DisconnectClients(a)
            | Self::AnswerBeforeLocalSync(a)
            | Self::RepairDisk(a) => (Some(a), None),
            Self::DropRate(_)
            | Self::DuplicateRate(_)
            | Self::Reorder(_)
            | Self::Latency(_)
            | Self::PowerLossOfAll
            | Self::ChangeMembers(_)
            | Self::Disconnect(_)
            | Self::ExpireSession(_)
            | Self::ClientClockRate(..)
            | Self::Contend(..)
            | Self::Roam(_)
            | Self::Ambush
            | Self::RemoveMembers(_)
            | Self::Reconnect(_) => (None, None),
        };
        one.into_iter().chain(other)
    }

    /// Returns whether the fault changes or damages the files of a server from outside.
    pub(crate) const fn changes_directory(&self) -> bool {
        matches!(self, Self::Unmount(_) | Self::Mount(_) | Self::WipeDisk(_) | Self::BitFlip(_))
            || self.may_lose_history()
    }

    /// Returns whether the fault can lose acknowledged writes, however many other servers keep their data.
    pub(crate) const fn may_lose_history(&self) -> bool {
        matches!(self, Self::RestoreDirectory(_) | Self::Format(_) | Self::Restore(..) | Self::Recover(..))
    }

    /// Returns whether the fault is a mistake of an operator that could lead to a second ensemble.
    pub(crate) const fn is_mistake(&self) -> bool {
        self.may_lose_history() || matches!(self, Self::LoseList(_) | Self::Standalone(_))
    }

    /// Returns whether the fault keeps running servers from hearing each other in time, or ends such a fault.
    pub(crate) const fn hinders_communication(&self) -> bool {
        matches!(
            self,
            Self::Partition(..)
                | Self::PartitionOneway(..)
                | Self::Hold(..)
                | Self::Release(..)
                | Self::Repair(..)
                | Self::Reset(..)
                | Self::Link(..)
                | Self::Impair(..)
                | Self::Replay(_)
                | Self::Pause(_)
                | Self::Resume(_)
                | Self::ClockJump(..)
                | Self::DiskHang(_)
                | Self::RepairDisk(_)
        )
    }

    /// Returns the client process that the fault names.
    pub(crate) fn client(mut self) -> Option<u64> {
        self.client_mut().copied()
    }

    pub(crate) fn client_mut(&mut self) -> Option<&mut u64> {
        match self {
            Self::Disconnect(client)
            | Self::ExpireSession(client)
            | Self::Reconnect(client)
            | Self::ClientClockRate(client, _)
            | Self::Contend(client, ..) => Some(client),
            _ => None,
        }
    }

    /// Returns the name of the fault in traces, counters and cases.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.into()
    }
}

/// Formats a fault as in a plan, such as `{ crash = 1 }`.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::new();
        self.serialize(toml::ser::ValueSerializer::new(&mut text)).map_err(|_| fmt::Error)?;
        f.write_str(&text)
    }
}
