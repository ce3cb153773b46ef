//! What a replica waits for, and what its operator can do. Each advice is safe if it is followed on all replicas at once.

use std::fmt;
use std::time::Duration;

use super::search::{Failure, Target};
use crate::types::ClusterId;

/// How many addresses a message names in one place.
const MAX_NAMED: usize = 8;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Awaited {
    /// The end of the first round.
    Seeds,
    /// An ensemble, because the settings forbid a founding.
    Ensemble,
    /// The same, although the settings also name a backup for a founding.
    EnsembleDespiteBackup,
    /// The ensemble whose members were at these addresses.
    SeenEnsemble(Addresses),
    /// The end of the processes at these seeds, which have another credential or name, or a fixed list.
    Strangers(Addresses),
    /// A seed that leads to its own ensemble, which runs at these addresses with another name.
    SeedToOtherName(Addresses),
    /// The end of the leases that the ensemble of a backup may have granted.
    Leases(Duration),
    /// More new replicas. Of those that are `present`, the `unwilling` ones do not found an ensemble now.
    Founders { needed: usize, present: usize, unwilling: Addresses },
    /// The promises of the replicas at these addresses, or the end of their rival promises.
    Promises(Addresses),
    /// The founders at these addresses, which have not answered for long.
    MissingFounders(Addresses),
    /// An id from the leader of this ensemble, whose voters are at these addresses.
    Admission(ClusterId, Addresses),
    /// A leader, for which the voters at these addresses are missing.
    Quorum(Addresses),
    /// A vote, or that the voters at these addresses serve.
    Readiness(Addresses),
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Addresses(Vec<String>);

/// A message for the log.
#[derive(Clone, Debug)]
pub(crate) struct Waiting {
    awaited: Awaited,
    /// The addresses that gave no answer, each with the cause.
    pub(crate) unanswered: Vec<String>,
}

impl Waiting {
    pub(super) fn new<'a>(
        awaited: Awaited,
        failures: impl Iterator<Item = (&'a Target, &'a Failure)>,
    ) -> Self {
        let mut failures: Vec<_> = failures.collect();
        failures.dedup_by_key(|(target, _)| &target.address);
        let describe =
            |(target, failure): (&Target, &Failure)| format!("{}: {}", target.address, failure.cause);
        Self { awaited, unanswered: failures.into_iter().take(MAX_NAMED).map(describe).collect() }
    }

    /// Returns whether the replica waits because its settings contradict each other.
    pub(crate) fn is_error(&self) -> bool {
        self.awaited == Awaited::EnsembleDespiteBackup
    }
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const IF_LOST: &str = "If most voters have lost their directories for good, delete nothing yet. Run `quorate rescue` for \
                               each remaining replica, and choose the newest file. Then stop all replicas, move their \
                               directories away, and start all with `found_from` and that one file";
        f.write_str("this replica waits for ")?;
        match &self.awaited {
            Awaited::Seeds => f.write_str("its `seeds` to resolve and to answer"),
            Awaited::Ensemble => f.write_str(
                "an ensemble, because it has `may_found(false)`. Start the replicas that have data, and check the `seeds`. \
                 Only if the ensemble is lost for good, start all replicas without that setting",
            ),
            Awaited::EnsembleDespiteBackup => f.write_str(
                "an ensemble, because `may_found(false)` keeps it from founding one with `found_from`. If the ensemble is lost \
                 for good, start all replicas with `may_found(true)`. Otherwise start the replicas that have data, and remove \
                 `found_from`",
            ),
            Awaited::SeenEnsemble(at) => write!(
                f,
                "the ensemble that it has seen at {at}, and founds no other. Start those replicas with their directories. If \
                 that ensemble has ended for good, restart this replica"
            ),
            Awaited::Strangers(at) => write!(
                f,
                "an ensemble, and founds none, because its `seeds` lead to {at} with another `secret`, certificate or `name`, or \
                 with a fixed list of `members`. Give all replicas the same ones, or correct the `seeds`. To move from a fixed \
                 list to seeds, save a backup, stop those servers, and start the replicas with `found_from`. If those processes \
                 have ended for good, restart this replica"
            ),
            Awaited::SeedToOtherName(at) => write!(
                f,
                "its `seeds` to lead to the ensemble of its directory, which runs at {at} with another `name`. To rename that \
                 ensemble, correct the `seeds`. To run a copy of it, start from a backup with `found_from`"
            ),
            Awaited::Leases(left) => write!(
                f,
                "{} more seconds before it founds an ensemble with `found_from`, because clients of the old ensemble may still \
                 hold locks. Keep it running",
                left.as_secs() + 1
            ),
            Awaited::Founders { needed, present, unwilling } if unwilling.0.is_empty() => write!(
                f,
                "more replicas; {present} of {needed} are present. Start as many as there are `voters`, and let the `seeds` \
                 resolve to replicas that are not ready yet"
            ),
            Awaited::Founders { needed, present, unwilling } => write!(
                f,
                "more founders; {present} of {needed} are present, but those at {unwilling} found no ensemble now. Their logs \
                 say why, and whether a restart ends that"
            ),
            Awaited::Promises(at) => write!(f, "the other founders, at {at}. Keep all replicas running"),
            Awaited::MissingFounders(at) => write!(
                f,
                "the other founders, at {at}, which do not answer. Start them with their directories. Only if those are lost \
                 for good, start this replica with an empty directory; it has no data"
            ),
            Awaited::Admission(_, at) => write!(
                f,
                "the leader of the ensemble, whose voters are at {at}. Most of them must run with their directories. {IF_LOST}"
            ),
            Awaited::Quorum(at) if at.0.is_empty() => f.write_str(
                "a leader, or for its data. All voters answer. If they were restored from volume snapshots or copied files, follow \
                 \"Files were copied\" in docs/operating/lost-data.md. Otherwise check the network between them, and their disks",
            ),
            Awaited::Quorum(at) => {
                write!(f, "a quorum; the voters at {at} do not answer. Start them with their directories. {IF_LOST}")
            }
            Awaited::Readiness(at) if at.0.is_empty() => {
                f.write_str("a vote before it is ready. Keep the other replicas running until then")
            }
            Awaited::Readiness(at) => write!(
                f,
                "a vote, or for the voters at {at}, before it is ready. Keep the other replicas running until then"
            ),
        }
    }
}

impl Addresses {
    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<'a> FromIterator<&'a String> for Addresses {
    fn from_iter<I: IntoIterator<Item = &'a String>>(addresses: I) -> Self {
        let mut addresses: Vec<_> = addresses.into_iter().cloned().collect();
        addresses.sort_unstable();
        addresses.dedup();
        Self(addresses)
    }
}

impl fmt::Display for Addresses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, address) in self.0.iter().take(MAX_NAMED).enumerate() {
            write!(f, "{}{}", if index > 0 { ", " } else { "" }, address.escape_debug())?;
        }
        match self.0.len().saturating_sub(MAX_NAMED) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}
