//! The steps that operations share, and the checks between them.

use std::time::Duration;

use futures::future::join_all;

use quorate::peer::Role;
use quorate::types::SeededRng;

use super::release::Release;
use super::site::{Process, Site};
use super::way::{Entry, List, Settings, Way, host_name, roles};
use super::{Story, TICK};
use crate::soak::deployment::Deployment as _;

/// How long the operator waits for one step.
const PATIENCE: Duration = Duration::from_secs(120);

/// The port of a server that has not moved.
const FIRST_PORT: u16 = 7100;

/// What has gone wrong.
pub(super) type Outcome<T = ()> = Result<T, String>;

pub(super) struct Operator<'a> {
    pub(super) site: &'a Site,
    pub(super) rng: SeededRng,
    /// The settings that the operator deploys. The list has the members that the ensemble should have.
    pub(super) settings: Settings,
    pub(super) has_faults: bool,
    /// Whether a client has changed the members.
    pub(super) has_requested_change: bool,
    /// The number of the last host that was added.
    last_number: u64,
}

impl<'a> Operator<'a> {
    pub(super) fn new(site: &'a Site, story: &Story) -> Self {
        let settings = Settings {
            way: story.way,
            list: List::new(),
            voters: story.servers.0 as usize,
            dir: "data".to_owned(),
            may_found: true,
            waits_for_sync: false,
            ends_previous_session: false,
            founds_from_backup: false,
            backups: None,
            secrets: (None, None),
            release: story.has_machine.then_some(Release::First),
            drawn: story.drawn,
        };
        Self {
            site,
            rng: site.world.fork_rng(),
            settings,
            has_faults: story.has_faults,
            has_requested_change: false,
            last_number: 0,
        }
    }

    /// Starts the ensemble and carries out the operations. Then the ensemble must survive the loss of its leader, and a restart.
    pub(super) async fn work(&mut self, story: &Story) -> Outcome {
        self.settings.list = self.new_servers(story.servers);
        self.start_first().await.map_err(|what| format!("at the start, {what}"))?;
        self.deploy(|settings| settings.may_found = false);
        for operation in &story.operations {
            self.site.note(|| format!("{operation:?}"));
            self.allow_faults();
            self.operate(*operation).await.map_err(|what| format!("in {operation:?}, {what}"))?;
            self.check().await.map_err(|what| format!("after {operation:?}, {what}"))?;
        }
        self.end_faults().await;
        self.lose_leader().await.map_err(|what| format!("without the leader, {what}"))?;
        self.restart_all().await.map_err(|what| format!("after a restart of all, {what}"))
    }

    /// Starts a new ensemble. With a `zoo.cfg`, the first three of five voters must not need the others.
    async fn start_first(&mut self) -> Outcome {
        if self.settings.way == Way::BINARY && self.size().0 == 5 {
            for number in 1..=3 {
                self.site.start(number, &self.settings);
            }
            for number in 1..=3 {
                self.ready(number).await?;
            }
            if self.rng.chance(2, 3) {
                self.wipe_late_voter().await;
            }
        }
        let running = self.site.running();
        for number in self.members().into_iter().filter(|number| !running.contains(number)) {
            self.site.start(number, &self.settings);
        }
        for number in self.members() {
            self.ready(number).await?;
        }
        self.check().await
    }

    /// Returns a list of so many voters and observers, on hosts that were never used.
    pub(super) fn new_servers(&mut self, (voters, observers): (u64, u64)) -> List {
        let first = self.last_number + 1;
        self.last_number += voters + observers;
        let entry = |number| (number, Entry { port: FIRST_PORT, votes: number < first + voters });
        (first..=self.last_number).map(entry).collect()
    }

    pub(super) fn members(&self) -> Vec<u64> {
        self.settings.list.keys().copied().collect()
    }

    /// Returns the numbers of voters and of observers.
    pub(super) fn size(&self) -> (u64, u64) {
        let voters = self.settings.list.values().filter(|entry| entry.votes).count();
        (voters as u64, (self.settings.list.len() - voters) as u64)
    }

    /// Draws a voter, or an observer.
    pub(super) fn draw(&mut self, votes: bool) -> Outcome<u64> {
        let fitting = self.settings.list.iter().filter(|(_, entry)| entry.votes == votes);
        let drawn = fitting.min_by_key(|_| self.rng.next_u64()).map(|(number, _)| *number);
        drawn.ok_or_else(|| "the list has no such server".to_owned())
    }

    /// Changes the settings of all members, from their next start on.
    pub(super) fn deploy(&mut self, change: impl FnOnce(&mut Settings)) {
        change(&mut self.settings);
        for number in self.members() {
            self.site.with(number, |computer| computer.settings = self.settings.clone());
        }
    }

    /// Restarts the members one by one, with changed settings.
    pub(super) async fn roll_out(&mut self, change: impl FnOnce(&mut Settings)) -> Outcome {
        change(&mut self.settings);
        self.roll(self.members()).await
    }

