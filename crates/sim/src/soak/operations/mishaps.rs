//! Losses and mistakes, after which the servers must wait for their operator instead of serving other data.

use std::time::Duration;

use quorate::storage::MemoryStorage;

use super::operator::{Operator, Outcome};
use super::release::{FORGOTTEN, Release};
use super::restores::{RECORD, Saved, WATCHED};
use super::site::Process;
use super::way::{List, Parts, Settings, Way};
use crate::soak::deployment::Deployment as _;
use crate::soak::deployment::tally::{NAME, Tally};

impl Operator<'_> {
    /// Starts the voters 4 and 5 while 1 and 2 are down. Then 4 loses its disk, and meets only those two, which have never seen it.
    pub(super) async fn wipe_late_voter(&self) {
        for (killed, started) in [(&[1, 2][..], &[4, 5][..]), (&[3, 4, 5], &[1, 2, 4])] {
            for number in killed {
                self.site.kill(*number);
            }
            self.site.wipe(4);
            for number in started {
                self.site.start(*number, &self.settings);
            }
            self.site.world.sleep(WATCHED).await;
        }
    }

    /// Leaves the data with one member, which is down. A quorum of empty servers lists it, and may bootstrap.
    pub(super) async fn lose_majority(&mut self) -> Outcome {
        if self.size().0 < 5 && self.rng.chance(1, 2) {
            self.grow_by_rollout().await?;
            self.check().await?;
        } else if self.size().1 == 0 && self.rng.chance(2, 3) {
            self.add(false).await?;
            self.check().await?;
        }
        let saved = self.save(false).await?;
        self.stop(self.members()).await;
        // With a zoo.cfg, five voters or more bootstrap without the highest ids.
        let voters = self.settings.list.iter().filter(|(_, entry)| entry.votes).map(|(number, _)| *number);
        let lowest: Vec<_> = voters.take(self.size().0 as usize / 2 + 1).collect();
        let mut silent = lowest.into_iter().min_by_key(|_| self.rng.next_u64());
        let awaits_observers = self.settings.way != Way::BINARY || self.size().0 < 5;
        if awaits_observers && self.rng.chance(2, 3) {
            silent = self.draw(false).ok().or(silent);
        }
        let mut empty: List = self.settings.list.clone();
        empty.retain(|number, _| Some(*number) != silent);
        for number in empty.keys() {
            self.site.wipe(*number);
        }
        let mut settings = Settings { may_found: true, ..self.settings.clone() };
        if settings.way.has_seeds() {
            settings.voters = 1 + 2 * self.rng.below(2) as usize;
        }
        self.must_wait(empty.into_keys().collect(), &settings).await?;
        self.restore_on_new_hosts(&saved, true).await
    }

    /// Loses all logs and snapshots. The servers know that from their records, or because they must not bootstrap.
    pub(super) async fn lose_all_data(&mut self) -> Outcome {
        if self.rng.chance(1, 3) {
            self.shrink_to_one().await?;
        }
        let saved = self.save(false).await?;
        // A server renews its record once a second, so it has none in the first second of an ensemble.
        self.site.world.sleep(Duration::from_secs(2)).await;
        self.stop(self.members()).await;
        let dir = self.settings.dir.clone();
        let has_files = self.settings.way.parts != Parts::OwnStorage;
        for number in self.members() {
            let disk = self.site.host(number).ok_or("it has no host")?.disk(&dir);
            let record = disk.contents(RECORD);
            self.site.wipe(number);
            record.inspect(|record| disk.put_file(RECORD, record));
            self.site.with(number, |computer| computer.stores.replace(&dir, MemoryStorage::new()));
        }
        self.must_wait(self.members(), &Settings { may_found: has_files, ..self.settings.clone() }).await?;
        self.restore_on_new_hosts(&saved, true).await
    }

    /// Restarts all servers together with a build that would drop an acknowledged command, and rolls that back.
    pub(super) async fn deploy_faulty_build(&mut self) -> Outcome {
        if self.rng.chance(1, 2) {
            self.release_machine().await?
        } else {
            self.add_machine().await?
        }
        let is_unsent = !self.site.ledger.lock().acknowledged.contains(&FORGOTTEN);
        if self.settings.release == Some(Release::Second) && is_unsent && self.rng.chance(1, 2) {
            self.roll_out(|settings| settings.release = Some(Release::Flagging)).await?;
        }
        let correct = self.settings.release;
        let faulty = match correct {
            Some(Release::First) => Release::Forgetful,
            Some(Release::Flagging) => Release::Second,
            _ => Release::Renaming,
        };
        self.end_faults().await;
        let send =
            async |it: Process| Ok(it.client()?.machine::<Tally>(NAME).send(FORGOTTEN).await.map(drop)?);
        let sender = self.draw(true)?;
        self.until(async || self.site.ask(sender, send).await).await?;
        self.site.ledger.lock().acknowledged.insert(FORGOTTEN);
        self.check().await?;
        if faulty == Release::Second {
            // Each start saves a snapshot, which then has the command.
            self.restart_all().await?;
        }
        let saved = self.end_all_processes().await?;
        let hosts: Vec<_> = self.members().into_iter().filter_map(|number| self.site.host(number)).collect();
        for host in hosts.iter() {
            host.set_faulty_build(true);
        }
        self.settings.release = Some(faulty);
        match &saved {
            Some(saved) => self.restore_in_place(saved).await?,
            None => self.start_all(),
        }
        self.site.world.sleep(WATCHED).await;
        // A server may serve if it does not have to replay the command.
        for number in self.members() {
            if self.is_ready(number).await && matches!(self.site.find_lost(number).await, Ok(Some(_))) {
                return Err(format!("host {number} serves a state that the new build has rewritten"));
            }
        }
        self.stop(self.members()).await;
        for host in hosts.iter() {
            host.set_faulty_build(false);
        }
        self.settings.release = correct;
        match &saved {
            Some(saved) => {
                self.start_restored(saved);
                self.check().await?;
                self.deploy(|_| {});
            }
            None => self.start_all(),
        }
        self.allow_faults();
        Ok(())
    }

    /// Stops or kills all servers, or ends their ensemble. Returns the backup that the last case needs.
    async fn end_all_processes(&mut self) -> Outcome<Option<Saved>> {
        // A running server records its machines once a second, and saves the record when its log has caught up.
        self.site.world.sleep(Duration::from_millis(1_500)).await;
        for number in self.members() {
            self.wait_for_disk(number).await?;
        }
        match self.rng.below(3) {
            0 => self.stop(self.members()).await,
            1 => {
                for number in self.members() {
                    self.site.kill(number);
                }
            }
            _ => {
                let is_rescue = self.rng.chance(1, 3);
                let saved = self.save(is_rescue).await?;
                self.end_ensemble(&saved.writes).await;
                return Ok(Some(saved));
            }
        }
        Ok(None)
    }

    /// Starts these servers, checks that none becomes ready, and deletes what they have stored.
    async fn must_wait(&self, servers: Vec<u64>, settings: &Settings) -> Outcome {
        for number in servers.iter() {
            self.site.start(*number, settings);
        }
        self.allow_faults();
        self.site.world.sleep(WATCHED).await;
        self.end_faults().await;
        self.site.world.sleep(WATCHED).await;
        for number in servers {
            if self.is_ready(number).await {
                return Err(format!("host {number} serves without the data"));
            }
            self.site.wipe(number);
        }
        Ok(())
    }

    async fn is_ready(&self, number: u64) -> bool {
        self.site.ask(number, Process::check_readiness).await.is_ok()
    }
}
