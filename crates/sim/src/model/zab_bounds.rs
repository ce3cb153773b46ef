use super::replica::ZabFlaw;

/// The bounds of an exhaustive model check of ZAB. Each limit on events is a total for all servers together.
///
/// The servers are the production [`Zab`](quorate::zab::Zab), each with a disk that rejects invalid writes. Elections
/// are not part of the model: any voter without a role and without pending writes may be elected at any step, and any
/// other server in that state may start to follow it. That covers whatever an election could do. Messages of one lane
/// of a link arrive in order. Lanes, links, disks and servers run at any speed. After a crash the disk may hold any
/// prefix of the pending writes.
///
/// It makes no difference which server is elected first and which one follows first. So server 1 is always the first
/// leader and server 2 the first follower. If the voters change, the servers are not interchangeable. The search then
/// starts from a state in which the voter with the highest id is the established leader and all others follow it.
/// `leads` and `follows` count only the steps after that state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ZabBounds {
    /// The number of servers.
    pub servers: u64,
    /// The servers that vote at the start. Any majority of them is a quorum.
    pub voters: Vec<u64>,
    /// The servers that vote after the membership change. The change starts at most once, at any step and under any leader.
    /// Empty if there is no change.
    pub new_voters: Vec<u64>,
    /// How often a server may be elected.
    pub leads: u32,
    /// How often a server may start to follow a leader.
    pub follows: u32,
    /// How many transactions may be proposed.
    pub proposals: u32,
    /// How many processes may crash. They may restart at any time.
    pub crashes: u32,
    /// How often a server may be cut off from all others, which loses the messages in flight. Only one server is cut
    /// off at a time. The connection may return at any time.
    pub partitions: u32,
    /// How often a server may give up its role without a reason. Giving up after losing the leader or the quorum does not
    /// count towards this limit.
    pub spurious_timeouts: u32,
    /// How many other timers may fire: leader heartbeats and join retries.
    pub ticks: u32,
    /// How many messages may be lost, in addition to those lost in a partition or a crash.
    pub losses: u32,
    /// How many messages may arrive twice.
    pub repeats: u32,
    /// Whether the search skips states and events that make no difference within the bounds. It drops messages that no
    /// server processes. If only the disk of a server still matters, the search ignores the rest of that server. Once the
    /// bounds allow no more faults, it skips equivalent orders of events (partial-order reduction). A full search
    /// takes several times as long. Both searches find the same violations, except that the reduced search checks *RecoveryEnds*
    /// only in the states that it visits.
    pub reduced: bool,
    /// A deliberately injected bug, which the model check must find.
    pub flaw: Option<ZabFlaw>,
    /// The search stops, incomplete, after this many states.
    pub limit: u64,
}

impl ZabBounds {
    /// Creates bounds in which all servers vote, one is elected once and all others follow it, without transactions or faults.
    #[must_use]
    pub fn new(servers: u64) -> Self {
        Self {
            servers,
            voters: (1..=servers).collect(),
            new_voters: Vec::new(),
            leads: 1,
            follows: u32::try_from(servers.saturating_sub(1)).unwrap_or(u32::MAX),
            proposals: 0,
            crashes: 0,
            partitions: 0,
            spurious_timeouts: 0,
            ticks: 0,
            losses: 0,
            repeats: 0,
            reduced: true,
            flaw: None,
            limit: u64::MAX,
        }
    }
}
