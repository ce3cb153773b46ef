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
    /// An answer from every address of these seeds.
    SilentSeeds(Addresses),
    /// An ensemble, because the settings forbid a founding.
    Ensemble,
    /// The same, although the settings also name a backup for a founding.
    EnsembleDespiteBackup,
    /// The ensemble whose members were at these addresses.
    SeenEnsemble(Addresses),
    /// The end of the processes at these seeds, which have another credential, name or seeds, or a fixed list.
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
    /// A connection or the data from a leader that is serving. This replica advertises this address.
    Leader(String),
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
        const IF_LOST: &str = "If a majority of the voters have permanently lost their data, do not delete anything yet. Run `quorate \
                               rescue` for each remaining replica and choose the newest backup file. Then stop all replicas, move \
                               their data directories aside, and start them all with `found_from` set to that one file";
        f.write_str("this replica waits for ")?;
        match &self.awaited {
            Awaited::Seeds => f.write_str("its `seeds` to resolve and respond"),
            Awaited::SilentSeeds(seeds) => write!(
                f,
                "the seeds {seeds} to resolve, and to respond at each of their addresses. It will not bootstrap an ensemble until \
                 then, because a replica that does not respond may have the data. Start those replicas or, only if they have no \
                 data, remove them from the `seeds`"
            ),
            Awaited::Ensemble => f.write_str(
                "an existing ensemble to join, because `may_found(false)` disables bootstrapping. Start the replicas that have data, \
                 and check the `seeds`. Only if the ensemble is permanently lost, restart all replicas without that setting",
            ),
            Awaited::EnsembleDespiteBackup => f.write_str(
                "an existing ensemble to join, because `may_found(false)` prevents it from bootstrapping one from the `found_from` \
                 backup. If the ensemble is permanently lost, restart all replicas with `may_found(true)`. Otherwise, start the \
                 replicas that have data, and remove `found_from`",
            ),
            Awaited::SeenEnsemble(at) => write!(
                f,
                "the ensemble that it saw earlier at {at}, and will not bootstrap a second one. Start those replicas with their \
                 existing data directories. If that ensemble is permanently gone, restart this replica so that it forgets the \
                 ensemble"
            ),
            Awaited::Strangers(at) => write!(
                f,
                "an ensemble to join, and will not bootstrap one, because its `seeds` resolve to servers at {at} with a different \
                 `secret`, certificate or `name`, with no seed in common, or with static membership (`members`). Give all replicas \
                 the same settings, or correct the `seeds`. To replace all seeds, keep an old one for one rollout, or set `name` \
                 first. To migrate from static membership to seed discovery, save a backup, stop those servers, and start the \
                 replicas with `found_from`. If those servers are permanently gone, restart this replica"
            ),
            Awaited::SeedToOtherName(at) => write!(
                f,
                "its `seeds` to reach the ensemble that its data directory belongs to, which is running at {at} under a different \
                 `name`. If you are renaming that ensemble, correct the `seeds`. To run a separate copy of it, bootstrap from a \
                 backup with `found_from`"
            ),
            Awaited::Leases(left) => write!(
                f,
                "{} more seconds before it bootstraps an ensemble from the `found_from` backup, because clients of the old ensemble \
                 may still hold locks. Keep this replica running",
                left.as_secs() + 1
            ),
            Awaited::Founders { needed, present, unwilling } if unwilling.0.is_empty() => write!(
                f,
                "more replicas to bootstrap a new ensemble: it has reached {present} of the {needed} required, including itself. \
                 Start as many replicas as `voters` specifies, and make sure that the `seeds` also resolve to replicas that are not \
                 ready yet"
            ),
            Awaited::Founders { needed, present, unwilling } => write!(
                f,
                "more replicas to bootstrap a new ensemble: {present} of the {needed} required are running, but the replicas at \
                 {unwilling} are not currently allowed to bootstrap. Check their logs for the reason, and for whether restarting them \
                 will help"
            ),
            Awaited::Promises(at) => write!(f, "the bootstrap of a new ensemble, which needs agreement from the replicas at {at}. \
                                                Keep all replicas running"),
            Awaited::MissingFounders(at) => write!(
                f,
                "the replicas at {at}, which began bootstrapping an ensemble with it but are not responding. Start them with their \
                 existing data directories. Only if those are permanently lost, restart this replica with an empty directory, which \
                 is safe because it holds no data yet"
            ),
            Awaited::Admission(_, at) => write!(
                f,
                "the leader to admit it to the ensemble, whose voters are at {at}. Make sure that a majority of them are running with \
                 their existing data directories. {IF_LOST}"
            ),
            Awaited::Quorum(at) if at.0.is_empty() => f.write_str(
                "a leader to be elected or to send it the data, although all voters are responding. If they were restored from volume \
                 snapshots or copied files, follow \"Files were copied\" in docs/operate/lost-data.md. Otherwise, check their disks \
                 and the network between them",
            ),
            Awaited::Quorum(at) => {
                write!(f, "a quorum, because the voters at {at} are not responding. Start them with their existing data directories. \
                           {IF_LOST}")
            }
            Awaited::Leader(own) => write!(
                f,
                "the leader to connect to it and send it the data. The ensemble is serving, so check that the other replicas can reach \
                 this replica at its `address` {}, and that its disk is working",
                own.escape_debug()
            ),
            Awaited::Readiness(at) if at.0.is_empty() => {
                f.write_str("promotion to voter before it reports ready. Keep the other replicas running until then")
            }
            Awaited::Readiness(at) => write!(
                f,
                "promotion to voter, or for the voters at {at} to be serving, before it reports ready. Keep the other replicas \
                 running until then"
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
