//! What an operator does after a server has got the data of a new ensemble.

/// Where the data of a new ensemble comes from.
#[derive(Clone, Copy)]
pub(crate) enum DataSource {
    /// A backup, or a surviving server. The old sessions have ended, but their clients may still rely on their locks.
    Quorate,
    /// An import or a mirror. The sessions continue, if their clients do not give up first.
    ZooKeeper,
}

const OTHER_SERVERS: &str = "The new ensemble starts serving once a majority of its voters is running. Stop the other servers. \
                             Run `quorate move-away` on those that have older quorate data. Set db.autocreate=false on those that \
                             never had data, or they may bootstrap an empty ensemble. The other servers will \
                             receive the data from this one.\n";

impl DataSource {
    /// Returns the advice for an ensemble with this many voters.
    pub(super) fn next_steps(self, voters: usize) -> String {
        let (others, servers) = if voters > 1 { (OTHER_SERVERS, "all servers") } else { ("", "the server") };
        match self {
            Self::Quorate => format!(
                "{others}Wait until the longest session timeout has passed since the old servers stopped, so that no client relies on \
                 an old lock. Then start {servers}.\n"
            ),
            Self::ZooKeeper => format!(
                "{others}ZooKeeper's data is left in place, so that you can roll back. Once ZooKeeper has stopped, start {servers} \
                 without delay, so that the clients keep their sessions.\n"
            ),
        }
    }
}
