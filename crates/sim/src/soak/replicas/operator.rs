//! The operator of a service: it starts the replicas, takes some random steps, and demands a healthy ensemble.

mod extras;
mod mishaps;
mod worker_faults;

use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, join_all, select};

use quorate::types::SeededRng;

use super::draws::{below, millis, pick, seconds, up_to};
use super::program::add_replica;
use super::replica::Order;
use super::service::{DIR, Service, State};
use super::setup::Extra;
use super::workers::Workers;
use super::{Excused, demands, faults};
use crate::soak::deployment::Deployment as _;
use crate::soak::deployment::faults::{crash, crash_loop};

/// How long the operator waits beyond the time for a stop, before it kills the replica.
const GRACE: Duration = seconds(5);

/// How long the operator waits for a replica to become ready.
const READY_TIME: Duration = seconds(20);

/// The files of a directory.
type Image = Vec<(String, Vec<u8>)>;

pub(super) struct Operator<'a> {
    service: &'a Service,
    rng: SeededRng,
}

impl<'a> Operator<'a> {
    pub(super) fn new(service: &'a Service) -> Self {
        Self { service, rng: service.world.fork_rng() }
    }

    pub(super) async fn work(mut self, workers: &Workers) -> Result<(), Excused> {
        let service = self.service;
        let setup = &self.service.setup;
        if setup.is_calm {
            self.deploy().await?;
        } else {
            beside(self.deploy(), faults::inject(service)).await?;
        }
        self.demand_health().await?;
        if setup.is_calm && setup.has_crash_loops {
            self.outlast_a_crash_loop().await?;
        }
        if !setup.workers.is_empty() {
            demands::writes_are_kept(service).await;
            self.disturb_workers(workers).await;
            return Ok(());
        }
        if setup.extra == Some(Extra::SupervisedWork) {
            super::supervised::demand_progress(service).await;
        }
        let can_clone = setup.is_calm && setup.has_disks && !setup.uses_host_names;
        if can_clone && (self.rng.chance(1, 6) || setup.ends_previous_session) {
            self.clone_a_replica().await?;
        }
        if setup.extra == Some(Extra::Handlers) {
            self.hang_a_host().await;
        }
        demands::writes_are_kept(service).await;
        if setup.extra == Some(Extra::Drains) {
            return self.stop_together().await;
        }
        if setup.replace_after.is_some() && self.rng.chance(1, 12) {
            service.lock().rest_clients();
            demands::votes_come_home(service).await;
        }
        Ok(())
    }

    async fn deploy(&mut self) -> Result<(), Excused> {
        let service = self.service;
        let setup = &self.service.setup;
        let longest_gap = millis(pick(&mut self.rng, [0, 2, 2, 50, 3_000]));
        for _ in 0..setup.replicas {
            add_replica(service);
            self.sleep_up_to(longest_gap).await;
        }
        for _ in 0..setup.steps {
            if setup.is_calm {
                self.demand_health().await?;
            } else if service.lock().foundings.serving().is_none() || self.rng.chance(3, 4) {
                service.within(READY_TIME, State::is_ready).await;
            }
            self.await_workers(seconds(4)).await;
            self.sleep_up_to(seconds(3)).await;
            if service.lock().foundings.serving().is_some() {
                self.step().await;
            }
        }
        Ok(())
    }

    async fn demand_health(&self) -> Result<(), Excused> {
        demands::recovery(self.service).await?;
        // Without `replace_after`, a voter that was killed while it left keeps its vote.
        if self.service.setup.replace_after.is_some() || self.service.setup.is_calm {
            demands::votes_move(self.service).await;
        }
        if self.service.setup.is_calm {
            demands::leavers_stay_out(self.service);
        }
        // The sessions of killed replicas must expire first.
        demands::shards_are_served(self.service, seconds(30)).await;
        Ok(())
    }

    async fn step(&mut self) {
        let setup = &self.service.setup;
        if setup.is_whole && setup.is_calm && self.rng.chance(1, 2) {
            return self.mishap().await;
        }
        match self.rng.below(16) {
            0..=2 => self.roll_with_surge().await,
            3..=5 => self.roll_in_place().await,
            6 | 7 => self.scale_up(),
            8..=10 => self.scale_down().await,
            11 if setup.is_calm && !setup.is_whole => self.change_voters().await,
            11 | 12 if setup.has_disks && setup.is_whole => self.restart_all().await,
            12 if setup.has_disks => self.restart_all().await,
            13 if setup.has_disks => self.restore_an_image().await,
            _ => self.lose_machines().await,
        }
    }

