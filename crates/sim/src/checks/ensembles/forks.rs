//! The elections in which no quorum can prevent a second history, because the servers that elect the leader cannot know of
//! the first one.

use std::collections::{BTreeMap, BTreeSet};

use quorate::peer::{Input, Message, Output, PeerEvent, Role, StorageTask};
use quorate::types::{Epoch, LogOp, ServerId, Zxid};
use quorate::zab::{Body, LinkId, Promise, ZabMessage};

use crate::checks::ensembles::reach::Reach;
use crate::checks::{Cluster, Replacement, ServerView};

/// Decides whether a second history is excused now.
///
/// An election is excused if its quorum contains a server that [has lost data unnoticed](Knowledge::may_fork). The loss may
/// show only later, so the excuse lasts until [no other history can win](is_settled).
#[derive(Default)]
pub(super) struct Forks {
    servers: BTreeMap<ServerId, Knowledge>,
    /// While an election is excused: the first epoch whose leader can end the excuse.
    excused_until: Option<Epoch>,
    /// The epochs that a quorum has promised to a leader.
    begun: BTreeSet<Epoch>,
}

/// What the process of a server has learned from the others.
#[derive(Default)]
struct Knowledge {
    /// The value of [`ServerView::exits`] while this process runs.
    exits: u64,
    /// The last link that the server has opened to a leader.
    link: Option<LinkId>,
    /// For each voter: a committed entry that it has acknowledged, as leaders have reported.
    acknowledged: BTreeMap<ServerId, Zxid>,
    /// Whether the server leads or bids.
    leads: bool,
    /// While the server leads: the learners that have accepted its epoch, each with the end of its history.
    learners: BTreeMap<ServerId, Zxid>,
    /// While the server leads: the last epoch that a quorum has promised it.
    elected: Option<Epoch>,
    /// While the server leads: the servers that had promised its epoch, or a later one, before it chose that epoch.
    aware: Vec<ServerId>,
    /// Whether `elected` was begun before.
    repeats_epoch: bool,
    /// Whether the server leads with a quorum that may start a second history.
    is_excused: bool,
}

impl Forks {
    /// Returns whether a second history is excused now.
    pub(super) fn is_excused(&self) -> bool {
        self.excused_until.is_some()
    }

    pub(super) fn input(&mut self, cluster: &Cluster, server: ServerId, input: &Input) {
        let Input::Message { from, message: Message::Zab(message) } = input else { return };
        let Some((view, known)) = self.knowledge(cluster, server) else { return };
        match &message.body {
            Body::AckEpoch(ack) if ack.epoch == view.requested.accepted && ack.promise != Promise::Newer => {
                let tip = known.learners.entry(*from).or_default();
                *tip = ack.lineage.tip().max(*tip);
            }
            Body::Acknowledged(voters) if known.link == Some(message.link) => {
                let Some(status) = view.status.as_ref().filter(|status| status.serving) else { return };
                for (voter, zxid) in voters {
                    let entry = known.acknowledged.entry(*voter).or_default();
                    *entry = status.applied.min(*zxid).max(*entry);
                }
            }
            _ => {}
        }
    }

    pub(super) fn output(&mut self, cluster: &Cluster, reach: &Reach, server: ServerId, output: &Output) {
        let begun = begun_epoch(output);
        let was_begun = begun.is_some_and(|epoch| self.begun.contains(&epoch));
        let Some((_, known)) = self.knowledge(cluster, server) else { return };
        match output {
            Output::Event(PeerEvent::RoleChanged { role, .. }) => {
                known.learners.clear();
                known.leads = *role == Role::Leading;
                known.elected = None;
                known.is_excused = false;
            }
            Output::Send { message: Message::Zab(ZabMessage { link, body: Body::Join(_), .. }), .. } => {
                known.link = Some(*link);
            }
            _ => {}
        }
        if known.leads
            && let Some(epoch) = promised_epoch(output)
        {
            let aware = cluster.servers.iter().filter(|(_, view)| view.durable.accepted >= epoch);
            known.aware = aware.map(|(server, _)| *server).collect();
        }
        let Some(epoch) = begun.filter(|epoch| known.leads && known.elected != Some(*epoch)) else { return };
        known.elected = Some(epoch);
        known.repeats_epoch = was_begun;
        if known.may_fork(cluster, reach, server) {
            known.is_excused = true;
            // The leader may repeat an epoch, whose first history then remains a rival.
            self.excused_until = self.excused_until.max(largest_epoch(cluster).next());
        }
        self.begun.insert(epoch);
    }

