use std::time::Duration;

use crate::types::ServerId;

/// What keeps a candidate from leading, although a quorum votes for it. By default, nothing does.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Restraint {
    /// Whether the server must not lead at all. It still votes.
    pub(crate) forbids: bool,
    /// Servers that may have better data. They are asked even if they do not vote.
    pub(crate) awaited: Vec<ServerId>,
    /// How long the candidate waits for an answer from all `awaited` servers.
    pub(crate) wait: Duration,
    /// How long it waits for an `awaited` server that leads or follows. Such an answer does not show that server's history.
    /// The server will look for a leader too, once it notices that its quorum is gone.
    pub(crate) wait_for_settled: Duration,
}
