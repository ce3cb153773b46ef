//! Checks what the users of locks, leaderships and queues rely on. Clients report when they begin and cease to act as
//! holders.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use quorate::types::{EnsembleId, Epoch, Time, Zxid};

use crate::checks::{Checker, Coverage};
use crate::{Actor, CoveragePoint, Executor, Failure, Fault};

/// The rates, in millionths, between which all clocks must stay for a lock to have one holder.
pub(crate) const CLOCK_RATES: RangeInclusive<u64> = 900_000..=1_100_000;

/// How long a contender's lease can last on a slow clock. A wrong clock excuses two holders for this long.
const LONGEST_LEASE: Duration = Duration::from_secs(4);

/// Checks two invariants. A clone is another handle to the same state.
///
/// * `OneHolder`: no two clients act as holders of one resource at the same time, unless their [`Access`] allows it.
///   This needs clocks that stay within [`CLOCK_RATES`], and do not jump.
/// * `TokensGrow`: a fencing token is given once, and is larger than all that were given before it was requested. This
///   needs no clocks.
#[derive(Clone)]
pub(crate) struct Holders {
    checker: Checker,
    executor: Executor,
    state: Arc<Mutex<HoldersState>>,
}

#[derive(Default)]
struct HoldersState {
    /// Everything that clients have acquired, in order.
    grants: Vec<Grant>,
    /// The ensemble that each process uses, if that is known.
    ensembles: BTreeMap<u64, Option<EnsembleId>>,
    /// The tokens up to this one are from before the last restore.
    restored_after: Zxid,
    /// The ensembles that cannot know which tokens the others have given.
    unaware: BTreeSet<EnsembleId>,
    /// The processes whose clocks are outside [`CLOCK_RATES`].
    wrong_clocks: BTreeSet<Actor>,
    /// When the last lease ends that a jump or a corrected rate may have made too long.
    wrong_leases_end: Time,
}

struct Grant {
    process: u64,
    ensemble: Option<EnsembleId>,
    resource: String,
    token: Zxid,
    access: Access,
    is_held: bool,
}

/// With whom a holder shares its resource.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// With nobody.
    Exclusive,
    /// With any number of other readers.
    Read,
    /// With other holders of permits, of which there are this many.
    Permit(usize),
}

/// The number of tokens that had been given when a client asked for a resource.
#[derive(Clone, Copy)]
pub(crate) struct Asked(usize);

/// A client that acts as a holder, until this value is dropped.
pub(crate) struct Holding {
    holders: Holders,
    /// The index in `grants`.
    grant: usize,
}

