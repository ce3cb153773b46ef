//! Injects the faults of a step, and heals them.

use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;

use crate::checks::activity::Activity;
use crate::clients::Clients;
use crate::ensemble::Ensemble;
use crate::members::MemberChange;
use crate::network::{self, Machine};
use crate::schedule::{Direction, Fault, Step, Target};
use crate::system::{Outcome, now, until};

/// How long a fault may wait for the effect that it is meant to have.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The faults of one step, while they last.
pub struct Faults<'a> {
    ensemble: &'a mut Ensemble,
    clients: &'a Clients,
    activity: &'a mut Activity,
    /// The servers whose disks were filled.
    filled: Vec<u64>,
    change: Option<MemberChange>,
}

impl<'a> Faults<'a> {
    pub fn new(ensemble: &'a mut Ensemble, clients: &'a Clients, activity: &'a mut Activity) -> Self {
        Self { ensemble, clients, activity, filled: Vec::new(), change: None }
    }

    /// Injects and heals the faults. Returns when the ensemble is healthy, and all kinds of clients make progress.
    pub fn run(mut self, step: &Step) -> Outcome {
        let began = now();
        let epoch = self.ensemble.epoch;
        for (fault, pause) in &step.faults {
            self.inject(*fault)?;
            sleep(*pause);
        }
        if let [(Fault::Partition(_, Direction::Both), _)] = step.faults[..] {
            self.activity.writes_in_partitions += self.clients.history().writes_since(began);
        }
        self.heal()?;
        self.activity.new_epochs += usize::from(self.ensemble.epoch != epoch);
        Ok(())
    }

    fn inject(&mut self, fault: Fault) -> Outcome {
        let target = match fault {
            Fault::CutLink(number) => Target::Follower(number),
            Fault::Partition(target, _)
            | Fault::Loss(target, _)
            | Fault::Kill(target)
            | Fault::Pause(target)
            | Fault::FullDisk { target, .. }
            | Fault::Members(_, target) => target,
        };
        let ids = self.ensemble.ids(target);
        let leader = self.ensemble.leader;
        self.clients.history().note(&format!("{fault:?}: servers {ids:?}; {leader} leads"));
        let machines: Vec<_> = self.ensemble.select(&ids).map(|server| server.machine).collect();
        let others: Vec<_> = Machine::ALL.into_iter().filter(|it| !machines.contains(it)).collect();
        match fault {
            Fault::Partition(_, Direction::Both) => separate(&machines, &others, 100),
            Fault::Partition(_, Direction::Inbound) => network::drop_packets(&others, &machines, 100),
            Fault::Partition(_, Direction::Outbound) => network::drop_packets(&machines, &others, 100),
            Fault::Loss(_, percent) => separate(&machines, &others, percent),
            Fault::CutLink(_) => {
                let leader: Vec<_> = self.ensemble.select(&[leader]).map(|server| server.machine).collect();
                separate(&machines, &leader, 100)
            }
            Fault::Kill(_) => Ok(self.ensemble.select(&ids).try_for_each(|server| server.process.kill())?),
            Fault::Pause(_) => {
                Ok(self.ensemble.select(&ids).try_for_each(|server| server.process.signal(Signal::STOP))?)
            }
            Fault::FullDisk { takes_reserve, .. } => self.fill_disks(ids, takes_reserve),
            Fault::Members(change, _) => {
                let change = MemberChange::begin(self.ensemble, change, target)?;
                self.clients.history().note(&format!("quorate {}", change.arguments.join(" ")));
                self.change = Some(change);
                Ok(())
            }
        }
    }

    fn fill_disks(&mut self, ids: Vec<u64>, takes_reserve: bool) -> Outcome {
        let reserves = |ensemble: &mut Ensemble| ensemble.select(&ids).filter(|it| it.has_reserve()).count();
        let before = reserves(self.ensemble);
        let deadline = now() + EFFECT_TIMEOUT;
        self.ensemble.select(&ids).try_for_each(|server| server.fill_disk())?;
        until("a server notices its full disk", || {
            Ok((reserves(self.ensemble) < before.max(1) || now() > deadline).then_some(()))
        })?;
        self.activity.full_disks += before.saturating_sub(reserves(self.ensemble));
        if takes_reserve {
            self.ensemble.select(&ids).try_for_each(|server| server.fill_disk())?;
        }
        self.filled = ids;
        Ok(())
    }

    fn heal(&mut self) -> Outcome {
        self.clients.history().note("healing");
        network::heal()?;
        for server in &self.ensemble.servers {
            server.free_disk()?;
            server.process.signal(Signal::CONT)?;
        }
        let may_stop = |id, words: &str| {
            self.filled.contains(&id) && words.contains("the disk is full; free some space")
        };
        if let Some(change) = self.change.take() {
            change.finish(self.ensemble, self.clients, may_stop)?;
            self.activity.member_changes += 1;
        }
        self.ensemble.await_health(may_stop)?;
        let healed = now();
        until("clients of both protocols have read, written and held the lock", || {
            self.ensemble.restart(may_stop)?;
            Ok(self.clients.history().has_progress_since(healed).then_some(()))
        })?;
        self.ensemble.await_health(may_stop)
    }
}

fn separate(some: &[Machine], others: &[Machine], percent: u8) -> Outcome {
    network::drop_packets(some, others, percent)?;
    network::drop_packets(others, some, percent)
}
