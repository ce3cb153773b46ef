//! Decides which servers must make progress after operators have emptied or replaced directories.
//!
//! Only what is on the disks counts, and what was on them before. A planned mistake that has lost nothing, or whose loss a leader
//! has repaired since, excuses nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::time::Duration;

use quorate::quorum::Quorum;
use quorate::types::{EnsembleId, Epoch, ServerId, VoterList, Zxid};

use crate::checks::{Cluster, ServerView};
use crate::{Actor, CoveragePoint, Failure, World};

/// How long servers without a quorum are watched before they are excused. Older images may still elect a leader, because they do
/// not know of their loss. That leader must then make progress.
const HOPELESS_TIME: Duration = Duration::from_secs(10);

/// The servers that must serve, for each ensemble. Or the reason why none can.
type Outlook = Result<Vec<Vec<ServerId>>, CoveragePoint>;

impl World {
    /// Demands progress of each ensemble that has a quorum among the `healed` servers. Returns the servers of one such ensemble,
    /// or `None` if a loss excuses the world.
    ///
    /// # Errors
    ///
    /// Returns [`Failure::TooSlow`] if an ensemble with a quorum makes no progress within `limit`.
    pub(crate) async fn demand_progress_unless_lost(
        &self,
        healed: &[ServerId],
        limit: Duration,
    ) -> Result<Option<Vec<ServerId>>, Failure> {
        let coverage = &self.inner().coverage;
        let hopeless = self.now() + HOPELESS_TIME;
        // Each server can change the outlook, by joining an ensemble or by meeting another history.
        let mut changes_left = healed.len();
        loop {
            let mut cores = match self.outlook(healed) {
                Ok(cores) => cores,
                Err(_) if self.now() < hopeless => {
                    self.sleep(Duration::from_millis(500)).await;
                    continue;
                }
                Err(reason) => {
                    self.note(Actor::World, "excused", &[], || reason.to_string());
                    coverage.sometimes(CoveragePoint::ProgressNotDemanded);
                    coverage.sometimes(reason);
                    return Ok(None);
                }
            };
            let demands = cores.iter().map(|core| self.demand_progress(core, limit));
            let demanded = futures::future::try_join_all(demands).await;
            if changes_left > 0 && self.outlook(healed).as_ref() != Ok(&cores) {
                changes_left -= 1;
                continue;
            }
            demanded?;
            let members =
                self.current_leader().and_then(|leader| leader.status()).map(|status| status.members);
            let is_member =
                |server: &ServerId| members.as_ref().is_some_and(|all| all.member(*server).is_some());
            if healed.iter().any(|server| is_member(server) && !cores.iter().flatten().any(|of| of == server))
            {
                coverage.sometimes(CoveragePoint::MemberHasOtherData);
            }
            return Ok(cores.pop());
        }
    }

    fn outlook(&self, healed: &[ServerId]) -> Outlook {
        let checker = self.inner().checker();
        let has_conflict = |server: &ServerId| {
            let files = self.with_machine(*server, |machine| machine.disk.files()).unwrap_or_default();
            !checker.has_one_history() && files.iter().any(|file| file == "conflict")
        };
        let (stopped, running): (Vec<_>, Vec<_>) = healed.iter().copied().partition(has_conflict);
        let voters = Quorum::majority(self.inner().ensemble.voters().iter().map(|voter| voter.server));
        checker.with_cluster(|cluster| {
            Disks::of(cluster, &running).outlook(&voters).map_err(|reason| {
                let is_conflict = !stopped.is_empty() && Disks::of(cluster, healed).outlook(&voters).is_ok();
                if is_conflict { CoveragePoint::QuorumSplitByHistories } else { reason }
            })
        })
    }
}

/// What a directory contains.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Data {
    Empty,
    /// Restored data, from which this server knows no ensemble to be bootstrapped.
    Copy(EnsembleId),
    Ensemble(EnsembleId),
}

impl Data {
    fn of(view: &ServerView) -> Self {
        let membership = &view.durable.membership;
        let tip = view.durable.tip();
        let Some(id) = membership.ensemble else { return Self::Empty };
        // An interrupted bootstrap binds only the servers that have received an entry of the new ensemble.
        let is_unbound = membership.previous.as_ref().is_some_and(VoterList::is_empty)
            && membership.disks.values().all(|record| tip.epoch() < record.since);
        match id {
            _ if is_unbound && tip == Zxid::ZERO => Self::Empty,
            _ if is_unbound || id == copy_of(id) => Self::Copy(copy_of(id)),
            _ => Self::Ensemble(id),
        }
    }

    /// Returns whether a server with this data can join servers that have `other`, without an operator.
    fn can_join(self, other: Self) -> bool {
        match (self, other) {
            (Self::Copy(copy), Self::Ensemble(id)) => copy == copy_of(id),
            _ => self == Self::Empty || self == other,
        }
    }
}

/// Returns the id of the copy from which an ensemble may have been bootstrapped; see [`EnsembleId`].
const fn copy_of(id: EnsembleId) -> EnsembleId {
    EnsembleId::new(id.number() >> 32 << 32)
}

/// Returns whether the log of `leader` lacks an entry that `other` has committed. Entries in snapshots are not compared.
fn lacks_commits_of(leader: &ServerView, other: &ServerView) -> bool {
    let committed = other.status.as_ref().map_or(Zxid::ZERO, |status| status.committed);
    let mut entries = other.durable.between(leader.durable.start, committed);
    entries.any(|(zxid, payload)| leader.durable.entries.get(&zxid) != Some(payload))
}

