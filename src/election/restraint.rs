use std::time::Duration;

use crate::types::ServerId;

/// How the rule for founding changes who may lead. By default, any voter may for which a quorum votes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Restraint {
    /// Whether the server must not lead at all. It still votes.
    pub(crate) forbids: bool,
    /// Whether the server is a candidate although it has no vote, from the next election on.
    pub(crate) stands_without_vote: bool,
    /// Servers that may have better data. They are asked even if they do not vote.
    pub(crate) awaited: Vec<ServerId>,
    /// How long the candidate waits for an answer from all `awaited` servers.
    pub(crate) wait: Duration,
    /// How long it waits for an `awaited` server that leads or follows. Such an answer does not show that server's history.
    /// The server will look for a leader too, once it notices that its quorum is gone.
    pub(crate) wait_for_settled: Duration,
}
