//! Losses and mistakes, after which the servers must wait for their operator instead of serving other data.

use std::time::Duration;

use quorate::storage::MemoryStorage;

use super::operator::{Operator, Outcome};
use super::release::{FORGOTTEN, Release};
use super::site::Process;
use super::way::{List, Parts, Settings};
use crate::soak::deployment::Deployment as _;
use crate::soak::deployment::tally::{NAME, Tally};

/// How long servers are watched that must wait.
pub(super) const WATCHED: Duration = Duration::from_secs(10);

/// The file in which a server records what the voters have acknowledged.
const RECORD: &str = "acknowledged";

impl Operator<'_> {
    /// Leaves the data with one voter, which is down. A quorum of empty servers lists it, and may bootstrap.
    pub(super) async fn lose_majority(&mut self) -> Outcome {
        if self.size().0 < 5 && self.rng.chance(1, 2) {
            self.grow_by_rollout().await?;
            self.check().await?;
        }
        let saved = self.save(false).await?;
        self.stop(self.members()).await;
        // With a zoo.cfg, five voters or more bootstrap without the highest ids.
        let voters = self.settings.list.iter().filter(|(_, entry)| entry.votes).map(|(number, _)| *number);
        let lowest: Vec<_> = voters.take(self.size().0 as usize / 2 + 1).collect();
        let silent = lowest.into_iter().min_by_key(|_| self.rng.next_u64());
        let mut empty: List = self.settings.list.clone();
        empty.retain(|number, _| Some(*number) != silent);
        empty.keys().for_each(|number| self.site.wipe(*number));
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
        let (dir, has_files) = (self.settings.dir.clone(), self.settings.way.parts != Parts::OwnStorage);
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
        if self.rng.chance(1, 3) {
            self.release_machine().await?
        } else {
            self.add_machine().await?
        }
        let is_first = self.settings.release == Some(Release::First);
        let faulty = if is_first { Release::Forgetful } else { Release::Renaming };
        self.end_faults().await;
        let send =
            async |it: Process| Ok(it.client()?.machine::<Tally>(NAME).send(FORGOTTEN).await.map(drop)?);
        let sender = self.draw(true)?;
        self.until(async || self.site.ask(sender, send).await).await?;
        self.site.ledger.lock().acknowledged.insert(FORGOTTEN);
        self.check().await?;
        self.stop(self.members()).await;
        let changed = Settings { release: Some(faulty), ..self.settings.clone() };
        let hosts: Vec<_> = self.members().into_iter().filter_map(|number| self.site.host(number)).collect();
        hosts.iter().for_each(|host| host.set_faulty_build(true));
        self.members().into_iter().for_each(|number| self.site.start(number, &changed));
        self.site.world.sleep(WATCHED).await;
        // A server may serve if it does not have to replay the command.
        for number in self.members() {
            if self.is_ready(number).await && matches!(self.site.find_lost(number).await, Ok(Some(_))) {
                return Err(format!("host {number} serves a state that the new build has rewritten"));
            }
        }
        self.stop(self.members()).await;
        hosts.iter().for_each(|host| host.set_faulty_build(false));
        self.start_all();
        self.allow_faults();
        Ok(())
    }

    /// Starts these servers, checks that none becomes ready, and deletes what they have stored.
    async fn must_wait(&self, servers: Vec<u64>, settings: &Settings) -> Outcome {
        servers.iter().for_each(|number| self.site.start(*number, settings));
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
