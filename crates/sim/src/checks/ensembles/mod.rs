//! Checks that only one ensemble serves, unless no quorum could have prevented a second one.

mod forks;
mod reach;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use quorate::peer::{Answer, Delivery, DeliveryBatch, Input, Output, PeerEvent, Reply, Role, StorageTask};
use quorate::types::{EnsembleId, Epoch, LogOp, Password, ServerId, Time, WriteBatch, Zxid};

use crate::checks::{Checker, Cluster, CopyFacts, Coverage, Holders, Replacement};
use crate::{CoveragePoint, Failure};
use forks::Forks;

pub(crate) use reach::Reach;

/// Checks `OneEnsemble`: at most one ensemble acknowledges writes, whatever operators do. A clone is another handle to the
/// same state.
///
/// * A second ensemble acknowledges a write only if an operator has restored or recovered it.
/// * From then on, the older ones acknowledge only what they had logged before. Such answers may have been delayed.
/// * Its zxids are larger than theirs, because zxids are fencing tokens.
/// * It resumes none of their sessions, whose clients could otherwise acquire locks with old tokens.
///
/// Exempt are an ensemble whose founder could not know of the others, and the zxids of a repeated restore without a
/// minimum epoch.
#[derive(Clone)]
pub(crate) struct Ensembles {
    checker: Checker,
    reach: Reach,
    holders: Holders,
    coverage: Coverage,
    state: Arc<Mutex<EnsemblesState>>,
}

#[derive(Default)]
struct EnsemblesState {
    /// All ensembles, in the order of their founding.
    all: Vec<Founded>,
    /// For each elected server: what would justify a founding by it.
    leaders: BTreeMap<ServerId, Reason>,
    /// For each connection, in order: the password of its session, and the ensemble of its server.
    sessions: Vec<(Password, EnsembleId)>,
    forks: Forks,
}

struct Founded {
    id: EnsembleId,
    founder: ServerId,
    reason: Reason,
    /// The largest zxid that a server has logged.
    logged: Zxid,
    /// When the first write was acknowledged.
    began: Option<Time>,
    /// The ensemble that has replaced this one, and the value of `logged` at that time.
    replaced: Option<(EnsembleId, Zxid)>,
}

/// What justifies a founding.
#[derive(Clone, Copy)]
enum Reason {
    /// An operator has restored or recovered the founder's data.
    Command(CopyFacts),
    /// The founder has no data, or a copy from which another ensemble was founded already. It reaches no server that
    /// knows better.
    Unaware,
    /// Nothing.
    None,
}

impl Ensembles {
    pub(crate) fn new(checker: Checker, reach: Reach, holders: Holders, coverage: Coverage) -> Self {
        Self { checker, reach, holders, coverage, state: Arc::default() }
    }

    /// Returns how many ensembles have acknowledged a write.
    pub(crate) fn count(&self) -> usize {
        self.state.lock().all.iter().filter(|founded| founded.began.is_some()).count()
    }

    /// Returns the ensemble that last accepted the session with this password. Session ids can repeat between ensembles.
    pub(crate) fn of_session(&self, password: Password) -> Option<EnsembleId> {
        self.state
            .lock()
            .sessions
            .iter()
            .rfind(|(known, _)| *known == password)
            .map(|(_, ensemble)| *ensemble)
    }

    /// Handles the end of a turn in which `server` leads or bids.
    pub(super) fn leads(&self, server: ServerId) {
        if self.update_forks(|forks, cluster| forks.leads(cluster, &self.reach, server)) {
            self.checker.fork();
        }
    }

    pub(super) fn input(&self, server: ServerId, input: &Input) {
        self.update_forks(|forks, cluster| forks.input(cluster, server, input));
    }

