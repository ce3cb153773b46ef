//! The operations that begin a new ensemble with old data.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate::backup::{self, BackupError, FoundingOptions, Survivor};
use quorate::hooks::restore_from_bytes;
use quorate::storage::{FileStorageOptions, IfEmpty, MemoryStorage};
use quorate::types::{Epoch, ServerId, Time};

use super::CLUSTER;
use super::operator::{Operator, Outcome};
use super::site::Process;
use super::way::{BACKUP, Listing, Parts, SESSION_MAX, Settings, Way};
use crate::disk::SimDisk;
use crate::soak::deployment::Deployment as _;

/// How long servers are watched that must wait.
pub(super) const WATCHED: Duration = Duration::from_secs(10);

/// The file in which a server records what the voters have acknowledged.
pub(super) const RECORD: &str = "acknowledged";

/// A backup, and the acknowledged writes that it must have.
pub(super) struct Saved {
    file: Vec<u8>,
    pub(super) writes: BTreeSet<u64>,
}

impl Operator<'_> {
    pub(super) async fn restore_backup(&mut self, on_voter: bool) -> Outcome {
        let saved = self.save(false).await?;
        self.restore_on_new_hosts(&saved, on_voter).await
    }

    /// With a fixed list, only one voter or one observer gets the backup.
    pub(super) async fn restore_on_new_hosts(&mut self, saved: &Saved, on_voter: bool) -> Outcome {
        self.end_ensemble(&saved.writes).await;
        self.settings.list = self.new_servers((3, u64::from(!on_voter)));
        if self.settings.way.has_seeds() {
            return self.found_from(saved).await;
        }
        let number = self.draw(on_voter)?;
        self.start_all();
        self.site.wipe(number);
        self.restore(number, saved).await?;
        self.site.start(number, &self.settings);
        self.allow_faults();
        Ok(())
    }

    /// Continues with the data of one server. The old directories stay beside the new ones.
    pub(super) async fn recover(&mut self) -> Outcome {
        if self.settings.way.has_seeds() {
            let saved = self.save(true).await?;
            self.end_ensemble(&saved.writes).await;
            return self.found_from(&saved).await;
        }
        if self.settings.way.parts == Parts::OwnStorage {
            let saved = self.save(true).await?;
            self.end_ensemble(&saved.writes).await;
            let number = self.draw(true)?;
            self.restore(number, &saved).await?;
            self.start_all();
            self.allow_faults();
            return Ok(());
        }
        let (number, writes) = self.choose_source().await?;
        let old = self.settings.dir.clone();
        let host = self.site.host(number).ok_or("it has no host")?;
        self.end_ensemble(&writes).await;
        let recover = || -> Result<(), BackupError> {
            let survivor = Survivor::open(Arc::new(host.disk(old)), &options(number))?;
            survivor.recover_with(Arc::new(host.disk(&self.settings.dir)), &without_wait())
        };
        recover().map_err(|error| error.to_string())?;
        self.start_all();
        self.allow_faults();
        Ok(())
    }

    pub(super) async fn rescue_without_founding(&mut self) -> Outcome {
        let saved = self.save(true).await?;
        self.end_ensemble(&saved.writes).await;
        self.start_with_backup(&saved, false);
        self.site.world.sleep(WATCHED).await;
        for number in self.members() {
            let refusal = self.site.with(number, |computer| computer.refusal.clone()).flatten();
            if refusal.is_some() || self.site.ask(number, async |_| Ok(())).await.is_ok() {
                return Err(format!("host {number} must wait, but its start has ended with {refusal:?}"));
            }
        }
        self.stop(self.members()).await;
        self.found_from(&saved).await
    }

    pub(super) async fn move_to_seeds(&mut self) -> Outcome {
        // Replicas that are cut off from all old servers cannot know of them.
        self.end_faults().await;
        let new = self.new_servers((3, 0));
        let mut settings = self.settings.clone();
        let parts = if settings.way.parts == Parts::Node { Parts::Usual } else { settings.way.parts };
        let way = Way { list: Listing::Seeds, parts };
        settings.list.extend(&new);
        let settings = Settings { way, voters: 3, may_found: true, ..settings };
        for number in new.keys() {
            self.site.start(*number, &settings);
        }
        self.site.world.sleep(WATCHED).await;
        for number in new.keys() {
            if self.site.ask(*number, async |_| Ok(())).await.is_ok() {
                return Err(format!("host {number} has founded an ensemble beside the fixed list"));
            }
        }
        self.stop(new.keys().copied()).await;
        let saved = self.save(false).await?;
        self.end_ensemble(&saved.writes).await;
        self.settings.way = way;
        self.settings.list = new;
        self.found_from(&saved).await
    }

    /// Restores a backup on the hosts of the ensemble that has ended, and starts them.
    pub(super) async fn restore_in_place(&mut self, saved: &Saved) -> Outcome {
        if !self.settings.way.has_seeds() {
            let number = self.draw(true)?;
            self.restore(number, saved).await?;
        }
        self.start_restored(saved);
        Ok(())
    }

    pub(super) fn start_restored(&mut self, saved: &Saved) {
        if self.settings.way.has_seeds() { self.start_with_backup(saved, true) } else { self.start_all() }
    }

    /// Puts back older images of all directories, as the manual describes. No epoch may repeat.
    pub(super) async fn restore_volumes(&mut self) -> Outcome {
        self.end_faults().await;
        self.check().await?;
        self.stop(self.members()).await;
        let writes = self.site.ledger.lock().acknowledged.clone();
        let disk_of = |number| Some(self.site.host(number)?.disk(&self.settings.dir));
        let disks: Vec<_> = self.members().into_iter().filter_map(disk_of).collect();
        let images: Vec<_> = disks.iter().map(SimDisk::durable_files).collect();
        self.start_all();
        self.check().await?;
        self.lose_leader().await?;
        let used = self.epoch().await?;
        self.stop(self.members()).await;
        self.site.world.sleep(SESSION_MAX + WATCHED).await;

        self.site.ledger.lock().acknowledged = writes;
        self.site.world.inner().hosts.end_histories();
        for (disk, image) in disks.iter().zip(images) {
            disk.wipe();
            for (name, contents) in image.iter().filter(|(name, _)| name != RECORD) {
                disk.put_file(name, contents);
            }
        }
        // The clocks of a world start at the epoch 0, so an earlier restore has skipped ahead of them.
        let follows_clock = u64::from(used.number()) < self.site.world.now().since(Time::ZERO).as_secs();
        self.start_all();
        self.allow_faults();
        self.check().await?;
        match self.epoch().await? {
            epoch if epoch <= used && follows_clock => {
                Err(format!("the epoch is {epoch}, after {used} was used"))
            }
            _ => Ok(()),
        }
    }

    async fn epoch(&mut self) -> Outcome<Epoch> {
        let number = self.draw(true)?;
        let epoch = async |process: Process| Ok(process.node.until(|status| status.serving).await?.epoch);
        self.until(async || self.site.ask(number, epoch).await).await
    }

    /// Restores a backup for a stopped member of a fixed list.
    async fn restore(&self, number: u64, saved: &Saved) -> Outcome {
        let Some(storage) = self.own_storage(number) else {
            let disk = self.site.host(number).ok_or("it has no host")?.disk(&self.settings.dir);
            return restore_from_bytes(&saved.file, Arc::new(disk), &options(number), &without_wait())
                .map_err(|error| error.to_string());
        };
        let restore = async |storage: MemoryStorage| {
            backup::restore_into(BACKUP, &storage, &FoundingOptions::default().session_max(SESSION_MAX))
                .await
                .map(drop)
        };
        let tool = self.site.world.host("tool", move |_| restore(storage.clone()));
        tool.disk(".").put_file(BACKUP, &saved.file);
        tool.exited().await;
        Ok(())
    }

    fn own_storage(&self, number: u64) -> Option<MemoryStorage> {
        let storage = self.site.with(number, |computer| computer.stores.open(&self.settings.dir));
        if self.settings.way.parts == Parts::OwnStorage { storage } else { None }
    }

    /// Ends the faults, and draws a member that has logged all acknowledged writes. Returns it with these writes.
    async fn choose_source(&mut self) -> Outcome<(u64, BTreeSet<u64>)> {
        self.end_faults().await;
        let writes = self.site.ledger.lock().acknowledged.clone();
        self.check().await?;
        let votes = self.size().1 == 0 || self.rng.chance(1, 2);
        Ok((self.draw(votes)?, writes))
    }

    /// Saves a backup of a running member, or rescues its directory.
    pub(super) async fn save(&mut self, is_rescue: bool) -> Outcome<Saved> {
        let (number, writes) = self.choose_source().await?;
        let dir = self.settings.dir.clone();
        if is_rescue && let Some(storage) = self.own_storage(number) {
            self.stop([number]).await;
            let rescue =
                async move |storage: MemoryStorage| backup::rescue_from(&storage, BACKUP).await.map(drop);
            let tool = self.site.world.host("tool", move |_| rescue(storage.clone()));
            tool.exited().await;
            return Ok(Saved {
                file: tool.disk(".").contents(BACKUP).ok_or("the backup is missing")?,
                writes,
            });
        }
        if is_rescue && self.settings.drawn.of_server(number).answers_before_local_sync {
            self.wait_for_disk(number).await?;
        }
        let save = async move |process: Process| match is_rescue {
            true => Ok(backup::rescue(dir, BACKUP).await.map(drop)?),
            false => Ok(process.node.backup().await?.save(BACKUP).await.map(drop)?),
        };
        // A server that takes a snapshot meanwhile may have to be asked again.
        self.until(async || self.site.ask(number, save.clone()).await).await?;
        let file = self.site.host(number).and_then(|host| host.disk(".").contents(BACKUP));
        Ok(Saved { file: file.ok_or("the backup is missing")?, writes })
    }

    /// Waits until the disk of a server has everything that the server has applied by now.
    pub(super) async fn wait_for_disk(&self, number: u64) -> Outcome {
        let status = async || self.site.ask(number, async |process| Ok(process.node.status().await?)).await;
        let applied = self.until(&status).await?.applied;
        self.until(async || match status().await?.logged {
            logged if logged < applied => Err(format!("host {number} has logged only {logged} of {applied}")),
            _ => Ok(()),
        })
        .await
    }

    /// Stops all members for good, and waits until their locks have ended. Only `writes` need to be in the next ensemble.
    pub(super) async fn end_ensemble(&mut self, writes: &BTreeSet<u64>) {
        self.stop(self.members()).await;
        self.site.ledger.lock().acknowledged.clone_from(writes);
        self.settings.dir.push('+');
        self.site.world.sleep(SESSION_MAX).await;
    }

    fn start_with_backup(&mut self, saved: &Saved, may_found: bool) {
        self.settings.voters = self.size().0 as usize;
        let settings = Settings { may_found, founds_from_backup: true, ..self.settings.clone() };
        for number in self.members() {
            self.site.start(number, &settings);
            self.site.host(number).inspect(|host| host.disk(".").put_file(BACKUP, &saved.file));
        }
    }

    async fn found_from(&mut self, saved: &Saved) -> Outcome {
        self.start_with_backup(saved, true);
        self.check().await?;
        self.deploy(|_| {});
        Ok(())
    }
}

/// Returns the options for a blocking call. It cannot wait in virtual time, so the operator has waited for the old locks.
fn without_wait() -> FoundingOptions {
    FoundingOptions::default().session_max(Duration::ZERO)
}

fn options(number: u64) -> FileStorageOptions {
    let usual = FileStorageOptions::new(CLUSTER, ServerId::new(number), IfEmpty::Refuse);
    FileStorageOptions { preallocate: 512, reserve: 0, ..usual }
}
