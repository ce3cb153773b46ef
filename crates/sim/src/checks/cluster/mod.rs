//! What the simulator knows about each server, and the one committed history.

mod history;
mod settings;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use strum::{EnumDiscriminants, VariantArray};

use quorate::peer::{Message, Role, Status};
use quorate::quorum::Quorum;
use quorate::types::{
    DiskState, EnsembleId, Epoch, LogOp, Membership, Recovered, ServerId, Time, WriteBatch, Zxid,
};
use quorate::zab::{Body, ZabMessage};

pub(crate) use history::History;
pub(crate) use settings::ServerSettings;

/// An event at a server, as the simulator sees it. Each invariant handles only some kinds of events.
#[derive(Clone, Copy, Debug, EnumDiscriminants)]
#[strum_discriminants(name(ServerEventKind), derive(VariantArray))]
pub(crate) enum ServerEvent<'a> {
    /// The server opened its storage, and recovered this state from it.
    Recovered(&'a Recovered),
    /// The server asked its storage to make this batch durable.
    Writing(&'a WriteBatch),
    /// The storage confirmed that the last batch is durable.
    Written,
    /// The storage saved the last chunk of a snapshot.
    SnapshotSaved(Zxid),
    /// The server finished a turn of its event loop, and has this status now.
    Status(&'a Status),
    /// The server sends a message to another server.
    Sends {
        /// The receiver.
        to: ServerId,
        /// The message.
        message: &'a Message,
    },
    /// The server showed a client the state at this zxid.
    Shown(Zxid),
    /// The server has completed a backup.
    BackedUp {
        /// What the server had [shown](ServerView::shown) when the backup was requested.
        shown: Zxid,
        /// The last transaction in the backup.
        last: Zxid,
    },
    /// The server has stopped on request, and reports no error. `Down` follows.
    StoppedCleanly,
    /// The server's process has ended.
    Down,
    /// The server's disk was damaged or replaced.
    Damaged,
    /// The server's disk was unmounted. An empty one is in its place.
    Unmounted,
    /// The disk that was unmounted is mounted again.
    Mounted,
    /// The server's in-memory state was corrupted.
    Flipped,
    /// An operator has saved an image of the server's directory.
    Copied,
    /// An operator has replaced the server's directory.
    Replaced(Replacement),
}

/// What an operator has put in the place of a server's directory.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Replacement {
    /// An older image of the directory.
    OlderImage,
    /// The directory of a new server.
    Emptied,
    /// Restored or recovered data.
    Copy(CopyFacts),
}

/// The circumstances of a restore or a recovery.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CopyFacts {
    pub(crate) made: Time,
    /// The ensemble that the data is from.
    pub(crate) source: Option<EnsembleId>,
    pub(crate) min_epoch: Epoch,
}

/// The state of a server, as seen from outside.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServerView {
    pub(crate) voting: bool,
    /// The settings with which the server last started.
    pub(crate) settings: ServerSettings,
    /// The history that the server's storage has confirmed as durable.
    pub(crate) durable: History,
    /// The history after all writes that the server has requested, confirmed or not.
    pub(crate) requested: History,
    pub(crate) pending: Option<WriteBatch>,
    /// `None` while the server is down.
    pub(crate) status: Option<Status>,
    /// The newest state that the running process has shown to a client.
    pub(crate) shown: Zxid,
    /// How many processes of the server have ended.
    pub(crate) exits: u64,
    /// The zxid up to which the server's committed history was compared with the `Ghost` sequence.
    pub(crate) compared: Zxid,
    /// Whether the server's disk may have lost durable data since the server was last synced.
    pub(crate) damaged: bool,
    /// Whether the server's storage has reported that it may have lost data, and the server was not synced since.
    pub(crate) is_suspect: bool,
    /// For each ensemble: the most that the disk had of it when it was damaged, unless that ensemble has synced the server since.
    before_damage: BTreeMap<EnsembleId, Extent>,
    /// For each ensemble: the latest epoch that the disk had when it was damaged. A leader from an older image does not restore it.
    pub(crate) epoch_at_damage: BTreeMap<EnsembleId, Epoch>,
    unmounted: Option<Box<Unmounted>>,
    /// The values of `durable` and `pending` when the last image was saved.
    image: Option<Box<(History, Option<WriteBatch>)>>,
    /// What has replaced the directory, until the server serves again.
    pub(crate) replacement: Option<Replacement>,
    /// Whether the directory has data that the server has neither written nor recovered.
    pub(crate) is_unknown: bool,
}

