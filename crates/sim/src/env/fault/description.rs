use crate::{Fault, Latency, LinkFaults};

/// Describes a fault for readers who do not know its name.
pub(crate) fn describe_fault(fault: &Fault) -> String {
    let percent = |rate: u32| f64::from(rate) / 10_000.0;
    match fault {
        Fault::Partition(a, b) => format!("S{a} and S{b} are disconnected from each other"),
        Fault::PartitionOneway(a, b) => format!("S{b} receives nothing from S{a}"),
        Fault::Hold(a, b) => format!("messages from S{a} to S{b} are held back"),
        Fault::Reset(a, b) => format!("all messages in flight between S{a} and S{b} are lost"),
        Fault::Link(a, b, LinkFaults { latency, .. })
            if fault == &Fault::Link(*a, *b, only_latency(*latency)) =>
        {
            format!("messages from S{a} to S{b} take {:?}", latency.min)
        }
        Fault::Link(a, b, _) | Fault::Impair(a, b, _) => {
            format!("the link from S{a} to S{b} is faulty ({fault})")
        }
        Fault::DropRate(rate) => format!("{} % of all messages are lost", percent(rate.count())),
        Fault::DuplicateRate(rate) => format!("{} % of all messages arrive twice", percent(rate.count())),
        Fault::Reorder(rate) => format!("{} % of all messages overtake others", percent(rate.count())),
        Fault::Latency(_) => format!("the network is slow ({fault})"),
        Fault::Crash(a) => format!("S{a} crashes"),
        Fault::PowerLoss(a) => format!("S{a} loses power; unsynced data may be lost"),
        Fault::PowerLossOfAll => "all servers lose power".to_owned(),
        Fault::Bounce(a) => format!("S{a} is restarted"),
        Fault::Configure(a, _) => format!("S{a} is restarted with a new voter list ({fault})"),
        Fault::ChangeMembers(_) => format!("an operator requests a change of voters ({fault})"),
        Fault::Pause(a) => format!("S{a} is paused"),
        Fault::ClockJump(a, duration) => format!("the clock of S{a} jumps by {duration:?}"),
        Fault::ClockRate(a, rate) => {
            format!("the clock of S{a} runs at {} %", percent(u32::try_from(*rate).unwrap_or(u32::MAX)))
        }
        Fault::WallJump(a, millis) => format!("the wall clock of S{a} jumps by {millis} ms"),
        Fault::DiskFull(a, space) => format!("the disk of S{a} has space for {space} more bytes"),
        Fault::DiskHang(a) => format!("the disk of S{a} hangs"),
        Fault::IoError(a) => format!("the next write to the disk of S{a} fails"),
        Fault::FsyncError(a) => format!("the next sync of the disk of S{a} fails"),
        Fault::TornWrite(a) => format!("S{a} loses power in the middle of its next write"),
        Fault::BitFlip(a) => format!("a bit flips on the disk of S{a}"),
        Fault::MemoryFlip(a) => format!("a bit flips in the memory of S{a}"),
        Fault::WipeDisk(a) => format!("S{a} gets an empty disk"),
        Fault::SwapDisks(a, b) => format!("the disks of S{a} and S{b} are swapped"),
        Fault::CopyDirectory(a) => format!("the directory of S{a} is copied"),
        Fault::RestoreDirectory(a) => format!("the last copy of the directory of S{a} is restored"),
        Fault::Unmount(a) => format!("the directory of S{a} is not mounted"),
        Fault::Disconnect(client) => format!("the connection of C{client} breaks"),
        Fault::ExpireSession(client) => format!("C{client} is disconnected from all servers"),
        Fault::ClientClockRate(client, rate) => {
            format!("the clock of C{client} runs at {} %", percent(u32::try_from(*rate).unwrap_or(u32::MAX)))
        }
        Fault::Contend(client, recipe, _) => format!("C{client} begins to use a {recipe:?}"),
        Fault::LoseList(a) => format!("S{a} lists only itself"),
        Fault::Standalone(a) => format!("S{a} is configured to run alone"),
        Fault::RemoveMembers(_) => format!("an operator requests the removal of members ({fault})"),
        Fault::Format(a) => format!("S{a} is emptied, and will start as a new server"),
        Fault::Backup(a) => format!("S{a} is backed up"),
        Fault::Restore(a, b, _) => format!("the last backup of S{b} is restored on S{a}"),
        Fault::Recover(a, _) => format!("S{a} is recovered as a survivor"),
        Fault::Record(a) => format!("the network records the messages of S{a}"),
        Fault::Replay(a) => format!("the recorded messages of S{a} arrive again"),
        Fault::DisconnectClients(a) => {
            format!("S{a} is configured to disconnect its clients during an election")
        }
        Fault::AnswerBeforeLocalSync(a) => format!("S{a} is configured to answer before its disk has synced"),
        Fault::SlowDisk(a, delay) => format!("each sync of the disk of S{a} takes {delay:?} longer"),
        Fault::RestartCleanly(a) => format!("S{a} is stopped cleanly and restarted"),
        Fault::Roam(_) => "a client without request numbers begins to work".to_owned(),
        Fault::Ambush => "the next faults are aimed at a new client without request numbers".to_owned(),
        Fault::AmbushDisk(a) => {
            format!("a new client writes through S{a}, and the next fault is aimed at its answer")
        }
        Fault::Release(..)
        | Fault::Repair(..)
        | Fault::Restart(..)
        | Fault::Resume(..)
        | Fault::RestoreList(..)
        | Fault::RepairDisk(..)
        | Fault::Mount(..)
        | Fault::Reconnect(..) => fault.to_string(),
    }
}

/// Returns a link that has latency, but no other faults.
fn only_latency(latency: Latency) -> LinkFaults {
    LinkFaults { latency, ..LinkFaults::default() }
}