    /// Checks `KnownImageHasNoVote`: a leader begins its epoch only with a quorum of servers that it does not know to be
    /// older images.
    ///
    /// # Errors
    ///
    /// Returns a description of the violation.
    pub(super) fn check_quorum(
        &mut self,
        cluster: &Cluster,
        server: ServerId,
        output: &Output,
    ) -> Result<(), String> {
        let Some(epoch) = begun_epoch(output) else { return Ok(()) };
        let Some((_, known)) = self.knowledge(cluster, server) else { return Ok(()) };
        let (images, others): (Vec<_>, Vec<_>) =
            known.learners.keys().copied().partition(|learner| known.is_known_image(cluster, *learner));
        let has_quorum = || {
            let quorum = cluster.quorum_of(server);
            quorum.is_none_or(|quorum| quorum.is_reached(|voter| voter == server || others.contains(&voter)))
        };
        if known.elected == Some(epoch) || images.is_empty() || has_quorum() {
            return Ok(());
        }
        Err(format!(
            "S{server} begins epoch {epoch} with {images:?}, which lack entries that they have acknowledged"
        ))
    }

    /// Handles the end of a turn in which `server` leads or bids. Returns whether it serves an excused second history.
    pub(super) fn leads(&mut self, cluster: &Cluster, reach: &Reach, server: ServerId) -> bool {
        let Some((view, known)) = self.knowledge(cluster, server) else { return false };
        // A leader that was replaced gets a quorum again if a server forgets its promise to the successor.
        let may_fork = known.elected.is_some() && known.may_fork(cluster, reach, server);
        known.is_excused |= may_fork;
        let has_lost = known.is_excused
            && view.status.as_ref().is_some_and(|status| status.serving)
            && !view.requested.covers(cluster.ghost.last());
        if may_fork {
            self.excused_until = self.excused_until.max(Some(largest_epoch(cluster)));
        }
        self.excused_until.take_if(|epoch| !has_lost && is_settled(cluster, server, *epoch));
        has_lost && self.is_excused()
    }

    fn knowledge<'a>(
        &mut self,
        cluster: &'a Cluster,
        server: ServerId,
    ) -> Option<(&'a ServerView, &mut Knowledge)> {
        let view = cluster.servers.get(&server)?;
        let known = self.servers.entry(server).or_default();
        if known.exits != view.exits {
            *known = Knowledge { exits: view.exits, ..Knowledge::default() };
        }
        Some((view, known))
    }
}

impl Knowledge {
    /// Returns whether a learner is an older image that lacks an entry which this server has recorded as acknowledged.
    fn is_known_image(&self, cluster: &Cluster, learner: ServerId) -> bool {
        matches!(
            cluster.servers.get(&learner).and_then(|view| view.replacement),
            Some(Replacement::OlderImage)
        ) && self.learners.get(&learner).is_some_and(|tip| self.acknowledged.get(&learner) > Some(tip))
    }