    fn update_forks<T>(&self, update: impl FnOnce(&mut Forks, &Cluster) -> T) -> T {
        let forks = &mut self.state.lock().forks;
        let was_excused = forks.is_excused();
        let result = self.checker.with_cluster(|cluster| update(forks, cluster));
        if forks.is_excused() != was_excused {
            self.checker.allow_fork(forks.is_excused());
        }
        result
    }

    pub(super) fn output(&self, at: Time, server: ServerId, output: &Output) {
        let checked = self.update_forks(|forks, cluster| {
            let checked = forks.check_quorum(cluster, server, output);
            forks.output(cluster, &self.reach, server, output);
            checked
        });
        if let Err(what) = checked {
            self.checker.fail(Failure::Violated { at, invariant: "KnownImageHasNoVote", what });
        }
        match output {
            Output::Deliver(_, DeliveryBatch::One(Delivery::Connected(connected)))
                if !connected.is_read_only() =>
            {
                let Some(ensemble) = self.ensemble_of(server) else { return };
                if let Some(old) = self.of_session(connected.password).filter(|old| *old != ensemble) {
                    let what = format!("S{server} resumes a session of the ensemble {old} in {ensemble}");
                    self.checker.fail_always(Failure::Violated { at, invariant: "OneEnsemble", what });
                }
                self.state.lock().sessions.push((connected.password, ensemble));
            }
            Output::Event(PeerEvent::RoleChanged { role, .. }) => {
                let mut state = self.state.lock();
                state.leaders.remove(&server);
                if *role == Role::Leading {
                    let reason =
                        self.checker.with_cluster(|cluster| state.reason(cluster, &self.reach, server));
                    state.leaders.insert(server, reason);
                }
            }
            Output::Event(PeerEvent::Serving { epoch }) => self.serves(server, *epoch),
            Output::Store(StorageTask::Write { batch, .. }) => {
                self.state.lock().persists(server, self.ensemble_of(server), batch)
            }
            Output::Deliver(
                _,
                DeliveryBatch::One(Delivery::Reply(Reply { result: Ok(Answer::Written(_)), zxid, .. })),
            ) => {
                if let Err((invariant, what)) = self.acknowledges(at, server, *zxid) {
                    let what = format!("S{server} acknowledges {zxid}, {what}");
                    self.checker.fail_always(Failure::Violated { at, invariant, what });
                }
            }
            _ => {}
        }
    }

    fn ensemble_of(&self, server: ServerId) -> Option<EnsembleId> {
        self.checker.with_cluster(|cluster| cluster.ensemble_of(server))
    }

    /// Handles a server that begins to serve. A restored ensemble can grant locks from then on.
    fn serves(&self, server: ServerId, epoch: Epoch) {
        let id = self.ensemble_of(server);
        let is_new = |own: &Founded| Some(own.id) == id && own.began.is_none();
        if self.state.lock().all.iter().any(|own| is_new(own) && !matches!(own.reason, Reason::None)) {
            self.holders.restored(epoch);
        }
    }

    fn acknowledges(&self, at: Time, server: ServerId, zxid: Zxid) -> Result<(), (&'static str, String)> {
        let Some(id) = self.ensemble_of(server) else {
            return Err(("OneEnsemble", "but belongs to no ensemble".to_owned()));
        };
        let mut state = self.state.lock();
        let place = state.place_of(id, server);
        let (older, rest) = state.all.split_at_mut(place);
        let Some(own) = rest.first_mut() else { return Ok(()) };
        if let Some((newer, _)) = own.replaced.filter(|(_, logged)| zxid > *logged) {
            return Err((
                "OneEnsemble",
                format!("which its ensemble {id} logged after {newer} had replaced it"),
            ));
        }
        if own.began.is_some() {
            return Ok(());
        }
        own.began = Some(at);
        let rival = older.iter().rev().find(|older| older.began.is_some());
        match (own.reason, rival) {
            (Reason::Command(copy), _) => self.replace(older, own, copy, zxid),
            (_, None) => Ok(()),
            (Reason::Unaware, Some(_)) => {
                self.coverage.sometimes(CoveragePoint::FoundedUnaware);
                self.holders.tokens_are_unknown_to(id);
                Ok(())
            }
            (Reason::None, Some(rival)) => {
                let founder = own.founder;
                let first = rival.id;
                Err(("OneEnsemble", format!("in the ensemble {id}, which S{founder} founded beside {first}")))
            }
        }
    }

