//! Checks what the users of locks, leaderships and queues rely on. Clients report when they begin and cease to act as
//! holders.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use parking_lot::Mutex;

use quorate::types::{Epoch, Zxid};

use crate::checks::Checker;
use crate::{Executor, Failure, Fault};

/// The rates, in millionths, between which all clocks must stay for a lock to have one holder.
pub(crate) const CLOCK_RATES: RangeInclusive<u64> = 900_000..=1_100_000;

/// Checks two invariants. A clone is another handle to the same state.
///
/// * `OneHolder`: no two clients act as holders of one resource at the same time. This needs clocks that stay within
///   [`CLOCK_RATES`], and do not jump.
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
    tokens: BTreeSet<Zxid>,
    /// For each resource: the token of its last holder, and that holder's process unless it has left.
    resources: BTreeMap<String, (Zxid, Option<u64>)>,
    /// The tokens up to this one are from before the last restore.
    restored_after: Zxid,
    /// Whether the ensemble cannot know which tokens were given.
    has_forgotten: bool,
    /// Whether a clock has jumped, or has left [`CLOCK_RATES`].
    has_wrong_clock: bool,
}

/// The largest token that had been given when a client asked for a resource.
#[derive(Clone, Copy)]
pub(crate) struct Asked(Zxid);

/// A client that acts as a holder, until this value is dropped.
pub(crate) struct Holding {
    holders: Holders,
    resource: String,
    token: Zxid,
}

impl Holders {
    pub(crate) fn new(checker: Checker, executor: Executor) -> Self {
        Self { checker, executor, state: Arc::default() }
    }

    /// Records that a client is about to ask for a resource.
    pub(crate) fn ask(&self) -> Asked {
        Asked(self.state.lock().tokens.last().copied().unwrap_or_default())
    }

    /// Checks a client that begins to act as a holder.
    pub(crate) fn enter(&self, process: u64, resource: &str, asked: Asked, token: Zxid) -> Holding {
        let checked = self.state.lock().enter(process, resource, asked, token);
        if let Err((invariant, what)) = checked
            && !self.checker.has_forked()
        {
            let what = format!("C{process} holds {resource} with the token {token}, {what}");
            self.checker.fail_always(Failure::Violated { at: self.executor.now(), invariant, what });
        }
        Holding { holders: self.clone(), resource: resource.to_owned(), token }
    }

    /// Records a fault that had an effect.
    pub(crate) fn fault(&self, fault: Fault) {
        self.state.lock().has_wrong_clock |= match fault {
            Fault::ClockRate(_, rate) | Fault::ClientClockRate(_, rate) => !CLOCK_RATES.contains(&rate),
            Fault::ClockJump(..) => true,
            _ => false,
        };
    }

    /// Records that a restored ensemble has begun to serve in `epoch`. It may not know the holders of the old ensemble,
    /// which continue until their leases end. And it may revive a contender that waited there, with its old token.
    pub(super) fn restored(&self, epoch: Epoch) {
        let mut state = self.state.lock();
        state.restored_after = state.restored_after.max(Zxid::new(epoch, 0));
    }

    /// Ends the checks, because the ensemble cannot know which tokens were given.
    pub(super) fn tokens_are_forgotten(&self) {
        self.state.lock().has_forgotten = true;
    }
}

impl HoldersState {
    fn enter(
        &mut self,
        process: u64,
        resource: &str,
        Asked(floor): Asked,
        token: Zxid,
    ) -> Result<(), (&'static str, String)> {
        if self.has_forgotten {
            return Ok(());
        }
        if !self.tokens.insert(token) {
            return Err(("TokensGrow", "which was given before".to_owned()));
        }
        if token < floor {
            return Err(("TokensGrow", format!("although {floor} was given before it asked")));
        }
        if self.has_wrong_clock || token <= self.restored_after {
            return Ok(());
        }
        let last = self.resources.insert(resource.to_owned(), (token, Some(process)));
        match last.filter(|(last, _)| *last > self.restored_after) {
            Some((last, Some(other))) => Err(("OneHolder", format!("while C{other} holds it with {last}"))),
            Some((last, None)) if token < last => Err(("TokensGrow", format!("after a holder with {last}"))),
            _ => Ok(()),
        }
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        let mut state = self.holders.state.lock();
        if let Some((_, holder)) = state.resources.get_mut(&self.resource).filter(|last| last.0 == self.token)
        {
            *holder = None;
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
        tokens.into_iter().for_each(|token| drop(holders.enter(0, "lock", holders.ask(), token)));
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
