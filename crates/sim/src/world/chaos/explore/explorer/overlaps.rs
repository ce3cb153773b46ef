//! The steps in which one process misses what happens to the others.

use quorate::peer::Role;

use super::{Explorer, REST};
use crate::Actor;
use crate::env::report::timeline::ClientView;
use crate::world::chaos::explore::kind::Kind;
use crate::world::chaos::strike::Strike;

impl Explorer<'_> {
    pub(super) async fn missed_restart(&mut self) {
        self.await_calm().await;
        let mut processes = self.shuffled(self.processes());
        processes.sort_by_key(|process| !self.has_client(*process, |client| !client.watches.is_empty()));
        let Some((sleeper, others)) = processes.split_first() else { return };
        self.strike(Kind::LongStall, *sleeper);
        let (replicas, others): (Vec<_>, Vec<_>) = others.iter().partition(|it| self.role_of(**it).is_some());
        // Replicas without persistent disks survive only one restart at a time.
        for other in others.into_iter().chain(replicas.first().copied()) {
            self.strike(Kind::Shutdown, other);
        }
        self.await_healing().await;
    }

    pub(super) async fn missed_term(&mut self) {
        self.await_calm().await;
        if self.is_over() {
            return;
        }
        let mut processes = self.shuffled(self.processes());
        // Nothing waits for the expiry of a process without a session, such as a fake database, so its users need not survive this pause.
        processes.retain(|process| self.has_client(*process, |client| client.session.is_some()));
        let Some(first) = self.likely_leader().or(processes.first().copied()) else { return };
        // The successor works for two rests, and its session needs the other two to expire.
        let length = self.world.longest_timeout() + 4 * REST;
        let freeze = Kind::Freeze.draw(&mut self.rng, self.round);
        self.inject(Strike { length, ..freeze }, first);
        self.world.await_sessions(|| self.chaos.lock().spared.is_none() || self.is_over()).await;
        self.world.sleep(2 * REST).await;
        let successor = self.likely_leader();
        for other in processes.into_iter().filter(|process| *process != first) {
            if self.role_of(other).is_none() {
                let stall = Kind::Stall.draw(&mut self.rng, self.round);
                self.inject(Strike { length, ..stall }, other);
            } else if successor == Some(other) {
                // A pause of a second server could end the quorum, without which no session expires.
                self.strike(Kind::Shutdown, other);
            }
        }
        self.await_healing().await;
    }

    pub(super) async fn stale_owner(&mut self) {
        self.await_calm().await;
        let Some(owner) = self.likely_leader().filter(|owner| self.role_of(*owner).is_some()) else {
            // The work has no server of its own, so any server may be the one that it reads from.
            return self.lags().await;
        };
        // The first job of a new ensemble usually runs on the quorum's leader, whose reads are never stale. This pause is long enough
        // to move that leadership, and too short to move the job.
        if self.role_of(owner) == Some(Role::Leading) {
            let stall = Kind::Stall.draw(&mut self.rng, self.round);
            self.inject(Strike { length: 2 * REST, ..stall }, owner);
            self.await_healing().await;
            self.world.sleep(REST).await;
            self.await_service().await;
        }
        for _ in 0..3 {
            self.lag(owner).await;
        }
    }

    /// Waits until the earlier faults are healed, and the program has resumed its work. The session of a killed process may still
    /// hold that work until it expires.
    async fn await_calm(&mut self) {
        self.await_healing().await;
        self.world.await_sessions(|| self.orphans() == 0 || self.is_over()).await;
        self.await_service().await;
        self.world.sleep(REST).await;
        self.rest().await;
    }

    /// Returns the process that was last seen to run a job or a shard, or else to write.
    fn likely_leader(&self) -> Option<Actor> {
        let processes = self.processes();
        let chaos = self.chaos.lock();
        [chaos.last_owner, chaos.last_writer].into_iter().flatten().find(|it| processes.contains(it))
    }

    fn has_client(&self, process: Actor, condition: fn(&ClientView) -> bool) -> bool {
        let timeline = self.world.inner().timeline.lock();
        timeline.clients.values().any(|client| client.process == process && condition(client))
    }

    /// Returns the role of the server in a process, if it has one.
    fn role_of(&self, process: Actor) -> Option<Role> {
        self.world.running_servers().get(&process).map(|status| status.role)
    }
}