    /// Handles the first acknowledgement of a restored ensemble.
    fn replace(
        &self,
        older: &mut [Founded],
        new: &Founded,
        copy: CopyFacts,
        first: Zxid,
    ) -> Result<(), (&'static str, String)> {
        self.coverage.sometimes(CoveragePoint::RestoredEnsembleWrites);
        let mut is_restored = false;
        for old in older {
            old.replaced.get_or_insert((new.id, old.logged));
            is_restored |= matches!(old.reason, Reason::Command(_));
            if old.logged.epoch() < first.epoch() {
                continue;
            }
            if is_restored && copy.source != Some(old.id) && copy.min_epoch <= old.logged.epoch() {
                self.coverage.sometimes(CoveragePoint::RestoreRepeatsEpoch);
                self.holders.tokens_are_unknown_to(new.id);
            } else if old.began.is_some() {
                return Err((
                    "TokensGrow",
                    format!("but the ensemble before the restore reached {}", old.logged),
                ));
            }
        }
        Ok(())
    }
}

impl EnsemblesState {
    /// Returns what would justify a founding by `server` now.
    fn reason(&self, cluster: &Cluster, reach: &Reach, server: ServerId) -> Reason {
        let Some(view) = cluster.servers.get(&server) else { return Reason::None };
        if view.requested.tip() == Zxid::ZERO {
            let is_unaware = forks::looks_like_first_start(cluster, reach, server);
            return if is_unaware { Reason::Unaware } else { Reason::None };
        }
        let Some(Replacement::Copy(copy)) = view.replacement else { return Reason::None };
        let newer: Vec<_> = self.all.iter().filter(|founded| founded.began > Some(copy.made)).collect();
        let reaches_newer = cluster.servers.iter().any(|(other, view)| {
            newer.iter().any(|newer| view.durable.membership.ensemble == Some(newer.id))
                && view.durable.tip() > Zxid::ZERO
                && reach.reaches(server, *other)
        });
        match (newer.is_empty(), reaches_newer) {
            (true, _) => Reason::Command(copy),
            (false, true) => Reason::None,
            (false, false) => Reason::Unaware,
        }
    }

    /// Handles a write of `server`, which belongs to `ensemble` so far.
    fn persists(&mut self, server: ServerId, mut ensemble: Option<EnsembleId>, batch: &WriteBatch) {
        for op in &batch.ops {
            match op {
                LogOp::Membership(membership) if membership.ensemble != ensemble => {
                    ensemble = membership.ensemble;
                    if let Some(id) = ensemble
                        && self.leaders.contains_key(&server)
                    {
                        self.place_of(id, server);
                    }
                }
                LogOp::Append(entries) => {
                    let founded = self.all.iter_mut().find(|founded| Some(founded.id) == ensemble);
                    if let Some((founded, last)) = founded.zip(entries.last()) {
                        founded.logged = founded.logged.max(last.zxid);
                    }
                }
                _ => {}
            }
        }
    }

    /// Returns the index of an ensemble in `all`. If it is unknown, `server` counts as its founder.
    fn place_of(&mut self, id: EnsembleId, server: ServerId) -> usize {
        self.all.iter().position(|founded| founded.id == id).unwrap_or_else(|| {
            let reason = self.leaders.get(&server).copied().unwrap_or(Reason::None);
            self.all.push(Founded {
                id,
                founder: server,
                reason,
                logged: Zxid::ZERO,
                began: None,
                replaced: None,
            });
            self.all.len() - 1
        })
    }
}

#[cfg(test)]
mod tests;