    /// Restarts these servers one by one, with the current settings.
    pub(super) async fn roll(&self, servers: impl IntoIterator<Item = u64>) -> Outcome {
        for number in servers {
            self.stop([number]).await;
            self.site.start(number, &self.settings);
            self.ready(number).await?;
        }
        Ok(())
    }

    pub(super) fn start_all(&self) {
        for number in self.members() {
            self.site.start(number, &self.settings);
        }
    }

    /// Stops these servers at the same time.
    pub(super) async fn stop(&self, servers: impl IntoIterator<Item = u64>) {
        let stop = async |number| {
            self.site.with(number, |computer| computer.is_desired = false);
            let _has_crashed = self.site.ask(number, Process::stop).await;
            self.site.kill(number);
        };
        join_all(servers.into_iter().map(stop)).await;
    }

    pub(super) async fn ready(&self, number: u64) -> Outcome {
        self.until(async || self.site.ask(number, Process::check_readiness).await).await
    }

    /// Repeats `attempt` until it succeeds. Faults can follow each other too closely for any progress, so they pause before it fails.
    pub(super) async fn until<T>(&self, attempt: impl AsyncFn() -> Outcome<T>) -> Outcome<T> {
        let first = self.repeat(&attempt).await;
        if first.is_ok() || !self.site.lock().allows_faults {
            return first;
        }
        self.end_faults().await;
        let second = self.repeat(&attempt).await;
        self.allow_faults();
        second
    }

    async fn repeat<T>(&self, attempt: &impl AsyncFn() -> Outcome<T>) -> Outcome<T> {
        let world = &self.site.world;
        let end = self.site.world.now() + PATIENCE;
        loop {
            match attempt().await {
                Err(what) if world.now() >= end => return Err(format!("after {PATIENCE:?}: {what}")),
                Err(_) => world.sleep(2 * TICK).await,
                done => return done,
            }
        }
    }

    /// Makes a call that only a fault may keep from succeeding.
    pub(super) async fn call<T>(&self, attempt: impl AsyncFn() -> Outcome<T>) -> Outcome<T> {
        if self.has_faults { self.until(attempt).await } else { attempt().await }
    }

    pub(super) fn allow_faults(&self) {
        self.site.lock().allows_faults = self.has_faults;
    }

    pub(super) async fn end_faults(&self) {
        self.site.lock().allows_faults = false;
        while self.site.lock().has_fault {
            self.site.world.sleep(TICK).await;
        }
    }

    /// Checks that each member is ready, knows the members, accepts a write, and has all acknowledged writes.
    pub(super) async fn check(&self) -> Outcome {
        for number in self.members() {
            self.ready(number).await?;
            self.knows_members(number).await?;
            self.has_writes(number).await?;
        }
        Ok(())
    }

    /// Waits until a server knows the members of the list. Replicas choose their ids and their voters, so only the numbers count.
    pub(super) async fn knows_members(&self, number: u64) -> Outcome {
        let wanted = roles(&self.settings.list);
        let has_seeds = self.settings.way.has_seeds();
        self.until(async || {
            let found = self.site.ask(number, async |process| Ok(process.node.members().await?)).await?;
            let is_right = match has_seeds {
                true => {
                    found.voters().len() == wanted.voters().len()
                        && found.members().count() == wanted.members().count()
                }
                false => found.members().eq(wanted.members()),
            };
            is_right.ok_or_else(|| format!("{} has the members {found:?}", host_name(number)))
        })
        .await
    }

    async fn has_writes(&self, number: u64) -> Outcome {
        match self.until(async || self.site.find_lost(number).await).await? {
            Some(lost) => Err(format!("{} lacks write {lost}, which was acknowledged", host_name(number))),
            None => Ok(()),
        }
    }

    /// Kills the leader, checks the others, and starts it again.
    pub(super) async fn lose_leader(&self) -> Outcome {
        let leader = self.until(async || self.find_leader().await).await?;
        let settings = self.site.with(leader, |computer| computer.settings.clone());
        self.site.kill(leader);
        for number in self.members().into_iter().filter(|number| *number != leader) {
            self.has_writes(number).await?;
        }
        settings.inspect(|settings| self.site.start(leader, settings));
        self.ready(leader).await
    }

    async fn find_leader(&self) -> Outcome<u64> {
        for number in self.members() {
            let role = self.site.ask(number, async |process| Ok(process.node.status().await?.role)).await;
            if role == Ok(Role::Leading) {
                return Ok(number);
            }
        }
        Err("no member leads".to_owned())
    }

    /// Stops all members, starts each with the settings that it has, and checks them.
    pub(super) async fn restart_all(&self) -> Outcome {
        self.stop(self.members()).await;
        for number in self.members() {
            let settings = self.site.with(number, |computer| computer.settings.clone());
            settings.inspect(|settings| self.site.start(number, settings));
        }
        self.check().await
    }
}