    /// Returns whether the quorum of `leader` may start a second history. That is so if it contains one of these:
    ///
    /// * An emptied server, while the leader has no data, and [cannot know of any](looks_like_first_start).
    /// * An older image, while the leader does not reach the newest copy. The leader has no record that reveals it.
    /// * An emptied server whose earlier disk id the leader has never learned, while the leader does not reach the newest
    ///   copy. The leader cannot tell such a server from a new one.
    ///
    /// The newest copy includes the knowledge of the last epoch that had a leader.
    fn may_fork(&self, cluster: &Cluster, reach: &Reach, leader: ServerId) -> bool {
        let Some(own) = cluster.servers.get(&leader).map(|view| &view.requested) else { return false };
        let is_voter = |server| cluster.quorum_of(leader).is_none_or(|quorum| quorum.is_voter(server));
        self.learners.keys().chain([&leader]).any(|server| {
            match cluster.servers.get(server).and_then(|view| view.replacement) {
                Some(Replacement::Copy(_)) | None => false,
                Some(_) if !is_voter(*server) => false,
                Some(Replacement::Emptied) if own.tip() == Zxid::ZERO => {
                    looks_like_first_start(cluster, reach, leader)
                }
                Some(Replacement::Emptied) if own.membership.disks.contains_key(server) => false,
                Some(_) if self.is_known_image(cluster, *server) => false,
                Some(_) => {
                    !reaches_newest_copy(cluster, reach, leader)
                        || self.repeats_forgotten_epoch(cluster, reach, leader)
                }
            }
        })
    }

    /// Returns whether `leader` repeats an epoch, and reaches no voter that could have warned it. By now the leader and its quorum
    /// have promised that epoch too, so their disks no longer show who knew of it.
    fn repeats_forgotten_epoch(&self, cluster: &Cluster, reach: &Reach, leader: ServerId) -> bool {
        let could_warn = |server: &ServerId| {
            cluster.servers.get(server).is_some_and(|view| view.voting && !view.damaged)
                && reach.reaches(leader, *server)
        };
        self.repeats_epoch && !self.aware.iter().any(could_warn)
    }
}

/// Returns the epoch that a server promises with this output.
fn promised_epoch(output: &Output) -> Option<Epoch> {
    let Output::Store(StorageTask::Write { batch, .. }) = output else { return None };
    batch.ops.iter().rev().find_map(|op| match op {
        LogOp::AcceptedEpoch(epoch) => Some(*epoch),
        _ => None,
    })
}

/// Returns the epoch that a leader's output shows to be promised by a quorum.
fn begun_epoch(output: &Output) -> Option<Epoch> {
    match output {
        Output::Send {
            message: Message::Zab(ZabMessage { body: Body::NewLeader { epoch, .. }, .. }),
            ..
        } => Some(*epoch),
        Output::Store(StorageTask::Write { batch, .. }) => batch.ops.iter().find_map(|op| match op {
            LogOp::CurrentEpoch(epoch) => Some(*epoch),
            _ => None,
        }),
        _ => None,
    }
}

/// Returns the largest epoch that had a leader. A single voter leads without synchronising anyone.
fn largest_epoch(cluster: &Cluster) -> Epoch {
    cluster.established_epochs.last().copied().unwrap_or(Epoch::ZERO).max(cluster.largest_led_epoch)
}

/// Returns whether `leader` is established in `epoch` or later, and no other server leads or has a history of a later epoch.
fn is_settled(cluster: &Cluster, leader: ServerId, epoch: Epoch) -> bool {
    let own = cluster.servers.get(&leader).and_then(|view| view.status.as_ref());
    let Some(own) = own.filter(|own| own.serving) else { return false };
    let is_rival = |view: &ServerView| {
        view.requested.current > own.epoch
            || view
                .status
                .as_ref()
                .is_some_and(|status| status.role == Role::Leading && status.server != leader)
    };
    own.epoch >= epoch.max(largest_epoch(cluster)) && !cluster.servers.values().any(is_rival)
}

/// Returns whether an empty `server` cannot know of any data. A voter that it lists may be silent only if an operator has declared it new.
pub(super) fn looks_like_first_start(cluster: &Cluster, reach: &Reach, server: ServerId) -> bool {
    let is_declared_new = cluster.servers.get(&server).is_some_and(|view| !view.is_suspect);
    let is_awaited =
        |other| !is_declared_new && cluster.quorum_of(server).is_none_or(|quorum| quorum.is_voter(other));
    let mut with_data = cluster.servers.iter().filter(|(_, view)| view.durable.tip() > Zxid::ZERO);
    !with_data.any(|(other, _)| is_awaited(*other) || reach.reaches(server, *other))
}

