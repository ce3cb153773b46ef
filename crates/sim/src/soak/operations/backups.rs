//! Scheduled backups whose steps fail, and the invariant `BackupsAreKept`.

use super::operator::{Operator, Outcome};
use super::way::{BACKUP_INTERVAL, KEPT_BACKUPS};
use crate::Failure;
use crate::disk::{DiskFault, SimDisk};
use crate::soak::deployment::Deployment as _;

/// More than the operations on its disk that one backup and its rotation take.
const STEPS: u64 = 16;

const FAULTS: [DiskFault; 5] =
    [DiskFault::CrashBefore, DiskFault::CrashAfter, DiskFault::Torn, DiskFault::Error, DiskFault::ErrorAfter];

impl Operator<'_> {
    /// Interrupts the backups of one server, and then the first ones after a loss of data.
    pub(super) async fn interrupt_backups(&mut self) -> Outcome {
        let older = self.save(false).await?;
        let dir = format!("backups-{}", self.settings.dir);
        self.roll_out(|settings| settings.backups = Some(dir.clone())).await?;
        let number = self.draw(true)?;
        let disk = self.site.host(number).ok_or("it has no host")?.disk(dir);
        for _ in 0..2 + self.rng.below(6) {
            self.fail_next_backup(number, &disk).await;
            let parts = files_ending(&disk, ".part").len();
            self.demand(parts <= 1, "the remains of interrupted backups pile up", &disk)?;
        }
        let before = files_ending(&disk, ".backup").pop();
        self.await_rotation().await?;
        let backups = files_ending(&disk, ".backup");
        self.demand(backups.last() > before.as_ref(), "the backups have not resumed", &disk)?;
        // One may be in progress.
        self.demand(
            disk.files().len() <= KEPT_BACKUPS + 1,
            "more files than the newest backups remain",
            &disk,
        )?;

        self.end_ensemble(&older.writes).await;
        let last = files_ending(&disk, ".backup").pop().and_then(|name| disk.contents(&name));
        self.restore_in_place(&older).await?;
        self.fail_next_backup(number, &disk).await;
        self.await_rotation().await?;
        let is_kept = disk.files().iter().any(|name| disk.contents(name) == last);
        self.demand(is_kept, "the last backup before the loss is gone", &disk)?;
        self.deploy(|_| {});
        Ok(())
    }

    /// Lets one step of the next backup fail, and restarts the server if that was a crash.
    async fn fail_next_backup(&mut self, number: u64, disk: &SimDisk) {
        let fault = FAULTS.get(self.rng.below(FAULTS.len() as u64) as usize).copied();
        let step = disk.operations() + 1 + self.rng.below(STEPS);
        disk.fail_at(step, fault.unwrap_or(DiskFault::Error));
        self.site.world.count_fault("backup_step");
        let end = self.site.world.now() + 5 * BACKUP_INTERVAL;
        while disk.operations() < step && !disk.is_stopped() && self.site.world.now() < end {
            self.site.world.sleep(super::TICK).await;
        }
        disk.clear_faults();
        if disk.is_stopped() {
            self.site.on_host(number, crate::Host::crash);
            self.site.revive(number);
        }
    }

    /// Waits until the schedule has replaced all backups that it keeps.
    async fn await_rotation(&self) -> Outcome {
        self.check().await?;
        self.site.world.sleep(BACKUP_INTERVAL * 2 * (KEPT_BACKUPS as u32 + 2)).await;
        Ok(())
    }

    fn demand(&self, holds: bool, what: &str, disk: &SimDisk) -> Outcome {
        if holds {
            return Ok(());
        }
        let world = &self.site.world;
        let what = format!("{what}: {:?}", disk.files());
        let failure = Failure::Violated { at: world.now(), invariant: "BackupsAreKept", what: what.clone() };
        world.inner().checker().fail(failure);
        Err(what)
    }
}

/// Returns the names with this ending, in order.
fn files_ending(disk: &SimDisk, ending: &str) -> Vec<String> {
    disk.files().into_iter().filter(|name| name.ends_with(ending)).collect()
}
