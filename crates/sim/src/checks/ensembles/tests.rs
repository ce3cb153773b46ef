use bytes::Bytes;

use quorate::types::{Epoch, LeadershipId, LogEntry, Membership, SeededRng};

use super::*;
use crate::checks::ServerEvent;
use crate::{Executor, KeptEvents, Network, Trace};

const A: ServerId = ServerId::new(1);
const B: ServerId = ServerId::new(2);
const C: ServerId = ServerId::new(3);

/// Servers that each lead an ensemble with their own number as its id. `A` has acknowledged a write in epoch 5.
struct Script(Ensembles);

impl Script {
    fn new() -> Self {
        Self::with_holders_reporting_to(Checker::new([]))
    }

    fn with_holders_reporting_to(of_holders: Checker) -> Self {
        let rng = || SeededRng::seed_from_u64(0);
        let executor = Executor::new(rng(), false);
        let checker = Checker::new([]);
        checker.disable();
        let network = Network::new(executor.clone(), Trace::new(KeptEvents::Nothing), rng());
        let reach = Reach::new(executor.clone(), network);
        let holders = Holders::new(of_holders, executor);
        let script = Self(Ensembles::new(checker, reach, holders, Coverage::new()));
        script.founds(A, Reason::Unaware);
        assert_eq!(script.writes(A, 5, 1), None);
        script
    }

    fn persists(&self, server: ServerId, op: LogOp) {
        let batch = WriteBatch { ops: vec![op] };
        self.0.state.lock().persists(server, self.0.ensemble_of(server), &batch);
        self.0.checker.handle_event(Time::ZERO, server, &ServerEvent::Writing(&batch));
    }

    fn founds(&self, server: ServerId, reason: Reason) {
        self.0.state.lock().leaders.insert(server, reason);
        let ensemble = Some(EnsembleId::new(server.number()));
        self.persists(server, LogOp::Membership(Membership { ensemble, ..Membership::default() }));
    }

    fn logs(&self, server: ServerId, zxid: Zxid) {
        let entry = LogEntry { zxid, leadership: LeadershipId::new(1), payload: Bytes::new() };
        self.persists(server, LogOp::Append(vec![entry]));
    }

    /// Returns the invariant that the acknowledgement violates.
    fn acknowledges(&self, server: ServerId, zxid: Zxid) -> Option<&'static str> {
        self.0.acknowledges(Time::ZERO, server, zxid).err().map(|(invariant, _)| invariant)
    }

    fn writes(&self, server: ServerId, epoch: u32, counter: u32) -> Option<&'static str> {
        let zxid = Zxid::new(Epoch::new(epoch), counter);
        self.logs(server, zxid);
        self.acknowledges(server, zxid)
    }
}

fn restore(min_epoch: u32) -> Reason {
    let source = Some(EnsembleId::new(A.number()));
    Reason::Command(CopyFacts { made: Time::ZERO, source, min_epoch: Epoch::new(min_epoch) })
}

#[test]
fn second_ensemble_without_a_reason_is_found() {
    for (reason, expected) in
        [(Reason::None, Some("OneEnsemble")), (Reason::Unaware, None), (restore(0), None)]
    {
        let script = Script::new();
        script.founds(B, reason);
        assert_eq!(script.writes(B, 9, 1), expected);
    }
}

#[test]
fn replaced_ensemble_that_acknowledges_a_new_write_is_found() {
    let script = Script::new();
    let delayed = Zxid::new(Epoch::new(5), 2);
    script.logs(A, delayed);
    script.founds(B, restore(0));
    assert_eq!(script.writes(B, 9, 1), None);
    assert_eq!(script.acknowledges(A, delayed), None);
    assert_eq!(script.writes(A, 5, 3), Some("OneEnsemble"));
}

#[test]
fn restore_that_repeats_an_epoch_is_found_unless_it_is_repeated_without_a_minimum() {
    let script = Script::new();
    script.founds(B, restore(0));
    assert_eq!(script.writes(B, 5, 2), Some("TokensGrow"));
    for (min_epoch, expected) in [(0, None), (10, Some("TokensGrow"))] {
        let script = Script::new();
        script.founds(B, restore(0));
        assert_eq!(script.writes(B, 9, 1), None);
        script.founds(C, restore(min_epoch));
        assert_eq!(script.writes(C, 9, 1), expected);
    }
}

#[test]
fn restored_ensemble_may_revive_a_contender_before_its_first_write() {
    for (reason, is_exempt) in [(restore(0), true), (Reason::None, false)] {
        let checker = Checker::new([]);
        let script = Script::with_holders_reporting_to(checker.clone());
        let holders = &script.0.holders;
        let token = |counter| Zxid::new(Epoch::new(5), counter);
        let revived = holders.ask();
        let _old = holders.enter(0, "lock", holders.ask(), token(2));
        script.founds(B, reason);
        script.0.output(Time::ZERO, B, &Output::Event(PeerEvent::Serving { epoch: Epoch::new(9) }));
        let _revived = holders.enter(1, "lock", revived, token(1));
        assert_eq!(checker.failure().is_none(), is_exempt);
    }
}