/// Returns whether `server` is or reaches a voter that has the most recent history, with everything that is committed, and
/// a voter that knows every epoch that had a leader.
fn reaches_newest_copy(cluster: &Cluster, reach: &Reach, server: ServerId) -> bool {
    let recency = |view: &ServerView| (view.durable.current, view.durable.tip());
    let intact = || cluster.servers.iter().filter(|(_, view)| view.voting && !view.damaged);
    let newest =
        intact().map(|(_, view)| recency(view)).max().filter(|(_, tip)| *tip >= cluster.ghost.last());
    let reached = || intact().filter(|(other, _)| reach.reaches(server, **other)).map(|(_, view)| view);
    reached().any(|view| Some(recency(view)) == newest)
        && reached().any(|view| view.durable.accepted >= cluster.largest_led_epoch)
}

#[cfg(test)]
mod tests {
    use quorate::types::{PersistId, SeededRng, VoterList, WriteBatch};

    use super::*;
    use crate::{Executor, KeptEvents, Network, Trace};

    #[test]
    fn leader_that_needs_the_promise_of_a_known_image_is_found() {
        let [leader, image, intact] = [1, 2, 3].map(ServerId::new);
        let epoch = Epoch::new(2);
        let at = |counter| Zxid::new(Epoch::new(1), counter);
        let mut cluster = Cluster::default();
        cluster.servers.entry(leader).or_default().requested.membership.voters =
            VoterList::equal([leader, image, intact]);
        cluster.servers.entry(image).or_default().replacement = Some(Replacement::OlderImage);
        let batch = WriteBatch { ops: vec![LogOp::CurrentEpoch(epoch)] };
        let begins = Output::Store(StorageTask::Write { id: PersistId::FIRST, batch });
        for (learners, is_right) in [
            (vec![(image, at(4))], false),
            (vec![(image, at(5))], true),
            (vec![(image, at(4)), (intact, at(5))], true),
        ] {
            let acknowledged = [(image, at(5))].into();
            let learners = learners.into_iter().collect();
            let known = Knowledge { acknowledged, learners, ..Knowledge::default() };
            let mut forks = Forks { servers: [(leader, known)].into(), ..Forks::default() };
            assert_eq!(forks.check_quorum(&cluster, leader, &begins).is_ok(), is_right);
        }
    }

    #[test]
    fn repeated_epoch_is_excused_only_if_no_reached_voter_knew_of_it() {
        let rng = || SeededRng::seed_from_u64(0);
        let [leader, absent] = [1, 2].map(ServerId::new);
        let executor = Executor::new(rng(), false);
        let reach =
            Reach::new(executor.clone(), Network::new(executor, Trace::new(KeptEvents::Nothing), rng()));
        let mut cluster = Cluster::default();
        for server in [leader, absent] {
            cluster.servers.entry(server).or_default().voting = true;
        }
        for (repeats_epoch, aware, is_excused) in
            [(true, absent, true), (true, leader, false), (false, absent, false)]
        {
            let known = Knowledge { repeats_epoch, aware: vec![aware], ..Knowledge::default() };
            assert_eq!(known.repeats_forgotten_epoch(&cluster, &reach, leader), is_excused);
        }
    }

    #[test]
    fn epoch_that_only_replaced_disks_knew_may_be_led_again() {
        let rng = || SeededRng::seed_from_u64(0);
        let leader = ServerId::new(1);
        let executor = Executor::new(rng(), false);
        let reach =
            Reach::new(executor.clone(), Network::new(executor, Trace::new(KeptEvents::Nothing), rng()));
        let mut cluster = Cluster::default();
        let view = cluster.servers.entry(leader).or_default();
        view.voting = true;
        view.durable.accepted = Epoch::new(4);
        for (led, is_known) in [(4, true), (5, false)] {
            cluster.largest_led_epoch = Epoch::new(led);
            assert_eq!(reaches_newest_copy(&cluster, &reach, leader), is_known);
        }
    }
}