    /// Replaces all replicas. Each new one is ready before an old one is asked to end.
    async fn roll_with_surge(&mut self) {
        let surge = pick(&mut self.rng, [1, 1, 2, 3]);
        let awaits_ends = self.rng.chance(1, 2);
        let order = self.removal();
        let old = self.shuffled();
        let service = self.service;
        self.begin("rollout_with_surge", format!("{old:?}, {surge} at a time, {order:?}"));
        let rollout = async {
            let mut ending = Vec::new();
            for batch in old.chunks(surge) {
                let new: Vec<_> = batch.iter().map(|_| add_replica(service)).collect();
                if !self.await_ready(&new).await {
                    break;
                }
                ending.extend(batch.iter().map(|index| service.world.spawn(remove(service, *index, order))));
                if awaits_ends {
                    join_all(ending.drain(..)).await;
                }
            }
            join_all(ending).await;
        };
        self.planned(true, rollout).await;
    }

    /// Restarts all replicas. Each is ready again before the next one is asked to end.
    async fn roll_in_place(&mut self) {
        let all = self.shuffled();
        let service = self.service;
        let longest_gap = millis(pick(&mut self.rng, [0, 500, 7_000]));
        let gaps: Vec<_> = all.iter().map(|_| up_to(&mut self.rng, longest_gap)).collect();
        let voters = service.lock().voters;
        let is_safe = all.len() >= voters.max(2) && (voters >= 3 || service.setup.replace_after.is_some());
        if !is_safe && !service.setup.has_disks {
            return self.roll_with_surge().await;
        }
        self.begin("rollout_in_place", format!("{all:?}"));
        let rollout = async {
            for (index, gap) in all.iter().zip(gaps) {
                end(service, *index, Order::Stop).await;
                service.world.sleep(gap).await;
                service.revive(*index);
                if !self.await_ready(&[*index]).await {
                    break;
                }
            }
        };
        self.planned(is_safe, rollout).await;
    }

    /// Adds replicas. With disks, some are those that were removed before.
    fn scale_up(&mut self) {
        let service = self.service;
        let count = (1 + below(&mut self.rng, 3))
            .min(service.setup.max_replicas().saturating_sub(service.desired().len()));
        self.begin("scale_up", format!("by {count}"));
        for _ in 0..count {
            let removed = service
                .lock()
                .replicas
                .iter()
                .position(|replica| !replica.is_desired && !replica.host.is_running());
            match removed {
                Some(index) if service.setup.has_disks => {
                    service.with(index, |replica| replica.is_desired = true);
                    service.revive(index);
                }
                _ => drop(add_replica(service)),
            }
        }
    }

    /// Ends any replicas at once. Only replicas that leave may be missed as voters.
    async fn scale_down(&mut self) {
        let mut removed = self.shuffled();
        let service = self.service;
        let order = self.removal();
        let fewest = if order == Order::Leave && self.rng.chance(1, 4) { 1 } else { service.lock().voters };
        let spare = removed.len().saturating_sub(fewest);
        if spare == 0 {
            return self.scale_up();
        }
        removed.truncate(if self.rng.chance(1, 2) { spare } else { 1 + below(&mut self.rng, spare) });
        self.begin("scale_down", format!("{removed:?}, {order:?}"));
        self.planned(true, join_all(removed.iter().map(|index| remove(service, *index, order)))).await;
    }

    /// Changes the number of voters, by a call or by a rollout with another setting.
    async fn change_voters(&mut self) {
        let service = self.service;
        let all = self.shuffled();
        let voters = pick(&mut self.rng, [1, 3, 5]);
        if voters > all.len() {
            return;
        }
        let Some(caller) = all.first() else { return };
        if voters == service.lock().setting || self.rng.chance(1, 2) {
            self.begin("set_voters", format!("{voters}"));
            service.with(*caller, |replica| replica.order(Order::SetVoters(voters)));
            if !service.within(READY_TIME, |state| state.voters == voters).await {
                service.violated("VotesMove", "`set_voters` does not return");
            }
        } else {
            self.begin("new_setting", format!("{voters} voters"));
            service.lock().setting = voters;
            self.roll_with_surge().await;
            service.lock().voters = voters;
        }
    }

