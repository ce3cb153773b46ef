use std::time::Duration;

/// What one server knows of a machine. The counts and times are those since it has loaded the machine's state.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct MachineStatus {
    /// The name of the machine.
    pub name: String,
    /// The version in effect, or `None` while some member lacks the machine.
    pub version: Option<u16>,
    /// The highest version that this server's program has.
    pub newest_version: u16,
    /// The lowest version that this server's log and snapshots may still need, or `None` if they need none. Once that is so on all
    /// servers, the program may drop the types and branches of lower versions. Older backups still need them.
    pub oldest_version: Option<u16>,
    /// Whether the program [removes](super::Machines::removing) the machine, and it is gone.
    pub is_removed: bool,
    /// How many commands were applied.
    pub commands: u64,
    /// How many queries were answered.
    pub queries: u64,
    /// The longest call of `apply` or `session_ended`.
    pub longest_apply: Duration,
    /// The longest call of `query`.
    pub longest_query: Duration,
    /// The longest call of `clone`, which begins a snapshot or a second copy.
    pub longest_copy: Duration,
    /// How many of all these calls took [`SLOW`](Self::SLOW) or longer.
    pub slow_calls: u64,
    /// Why the server has given up its [second copies](super::Machines::with_second_copies), if this machine was the cause.
    pub second_copy_failure: Option<String>,
}

impl MachineStatus {
    /// The time from which a call counts as slow.
    pub const SLOW: Duration = Duration::from_millis(20);
}
