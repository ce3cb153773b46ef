use super::support::*;
use quorate::storage::StorageError;
use quorate::types::{
    DiskState, Epoch, LeadershipId, LogEntry, LogOp, Membership, Recovered, SeededRng, ServerId, VoterList,
    Zxid,
};
use quorate_sim::disk::{DiskFault, DiskLoss, SimDisk};

/// One call of a server to its storage.
enum Step {
    Write(Vec<LogOp>),
    Save(Zxid, usize),
}

/// The state of a store, as far as a server can see it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct VisibleState {
    accepted: Epoch,
    current: Epoch,
    membership: Membership,
    history: Vec<LogEntry>,
    base: Zxid,
}

impl VisibleState {
    fn apply(&mut self, op: &LogOp) {
        match op {
            LogOp::AcceptedEpoch(epoch) => self.accepted = *epoch,
            LogOp::CurrentEpoch(epoch) => self.current = *epoch,
            LogOp::Membership(membership) => self.membership.clone_from(membership),
            LogOp::Append(entries) => self.history.extend(entries.iter().cloned()),
            LogOp::TruncateAfter(zxid) => self.history.retain(|entry| entry.zxid <= *zxid),
            LogOp::ResetTo(zxid) => {
                self.history.clear();
                self.base = *zxid;
            }
            LogOp::Committed(_) | LogOp::Conflict(_) | LogOp::BackUpAfter(_) | LogOp::PurgeUpTo(_) => {}
        }
    }

    fn tip(&self) -> Zxid {
        self.history.last().map_or(self.base, |entry| entry.zxid)
    }

    /// Returns whether `found` is equivalent to this state, whichever snapshot the recovery used.
    fn matches(&self, found: &Recovered) -> bool {
        let after = found.snapshot.unwrap_or(Zxid::ZERO);
        let log: Vec<LogEntry> = self.history.iter().filter(|entry| entry.zxid > after).cloned().collect();
        (found.accepted_epoch, found.current_epoch, found.tip()) == (self.accepted, self.current, self.tip())
            && found.log == log
            && found.membership == self.membership
            && after >= self.base
    }
}

/// Returns steps that cover several epochs and segments, a snapshot, a truncation, a received snapshot, and a purge.
fn workload() -> Vec<Step> {
    vec![
        Step::Write(vec![LogOp::AcceptedEpoch(Epoch::new(1)), LogOp::CurrentEpoch(Epoch::new(1))]),
        Step::Write(vec![LogOp::Append(entries(1, 1..=4, 700))]),
        Step::Write(vec![LogOp::Append(entries(1, 5..=9, 700))]),
        Step::Save(zxid(1, 3), 1500),
        Step::Write(vec![LogOp::Append(entries(1, 10..=10, 20)), LogOp::AcceptedEpoch(Epoch::new(2))]),
        Step::Write(vec![
            LogOp::TruncateAfter(zxid(1, 6)),
            LogOp::Append(entries(2, 1..=3, 300)),
            LogOp::Membership(Membership {
                voters: VoterList::equal([ServerId::new(1)]),
                ..Membership::default()
            }),
            LogOp::CurrentEpoch(Epoch::new(2)),
        ]),
        Step::Save(zxid(1, 6), 200),
        Step::Save(zxid(2, 2), 900),
        Step::Write(vec![LogOp::Append(entries(2, 4..=6, 900)), LogOp::PurgeUpTo(zxid(2, 3))]),
        Step::Save(zxid(4, 7), 700),
        Step::Write(vec![
            LogOp::AcceptedEpoch(Epoch::new(5)),
            LogOp::ResetTo(zxid(4, 7)),
            LogOp::Append(entries(5, 1..=2, 100)),
            LogOp::CurrentEpoch(Epoch::new(5)),
        ]),
        Step::Write(vec![
            LogOp::Append(entries(5, 3..=4, 100)),
            LogOp::AcceptedEpoch(Epoch::new(6)),
            LogOp::Append(entries(6, 1..=1, 600)),
            LogOp::CurrentEpoch(Epoch::new(6)),
            LogOp::Append(entries(6, 2..=2, 100)),
        ]),
    ]
}

/// Runs the workload until a step fails. Returns the states that a recovery may find afterwards: the last acknowledged state and,
/// if a step failed, the state after each operation of that step and after each entry that it appends.
fn run_workload(storage: &Driver) -> (Vec<VisibleState>, Result<(), StorageError>) {
    let mut state = VisibleState::default();
    for step in workload() {
        let (outcome, states) = match &step {
            Step::Save(zxid, len) => (storage.save(*zxid, &vec![9; *len]), vec![state.clone()]),
            Step::Write(ops) => {
                let mut states = vec![state.clone()];
                let mut next = state.clone();
                for op in ops {
                    if let LogOp::Append(entries) = op {
                        for entry in entries {
                            next.apply(&LogOp::Append(vec![entry.clone()]));
                            states.push(next.clone());
                        }
                    } else {
                        next.apply(op);
                        states.push(next.clone());
                    }
                }
                (storage.write(ops.clone()), states)
            }
        };
        if outcome.is_err() {
            return (states, outcome);
        }
        state = states.last().cloned().unwrap_or_default();
    }
    (vec![state], Ok(()))
}