/// How far a disk has come: its current epoch, its last entry, and its last promise.
type Extent = (Epoch, Zxid, Epoch);

impl ServerView {
    /// Returns whether the disk lacks an entry or a promise that it once had as a part of `ensemble`.
    pub(crate) fn has_lost_data_of(&self, ensemble: EnsembleId) -> bool {
        let now = (self.durable.membership.ensemble == Some(ensemble)).then(|| self.extent());
        self.before_damage.get(&ensemble).copied() > now
    }

    fn extent(&self) -> Extent {
        (self.durable.current, self.durable.tip(), self.durable.accepted)
    }

    /// Records that the disk may have lost data.
    fn damage(&mut self) {
        self.damaged = true;
        if let Some(ensemble) = self.durable.membership.ensemble {
            let extent = self.extent();
            let most = self.before_damage.entry(ensemble).or_insert(extent);
            *most = extent.max(*most);
            let epoch = self.epoch_at_damage.entry(ensemble).or_default();
            *epoch = self.durable.current.max(*epoch);
        }
    }

    /// Records that a leader has restored whatever the server had lost.
    fn synced(&mut self) {
        self.damaged = false;
        self.is_suspect = false;
        self.before_damage.retain(|ensemble, _| Some(*ensemble) != self.durable.membership.ensemble);
        if let Some(unmounted) = &mut self.unmounted {
            unmounted.is_outdated = true;
        }
    }
}

/// A disk that is not mounted, with the values that [`ServerView`] had at the unmount.
#[derive(Clone, Debug)]
struct Unmounted {
    durable: History,
    pending: Option<WriteBatch>,
    damaged: bool,
    /// Whether the server has been synced on another disk since.
    is_outdated: bool,
}

/// The ensemble, as seen from outside: the state of every server, and all transactions that were ever committed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cluster {
    pub(crate) servers: BTreeMap<ServerId, ServerView>,
    pub(crate) ghost: Ghost,
    /// The epochs in which a leader was established.
    pub(crate) established_epochs: BTreeSet<Epoch>,
    /// The established epochs whose leader keeps clients during an election, and so logs each resumption of a session.
    pub(crate) keeping_epochs: BTreeSet<Epoch>,
    /// The largest epoch in which a leader has begun to synchronise a learner.
    pub(crate) largest_led_epoch: Epoch,
    /// The last leader that was established.
    leader: Option<(Epoch, ServerId)>,
    /// The quorums in force, according to the latest membership of `leader`.
    quorum: Option<Quorum>,
    /// Whether `quorum` is joint: it needs both the old and the new voters.
    is_joint: bool,
}

