use std::fmt;

/// The role of a server in its ensemble.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Role {
    /// The server is looking for a leader.
    Looking,
    /// The server follows a leader: it votes, and acknowledges proposals.
    Following,
    /// The server leads.
    Leading,
    /// The server observes a leader: it receives committed transactions, answers reads and forwards writes, but does
    /// not vote.
    Observing,
}

/// Prints ZooKeeper's name of the role.
impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Looking => "looking",
            Self::Following => "follower",
            Self::Leading => "leader",
            Self::Observing => "observer",
        })
    }
}