#[test]
fn a_crash_at_any_operation_loses_nothing_acknowledged_and_leaves_a_legal_state() {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    let first = disk.operations();
    run_workload(&storage).1.unwrap();
    let last = disk.operations();
    assert!(last - first > 60, "the workload is too short: {}", last - first);
    for at in first + 1..=last {
        for fault in [DiskFault::CrashBefore, DiskFault::CrashAfter, DiskFault::Torn, DiskFault::Error] {
            for (seed, loss) in [
                (0, None),
                (1, Some(DiskLoss::Ordered)),
                (2, Some(DiskLoss::Adversarial)),
                (3, Some(DiskLoss::Adversarial)),
            ] {
                let disk = SimDisk::new();
                let (storage, _) = Driver::open(&disk);
                disk.fail_at(at, fault);
                let (legal, _) = run_workload(&storage);
                drop(storage);
                match loss {
                    None => disk.kill(),
                    Some(loss) => disk.power_loss(&mut SeededRng::seed_from_u64(seed * 1000 + at), loss),
                }
                let case = format!("{fault:?} at operation {at}, then {loss:?}, seed {seed}");
                let (storage, found) = match Driver::open_with(&disk, options()) {
                    Ok(opened) => opened,
                    Err(error) => panic!("{case}: {error}"),
                };
                assert_eq!(found.disk_state, DiskState::Intact, "{case}");
                assert!(
                    legal.iter().any(|state| state.matches(&found)),
                    "{case}: found {found:?}\nlegal: {legal:?}"
                );
                // The storage can be used again, and the recovered data survives another power loss.
                let next = found.tip().next().unwrap();
                let next = LogEntry {
                    zxid: next,
                    leadership: LeadershipId::new(1),
                    payload: bytes::Bytes::from_static(b"next"),
                };
                storage.append(vec![next.clone()]).unwrap();
                drop(storage);
                disk.power_loss(&mut SeededRng::seed_from_u64(at), DiskLoss::Adversarial);
                let (_, again) = Driver::open(&disk);
                assert_eq!(
                    again.log,
                    [found.log.clone(), vec![next]].concat(),
                    "{case}: after another write"
                );
                assert_eq!(again.snapshot, found.snapshot, "{case}: after another write");
            }
        }
    }
}

#[test]
fn crash_during_recovery_does_not_change_what_the_next_one_finds() {
    // Leaves a torn tail, a partly created segment or an unfinished truncation for the recovery.
    let broken = |seed| {
        let disk = SimDisk::new();
        let (storage, _) = Driver::open(&disk);
        storage.append(entries(1, 1..=12, 500)).unwrap();
        let before = disk.operations();
        disk.fail_at(before + 5 + seed % 4, DiskFault::CrashAfter);
        let _ = storage.write(vec![LogOp::TruncateAfter(zxid(1, 5))]);
        drop(storage);
        disk.power_loss(&mut SeededRng::seed_from_u64(seed), DiskLoss::Adversarial);
        disk
    };
    for seed in 0..12 {
        let disk = broken(seed);
        let before = disk.operations();
        let (_, whole) = Driver::open(&disk);
        for at in before + 1..=disk.operations() {
            let disk = broken(seed);
            disk.fail_at(at, DiskFault::Torn);
            assert!(Driver::open_with(&disk, options()).is_err());
            disk.power_loss(&mut SeededRng::seed_from_u64(seed + at), DiskLoss::Adversarial);
            assert_eq!(Driver::open(&disk).1, whole, "operation {at} of the recovery, seed {seed}");
        }
    }
}

#[test]
fn server_starts_again_after_a_crash_during_its_first_start() {
    let disk = SimDisk::new();
    drop(Driver::open(&disk));
    for at in 1..=disk.operations() {
        for fault in [DiskFault::CrashBefore, DiskFault::CrashAfter, DiskFault::Torn, DiskFault::Full] {
            for seed in 0..6 {
                let disk = SimDisk::new();
                disk.fail_at(at, fault);
                assert!(Driver::open_with(&disk, options()).is_err());
                disk.power_loss(&mut SeededRng::seed_from_u64(seed), DiskLoss::Adversarial);
                let (storage, found) = Driver::open(&disk);
                assert_eq!((found.tip(), found.disk_state), (Zxid::ZERO, DiskState::Intact));
                storage.append(entries(1, 1..=1, 10)).unwrap();
            }
        }
    }
}