impl Cluster {
    /// Updates the state of the ensemble after an event.
    pub(crate) fn update(&mut self, server: ServerId, event: &ServerEvent<'_>) {
        let is_new_leader =
            matches!(event, ServerEvent::Status(status) if self.establishes_leader(server, status));
        let view = self.servers.entry(server).or_default();
        if let ServerEvent::Recovered(recovered) = event {
            view.is_suspect = recovered.disk_state != DiskState::Intact;
        }
        match event {
            ServerEvent::Recovered(recovered) if view.is_unknown => {
                // Nothing is known about the entries before the snapshot.
                view.durable =
                    History::recovered(recovered, &History { start: Zxid::MAX, ..History::default() });
                view.requested = view.durable.clone();
                view.compared = Zxid::ZERO;
                view.is_unknown = false;
            }
            ServerEvent::Recovered(recovered) => {
                let pending = view.pending.take();
                // The write that completes a synchronisation with a leader can survive a crash without being confirmed.
                // The server then votes with its replacement directory.
                if view.unmounted.is_some()
                    && recovered.disk_state == DiskState::Intact
                    && pending.as_ref().is_some_and(completes_sync)
                {
                    view.synced();
                }
                if pending.is_none() && view.durable.matches(recovered) {
                    view.durable.update_snapshots(recovered);
                    view.requested.update_snapshots(recovered);
                } else {
                    let reached = view.durable.reached_within(&pending.unwrap_or_default(), recovered);
                    view.durable = match reached {
                        Some(mut reached) => {
                            reached.update_snapshots(recovered);
                            reached
                        }
                        None => History::recovered(recovered, &view.requested),
                    };
                    view.requested = view.durable.clone();
                }
                view.compared = Zxid::ZERO;
            }
            ServerEvent::Writing(batch) => {
                view.requested.apply(batch);
                view.compared = view.compared.min(view.requested.tip());
                view.pending = Some((*batch).clone());
                // An older image in the leader's place does not undo the changes that it has completed.
                if self
                    .leader
                    .is_some_and(|(epoch, leader)| leader == server && view.requested.current >= epoch)
                {
                    self.quorum = deciding_quorum(&view.requested.membership);
                    self.is_joint = view.requested.membership.previous.is_some();
                }
            }
            ServerEvent::Written => {
                if let Some(batch) = view.pending.take() {
                    view.durable.apply(&batch);
                    if completes_sync(&batch) {
                        view.synced();
                    }
                }
            }
            ServerEvent::SnapshotSaved(zxid) => {
                view.durable.snapshots.insert(*zxid);
                view.requested.snapshots.insert(*zxid);
            }
            ServerEvent::Status(status) => {
                if status.role == Role::Leading && status.serving {
                    self.established_epochs.insert(status.epoch);
                    if view.settings.keeps_clients {
                        self.keeping_epochs.insert(status.epoch);
                    }
                    if is_new_leader {
                        self.leader = Some((status.epoch, server));
                        self.quorum = deciding_quorum(&view.requested.membership);
                        self.is_joint = view.requested.membership.previous.is_some();
                    }
                }
                view.replacement.take_if(|_| status.serving);
                view.status = Some((*status).clone());
            }
            ServerEvent::Sends {
                message: Message::Zab(ZabMessage { body: Body::NewLeader { epoch, .. }, .. }),
                ..
            } => self.largest_led_epoch = self.largest_led_epoch.max(*epoch),
            ServerEvent::Sends { .. }
            | ServerEvent::BackedUp { .. }
            | ServerEvent::StoppedCleanly
            | ServerEvent::Flipped => {}
            ServerEvent::Shown(zxid) => view.shown = view.shown.max(*zxid),
            ServerEvent::Down => {
                view.status = None;
                view.shown = Zxid::ZERO;
                view.exits += 1;
            }
            ServerEvent::Damaged => view.damage(),
            ServerEvent::Unmounted => {
                let durable = view.durable.clone();
                let pending = view.pending.take();
                view.unmounted =
                    Some(Box::new(Unmounted { durable, pending, damaged: view.damaged, is_outdated: false }));
                view.damage();
            }
            ServerEvent::Mounted => {
                if let Some(unmounted) = view.unmounted.take() {
                    // The disk that stood in for it is discarded.
                    view.damage();
                    let Unmounted { durable, pending, damaged, is_outdated } = *unmounted;
                    view.durable = durable;
                    view.pending = pending;
                    view.damaged = damaged;
                    view.requested = view.durable.clone();
                    if is_outdated || view.replacement.is_some() {
                        view.damaged = true;
                        view.replacement = Some(Replacement::OlderImage);
                    }
                }
            }
            ServerEvent::Copied => view.image = Some(Box::new((view.durable.clone(), view.pending.clone()))),
            ServerEvent::Replaced(by) => {
                let image = if matches!(by, Replacement::OlderImage) { view.image.clone() } else { None };
                (view.durable, view.pending) = *image.unwrap_or_default();
                view.requested = view.durable.clone();
                view.replacement = Some(*by);
                view.is_unknown = matches!(by, Replacement::Copy(_));
            }
        }
    }

    /// Returns the ensemble that `server` belongs to, according to the last membership that it asked its storage to write.
    pub(crate) fn ensemble_of(&self, server: ServerId) -> Option<EnsembleId> {
        self.servers.get(&server)?.requested.membership.ensemble
    }

    /// Returns whether `server` has shown a client a state that its own disk does not have yet.
    pub(crate) fn is_ahead_of_disk(&self, server: ServerId) -> bool {
        self.servers.get(&server).is_some_and(|view| view.shown > view.durable.tip())
    }

    /// Returns whether an operator has saved an image of any directory.
    pub(crate) fn has_images(&self) -> bool {
        self.servers.values().any(|view| view.image.is_some())
    }

    /// Returns whether `server` is the last leader that was established.
    pub(crate) fn is_led_by(&self, server: ServerId) -> bool {
        self.leader.is_some_and(|(_, leader)| leader == server)
    }