/// The disks of some servers.
struct Disks<'a>(BTreeMap<ServerId, (Data, &'a ServerView)>);

impl<'a> Disks<'a> {
    fn of(cluster: &'a Cluster, servers: &[ServerId]) -> Self {
        let views = cluster.servers.iter().filter(|(server, _)| servers.contains(server));
        Self(views.map(|(server, view)| (*server, (Data::of(view), view))).collect())
    }

    /// Decides who must serve. `configured` are the voters of an ensemble that starts without data.
    ///
    /// Only the best kind of data counts, because a server bootstraps nothing while it reaches better data.
    fn outlook(&self, configured: &Quorum) -> Outlook {
        let all: BTreeSet<_> = self.0.values().map(|(data, _)| *data).collect();
        let best = all.last().copied().unwrap_or(Data::Empty);
        let mut cores = Vec::new();
        let mut reason = CoveragePoint::QuorumOfDisksLost;
        for data in all.into_iter().filter(|data| discriminant(data) == discriminant(&best)) {
            let holders = self.0.values().filter(|(own, _)| *own == data).map(|(_, view)| *view);
            let Some(newest) = holders.max_by_key(|view| (view.durable.current, view.durable.tip())) else {
                continue;
            };
            let stored = (data != Data::Empty).then(|| Quorum::of(&newest.durable.membership));
            let quorum = stored.as_ref().unwrap_or(configured);
            let has_quorum = quorum.is_reached(|server| self.counts_for(server, data))
                && !self.has_halved_bootstrap(quorum, data);
            if has_quorum && self.may_have_forked(data) && !self.has_quorum_for_one_history(quorum, data) {
                reason = CoveragePoint::QuorumSplitByHistories;
            } else if has_quorum {
                let members =
                    newest.status.as_ref().filter(|status| status.serving).map(|status| &status.members);
                let must_serve = |server: &ServerId| {
                    self.0.get(server).is_some_and(|(own, _)| own.can_join(data))
                        && members.is_none_or(|members| members.member(*server).is_some())
                };
                cores.push(self.0.keys().copied().filter(must_serve).collect());
            } else if matches!(data, Data::Copy(_)) {
                reason = CoveragePoint::CopiesDiffer;
            } else if !quorum.is_reached(|server| !self.counts_for(server, data)) {
                reason = CoveragePoint::HalfOfDisksLost;
            }
        }
        if cores.is_empty() { Err(reason) } else { Ok(cores) }
    }

    /// Returns whether half of the voters were emptied during a bootstrap that had counted them. Neither half is a quorum then.
    fn has_halved_bootstrap(&self, quorum: &Quorum, data: Data) -> bool {
        let is_emptied = |server| self.has_lost_promise(server, data);
        data == Data::Empty
            && !quorum.is_reached(is_emptied)
            && !quorum.is_reached(|server| !is_emptied(server))
    }

    /// Returns whether a disk of this ensemble was ever damaged or replaced. Otherwise a second history is a bug of the servers.
    fn may_have_forked(&self, data: Data) -> bool {
        let Data::Ensemble(id) = data else { return false };
        self.0.values().any(|(_, view)| view.epoch_at_damage.contains_key(&id))
    }

    /// Returns whether some server with `data` could lead a quorum, and no server of that quorum would lose a committed entry.
    fn has_quorum_for_one_history(&self, quorum: &Quorum, data: Data) -> bool {
        self.0.values().filter(|(own, _)| *own == data).any(|(_, leader)| {
            quorum.is_reached(|server| {
                self.counts_for(server, data)
                    && self.0.get(&server).is_some_and(|(_, view)| !lacks_commits_of(leader, view))
            })
        })
    }

    /// Returns whether a server counts towards a quorum of the servers that have `data`.
    fn counts_for(&self, server: ServerId, data: Data) -> bool {
        self.0.get(&server).filter(|(own, _)| own.can_join(data)).is_some_and(|(_, view)| match data {
            Data::Empty => !view.is_suspect,
            // The operator has given up whatever the servers had before.
            Data::Copy(_) => true,
            Data::Ensemble(id) => {
                !view.is_suspect
                    && !view.has_lost_data_of(id)
                    && !self.has_lost_promise(server, data)
                    && !self.has_left_history(view, id)
            }
        })
    }

    /// Returns whether a server has fallen back to an earlier epoch, while another one still has the history that it has left.
    fn has_left_history(&self, view: &ServerView, id: EnsembleId) -> bool {
        let Some(&left) = view.epoch_at_damage.get(&id) else { return false };
        view.durable.current < left
            && self
                .0
                .values()
                .any(|(data, other)| *data == Data::Ensemble(id) && other.durable.current >= left)
    }

    /// Returns whether a server was emptied after the ensemble had counted its promise, and has not completed a synchronisation since.
    /// Its own disk may not have named the ensemble yet, but the others cannot know that it has acknowledged nothing.
    fn has_lost_promise(&self, server: ServerId, data: Data) -> bool {
        let Some((own, emptied)) = self.0.get(&server) else { return false };
        if *own != Data::Empty && emptied.durable.current != Epoch::ZERO {
            return false;
        }
        let holders = self.0.values().filter(|(own, _)| *own == data);
        let mut records = holders.filter_map(|(_, view)| view.durable.membership.disks.get(&server));
        emptied.damaged && records.any(|record| Some(record.disk) != emptied.durable.membership.own_disk)
    }
}

#[cfg(test)]
#[path = "losses_tests.rs"]
mod tests;