    /// Stops all replicas at once, and starts them again.
    async fn restart_all(&mut self) {
        let all = self.shuffled();
        let service = self.service;
        self.begin("restart_all", format!("{all:?}"));
        // The last service to stop has no quorum for the close of its session.
        let gap = millis(if service.setup.is_whole { 100 } else { 0 });
        let was_undisturbed = service.is_undisturbed();
        let stop = async |(index, place): (&usize, u32)| {
            service.world.sleep(gap * place).await;
            end(service, *index, Order::Stop).await;
        };
        join_all(all.iter().zip(0..).map(stop)).await;
        for index in all {
            self.sleep_up_to(seconds(3)).await;
            service.revive(index);
        }
        if was_undisturbed && service.within(READY_TIME, State::is_ready).await {
            demands::shards_are_served(service, seconds(3)).await;
        }
    }

    /// Kills a replica or a whole zone, and replaces it. If the quorum stays, the votes may have to move first.
    async fn lose_machines(&mut self) {
        let service = self.service;
        let setup = &self.service.setup;
        let Some(first) = faults::victim(service, &mut self.rng) else { return };
        let takes_zone = setup.zones > 0 && self.rng.chance(1, 3);
        let mut lost = service.desired();
        lost.retain(|index| {
            *index == first || takes_zone && service.zone_of(*index) == service.zone_of(first)
        });
        let present = service.lock().present();
        let kept = present.iter().filter(|(index, _, votes)| *votes && !lost.contains(index)).count();
        let has_quorum = 2 * kept > present.iter().filter(|(.., votes)| *votes).count();
        // Most such worlds would only be excused.
        if !has_quorum && !setup.has_disks && self.rng.chance(7, 8) {
            return;
        }
        self.begin("lose_machines", format!("{lost:?}"));
        for index in lost.iter() {
            crash(service, &mut self.rng, *index);
        }
        if has_quorum && setup.is_calm && setup.replace_after.is_some() && self.rng.chance(1, 2) {
            demands::votes_move(service).await;
        }
        self.sleep_up_to(seconds(20)).await;
        for index in lost {
            if has_quorum && setup.replace_after.is_some() && self.rng.chance(1, 3) {
                service.wipe(index);
            }
            service.revive(index);
        }
    }

    /// Gives a replica an older image of its directory, and starts it with `waits_for_sync`.
    async fn restore_an_image(&mut self) {
        let (service, Some(index)) = (self.service, self.dispensable()) else { return };
        self.begin("restore_image", format!("{index}"));
        let image = self.image_of(index);
        let member = service.with(index, |replica| replica.member);
        service.world.sleep(seconds(1 + self.rng.below(4))).await;
        if self.rng.chance(1, 2) {
            end(service, index, Order::Stop).await;
        }
        service.wipe(index);
        self.install(index, &image);
        service.with(index, |replica| {
            replica.member = member;
            replica.is_restored = true;
        });
        self.sleep_up_to(seconds(8)).await;
        service.revive(index);
    }

    /// Lets a replica crash again and again. With `end_previous_session`, no shard may then wait for a dead session.
    async fn outlast_a_crash_loop(&mut self) -> Result<(), Excused> {
        let service = self.service;
        let Some(victim) = faults::victim(service, &mut self.rng) else { return Ok(()) };
        let must_be_quick = service.setup.ends_previous_session && service.is_undisturbed();
        service.note("step", || format!("crash_loop {victim}"));
        crash_loop(service, &mut self.rng, victim).await;
        if must_be_quick && service.within(READY_TIME, State::is_ready).await {
            demands::shards_are_served(service, seconds(3)).await;
        }
        self.demand_health().await
    }

    /// Pauses a replica, and starts a copy of it. Once both run, exactly one must stop.
    async fn clone_a_replica(&mut self) -> Result<(), Excused> {
        let (service, Some(original)) = (self.service, self.dispensable()) else { return Ok(()) };
        self.begin("clone", format!("{original}"));
        service.pause(original);
        service.lock().has_clone = true;
        let copy = add_replica(service);
        self.install(copy, &self.image_of(original));
        if service.setup.ends_previous_session {
            // The copy must get the chance to end the session of its original.
            service
                .within(seconds(5), |state| state.replicas.get(copy).is_some_and(|copy| copy.is_ready()))
                .await;
        }
        self.sleep_up_to(seconds(15)).await;
        service.heal(original);
        let runs = |state: &State, index: usize| {
            state.replicas.get(index).is_some_and(|replica| replica.host.is_running())
        };
        service
            .within(demands::with_names(service, seconds(30)), |state| {
                !runs(state, original) || !runs(state, copy)
            })
            .await;
        service.world.sleep(seconds(3)).await;
        let stopped: Vec<_> =
            [original, copy].into_iter().filter(|index| !runs(&service.lock(), *index)).collect();
        match stopped[..] {
            [index] => service.with(index, |replica| replica.is_desired = false),
            _ => service.violated("OneCopyStays", &format!("{} of two copies have stopped", stopped.len())),
        }
        demands::recovery(service).await
    }