    /// Returns whether `status` shows a newly established leader: one with a newer epoch than the last. A leader that
    /// has not yet noticed its replacement also reports that it leads, but its epoch is older.
    pub(crate) fn establishes_leader(&self, server: ServerId, status: &Status) -> bool {
        status.role == Role::Leading && status.serving && Some((status.epoch, server)) > self.leader
    }

    /// Returns the quorums in force, according to the latest membership of the last established leader.
    pub(crate) const fn quorum(&self) -> Option<&Quorum> {
        self.quorum.as_ref()
    }

    /// Returns the quorums that `server` needs in order to lead, according to the last membership that it asked its
    /// storage to write.
    pub(crate) fn quorum_of(&self, server: ServerId) -> Option<Quorum> {
        self.servers.get(&server).and_then(|view| deciding_quorum(&view.requested.membership))
    }

    /// Checks that the transaction at `zxid` is durable on a quorum. A server with a damaged disk counts towards the
    /// quorum, because it may have had the transaction before the damage.
    ///
    /// # Errors
    ///
    /// Returns a message that lists the voters that have the transaction.
    pub(crate) fn check_durable(&self, zxid: Zxid) -> Result<(), String> {
        let holds = |view: &ServerView| view.damaged || view.durable.covers(zxid);
        self.check_quorum(|server| self.servers.get(&server).is_some_and(holds))
    }

    /// Like [`check_durable`](Self::check_durable), but with the voters in the membership of `leader`. A leader that
    /// was just elected may already know that a change of the voters is complete.
    ///
    /// # Errors
    ///
    /// Returns a message that lists the voters that have the transaction.
    pub(crate) fn check_durable_for(&self, leader: ServerId, zxid: Zxid) -> Result<(), String> {
        let holds = |view: &ServerView| view.damaged || view.durable.covers(zxid);
        self.check_holders(self.quorum_of(leader).or_else(|| self.quorum.clone()), |server| {
            self.servers.get(&server).is_some_and(holds)
        })
    }

    /// Checks that the servers for which `holds` is true are a quorum of the current voters.
    ///
    /// # Errors
    ///
    /// Returns a message that lists the voters for which `holds` is true.
    pub(crate) fn check_quorum(&self, holds: impl Fn(ServerId) -> bool) -> Result<(), String> {
        self.check_holders(self.quorum.clone(), holds)
    }

    /// Like [`check_quorum`](Self::check_quorum), but weaker during a membership change: every quorum only needs to include
    /// one server for which `holds` is true. A quorum of the old voters alone meets this condition.
    ///
    /// # Errors
    ///
    /// Returns a message that lists the voters for which `holds` is true.
    pub(crate) fn check_intersects_every_quorum(
        &self,
        holds: impl Fn(ServerId) -> bool,
    ) -> Result<(), String> {
        match &self.quorum {
            Some(quorum) if self.is_joint && !quorum.is_reached(|server| !holds(server)) => Ok(()),
            _ => self.check_quorum(holds),
        }
    }

    fn check_holders(&self, quorum: Option<Quorum>, holds: impl Fn(ServerId) -> bool) -> Result<(), String> {
        let configured = || {
            let voting = self.servers.iter().filter(|(_, view)| view.voting);
            Quorum::majority(voting.map(|(server, _)| *server))
        };
        let quorum = quorum.unwrap_or_else(configured);
        if quorum.is_reached(&holds) {
            return Ok(());
        }
        let voters: Vec<_> = quorum.voters().collect();
        let holders: Vec<_> = voters.iter().copied().filter(|server| holds(*server)).collect();
        Err(format!("durable only on {holders:?} of the voters {voters:?}"))
    }
}

/// Returns whether the batch stores the current epoch. A server does so once a leader has restored any lost data.
fn completes_sync(batch: &WriteBatch) -> bool {
    batch.ops.iter().any(|op| matches!(op, LogOp::CurrentEpoch(_)))
}

/// Returns the quorums of `membership`, or `None` if it names no voters.
fn deciding_quorum(membership: &Membership) -> Option<Quorum> {
    (!membership.voters.is_empty()).then(|| Quorum::of(membership))
}

/// The ghost sequence: every transaction that any server ever knew to be committed. It exists only for the checks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ghost {
    /// The transactions, in the order of their zxids.
    committed: Vec<(Zxid, Bytes)>,
}