type Violation = (&'static str, String);

impl Holders {
    pub(crate) fn new(checker: Checker, executor: Executor) -> Self {
        Self { checker, executor, state: Arc::default() }
    }

    /// Records that a client is about to ask for a resource.
    pub(crate) fn ask(&self) -> Asked {
        Asked(self.state.lock().grants.len())
    }

    /// Records which ensemble gives a process its next tokens.
    pub(crate) fn uses_ensemble(&self, process: u64, ensemble: Option<EnsembleId>) {
        self.state.lock().ensembles.insert(process, ensemble);
    }

    /// Returns the process that last began to hold a resource, among those that still do.
    pub(crate) fn holder_of(&self, resource: &str) -> Option<u64> {
        let state = self.state.lock();
        state
            .grants
            .iter()
            .rfind(|grant| grant.is_held && grant.resource == resource)
            .map(|grant| grant.process)
    }

    /// Checks a client that begins to act as a holder.
    pub(crate) fn enter(&self, process: u64, resource: &str, asked: Asked, token: Zxid) -> Holding {
        self.enter_with(Access::Exclusive, process, resource, asked, token)
    }

    /// Like [`enter`](Self::enter), for a holder that may share its resource.
    pub(crate) fn enter_with(
        &self,
        access: Access,
        process: u64,
        resource: &str,
        asked: Asked,
        token: Zxid,
    ) -> Holding {
        let at = self.executor.now();
        let mut state = self.state.lock();
        // A revived waiter has its token from an earlier ensemble than the one that it uses now.
        let ensemble = if token > state.restored_after {
            state.ensembles.get(&process).copied().flatten()
        } else {
            None
        };
        let new = Grant { process, ensemble, resource: resource.to_owned(), token, access, is_held: true };
        let checked =
            state.check_token(&new, asked).and_then(|()| state.check_turn(at, &new, self.checker.coverage()));
        let grant = state.grants.len();
        state.grants.push(new);
        drop(state);
        if let Err((invariant, what)) = checked
            && !self.checker.has_forked()
        {
            let what = format!("C{process} holds {resource} with the token {token}, {what}");
            self.checker.fail_always(Failure::Violated { at, invariant, what });
        }
        Holding { holders: self.clone(), grant }
    }

    /// Records a fault that had an effect.
    pub(crate) fn fault(&self, fault: Fault) {
        let mut state = self.state.lock();
        let mut corrects = |actor, rate| {
            if CLOCK_RATES.contains(&rate) {
                return state.wrong_clocks.remove(&actor);
            }
            state.wrong_clocks.insert(actor);
            false
        };
        let was_wrong = match fault {
            Fault::ClockRate(server, rate) => corrects(Actor::Server(server), rate),
            Fault::ClientClockRate(process, rate) => corrects(Actor::Client(process), rate),
            Fault::ClockJump(..) => true,
            _ => false,
        };
        if was_wrong {
            state.wrong_leases_end = self.executor.now() + LONGEST_LEASE;
        }
    }

    /// Records that a restored ensemble has begun to serve in `epoch`. It may not know the holders of the old ensemble,
    /// which continue until their leases end.
    pub(crate) fn restored(&self, epoch: Epoch) {
        let mut state = self.state.lock();
        state.restored_after = state.restored_after.max(Zxid::new(epoch, 0));
    }

    /// Records that `ensemble` cannot know which tokens the others give. Its own tokens are still compared with each other.
    pub(crate) fn tokens_are_unknown_to(&self, ensemble: EnsembleId) {
        self.state.lock().unaware.insert(ensemble);
    }
}

impl HoldersState {
    /// Returns whether the ensemble that gives `new` can know of `old`.
    fn can_know(&self, old: &Grant, new: &Grant) -> bool {
        match (old.ensemble, new.ensemble) {
            (Some(old), Some(new)) => old == new || ![old, new].iter().any(|id| self.unaware.contains(id)),
            _ => self.unaware.is_empty(),
        }
    }

    fn check_token(&self, new: &Grant, Asked(asked): Asked) -> Result<(), Violation> {
        for (index, old) in self.grants.iter().enumerate().filter(|(_, old)| self.can_know(old, new)) {
            if new.token == old.token {
                return Err(("TokensGrow", "which was given before".to_owned()));
            }
            if new.token < old.token && index < asked {
                return Err(("TokensGrow", format!("although {} was given before it asked", old.token)));
            }
        }
        Ok(())
    }

    /// Checks that the resource has room for `new`, and that the holders which it excludes had smaller tokens.
    fn check_turn(&self, at: Time, new: &Grant, coverage: &Coverage) -> Result<(), Violation> {
        let earlier =
            self.grants.iter().filter(|old| old.resource == new.resource && self.can_know(old, new));
        let (sharers, excluded): (Vec<_>, Vec<_>) =
            earlier.partition(|old| old.access == new.access && new.access != Access::Exclusive);
        let sharers: Vec<_> = sharers.into_iter().filter(|old| old.is_held).collect();
        let (room, point) = match new.access {
            Access::Permit(permits) => (permits, CoveragePoint::PermitsShared),
            Access::Read | Access::Exclusive => (usize::MAX, CoveragePoint::ReadLockShared),
        };
        if !sharers.is_empty() {
            coverage.sometimes(point);
        }
        if sharers.len() >= room {
            let exemptions: Vec<_> = sharers.iter().filter_map(|old| self.exemption(at, old, new)).collect();
            if sharers.len() - exemptions.len() >= room {
                return Err(("OneHolder", format!("while {} others hold its {room} permits", sharers.len())));
            }
            for exemption in exemptions {
                coverage.sometimes(exemption);
            }
        }
        for old in excluded.into_iter().filter(|old| old.is_held || new.token < old.token) {
            if let Some(exemption) = self.exemption(at, old, new) {
                coverage.sometimes(exemption);
            } else if old.is_held {
                return Err(("OneHolder", format!("while C{} holds it with {}", old.process, old.token)));
            } else {
                return Err(("TokensGrow", format!("after a holder with {}", old.token)));
            }
        }
        Ok(())
    }

    /// Returns what excuses a conflict between two holders.
    fn exemption(&self, at: Time, old: &Grant, new: &Grant) -> Option<CoveragePoint> {
        if old.token.min(new.token) <= self.restored_after {
            return Some(CoveragePoint::HolderOutlastsRestore);
        }
        let is_clock_wrong = !self.wrong_clocks.is_empty() || at < self.wrong_leases_end;
        is_clock_wrong.then_some(CoveragePoint::HolderOutlastsSession)
    }
}

impl Holding {
    /// Records that the holder only reads from now on.
    pub(crate) fn downgrade(&self) {
        if let Some(grant) = self.holders.state.lock().grants.get_mut(self.grant) {
            grant.access = Access::Read;
        }
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        if let Some(grant) = self.holders.state.lock().grants.get_mut(self.grant) {
            grant.is_held = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate::types::{SeededRng, ServerId};

    use super::*;

    fn token(epoch: u32, counter: u32) -> Zxid {
        Zxid::new(Epoch::new(epoch), counter)
    }

    /// Returns the invariant that `history` violates.
    fn violated(history: impl Fn(&Holders)) -> Option<&'static str> {
        let holders = Holders::new(Checker::new([]), Executor::new(SeededRng::seed_from_u64(0), false));
        history(&holders);
        holders.checker.failure().map(|failure| match failure {
            Failure::Violated { invariant, .. } => invariant,
            other => panic!("{other}"),
        })
    }

    fn overlap(holders: &Holders) {
        let _first = holders.enter(0, "lock", holders.ask(), token(1, 1));
        let _second = holders.enter(1, "lock", holders.ask(), token(1, 2));
    }

    fn one_after_the_other(holders: &Holders, tokens: [Zxid; 2]) {
        for token in tokens {
            drop(holders.enter(0, "lock", holders.ask(), token));
        }
    }

    #[test]
    fn two_holders_at_once_are_found_while_clocks_are_within_their_bound() {
        for (server, client, expected) in [
            (1_000_000, 1_000_000, Some("OneHolder")),
            (1_100_000, 900_000, Some("OneHolder")),
            (1_100_001, 1_000_000, None),
            (1_000_000, 899_999, None),
        ] {
            let found = violated(|holders| {
                holders.fault(Fault::ClockRate(ServerId::new(1), server));
                holders.fault(Fault::ClientClockRate(0, client));
                overlap(holders);
            });
            assert_eq!(found, expected, "{server} and {client}");
        }
    }

    #[test]
    fn clock_that_jumps_excuses_two_holders_only_until_the_leases_end() {
        for (pause, expected) in [(LONGEST_LEASE / 2, None), (LONGEST_LEASE, Some("OneHolder"))] {
            let found = violated(|holders| {
                holders.fault(Fault::ClockJump(ServerId::new(1), LONGEST_LEASE));
                holders.executor.at(Time::ZERO + pause, || {});
                while holders.executor.step(Time::ZERO + pause).unwrap() != crate::Step::Idle {}
                overlap(holders);
            });
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn ensemble_that_cannot_know_of_another_still_has_one_holder() {
        for (first, expected) in [(1, None), (2, Some("OneHolder"))] {
            let found = violated(|holders| {
                holders.tokens_are_unknown_to(EnsembleId::new(2));
                holders.uses_ensemble(0, Some(EnsembleId::new(first)));
                holders.uses_ensemble(1, Some(EnsembleId::new(2)));
                overlap(holders);
            });
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn writer_beside_a_reader_or_one_permit_too_many_is_found() {
        use Access::{Exclusive, Permit, Read};
        for (accesses, expected) in [
            (&[Read, Read, Read][..], None),
            (&[Read, Exclusive], Some("OneHolder")),
            (&[Exclusive, Read], Some("OneHolder")),
            (&[Permit(2), Permit(2)], None),
            (&[Permit(2), Permit(2), Permit(2)], Some("OneHolder")),
        ] {
            let found = violated(|holders| {
                let enter = |(access, counter): (&Access, u32)| {
                    holders.enter_with(*access, counter.into(), "lock", holders.ask(), token(1, counter))
                };
                drop(accesses.iter().zip(1..).map(enter).collect::<Vec<_>>());
            });
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn revived_waiter_may_have_its_token_from_an_ensemble_that_repeated_an_epoch() {
        let found = violated(|holders| {
            holders.uses_ensemble(0, Some(EnsembleId::new(1)));
            drop(holders.enter(0, "lock", holders.ask(), token(5, 1)));
            holders.tokens_are_unknown_to(EnsembleId::new(2));
            holders.restored(Epoch::new(9));
            holders.uses_ensemble(1, Some(EnsembleId::new(3)));
            drop(holders.enter(1, "lock", holders.ask(), token(2, 1)));
        });
        assert_eq!(found, None);
    }

    #[test]
    fn token_that_repeats_or_goes_back_is_found_whatever_the_clocks_do() {
        for (second, expected) in [(6, None), (5, Some("TokensGrow")), (4, Some("TokensGrow"))] {
            let found = violated(|holders| {
                holders.fault(Fault::ClientClockRate(0, 1));
                one_after_the_other(holders, [token(1, 5), token(1, second)]);
            });
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn holder_of_the_old_ensemble_may_outlast_a_restore_but_its_token_still_counts() {
        for (epoch, expected) in [(9, None), (2, Some("TokensGrow"))] {
            let found = violated(|holders| {
                let _old = holders.enter(0, "lock", holders.ask(), token(3, 1));
                holders.restored(Epoch::new(epoch));
                let _new = holders.enter(1, "lock", holders.ask(), token(epoch, 2));
            });
            assert_eq!(found, expected);
        }
    }
}
