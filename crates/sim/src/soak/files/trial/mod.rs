//! Gives the storage of one stopped server one fault, and starts it in the most dangerous order.
//!
//! With three voters, the *stale* one has missed the last writes. Only the *victim* and the *holder* have them. The victim and the
//! stale server start first, and the holder only if those two do not serve.

mod faults;
#[cfg(test)]
mod remedies;
mod servers;
mod settings;

use std::sync::Arc;
use std::time::Duration;

use quorate::backup::Survivor;
use quorate::node::NodeError;
use quorate::storage::{RecoveryPolicy, StorageError};
use quorate::{ServerId, Zxid};

pub(super) use self::faults::{Damage, Image, StorageFault};
use self::faults::{Directory, is_needed, last_intact};
use self::servers::Servers;
pub(super) use self::settings::Settings;
use crate::World;

const VICTIM: ServerId = ServerId::new(1);
const STALE: ServerId = ServerId::new(2);
const HOLDER: ServerId = ServerId::new(3);

const WRITE_PAUSE: Duration = Duration::from_millis(100);

/// How long after a write each voter has stored that it has acknowledged it: a heartbeat, and the interval between two saves.
const RECORD_DELAY: Duration = Duration::from_millis(1_500);

/// The servers of a trial, and what they write.
#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    /// Whether the victim is the only server.
    pub(super) is_alone: bool,
    pub(super) stop: Stop,
    pub(super) policy: RecoveryPolicy,
    pub(super) segment_len: u64,
    pub(super) snapshot_every: u64,
    /// How many notes are written in the first epoch, and how many after the stale server has stopped.
    pub(super) notes: [usize; 2],
    /// The settings of the victim, the stale server and the holder.
    pub(super) settings: [Settings; 3],
}

/// How the servers end before the fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stop {
    KilledBusy,
    KilledIdle,
    Clean,
}

/// What a fault has led to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Outcome {
    /// The victim serves all notes, perhaps only with the holder's help.
    Whole,
    /// The victim stops with an error, or never serves.
    Refuses,
    /// Notes of the last moments before a kill are lost. That is a stated limit.
    LosesLastSecond,
}

/// The directories of stopped servers.
pub(super) struct Past {
    setup: Setup,
    servers: Servers,
    /// The files of the victim.
    pub(super) files: Image,
    /// Earlier versions of them, oldest first.
    older: Vec<Image>,
    /// How many notes were acknowledged, and how many of them at least `RECORD_DELAY` before the stop.
    notes: usize,
    settled_notes: usize,
}

impl Past {
    /// Writes notes in two epochs, and stops the servers.
    pub(super) async fn write(world: &World, setup: Setup) -> Result<Self, String> {
        let mut servers = Servers::format(world, setup)?;
        let (mut times, mut older) = (Vec::new(), Vec::new());
        let mut write = async |servers: &Servers, count| {
            let client = servers.client(VICTIM)?;
            for _ in 0..count {
                world.sleep(WRITE_PAUSE).await;
                client.create("/note-", [b'x'; 200]).sequential().await.map_err(|error| error.to_string())?;
                times.push(world.now());
            }
            older.push(servers.files(VICTIM));
            Ok::<_, String>(client)
        };
        servers.start_all()?;
        let _first = write(&servers, setup.notes[0]).await?;
        servers.stop_all(Stop::Clean).await;
        servers.start_all()?;
        let _second = write(&servers, 3).await?;
        servers.stop(STALE, Stop::KilledBusy).await;
        let _third = write(&servers, setup.notes[1]).await?;
        let _fourth = write(&servers, 3).await?;
        if setup.stop == Stop::KilledIdle {
            world.sleep(RECORD_DELAY).await;
        }
        let is_settled = |at: &&_| setup.stop == Stop::Clean || world.now().since(**at) >= RECORD_DELAY;
        let settled_notes = times.iter().filter(is_settled).count();
        servers.stop_all(setup.stop).await;
        older.pop();
        Ok(Self { setup, files: servers.files(VICTIM), servers, older, notes: times.len(), settled_notes })
    }

    /// Starts copies of the servers, with this fault of the victim. Returns an error if a promise is broken.
    pub(super) async fn restart_with(&self, fault: &StorageFault) -> Result<Outcome, String> {
        let mut servers = self.servers.copy();
        let damaged = fault.apply(&self.files, &self.older);
        servers.set_files(VICTIM, &damaged);
        servers.start(VICTIM, Some(fault))?;
        let outcome = self.watch(&mut servers, fault, &damaged).await;
        servers.stop_all(Stop::KilledBusy).await;
        outcome
    }

    async fn watch(
        &self,
        servers: &mut Servers,
        fault: &StorageFault,
        damaged: &Image,
    ) -> Result<Outcome, String> {
        servers.start(STALE, None)?;
        if let Some(found) = servers.notes(&[VICTIM, STALE], Duration::from_secs(5)).await
            && found < self.notes
        {
            return self.excuse_loss(found, fault);
        }
        if !self.setup.is_alone {
            servers.start(HOLDER, None)?;
            match servers.notes(&[STALE], Duration::from_secs(30)).await {
                Some(found) if found == self.notes => {}
                found => {
                    return Err(format!("beside the holder, {found:?} of {} notes are served", self.notes));
                }
            }
        }
        match (servers.notes(&[VICTIM], Duration::from_secs(5)).await, servers.error(VICTIM)) {
            (Some(found), _) if found == self.notes => return Ok(Outcome::Whole),
            (Some(found), _) => return Err(format!("the victim serves {found} of {} notes", self.notes)),
            (None, None) if !self.setup.is_alone => {
                return Err("the leader does not repair the victim".to_owned());
            }
            (
                None,
                Some(NodeError::Storage(StorageError::Damaged { .. } | StorageError::LogBehind { .. })),
            ) if servers.files(VICTIM) != *damaged => {
                return Err("the refused start has changed a file".to_owned());
            }
            (None, _) => {}
        }
        self.check_rescue(fault, damaged).map(|()| Outcome::Refuses)
    }

    fn excuse_loss(&self, found: usize, fault: &StorageFault) -> Result<Outcome, String> {
        if fault.shortens_log(&self.files) && found >= self.settled_notes {
            return Ok(Outcome::LosesLastSecond);
        }
        Err(format!("{found} of {} acknowledged notes are served", self.notes))
    }

    /// Checks that a rescue gets all that the intact files contain.
    fn check_rescue(&self, fault: &StorageFault, damaged: &Image) -> Result<(), String> {
        let StorageFault::File(name, damage) = fault else { return Ok(()) };
        let rescue = |files: &Image, fault| {
            let survivor =
                Survivor::open(Arc::new(Directory::new(files, fault)), &self.setup.options(VICTIM));
            survivor.map_or(Zxid::ZERO, |survivor| survivor.last())
        };
        let rescued = if *damage == Damage::Unreadable && is_needed(&self.files, name) {
            // The error names the file, and the operator moves it away.
            rescue(&StorageFault::File(name.clone(), Damage::Removed).apply(damaged, &[]), None)
        } else {
            rescue(damaged, Some(fault))
        };
        let intact = last_intact(&self.files, name, rescue(&self.files, None));
        if rescued < intact {
            return Err(format!("the intact files reach {intact}, but a rescue only {rescued}"));
        }
        Ok(())
    }
}