impl Ghost {
    /// Returns the zxid of the last committed transaction.
    pub(crate) fn last(&self) -> Zxid {
        self.committed.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid)
    }

    /// Returns the number of committed transactions.
    pub(crate) fn len(&self) -> usize {
        self.committed.len()
    }

    /// Returns the transactions after the first `count`.
    pub(crate) fn after_first(&self, count: usize) -> &[(Zxid, Bytes)] {
        self.committed.get(count..).unwrap_or_default()
    }

    /// Returns the last transaction up to `upto`.
    pub(crate) fn last_up_to(&self, upto: Zxid) -> Option<&(Zxid, Bytes)> {
        let end = self.committed.partition_point(|(zxid, _)| *zxid <= upto);
        self.committed.get(end.checked_sub(1)?)
    }

    /// Compares the entries of `history` in the range `(after, upto]` with the ghost sequence, and appends the new ones
    /// to the sequence. All entries in the range must be committed. Returns the zxid up to which `history` is now
    /// compared.
    ///
    /// # Errors
    ///
    /// Returns a description of the first difference.
    pub(crate) fn merge(&mut self, history: &History, after: Zxid, upto: Zxid) -> Result<Zxid, String> {
        let mut done = after.max(history.start);
        if done > self.last() {
            return Err(format!("its history begins at {done}, which was never committed"));
        }
        let known = self.committed.partition_point(|(zxid, _)| *zxid <= done);
        for (index, (zxid, payload)) in (known..).zip(history.between(done, upto)) {
            match self.committed.get(index) {
                Some((expected, known)) if (*expected, known) == (zxid, payload) => {}
                Some((expected, _)) if *expected == zxid => {
                    return Err(format!("its transaction at {zxid} differs from the committed one"));
                }
                Some((expected, _)) => {
                    return Err(format!("after {done} it has {zxid}, but {expected} was committed next"));
                }
                None => self.committed.push((zxid, payload.clone())),
            }
            done = zxid;
        }
        Ok(done)
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;
    use quorate::storage::{MemoryStorage, Storage as _};

    use super::*;

    #[test]
    fn replacement_directory_counts_if_its_unconfirmed_sync_survived_a_crash() {
        for (disk_state, damaged) in
            [(DiskState::Intact, false), (DiskState::MaybeLost("empty".into()), true)]
        {
            let mut cluster = Cluster::default();
            let server = ServerId::new(1);
            let empty = block_on(MemoryStorage::default().recover()).unwrap();
            let batch = WriteBatch { ops: vec![LogOp::CurrentEpoch(Epoch::new(1))] };
            cluster.update(server, &ServerEvent::Unmounted);
            cluster.update(server, &ServerEvent::Writing(&batch));
            cluster.update(server, &ServerEvent::Down);
            cluster.update(server, &ServerEvent::Recovered(&Recovered { disk_state, ..empty }));
            assert_eq!(cluster.servers[&server].damaged, damaged);
        }
    }

    #[test]
    fn mount_loses_what_the_other_disk_had() {
        let mut cluster = Cluster::default();
        let server = ServerId::new(1);
        let ensemble = EnsembleId::new(7);
        let membership = Membership { ensemble: Some(ensemble), ..Membership::default() };
        let sync = |cluster: &mut Cluster, epoch| {
            let ops = vec![LogOp::Membership(membership.clone()), LogOp::CurrentEpoch(Epoch::new(epoch))];
            cluster.update(server, &ServerEvent::Writing(&WriteBatch { ops }));
            cluster.update(server, &ServerEvent::Written);
        };
        sync(&mut cluster, 1);
        for is_synced_meanwhile in [false, true] {
            cluster.update(server, &ServerEvent::Unmounted);
            if is_synced_meanwhile {
                sync(&mut cluster, 2);
            }
            cluster.update(server, &ServerEvent::Mounted);
            assert_eq!(cluster.servers[&server].has_lost_data_of(ensemble), is_synced_meanwhile);
        }
    }

    #[test]
    fn disk_that_is_mounted_after_a_sync_on_another_one_is_an_older_image() {
        let sync = WriteBatch { ops: vec![LogOp::CurrentEpoch(Epoch::new(1))] };
        let synced = [ServerEvent::Writing(&sync), ServerEvent::Written];
        for (meanwhile, is_older) in [(&[][..], false), (&synced[..], true)] {
            let mut cluster = Cluster::default();
            let server = ServerId::new(1);
            cluster.update(server, &ServerEvent::Unmounted);
            for event in meanwhile.iter().chain(&[ServerEvent::Damaged, ServerEvent::Mounted]) {
                cluster.update(server, event);
            }
            assert_eq!(cluster.servers[&server].damaged, is_older);
        }
    }
}
