use std::collections::BTreeSet;
use std::time::Duration;

use crate::peer::Timing;
use crate::types::{Epoch, ServerId, VoterList, WallTime};

/// How an ensemble is founded from restored or recovered data.
///
/// ```
/// use quorate::backup::FoundingOptions;
/// use quorate::types::VoterList;
/// use quorate::ServerId;
///
/// // Server 1 continues alone.
/// let [one, two, three] = [1, 2, 3].map(ServerId::new);
/// let founding = FoundingOptions::default().voters(VoterList::equal([one])).lost([two, three]);
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use]
pub struct FoundingOptions {
    pub(super) voters: VoterList,
    lost: BTreeSet<ServerId>,
    pub(super) min_epoch: Epoch,
    pub(super) session_max: Duration,
    /// A time at which the old ensemble had at most the epoch of the data, if one is known.
    pub(super) epoch_seen_at: Option<WallTime>,
    /// Whether an interrupted restore continues. That needs the knowledge that no server has run on the storage.
    pub(crate) resumes: bool,
}

impl Default for FoundingOptions {
    fn default() -> Self {
        Self {
            voters: VoterList::default(),
            lost: BTreeSet::new(),
            min_epoch: Epoch::ZERO,
            session_max: Timing::default().session_max,
            epoch_seen_at: None,
            resumes: false,
        }
    }
}

impl FoundingOptions {
    /// The largest value for [`min_epoch`](Self::min_epoch). It leaves room for 100 million elections below 2³¹, where
    /// zxids become negative for ZooKeeper's clients.
    pub const MAX_MIN_EPOCH: Epoch = Epoch::new(2_000_000_000);

    /// Sets the voters of the new ensemble. They are stored with the data, so a server that is later started with a
    /// shorter list cannot found an ensemble of its own. By default, the voters are those that the founder is started with.
    pub fn voters(self, voters: VoterList) -> Self {
        Self { voters, ..self }
    }

    /// Names the old voters that will never run again. A [`Survivor`](super::Survivor) refuses new
    /// [`voters`](Self::voters) that omit any other.
    pub fn lost(self, servers: impl IntoIterator<Item = ServerId>) -> Self {
        Self { lost: servers.into_iter().collect(), ..self }
    }

    /// Sets the lowest epoch in which the new ensemble may start. An epoch is the upper half of a fencing token. With an
    /// epoch above that of every token so far, tokens keep growing whatever the clocks show.
    pub fn min_epoch(self, min_epoch: Epoch) -> Self {
        Self { min_epoch, ..self }
    }

    /// Sets the [longest session timeout](Timing::session_max) of the old ensemble, which is 60 seconds by default. A restore or a
    /// recovery completes only after that time, so that no client of the old ensemble still holds a lock. Pass zero if those clients are
    /// known to have stopped, as in a test. On a host of the simulator, only [`restore_into`](super::restore_into) can wait.
    pub fn session_max(self, session_max: Duration) -> Self {
        Self { session_max, ..self }
    }

    pub(crate) fn epoch_seen_at(self, time: WallTime) -> Self {
        Self { epoch_seen_at: Some(time), ..self }
    }

    /// Returns the servers of `old` that are neither new voters nor lost.
    pub(super) fn omitted(&self, old: impl IntoIterator<Item = ServerId>) -> Vec<ServerId> {
        let is_omitted = |server: &ServerId| !self.voters.contains(*server) && !self.lost.contains(server);
        old.into_iter().filter(|server| !self.voters.is_empty() && is_omitted(server)).collect()
    }
}
