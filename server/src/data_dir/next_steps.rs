//! What must happen between a server getting the data of a new ensemble, and its start.

use std::time::{Duration, Instant};

use crate::console::errln;

/// Where the data of a new ensemble comes from.
#[derive(Clone, Copy)]
pub(crate) enum DataSource {
    /// A backup, or a surviving server. The old sessions have ended, but their clients may still rely on their locks.
    Quorate,
    /// An import or a mirror. The sessions continue, if their clients do not give up first.
    ZooKeeper,
}

const OTHER_SERVERS: &str = "The new ensemble starts serving once a majority of its voters is running. Stop the other servers. \
                             Run `quorate move-away` on those that have older quorate data. With five or more voters, set db.autocreate=false on those that \
                             never had data, or they may bootstrap an empty ensemble. The other servers will \
                             receive the data from this one.\n";

impl DataSource {
    /// Waits until no client of the old servers can rely on a lock. Those servers had stopped when the command `began`.
    #[expect(clippy::disallowed_methods, reason = "an offline command waits in real time")]
    pub(super) fn wait_for_old_locks(self, began: Instant, session_max: Duration) {
        let left = session_max.saturating_sub(began.elapsed());
        if matches!(self, Self::Quorate) && !left.is_zero() {
            errln!(
                "Waiting {:.0} s, until no client of the old servers can hold a lock. A lower maxSessionTimeout in zoo.cfg shortens the \
                 wait, and is safe if the old servers have been stopped for longer than their own setting.",
                left.as_secs_f64().ceil()
            );
            std::thread::sleep(left);
        }
    }

    /// Returns the advice for an ensemble with this many voters.
    pub(super) fn next_steps(self, voters: usize) -> String {
        let (others, servers) = if voters > 1 { (OTHER_SERVERS, "all servers") } else { ("", "the server") };
        match self {
            Self::Quorate => format!("{others}You can now start {servers}.\n"),
            Self::ZooKeeper => format!(
                "{others}ZooKeeper's data is left in place, so that you can roll back. Once ZooKeeper has stopped, start {servers} \
                 without delay, so that the clients keep their sessions.\n"
            ),
        }
    }
}
