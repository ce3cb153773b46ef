//! The invariants, with one file for each group.

pub mod durability;
mod history;
pub mod leaderless;
mod proposals;
pub mod responses;
pub mod sessions;
#[cfg(test)]
mod tests;
pub mod tree;
pub mod unnumbered;
pub mod watches;

pub use durability::Durability;
pub use history::History;
pub use proposals::Proposals;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Invariant {
    /// An epoch has one leader, and a zxid has one entry.
    OneLeader,
    /// All servers deliver the same entries in the same order, and have the same state after each.
    Agreement,
    /// An epoch's entries are delivered without a gap, directly after the history that its leader began with.
    PrimaryOrder,
    /// An established leader begins with every entry of an earlier epoch that is ever committed.
    LeaderCompleteness,
    /// A server serves only under an established leader, and once it has that leader's initial history.
    ServesWhenSynced,
    /// A promise, an acknowledgement, a current epoch or a commit point refers only to what is durable. So does a response,
    /// unless its server is set to answer before its own disk has synced.
    DurableFirst,
    /// An entry is committed only once it is durable on a quorum.
    QuorumCommit,
    /// No server removes a committed entry from its disk.
    CommittedEntriesRemain,
    /// The storage rejects no call.
    ValidStorageCalls,
    /// The proposals of a server, and the writes of a session, are executed in order and at most once.
    WriteOrder,
    /// A session outlives the lease of each acknowledged heartbeat, and is reported as ended only once that is committed.
    SessionLifetime,
    /// Transactions and responses match a sequential model of the tree.
    TreeModel,
    /// A connection receives its responses in order, with zxids that never decrease.
    ResponseOrder,
    /// While its connection is open, a watch reports exactly the changes of its node, in order and before any response shows them.
    WatchEvents,
    /// A sync or a linearizable read includes everything that any client has seen before.
    Linearizability,
    /// A server without a leader answers no heartbeat. It closes its clients immediately, or within one tick if it is set to keep them.
    Leaderless,
    /// No server halts, or reports a fault that did not happen.
    NoFalseAlarm,
    /// After a `Peer` has handled a timeout, its next timeout is in the future.
    TimersAdvance,
    /// Nothing panics, which includes the library's debug assertions.
    NoPanic,
    /// Once the faults end, all servers serve and commit.
    Progress,
    /// Once the faults end, each request receives a response, unless the server closes its connection.
    RequestsAnswered,
}

impl Invariant {
    pub fn violated(self, detail: impl ToString) -> Violation {
        Violation { invariant: self, detail: detail.to_string() }
    }
}

#[derive(PartialEq, Eq, Debug)]
pub struct Violation {
    pub invariant: Invariant,
    pub detail: String,
}

pub type Verdict<T = ()> = Result<T, Violation>;

/// Returns a violation of the named invariant from the enclosing function, unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $invariant:ident, $($detail:tt)+) => {
        if !$condition {
            return Err($crate::invariants::Invariant::$invariant.violated(format!($($detail)+)));
        }
    };
}

pub(crate) use ensure;