    /// Runs a change that must keep the quorum if it `is_safe` and nothing else happens.
    async fn planned(&self, is_safe: bool, change: impl Future) {
        if is_safe && self.service.setup.is_calm {
            let is_undisturbed = self.service.is_undisturbed();
            self.service.lock().requests_must_succeed = is_undisturbed;
            beside(change, demands::quorum_stays(self.service)).await;
            self.service.lock().requests_must_succeed = false;
        } else {
            change.await;
        }
    }

    /// Waits until these replicas are ready, and returns whether they are. In a calm world, they must be.
    async fn await_ready(&self, indices: &[usize]) -> bool {
        let service = self.service;
        let are_ready = |state: &State| {
            indices.iter().filter_map(|index| state.replicas.get(*index)).all(|replica| replica.is_ready())
        };
        let are_ready = service.within(demands::with_names(service, READY_TIME), are_ready).await;
        if !are_ready && service.setup.is_calm {
            service.violated("Recovers", &format!("the rollout waits in vain for the replicas {indices:?}"));
        }
        are_ready
    }

    /// Draws how replicas end for good. Without `replace_after`, they must leave. A whole service only stops.
    fn removal(&mut self) -> Order {
        if self.service.setup.replace_after.is_none() || !self.service.setup.is_whole && self.rng.chance(1, 4)
        {
            Order::Leave
        } else {
            Order::Stop
        }
    }

    /// Draws a ready replica without which the voters have a quorum.
    fn dispensable(&mut self) -> Option<usize> {
        let index = faults::victim(self.service, &mut self.rng)?;
        let present = self.service.lock().present();
        let (_, _, votes) = present.iter().find(|(other, ..)| *other == index)?;
        let is_ready = self.service.with(index, |replica| replica.is_desired && replica.is_ready());
        (is_ready && (!votes || present.iter().filter(|(.., votes)| *votes).count() >= 3)).then_some(index)
    }

    /// Returns the desired replicas, in a random order.
    fn shuffled(&mut self) -> Vec<usize> {
        let mut all = self.service.desired();
        all.sort_by_cached_key(|_| self.rng.next_u64());
        all
    }

    fn image_of(&self, index: usize) -> Image {
        let disk = self.service.with(index, |replica| replica.host.disk(DIR));
        disk.files().into_iter().filter_map(|name| Some((name.clone(), disk.contents(&name)?))).collect()
    }

    fn install(&self, index: usize, image: &Image) {
        let disk = self.service.with(index, |replica| replica.host.disk(DIR));
        for (name, contents) in image.iter() {
            disk.put_file(name, contents);
        }
    }

    async fn sleep_up_to(&mut self, longest: Duration) {
        if !longest.is_zero() {
            self.service.world.sleep(up_to(&mut self.rng, longest)).await;
        }
    }

    fn begin(&self, step: &'static str, detail: String) {
        self.service.world.count_fault(step);
        self.service.note("step", || format!("{step} {detail}"));
    }
}

/// Asks a replica to end for good. The future completes when it has.
fn remove(service: &Service, index: usize, order: Order) -> impl Future<Output = ()> + use<> {
    service.with(index, |replica| replica.is_desired = false);
    let service = service.clone();
    async move { end(&service, index, order).await }
}

/// Asks the process of a replica to end, and kills it if that takes too long.
async fn end(service: &Service, index: usize, order: Order) {
    service.note("order", || format!("{order:?} {index}"));
    let number = service.with(index, |replica| {
        replica.order(order);
        replica.process.number
    });
    let runs = |state: &State| {
        state.replicas.get(index).is_some_and(|own| own.process.number == number && own.host.is_running())
    };
    if !service
        .within(demands::with_names(service, demands::stop_time(service) + GRACE), |state| !runs(state))
        .await
    {
        if service.setup.is_calm {
            service
                .violated("StopsInTime", &format!("replica {index} does not end after the order {order:?}"));
        }
        service.on_host(index, crate::Host::crash);
    }
}

/// Runs `work`, and meanwhile `other`.
async fn beside<T>(work: impl Future<Output = T>, other: impl Future<Output = !>) -> T {
    match select(pin!(work), pin!(other)).await {
        Either::Left((result, _)) => result,
        Either::Right((never, _)) => match never {},
    }
}
